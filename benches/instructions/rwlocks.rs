//! Counts the instructions of reader-writer locks for threads, without contention.

use lockset_mutex::{RwLock, RwLockUpgradableReadGuard};

use crate::path::{Group, Path, pair};

const PARKING_LOT: &str = "parking_lot";

pub(crate) const GROUPS: &[Group] = &[
    Group {
        what: "RwLock: read and unlock",
        paths: &[
            Path::new("RwLock", pair!(ours(), |lock| lock.read())),
            Path::new(PARKING_LOT, pair!(parking_lots(), |lock| lock.read())),
        ],
    },
    Group {
        what: "RwLock: try_read and unlock",
        paths: &[
            Path::new("RwLock", pair!(ours(), |lock| lock.try_read().expect("free"))),
            Path::new(PARKING_LOT, pair!(parking_lots(), |lock| lock.try_read().expect("free"))),
        ],
    },
    Group {
        what: "RwLock: write and unlock",
        paths: &[
            Path::new("RwLock", pair!(ours(), |lock| lock.write())),
            Path::new(PARKING_LOT, pair!(parking_lots(), |lock| lock.write())),
        ],
    },
    Group {
        what: "RwLock: upgradable_read, upgrade, unlock",
        paths: &[
            Path::new(
                "RwLock",
                pair!(ours(), |lock| RwLockUpgradableReadGuard::upgrade(lock.upgradable_read())),
            ),
            Path::new(
                PARKING_LOT,
                pair!(parking_lots(), |lock| {
                    parking_lot::RwLockUpgradableReadGuard::upgrade(lock.upgradable_read())
                }),
            ),
        ],
    },
];

const fn ours() -> RwLock<()> {
    RwLock::new(())
}

const fn parking_lots() -> parking_lot::RwLock<()> {
    parking_lot::RwLock::new(())
}
