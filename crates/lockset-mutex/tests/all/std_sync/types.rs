//! Checks auto traits, variance and signatures. A difference fails the build.

use std::cell::Cell;
use std::fmt::Debug;
use std::marker::PhantomPinned;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::rc::Rc;
use std::sync::{LockResult, TryLockResult};
use std::time::Duration;

use super::sync::{
    Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, WaitTimeoutResult,
};
use crate::{require_send, require_sync};

type OnlySend = Cell<u8>;
type OnlySync = std::sync::MutexGuard<'static, u8>;
/// Data without any auto trait.
type Awkward = (Rc<Cell<u8>>, PhantomPinned);

const fn require_unwind_safe<T: ?Sized + UnwindSafe + RefUnwindSafe>() {}
const fn require_unpin<T: ?Sized + Unpin>() {}

const _: () = {
    require_send::<Mutex<OnlySend>>();
    require_sync::<Mutex<OnlySend>>();
    require_send::<RwLock<OnlySend>>();
    require_sync::<RwLock<[u8]>>();
    require_send::<Condvar>();
    require_sync::<Condvar>();
    require_sync::<MutexGuard<'_, OnlySync>>();
    require_sync::<RwLockReadGuard<'_, OnlySync>>();
    require_sync::<RwLockWriteGuard<'_, OnlySync>>();

    require_unwind_safe::<Mutex<Awkward>>();
    require_unwind_safe::<RwLock<Awkward>>();
    require_unwind_safe::<Condvar>();
    require_unwind_safe::<MutexGuard<'_, Awkward>>();
    require_unwind_safe::<RwLockWriteGuard<'_, Awkward>>();
    require_unwind_safe::<RwLockReadGuard<'_, u8>>();

    require_unpin::<MutexGuard<'_, Awkward>>();
    require_unpin::<RwLockReadGuard<'_, Awkward>>();
    require_unpin::<RwLockWriteGuard<'_, Awkward>>();
};

require_not!(Send:
    Mutex<OnlySync>, RwLock<OnlySync>,
    MutexGuard<'_, u8>, RwLockReadGuard<'_, u8>, RwLockWriteGuard<'_, u8>,
);
require_not!(Sync:
    Mutex<OnlySync>, RwLock<OnlySync>, RwLock<OnlySend>,
    MutexGuard<'_, OnlySend>, RwLockReadGuard<'_, OnlySend>, RwLockWriteGuard<'_, OnlySend>,
);
require_not!(UnwindSafe: RwLockReadGuard<'_, OnlySend>);
require_not!(Unpin: Mutex<Awkward>, RwLock<Awkward>);

/// Each guard may live shorter than its borrow, and a reader's data may, too.
#[allow(dead_code, reason = "it only has to compile")]
fn shorten<'short, 'long: 'short>(
    guard: MutexGuard<'long, u8>,
    writer: RwLockWriteGuard<'long, u8>,
    reader: RwLockReadGuard<'long, &'long str>,
) {
    let _guard: MutexGuard<'short, u8> = guard;
    let _writer: RwLockWriteGuard<'short, u8> = writer;
    let _reader: RwLockReadGuard<'short, &'short str> = reader;
}

/// Programs hide the type of a guard in this way.
#[allow(dead_code, reason = "it only has to compile")]
fn hide<'a>(mutex: &'a Mutex<u8>, lock: &'a RwLock<u8>) -> (impl Drop, impl Drop, impl Drop) {
    (mutex.lock().unwrap(), lock.read().unwrap(), lock.write().unwrap())
}

/// In a guard, a trait object has the guard's lifetime unless it names another one.
#[allow(dead_code, reason = "it only has to compile")]
fn borrowed_trait_objects<'a>(mutex: &'a Mutex<dyn Debug + 'a>, lock: &'a RwLock<dyn Debug + 'a>) {
    fn lock_guard(_: MutexGuard<'_, dyn Debug>) {}
    fn read_guard(_: RwLockReadGuard<'_, dyn Debug>) {}
    fn write_guard(_: RwLockWriteGuard<'_, dyn Debug>) {}

    lock_guard(mutex.lock().unwrap());
    read_guard(lock.read().unwrap());
    write_guard(lock.write().unwrap());
}

/// Programs name these methods by their paths, and give their type parameters.
#[allow(dead_code, reason = "it only has to compile")]
fn signatures<'a>(guard: MutexGuard<'a, u8>) {
    type Guard<'a> = MutexGuard<'a, u8>;
    type Timed<'a> = LockResult<(Guard<'a>, WaitTimeoutResult)>;
    type Condition = fn(&mut u8) -> bool;

    let _: fn(&Mutex<str>) -> LockResult<MutexGuard<'_, str>> = Mutex::lock;
    let _: fn(&Mutex<str>) -> TryLockResult<MutexGuard<'_, str>> = Mutex::try_lock;
    let _: fn(&RwLock<str>) -> LockResult<RwLockReadGuard<'_, str>> = RwLock::read;
    let _: fn(&RwLock<str>) -> TryLockResult<RwLockWriteGuard<'_, str>> = RwLock::try_write;
    let _: fn(&Condvar, Guard<'a>) -> LockResult<Guard<'a>> = Condvar::wait::<u8>;
    let _: fn(&Condvar, Guard<'a>, Condition) -> LockResult<Guard<'a>> =
        Condvar::wait_while::<u8, Condition>;
    let _: fn(&Condvar, Guard<'a>, Duration) -> Timed<'a> = Condvar::wait_timeout::<u8>;
    let _: fn(&Condvar, Guard<'a>, Duration, Condition) -> Timed<'a> =
        Condvar::wait_timeout_while::<u8, Condition>;
    let _guard: Guard<'a> = guard;
    let _: fn(&Condvar) = Condvar::notify_one;
    let _: fn(&Condvar) = Condvar::notify_all;
    let _: fn(&WaitTimeoutResult) -> bool = WaitTimeoutResult::timed_out;
}
