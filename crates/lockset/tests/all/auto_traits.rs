//! Checks for which data each lock and each guard is `Send` and `Sync`. `src/refused.rs` has the
//! other programs that must not compile.

use std::cell::Cell;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;

use lockset::mutex::ladder::{Clh, Mcs};
use lockset::mutex::{Bounded, Cancel, MutexGuardWith, Sendable};
use lockset::semaphore::{Acquire, KeyLock};
use lockset::tasks::{self, *};
use lockset::{Keyed, Permit, RawMutex, lock_api};

/// An inherent constant hides that of the trait, but exists only if its bound holds.
struct Probe<T: ?Sized>(PhantomData<T>);

trait Otherwise {
    const IS_SEND: bool = false;
    const IS_SYNC: bool = false;
}

impl<T: ?Sized> Otherwise for Probe<T> {}

impl<T: ?Sized + Send> Probe<T> {
    const IS_SEND: bool = true;
}

impl<T: ?Sized + Sync> Probe<T> {
    const IS_SYNC: bool = true;
}

type OnlySend = Cell<u8>;
type OnlySync = std::sync::MutexGuard<'static, u8>;
type Neither = Rc<u8>;

/// What the data `T` must be. Each list has the answers for data that are both `Send` and `Sync`,
/// only `Send`, only `Sync`, and neither.
type Needs = [bool; 4];
const NOTHING: Needs = [true, true, true, true];
const SEND: Needs = [true, true, false, false];
const SYNC: Needs = [true, false, true, false];
const BOTH: Needs = [true, false, false, false];
const NEVER: Needs = [false, false, false, false];

/// Each row has a type, what it needs to be `Send`, and what it needs to be `Sync`.
macro_rules! table {
    ($($Type:ty: $send:ident, $sync:ident;)*) => {$({
        let [sends, syncs] = table!(@answers $Type; u8, OnlySend, OnlySync, Neither);
        assert_eq!(sends, $send, "`Send` for {}", stringify!($Type));
        assert_eq!(syncs, $sync, "`Sync` for {}", stringify!($Type));
    })*};
    (@answers $Type:ty; $($Data:ty),*) => {{
        let answers = [$({
            #[allow(dead_code, reason = "some types have no data")]
            type T = $Data;
            (Probe::<$Type>::IS_SEND, Probe::<$Type>::IS_SYNC)
        }),*];
        [answers.map(|answer| answer.0), answers.map(|answer| answer.1)]
    }};
}

#[test]
fn the_locks_of_tasks() {
    table! {
        tasks::Mutex<T>: SEND, SEND;
        MutexGuard<'_, T>: SEND, BOTH;
        OwnedMutexGuard<T>: SEND, BOTH;
        MappedMutexGuard<'_, T>: SEND, SYNC;
        OwnedMappedMutexGuard<T, u8>: SEND, SEND;
        OwnedMappedMutexGuard<u8, T>: SEND, SYNC;

        tasks::RwLock<T>: SEND, BOTH;
        RwLockReadGuard<'_, T>: SYNC, SYNC;
        OwnedRwLockReadGuard<T, u8>: BOTH, BOTH;
        OwnedRwLockReadGuard<u8, T>: SYNC, SYNC;
        RwLockUpgradableReadGuard<'_, T>: BOTH, BOTH;
        RwLockWriteGuard<'_, T>: BOTH, BOTH;
        OwnedRwLockWriteGuard<T>: BOTH, BOTH;
        OwnedRwLockMappedWriteGuard<T, u8>: BOTH, BOTH;
        OwnedRwLockMappedWriteGuard<u8, T>: SEND, SYNC;

        Permit<&lockset::Semaphore>: NOTHING, NOTHING;
        Acquire<Arc<lockset::Semaphore>>: NOTHING, NOTHING;
        Keyed<T>: SEND, SEND;
        KeyLock<T>: SEND, BOTH;
    }
}

#[test]
fn the_locks_of_threads() {
    table! {
        lockset::Mutex<T>: SEND, SEND;
        lockset::MutexGuard<'_, T>: NEVER, BOTH;
        lockset::MappedMutexGuard<'_, T>: NEVER, SYNC;
        lockset::ArcMutexGuard<RawMutex, T>: NEVER, BOTH;
        MutexGuardWith<'_, Sendable<Bounded>, T>: SEND, BOTH;
        lockset::ReentrantMutex<T>: SEND, SEND;
        lockset::ReentrantMutexGuard<'_, T>: NEVER, BOTH;
        lockset::RwLock<T>: SEND, BOTH;
        lockset::RwLockReadGuard<'_, T>: NEVER, BOTH;
        lockset::RwLockWriteGuard<'_, T>: NEVER, BOTH;
        lockset::RwLockUpgradableReadGuard<'_, T>: NEVER, BOTH;
        lockset::ReadMostlyLock<T>: SEND, BOTH;
        lockset::ReadMostlyReadGuard<'_, T>: NEVER, BOTH;
        lockset::ReadMostlyWriteGuard<'_, T>: NEVER, BOTH;
        lock_api::MutexGuard<'_, Clh, T>: NEVER, BOTH;
        lock_api::MutexGuard<'_, Mcs, T>: NEVER, NEVER;
        lockset::Condvar: NOTHING, NOTHING;
        Cancel: NOTHING, NOTHING;
    }
}
