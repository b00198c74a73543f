//! Checks that the benchmark that compares locks detects broken locks. A lock that admits too many
//! holders, ends its waits too early or panics is reported as faulty.

#![allow(clippy::disallowed_methods, reason = "the fixtures are locks that poll")]
#![cfg_attr(not(unix), allow(unused, reason = "the test of file locks needs Unix"))]

#[allow(dead_code, reason = "only the conformance suite uses all of it")]
#[path = "../../../lockset-conformance/tests/all/fixtures/files.rs"]
mod files;
#[allow(dead_code, reason = "only the conformance suite uses all of it")]
#[path = "../../../lockset-conformance/tests/all/fixtures/threads.rs"]
mod threads;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use files::{AtPath, ExistsIsLocked, OneDescriptor, Unlinks};
use lockset_api::{Deadline, Lock, Optional, Permits};
use lockset_compare::internal::{CROWD, Fault, Group, Outcome, TABLE};
use lockset_compare::{Entry, Origin, Place, Primitive, Rival, Spawned, Tasks, Timed, mutexes};
use threads::Spin;

/// An in-process lock, which all contenders share.
struct Shared<L>(Arc<L>);

impl<L: Lock + Default + Send + Sync + 'static> Rival for Shared<L> {
    fn open(_: &Place) -> Self {
        Self(Arc::default())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.lock().unwrap();
        inside()
    }
}

impl<L: Lock + Default + Send + Sync + 'static> Timed for Shared<L> {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let _guard = self.0.lock_until(Deadline::after(limit)).optional().unwrap()?;
        Some(inside())
    }
}

/// A semaphore that admits one holder too many.
struct TooMany(Arc<threads::OneTooMany>);

impl Rival for TooMany {
    fn open(_: &Place) -> Self {
        Self(Arc::new(threads::OneTooMany::new(1)))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _permit = self.0.acquire(1).unwrap();
        inside()
    }
}

struct OfFile<L>(L, std::path::PathBuf);

impl<L: AtPath + Send + Sync> Rival for OfFile<L> {
    fn open(place: &Place) -> Self {
        Self(L::at(&place.file()), place.file())
    }
    fn another(&self) -> Self {
        Self(L::at(&self.1), self.1.clone())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.lock().map_err(|error| error.to_string()).unwrap();
        inside()
    }
}

/// A broken lock: a waiter that gives up releases the lock, although it never held it.
#[derive(Default)]
struct FreedByWaiters(Arc<AtomicBool>);

impl Rival for FreedByWaiters {
    fn open(_: &Place) -> Self {
        Self::default()
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.section_within(Duration::MAX, inside).expect("there is no deadline")
    }
}

impl Timed for FreedByWaiters {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let deadline = Deadline::after(limit);
        // SeqCst, so that memory ordering is not the flaw.
        while self.0.swap(true, SeqCst) {
            if deadline.has_passed() {
                self.0.store(false, SeqCst);
                return None;
            }
            thread::yield_now();
        }
        let result = inside();
        // SeqCst: as above.
        self.0.store(false, SeqCst);
        Some(result)
    }
}

/// A mutex that panics when it is requested for the 13th time.
struct Panics(Arc<(Mutex<()>, AtomicU32)>);

impl Rival for Panics {
    fn open(_: &Place) -> Self {
        Self(Arc::default())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let (mutex, sections) = &*self.0;
        // SeqCst, though any ordering would do: only the count matters.
        assert_ne!(sections.fetch_add(1, SeqCst), 12, "this is the 13th");
        let _guard = mutex.lock().unwrap();
        inside()
    }
}

/// Admits every contender at once.
pub(crate) struct NoLock;

impl Rival for NoLock {
    fn open(_: &Place) -> Self {
        Self
    }
    fn another(&self) -> Self {
        Self
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        inside()
    }
}

impl Tasks for NoLock {
    fn for_task(&self, _: usize) -> Self {
        Self
    }
    async fn section_async(&self, inside: impl Future<Output = ()> + Send) {
        inside.await;
    }
}

impl Spawned for NoLock {
    async fn section_spawned(&self, inside: impl Future<Output = ()> + Send) {
        inside.await;
    }
}

fn entry<R: Rival>(primitive: Primitive) -> Entry {
    Entry::new::<R>(primitive, Origin::Rival, "broken on purpose")
}

/// How long to measure a lock, as a multiple of the shortest useful time. On a busy machine,
/// threads start late, so a short measurement may not show the flaw of a lock.
const EFFORT: u32 = 20;

/// Measures a lock with eight threads.
fn crowded(entry: &Entry) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    entry.run(&CROWD, dir.path(), "lock".to_owned(), EFFORT, 1).expect("every lock supports it")
}

