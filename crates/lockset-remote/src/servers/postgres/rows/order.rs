//! Keeps the order of a store's exchanges about one name, although they use several connections.
//!
//! A new request must not overtake the release of a lease that the caller has just dropped, nor a
//! request that began to wait before it.

use std::collections::{BTreeMap, HashMap};

use lockset_api::Name;
use tokio::sync::watch;

use crate::mutex::Mutex;

#[derive(Default)]
pub(super) struct Order(Mutex<Underway>);

#[derive(Default)]
struct Underway {
    /// The exchanges about each name, by their numbers. A channel closes when its exchange ends.
    by_name: HashMap<Name, BTreeMap<u64, watch::Receiver<()>>>,
    count: u64,
}

/// An exchange that later requests wait for, until this value is dropped.
pub(super) struct Ahead<'a> {
    order: &'a Order,
    names: &'a [Name],
    number: u64,
    _open: watch::Sender<()>,
}

impl Order {
    /// Returns a future that waits for the exchanges about these names that are underway now.
    pub(super) fn earlier(&self, names: &[Name]) -> impl Future<Output = ()> + use<> {
        let underway = self.0.lock();
        let exchanges = names.iter().filter_map(|name| underway.by_name.get(name)).flatten();
        let earlier: BTreeMap<_, _> =
            exchanges.map(|(number, end)| (*number, end.clone())).collect();
        async move {
            for mut end in earlier.into_values() {
                // Nothing is ever sent, so this returns when the channel closes.
                let _ = end.changed().await;
            }
        }
    }

    pub(super) fn begin<'a>(&'a self, names: &'a [Name]) -> Ahead<'a> {
        let (open, end) = watch::channel(());
        let mut underway = self.0.lock();
        underway.count += 1;
        let number = underway.count;
        for name in names {
            underway.by_name.entry(name.clone()).or_default().insert(number, end.clone());
        }
        Ahead { order: self, names, number, _open: open }
    }
}

impl Drop for Ahead<'_> {
    fn drop(&mut self) {
        let mut underway = self.order.0.lock();
        for name in self.names {
            let Some(exchanges) = underway.by_name.get_mut(name) else { continue };
            exchanges.remove(&self.number);
            if exchanges.is_empty() {
                underway.by_name.remove(name);
            }
        }
    }
}
