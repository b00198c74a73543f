//! Counts the instructions of the locks that are built on the semaphore, without contention.

use lockset_semaphore::Keyed;
use lockset_semaphore::tasks::{Mutex, RwLock};

use crate::path::{Group, Path, pair, ready};

const TOKIO: &str = "tokio";

pub(crate) const GROUPS: &[Group] = &[
    Group {
        what: "AsyncMutex: lock().await and unlock",
        paths: &[
            Path::new("AsyncMutex", pair!(Mutex::new(()), |mutex| ready(mutex.lock()))),
            Path::new(TOKIO, pair!(tokio::sync::Mutex::new(()), |mutex| ready(mutex.lock()))),
        ],
    },
    Group {
        what: "AsyncRwLock: read().await and unlock",
        paths: &[
            Path::new("AsyncRwLock", pair!(RwLock::new(()), |lock| ready(lock.read()))),
            Path::new(TOKIO, pair!(tokio::sync::RwLock::new(()), |lock| ready(lock.read()))),
        ],
    },
    Group {
        what: "AsyncRwLock: write().await and unlock",
        paths: &[
            Path::new("AsyncRwLock", pair!(RwLock::new(()), |lock| ready(lock.write()))),
            Path::new(TOKIO, pair!(tokio::sync::RwLock::new(()), |lock| ready(lock.write()))),
        ],
    },
    Group {
        what: "Keyed: lock and unlock the only key",
        paths: &[Path::new("Keyed", pair!(Keyed::<u64>::new(), |locks| locks.lock(7)))],
    },
];