#[track_caller]
fn is_broken(outcome: Outcome, word: &str) {
    match outcome {
        Err(Fault::Broken(why)) => assert!(why.contains(word), "{why}"),
        Err(other) => panic!("expected `Fault::Broken`, but got: {other}"),
        Ok(sample) => panic!("the broken lock passed, with {} operations", sample.operations),
    }
}

#[test]
fn a_mutex_that_checks_and_then_sets_is_broken() {
    let broken = entry::<Shared<Spin<threads::CheckThenSet>>>(Primitive::Mutex);
    is_broken(crowded(&broken), "increments");
}

#[test]
fn a_semaphore_that_admits_one_too_many_is_broken() {
    is_broken(crowded(&entry::<TooMany>(Primitive::Semaphore)), "increments");
}

#[test]
fn a_lock_that_admits_all_tasks_is_broken_on_each_runtime() {
    let broken = entry::<NoLock>(Primitive::Semaphore).spawned::<NoLock>();
    for tasks in TABLE.iter().filter(|scenario| scenario.group == Group::Tasks) {
        is_broken(broken.run(tasks, Path::new(""), String::new(), 1, 1).unwrap(), "at once");
    }
}

// Not on Windows: these flaws are those of `flock`.
#[cfg(unix)]
#[test]
fn file_locks_that_unlink_or_share_a_descriptor_are_broken() {
    is_broken(crowded(&entry::<OfFile<Unlinks>>(Primitive::File)), "increments");
    is_broken(crowded(&entry::<OfFile<OneDescriptor>>(Primitive::File)), "increments");
    // This lock is broken in another way: it stays locked when its holder dies. No holder dies
    // here, so the lock passes the test.
    let sound = crowded(&entry::<OfFile<ExistsIsLocked>>(Primitive::File));
    assert!(sound.is_ok(), "{:?}", sound.err());
}

#[test]
fn the_balances_of_the_ledger_show_a_broken_mutex() {
    let real = TABLE.iter().find(|scenario| scenario.group == Group::Real).unwrap();
    let broken = entry::<Shared<Spin<threads::CheckThenSet>>>(Primitive::Mutex);
    let outcome = broken.run(real, Path::new(""), String::new(), EFFORT, 1).unwrap();
    // In this scenario, the contenders book payments in a ledger. But first they test the lock by
    // incrementing a counter. That test already shows the flaw.
    is_broken(outcome, "increments");
}

#[test]
fn waits_that_end_early_or_free_a_held_lock_are_broken() {
    let timed = TABLE.iter().find(|scenario| scenario.group == Group::Timed).unwrap();
    // Makes each wait ten times as long. In a short wait, a delay by the scheduler could hide that
    // the wait ended too early.
    let effort = 10 * EFFORT;
    let run = |entry: Entry| entry.run(timed, Path::new(""), String::new(), effort, 1).unwrap();
    type Early = Shared<Spin<threads::GivesUpEarly>>;
    is_broken(run(entry::<Early>(Primitive::Mutex).timed::<Early>()), "before the deadline");
    let frees = entry::<FreedByWaiters>(Primitive::Mutex).timed::<FreedByWaiters>();
    is_broken(run(frees), "while it was held");
}

#[test]
fn a_panic_in_one_of_several_waiters_is_reported() {
    // The holder and its seven waiters first run one section each, to warm up. The holder then runs
    // the ninth section, and the waiters make the next seven requests. So the 13th request comes
    // from a waiter.
    let seven = TABLE.iter().find(|scenario| scenario.waiters == 7).unwrap();
    let entry = entry::<Panics>(Primitive::Mutex);
    let fault = entry.run(seven, Path::new(""), String::new(), 1, 1).unwrap().unwrap_err();
    assert!(fault.to_string().contains("this is the 13th"), "{fault}");
}

#[test]
fn a_sound_lock_passes_all_scenarios() {
    let mutexes = mutexes();
    let sound = mutexes.iter().find(|entry| entry.id() == "mutex/Mutex").expect("it should exist");
    for scenario in TABLE {
        if let Some(outcome) = sound.run(scenario, Path::new(""), String::new(), 1, 1) {
            let sample = outcome.unwrap_or_else(|fault| panic!("{scenario}: {fault}"));
            assert!(sample.operations > 0 && sample.seconds > 0.0, "{scenario}: {sample:?}");
        }
    }
}

#[test]
fn a_run_for_criterion_measures_only_throughput_and_only_what_a_lock_supports() {
    let span = Duration::from_millis(20);
    let ours = mutexes().remove(0);
    let sample = ours.run_for(&CROWD, Path::new(""), String::new(), span).unwrap().unwrap();
    assert_eq!(sample.waits.longest(), 0);

    let alone = ours.without_waiting();
    assert!(!alone.supports(&CROWD));
    assert!(alone.run_for(&CROWD, Path::new(""), String::new(), span).is_none());
}
