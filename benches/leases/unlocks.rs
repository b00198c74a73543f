//! Lockset's lease, with each of the two ways to end it.

use lockset::RemoteLock;
use lockset_compare::{Place, Rival};

use crate::redis_rs::THERE;

/// The holder drops its lease, as in the guides. The next request of the loop cannot be granted
/// before the release, so the release is timed, too.
pub(crate) struct Dropped {
    lock: RemoteLock,
    place: Place,
}

impl Rival for Dropped {
    fn open(place: &Place) -> Self {
        let locks = lockset::open_server(&place.url).expect("a URL");
        Self { lock: locks.mutex(&place.name).expect("a name"), place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _lease = self.lock.lock().expect(THERE);
        inside()
    }
}

/// The holder calls `release`, which waits for the server's answer.
pub(crate) struct Released(Dropped);

impl Rival for Released {
    fn open(place: &Place) -> Self {
        Self(Dropped::open(place))
    }
    fn another(&self) -> Self {
        Self(self.0.another())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let lease = self.0.lock.lock().expect(THERE);
        let done = inside();
        lease.release().expect(THERE);
        done
    }
}
