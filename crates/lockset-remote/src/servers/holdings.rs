//! The leases that a store holds itself. They show that a lock is taken even if the store has no
//! connection with which to ask.

use std::collections::HashMap;

use lockset_api::Name;

use crate::mutex::Mutex;
use crate::request::Request;
use crate::store::LossNotice;

/// The least number of grants between two sweeps.
const LEAST_INTERVAL: usize = 32;

#[derive(Default)]
pub(crate) struct Holdings(Mutex<State>);

#[derive(Default)]
struct State {
    by_name: HashMap<Name, Vec<Holding>>,
    /// How many entries may be added before those of ended leases are removed.
    until_sweep: usize,
}

struct Holding {
    weight: u32,
    is_held: Box<dyn Fn() -> bool + Send>,
}

impl Holdings {
    /// Records a lease that has been granted or resumed.
    pub(crate) fn add(&self, request: &Request, notice: &LossNotice) {
        let mut state = self.0.lock();
        if state.until_sweep == 0 {
            state.sweep();
        }
        state.until_sweep = state.until_sweep.saturating_sub(request.names.len());
        for name in request.names.iter() {
            let holding = Holding { weight: request.mode.weight(), is_held: notice.is_held_fn() };
            state.by_name.entry(name.clone()).or_default().push(holding);
        }
    }

    /// Returns whether the store's own leases leave no room for `request`.
    pub(crate) fn exclude(&self, request: &Request) -> bool {
        let state = self.0.lock();
        request.names.iter().filter_map(|name| state.by_name.get(name)).any(|holdings| {
            let held = holdings.iter().filter(|holding| (holding.is_held)());
            let taken: u64 = held.map(|holding| u64::from(holding.weight)).sum();
            taken + u64::from(request.mode.weight()) > u64::from(request.mode.limit())
        })
    }
}

impl State {
    /// Removes ended leases. The next sweep is due when the entries have doubled, so a grant has a
    /// constant cost on average.
    fn sweep(&mut self) {
        self.by_name.retain(|_, holdings| {
            holdings.retain(|holding| (holding.is_held)());
            !holdings.is_empty()
        });
        self.until_sweep = self.by_name.values().map(Vec::len).sum::<usize>().max(LEAST_INTERVAL);
        self.by_name.shrink_to(self.until_sweep * 2);
    }
}
