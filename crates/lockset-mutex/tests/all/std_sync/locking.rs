//! Tests locking, trying, unsized data and printing.

use std::thread;

use super::sync::atomic::{AtomicBool, Ordering::SeqCst};
use super::sync::{Arc, Barrier, Mutex, RwLock, RwLockWriteGuard, TryLockError, Weak, mpsc};

fn would_block<G>(result: Result<G, TryLockError<G>>) -> bool {
    matches!(result, Err(TryLockError::WouldBlock))
}

#[test]
fn static_locks_lose_no_update() {
    static COUNT: Mutex<u32> = Mutex::new(0);
    static PAIR: RwLock<(u32, u32)> = RwLock::new((0, 0));
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..2_000 {
                    *COUNT.lock().unwrap() += 1;
                    let mut pair = PAIR.write().unwrap();
                    pair.0 += 1;
                    pair.1 += 1;
                    drop(pair);
                    let pair = PAIR.read().unwrap();
                    assert_eq!(pair.0, pair.1);
                }
            });
        }
    });
    assert_eq!(*COUNT.lock().unwrap(), 8_000);
    assert_eq!(*PAIR.read().unwrap(), (8_000, 8_000));
}

#[test]
fn a_try_gets_only_a_free_mutex() {
    let mutex = Mutex::new(1);
    let mut guard = mutex.try_lock().unwrap();
    *guard += 1;
    assert!(would_block(mutex.try_lock()));
    drop(guard);
    assert_eq!(*mutex.try_lock().unwrap(), 2);
}

#[test]
fn readers_share_and_a_writer_is_alone() {
    let lock = RwLock::new(1);
    let readers = [lock.read().unwrap(), lock.try_read().unwrap()];
    assert!(would_block(lock.try_write()));
    drop(readers);

    let _writer = lock.try_write().unwrap();
    assert!(would_block(lock.try_read()));
    assert!(would_block(lock.try_write()));
}

#[test]
fn a_downgrade_admits_readers() {
    let lock = RwLock::new(1);
    let mut writer = lock.write().unwrap();
    *writer = 2;
    let reader = RwLockWriteGuard::downgrade(writer);
    assert_eq!(*lock.try_read().unwrap(), 2);
    assert!(would_block(lock.try_write()));
    drop(reader);
    assert!(lock.try_write().is_ok());
}

#[test]
fn no_writer_gets_in_during_a_downgrade() {
    let lock = RwLock::new(0);
    thread::scope(|scope| {
        for own in 1..=3 {
            let lock = &lock;
            scope.spawn(move || {
                for _ in 0..1_000 {
                    let mut writer = lock.write().unwrap();
                    *writer = own;
                    assert_eq!(*RwLockWriteGuard::downgrade(writer), own);
                }
            });
        }
    });
}

#[test]
fn the_owner_reaches_the_data_without_locking() {
    let mut mutex = Mutex::from(vec![1]);
    mutex.get_mut().unwrap().push(2);
    assert_eq!(mutex.into_inner().unwrap(), [1, 2]);

    let mut lock = RwLock::from(vec![1]);
    lock.get_mut().unwrap().push(2);
    assert_eq!(lock.into_inner().unwrap(), [1, 2]);

    assert_eq!(Mutex::<u8>::default().into_inner().unwrap(), 0);
    assert_eq!(RwLock::<u8>::default().into_inner().unwrap(), 0);
}

#[test]
fn a_lock_whose_guard_was_leaked_still_gives_up_its_data() {
    let mutex = Mutex::new(Arc::new(()));
    let data: Weak<()> = Arc::downgrade(&mutex.lock().unwrap());
    std::mem::forget(mutex.lock());
    let only = mutex.into_inner().unwrap();
    assert_eq!(data.strong_count(), 1);
    drop(only);
    assert_eq!(data.strong_count(), 0);
}

#[test]
fn the_data_may_be_unsized() {
    let mut numbers: Box<Mutex<[u64]>> = Box::new(Mutex::new([1, 2, 3]));
    numbers.lock().unwrap()[0] = 4;
    numbers.get_mut().unwrap().reverse();
    assert_eq!(*numbers.try_lock().unwrap(), [3, 2, 4]);

    let mut calls = 0;
    let count: Arc<RwLock<dyn FnMut() -> u32 + Send + Sync>> = Arc::new(RwLock::new(move || {
        calls += 1;
        calls
    }));
    assert_eq!(count.write().unwrap()(), 1);
    assert_eq!(count.try_write().unwrap()(), 2);
    assert!(count.read().is_ok());
}

#[test]
fn locks_and_guards_print_their_data() {
    let mutex = Mutex::new(7);
    assert_eq!(format!("{mutex:?}"), "Mutex { data: 7, poisoned: false, .. }");
    let guard = mutex.lock().unwrap();
    assert_eq!(format!("{guard:?} {guard:03} {guard:02x?}"), "7 007 07");
    // Only some versions of std put the word in quotes.
    let text = format!("{mutex:?}").replace('"', "");
    assert_eq!(text, "Mutex { data: <locked>, poisoned: false, .. }");

    let lock = RwLock::new("a");
    let reader = lock.read().unwrap();
    assert_eq!(format!("{lock:?}"), r#"RwLock { data: "a", poisoned: false, .. }"#);
    assert_eq!(format!("{reader:?} {reader:>2}"), r#""a"  a"#);
    drop(reader);
    let mut writer = lock.write().unwrap();
    *writer = "b";
    assert_eq!(format!("{lock:?}"), "RwLock { data: <locked>, poisoned: false, .. }");
    assert_eq!(format!("{writer:?} {writer:>2}"), r#""b"  b"#);
}

#[test]
fn the_other_items_are_those_of_std() {
    let (send, receive): (std::sync::mpsc::Sender<_>, _) = mpsc::channel();
    let barrier: std::sync::Arc<std::sync::Barrier> = Arc::new(Barrier::new(1));
    let flag: std::sync::atomic::AtomicBool = AtomicBool::new(barrier.wait().is_leader());
    // SeqCst: there is one thread.
    send.send(flag.load(SeqCst)).unwrap();
    assert!(receive.recv().unwrap());
}
