//! Connects to a host whose name has several addresses, of which some may be down.
//!
//! The client libraries try such addresses one after another, so an address that drops packets uses
//! up the caller's time. Here the tries overlap, as in RFC 8305.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::sync::mpsc::unbounded_channel;
use tokio::task::spawn_blocking;
use tokio::time::{timeout, timeout_at};

use crate::clock::now;
use crate::mutex::Mutex;
use crate::store::StoreError;

/// How long an address may take before the next one is tried, too.
pub(crate) const HEAD_START: Duration = Duration::from_millis(300);

/// The longest time for which the engine waits for an exchange.
const LONGEST_EXCHANGE: Duration = Duration::from_secs(5);

/// What a store has learnt about the addresses of one host.
#[derive(Default)]
pub(crate) struct Addresses(Mutex<Known>);

#[derive(Clone, Copy, Default)]
struct Known {
    /// The address of the latest connection, if the name has several.
    chosen: Option<IpAddr>,
    /// Whether that address is tried last, instead of first.
    is_avoided: bool,
}

impl Addresses {
    /// Resolves `name`, and calls `open` for its addresses until a result `suits`. If none does,
    /// returns any result, or else an error that names each address.
    ///
    /// `open` gets `None` if the client should use `name` as it is. `time_limit` is how long the
    /// caller waits. It has no effect on a name with one address.
    pub(crate) async fn connect<T, F>(
        &self,
        name: &str,
        time_limit: Duration,
        open: impl Fn(Option<IpAddr>) -> F,
        suits: fn(&T) -> bool,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let ips = resolve(name).await.map_err(StoreError::unreachable)?;
        if ips.len() < 2 {
            *self.0.lock() = Known::default();
            return open(ips.first().copied()).await;
        }
        // The caller has to learn what each address has answered before its own time is over.
        let limit = time_limit.min(LONGEST_EXCHANGE) * 3 / 4;
        let (ip, opened) = race(self.in_order(ips), limit, |ip| open(Some(ip)), suits).await?;
        *self.0.lock() = Known { chosen: Some(ip), is_avoided: false };
        Ok(opened)
    }

    /// Returns the address of the latest connection, if the name has several.
    pub(crate) fn chosen(&self) -> Option<IpAddr> {
        self.0.lock().chosen
    }

    /// Lets the next connection begin with another address than the latest one.
    pub(crate) fn avoid_chosen(&self) {
        self.0.lock().is_avoided = true;
    }

    fn in_order(&self, mut ips: Vec<IpAddr>) -> Vec<IpAddr> {
        let known = *self.0.lock();
        if let Some(chosen) = known.chosen {
            // A resolver may change the order, but each address has to get its turn.
            ips.sort_unstable();
            let before = |ip: &IpAddr| *ip < chosen || known.is_avoided && *ip == chosen;
            let first = ips.partition_point(before);
            ips.rotate_left(first);
        }
        ips
    }
}

/// Starts to look up the addresses of a name. There are none if the name is an address itself, or if
/// one of them is incomplete without its network interface.
pub(crate) fn resolve(name: &str) -> impl Future<Output = io::Result<Vec<IpAddr>>> + use<> {
    let lookup = name.parse::<IpAddr>().is_err().then(|| {
        let name = name.to_owned();
        spawn_blocking(move || (name, 0).to_socket_addrs())
    });
    async move {
        let Some(lookup) = lookup else { return Ok(Vec::new()) };
        let mut ips = Vec::new();
        for address in lookup.await?? {
            match address {
                SocketAddr::V6(local) if local.scope_id() != 0 => return Ok(Vec::new()),
                _ if ips.contains(&address.ip()) => {}
                _ => ips.push(address.ip()),
            }
        }
        Ok(ips)
    }
}

/// Tries each address as soon as the one before has failed or has had its head start.
///
/// A try that loses goes on until `limit`, because a server logs a login that is broken off.
async fn race<T, F>(
    ips: Vec<IpAddr>,
    limit: Duration,
    open: impl Fn(IpAddr) -> F,
    suits: fn(&T) -> bool,
) -> Result<(IpAddr, T), StoreError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, StoreError>> + Send + 'static,
{
    let until = now() + limit;
    let head_start = HEAD_START.min(limit / 2 / u32::try_from(ips.len()).unwrap_or(u32::MAX));
    let (report, mut reports) = unbounded_channel();
    // The channel closes when all tries have begun and ended.
    let mut untried =
        ips.into_iter().map(|ip| (ip, report.clone())).collect::<Vec<_>>().into_iter();
    drop(report);
    let mut unsuited = None;
    let mut errors = Vec::new();
    loop {
        if let Some((ip, report)) = untried.next() {
            let opening = timeout_at(until.into(), open(ip));
            tokio::spawn(async move {
                let silent = |_| StoreError::unreachable(format!("no answer within {limit:?}"));
                let opened = opening.await.map_err(|late| silent(late).timed_out()).flatten();
                drop(report.send((ip, opened)));
            });
        }
        let wait = if untried.len() > 0 { head_start } else { Duration::MAX };
        match timeout(wait, reports.recv()).await {
            Ok(Some((ip, Ok(opened)))) if suits(&opened) => return Ok((ip, opened)),
            Ok(Some((ip, Ok(opened)))) => unsuited = unsuited.or(Some((ip, opened))),
            Ok(Some((ip, Err(error)))) => errors.push(error.for_another().at(ip)),
            Ok(None) => return unsuited.ok_or_else(|| StoreError::of_many(&errors, 1)),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_take_turns_in_any_order_of_the_resolver() {
        let [one, two, three] = [1, 2, 3].map(|last| IpAddr::from([127, 0, 0, last]));
        let addresses = Addresses::default();
        assert_eq!(addresses.in_order(vec![three, one, two]), [three, one, two]);
        addresses.0.lock().chosen = Some(two);
        assert_eq!(addresses.in_order(vec![three, one, two]), [two, three, one]);
        addresses.avoid_chosen();
        assert_eq!(addresses.in_order(vec![two, one, three]), [three, one, two]);
    }
}
