//! Runs the conformance suite on each stage inside `Polled`.

use std::fmt::Debug;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use lock_api::{Mutex, RawMutex, RwLock};
use lockset_api::ByRef;
use lockset_conformance::{PATIENCE, Subject, suite};
use lockset_mutex::for_each_stage;
use lockset_mutex::ladder::{self, InTurn, Polled, ReadersFirst, WritersFirst};

#[derive(Default)]
struct Stage<L>(Arc<L>);

impl<L: lockset_api::Lock + Send + Sync + 'static> Subject for Stage<L> {
    type Lock = ByRef<Arc<L>>;
    /// A holder in the suite yields its processor, and a spinning waiter then uses a time slice.
    const ROUNDS: usize = 20;

    fn open(&self) -> Self::Lock {
        ByRef::new(Arc::clone(&self.0))
    }
}

macro_rules! check_each {
    ($($name:ident: $Stage:ident),*) => {$(
        suite!($name: Stage::<Mutex<Polled<ladder::$Stage>, ()>>::default() => lock);
    )*};
}

for_each_stage!(check_each);

// This stage has timed waits of its own.
suite!(bare_three_state: Stage::<Mutex<ladder::ThreeState, ()>>::default() => lock);

suite!(readers_first: Stage::<RwLock<Polled<ReadersFirst>, ()>>::default() => lock, shared);
suite!(writers_first: Stage::<RwLock<Polled<WritersFirst>, ()>>::default() => lock, shared);
suite!(in_turn: Stage::<RwLock<Polled<InTurn>, ()>>::default() => lock, shared);

/// The suite's group `fifo` needs the length of the queue, which no stage reports. But each arrival
/// changes the stage's state.
fn serves_in_order<R: RawMutex + Debug + Sync>() {
    let order = &Mutex::<Polled<R>, _>::new(Vec::new());
    // SAFETY: this only reads the state.
    let state = || format!("{:?}", unsafe { order.raw() });
    let end = Instant::now() + PATIENCE;
    thread::scope(|scope| {
        let _held = order.lock();
        for waiter in 0..4 {
            let before = state();
            scope.spawn(move || order.try_lock_for(Duration::MAX).unwrap().push(waiter));
            while state() == before {
                assert!(Instant::now() < end, "waiter {waiter} has not joined the queue");
                thread::yield_now();
            }
        }
    });
    assert_eq!(*order.lock(), [0, 1, 2, 3]);
}

#[test]
fn a_wait_without_a_deadline_keeps_its_place() {
    serves_in_order::<ladder::Ticket>();
    serves_in_order::<ladder::Clh>();
    serves_in_order::<ladder::Mcs>();
}

/// The traits call none of these methods.
#[test]
fn the_other_methods_of_lock_api_reach_the_stage() {
    const BRIEF: Duration = Duration::from_millis(1);
    let mutex = Mutex::<Polled<ladder::Ticket>, _>::new(());
    assert!(!mutex.is_locked());
    let _held = mutex.try_lock_for(BRIEF).unwrap();
    assert!(mutex.is_locked());
    assert!(mutex.try_lock_for(BRIEF).is_none());

    let lock = RwLock::<Polled<InTurn>, _>::new(());
    assert!(!lock.is_locked());
    let reader = lock.try_read_for(BRIEF).unwrap();
    assert!(lock.is_locked());
    assert!(!lock.is_locked_exclusive());
    assert!(lock.try_write_for(BRIEF).is_none());
    drop(reader);
    let _writer = lock.try_write_for(BRIEF).unwrap();
    assert!(lock.is_locked_exclusive());
    assert!(lock.try_read_for(BRIEF).is_none());
}
