//! Checks that the suite finds broken locks. Each test runs the suite on a lock that is broken on
//! purpose, and names the checks that must fail.
//!
//! Most tests also require that all other checks pass. A check that fails for an unrelated reason
//! would not show what is broken.

#![allow(clippy::disallowed_methods, reason = "the fixtures are locks that poll")]

mod leases;
mod pools;

/// Broken locks that the tests of `lockset-compare` use, too.
mod fixtures {
    pub(crate) mod files;
    pub(crate) mod threads;
}

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::Duration;

use fixtures::threads::{Next, Queued, Spin};
use fixtures::{files, threads};
use lockset_api::{Deadline, Error, Fence, Lock, StaleFence, TryError};
use lockset_checked::{Checked, CheckedGuard};
use lockset_conformance::{
    Check, FencedSubject, QueueSubject, Subject, failures, fenced, fifo, lock, permits, process,
    process_shared, run, shared,
};
use lockset_mutex::MutexGuard;

/// The time limit for a check, since a broken lock may hang.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the names of the checks that fail.
fn broken<S, const N: usize>(checks: [Check<S>; N], subject: impl Fn() -> S) -> Vec<&'static str>
where
    S: Send + Sync + 'static,
{
    let failures = failures(checks, subject, TIMEOUT);
    failures.iter().for_each(|failure| println!("found: {failure}"));
    failures.into_iter().map(|failure| failure.check).collect()
}

/// Like [`broken`], but runs all checks concurrently. This saves time if the checks mostly wait.
/// Each check may take one and a half times `TIMEOUT`.
fn broken_at_once<S, const N: usize>(
    checks: [Check<S>; N],
    subject: impl Fn() -> S,
) -> Vec<&'static str>
where
    S: Send + Sync + 'static,
{
    let running = checks.map(|check| {
        let subject = subject();
        thread::spawn(move || run(check, subject, TIMEOUT * 3 / 2))
    });
    let ended = running.map(|check| check.join().expect("`run` should catch a check's panic"));
    let failures: Vec<_> = ended.into_iter().filter_map(Result::err).collect();
    failures.iter().for_each(|failure| println!("found: {failure}"));
    failures.into_iter().map(|failure| failure.check).collect()
}

#[test]
fn a_mutex_that_checks_and_then_sets() {
    let found = broken(lock::checks(), threads::shared::<Spin<threads::CheckThenSet>>);
    assert_eq!(found, ["excludes_under_contention"]);
}

#[test]
fn a_mutex_that_ignores_deadlines() {
    let found = broken(lock::checks(), threads::shared::<Spin<threads::DeafToDeadlines>>);
    let deadlines = [
        "lock_until_gives_up_at_its_deadline_and_not_before",
        "a_deadline_in_the_past_is_a_try",
        "a_waiter_is_granted_what_is_released",
        "abandoned_waiters_leave_no_trace",
    ];
    assert_eq!(found, deadlines);
}

#[test]
fn a_mutex_that_gives_up_early() {
    let found = broken(lock::checks(), threads::shared::<Spin<threads::GivesUpEarly>>);
    let early = [
        "lock_until_gives_up_at_its_deadline_and_not_before",
        "a_waiter_is_granted_what_is_released",
    ];
    assert_eq!(found, early);
}

#[test]
fn a_mutex_that_stays_locked_after_a_panic() {
    let found = broken(lock::checks(), threads::shared::<Spin<threads::LockedByPanic>>);
    assert_eq!(found, ["a_panic_releases"]);
}

#[test]
fn a_mutex_whose_try_lock_always_succeeds() {
    let found = broken(lock::checks(), threads::shared::<Spin<threads::AlwaysYes>>);
    assert!(found.contains(&"try_lock_tells_held_from_free"), "{found:?}");
}

/// The two mutexes have deadlock detection, so the suite finds the fault even if no deadlock
/// happens.
#[test]
fn a_lock_that_changes_the_order_of_its_two_mutexes() {
    let failures = failures(lock::checks(), threads::shared::<EitherOrder>, TIMEOUT);
    let contended = failures.iter().find(|it| it.check == "excludes_under_contention");
    assert!(contended.is_some_and(|it| it.seen.contains("panicked")), "{failures:?}");
}

#[test]
fn a_semaphore_with_one_permit_too_many() {
    let found = broken(permits::checks(), || threads::Made(threads::OneTooMany::new));
    assert!(found.contains(&"no_more_than_there_are"), "{found:?}");
}

#[test]
fn a_semaphore_that_loses_permits_when_a_waiter_gives_up() {
    let found = broken(permits::checks(), || threads::Made(threads::LosesPermits::new));
    assert!(found.contains(&"a_wait_gives_up_at_its_deadline_and_not_before"), "{found:?}");
    assert!(found.contains(&"abandoned_waiters_lose_no_permit"), "{found:?}");
    assert!(!found.contains(&"no_more_than_there_are"), "{found:?}");
}

// Not on Windows: a removed file may keep its name there while it is open.
#[cfg(unix)]
#[test]
fn a_file_lock_that_removes_its_file() {
    let found = broken(process::checks(), files::Dir::<files::Unlinks>::new);
    assert_eq!(found, ["processes_lose_no_update"]);
}

// Not on Windows: one handle cannot lock a file twice there.
#[cfg(unix)]
#[test]
fn a_file_lock_that_excludes_processes_but_not_threads() {
    assert_eq!(broken(process::checks(), files::Dir::<files::OneDescriptor>::new), [""; 0]);
    let found = broken(lock::checks(), files::Dir::<files::OneDescriptor>::new);
    assert!(found.contains(&"excludes_under_contention"), "{found:?}");
    assert!(found.contains(&"try_lock_tells_held_from_free"), "{found:?}");
}

#[test]
fn a_file_lock_whose_readers_exclude_each_other() {
    let found = broken(shared::checks(), files::Dir::<files::NeverShares>::new);
    assert!(found.contains(&"readers_share"), "{found:?}");
    let found = broken(process_shared::checks(), files::Dir::<files::NeverShares>::new);
    assert_eq!(found, ["readers_of_several_processes_share"]);
}

#[test]
fn a_file_lock_whose_writers_do_not_see_readers() {
    type Unseen = files::WithReaders<files::Unseen>;
    let found = broken(process_shared::checks(), files::Dir::<Unseen>::new);
    let unseen = ["a_writer_is_alone_among_processes", "a_killed_reader_does_not_keep_writers_out"];
    assert_eq!(found, unseen);
}

#[test]
fn a_file_lock_that_waits_for_killed_readers() {
    type Counted = files::WithReaders<files::Counted>;
    let found = broken(process_shared::checks(), files::Dir::<Counted>::new);
    assert_eq!(found, ["a_killed_reader_does_not_keep_writers_out"]);
}

#[test]
fn a_file_lock_that_a_killed_holder_keeps() {
    let found = broken(process::checks(), files::Dir::<files::ExistsIsLocked>::new);
    assert_eq!(found, ["a_killed_holder_does_not_keep_the_lock"]);
}

#[test]
fn a_queue_that_serves_the_latest_arrival_first() {
    assert_eq!(broken_at_once(lock::checks(), || Queued::new(Next::First)), [""; 0]);
    assert_eq!(broken_at_once(fifo::checks(), || Queued::new(Next::First)), [""; 0]);
    let found = broken_at_once(fifo::checks(), || Queued::new(Next::Last));
    let both = [
        "waiters_are_served_in_the_order_of_arrival",
        "whoever_gives_up_leaves_the_queue_to_the_others",
    ];
    assert_eq!(found, both);
}

/// A correct queue. Its last waiter takes a second to connect, and so arrives after its deadline.
struct LateArrival {
    queue: Queued,
    opened: Mutex<usize>,
}

impl Subject for LateArrival {
    type Lock = <Queued as Subject>::Lock;

    fn open(&self) -> Self::Lock {
        let mut opened = self.opened.lock().unwrap();
        *opened += 1;
        // The holder and five waiters come before. The delay is the fault under test.
        if *opened == 7 {
            thread::sleep(Duration::from_secs(1));
        }
        self.queue.open()
    }
}

impl QueueSubject for LateArrival {
    fn waiting(&self) -> usize {
        self.queue.waiting()
    }
}

#[test]
fn a_correct_queue_passes_if_a_waiter_arrives_after_its_deadline() {
    let late = || LateArrival { queue: Queued::new(Next::First), opened: Mutex::new(0) };
    assert_eq!(broken_at_once(fifo::checks(), late), [""; 0]);
}

fn broken_resource(flaw: Flaw) -> Vec<&'static str> {
    broken(fenced::checks(), || Resource::new(flaw))
}

#[test]
fn a_correct_resource_passes() {
    assert_eq!(broken_resource(Flaw::None), [""; 0]);
}

#[test]
fn a_resource_that_ignores_fences() {
    let found = broken_resource(Flaw::NoCheck);
    let all_but = ["a_holder_may_write_again"];
    let others = fenced::checks::<Resource>().map(|check| check.name());
    assert!(others.iter().all(|name| found.contains(name) != all_but.contains(name)), "{found:?}");
}

#[test]
fn a_resource_that_refuses_the_holder_of_the_newest_fence() {
    let found = broken_resource(Flaw::OnlyNewer);
    assert!(found.contains(&"a_holder_may_write_again"), "{found:?}");
    assert!(!found.contains(&"of_writes_at_once_the_newest_stays"), "{found:?}");
}

/// This resource is correct as long as only one thread uses it.
#[test]
fn a_resource_that_checks_and_then_writes() {
    let found = broken_resource(Flaw::TwoSteps);
    assert_eq!(found, ["of_writes_at_once_the_newest_stays"]);
}

#[test]
fn a_resource_that_compares_fences_as_text_or_as_floating_point_numbers() {
    let found = broken_resource(Flaw::Texts);
    assert!(found.contains(&"fences_are_compared_as_whole_numbers"), "{found:?}");
    let found = broken_resource(Flaw::Floats);
    assert_eq!(found, ["fences_are_compared_as_whole_numbers"]);
}

#[test]
fn a_resource_that_remembers_a_refused_fence_as_the_newest() {
    let found = broken_resource(Flaw::Forgets);
    assert!(found.contains(&"a_stale_write_is_refused_and_changes_nothing"), "{found:?}");
}

#[test]
fn a_resource_that_does_not_store_the_fence_of_a_read() {
    let empty = "a_read_of_an_empty_resource_stores_its_fence";
    let mut found = broken_resource(Flaw::ReadOnlyChecks);
    found.sort_unstable();
    assert_eq!(found, [empty, "a_read_stores_its_fence"]);
    assert_eq!(broken_resource(Flaw::NeedsAValue), [empty]);
}

/// Locks its two mutexes in a different order each time. So two threads could deadlock.
struct EitherOrder {
    a: Checked<lockset_mutex::Mutex<()>>,
    b: Checked<lockset_mutex::Mutex<()>>,
    swapped: AtomicBool,
}

type Part<'a> = CheckedGuard<MutexGuard<'a, ()>>;

impl Default for EitherOrder {
    fn default() -> Self {
        let [a, b] = [(); 2].map(|()| Checked::new(lockset_mutex::Mutex::new(())));
        Self { a, b, swapped: AtomicBool::new(false) }
    }
}

impl EitherOrder {
    fn parts(&self) -> [&Checked<lockset_mutex::Mutex<()>>; 2] {
        // Relaxed: the test only needs both lock orders to occur, in any sequence.
        let swapped = self.swapped.fetch_not(Ordering::Relaxed);
        if swapped { [&self.b, &self.a] } else { [&self.a, &self.b] }
    }
}

impl Lock for EitherOrder {
    type Guard<'a> = [Part<'a>; 2];
    type Error = Infallible;

    fn lock(&self) -> Result<Self::Guard<'_>, Infallible> {
        Ok(self.parts().map(Checked::lock))
    }

    fn try_lock(&self) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        let [first, second] = self.parts().map(Checked::try_lock);
        first.zip(second).map(Into::into).ok_or_else(TryError::busy)
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Infallible>> {
        let [first, second] = self.parts().map(|part| part.lock_until(deadline));
        first.zip(second).map(Into::into).ok_or_else(TryError::timed_out)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

/// What is wrong with a resource. A correct resource refuses a write whose fence (fencing token) is
/// lower than the fence of an earlier write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    /// Accepts every write.
    NoCheck,
    /// Refuses a second write with the same fence, because it compares with `<` instead of `<=`.
    OnlyNewer,
    /// Checks the fence and writes in two steps, so another holder may write in between.
    TwoSteps,
    /// Compares fences as text, where "9" is greater than "10".
    Texts,
    /// Compares fences as floating-point numbers. Two different fences of more than 53 bits may
    /// then seem equal.
    Floats,
    /// Stores the fence of a refused write as the newest, and so forgets the higher fence that it
    /// had accepted.
    Forgets,
    /// Checks the fence of a read, but does not store it.
    ReadOnlyChecks,
    /// Stores the fence of a read only beside a value.
    NeedsAValue,
}

/// A number, and the fence of its latest writer.
struct Resource {
    flaw: Flaw,
    state: Mutex<State>,
    changed: Condvar,
}

impl Resource {
    fn new(flaw: Flaw) -> Self {
        Self { flaw, state: Mutex::default(), changed: Condvar::new() }
    }

    fn admits(&self, fence: u64, newest: u64) -> bool {
        match self.flaw {
            Flaw::NoCheck => true,
            Flaw::OnlyNewer => newest < fence || newest == 0,
            Flaw::Texts => newest.to_string() <= fence.to_string(),
            Flaw::Floats => newest as f64 <= fence as f64,
            _ => newest <= fence,
        }
    }
}

#[derive(Default)]
struct State {
    newest: u64,
    value: Option<u64>,
}

impl FencedSubject for Resource {
    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        let fence = fence.value();
        let mut state = self.state.lock().unwrap();
        let newest = state.newest;
        if !self.admits(fence, newest) {
            if self.flaw == Flaw::Forgets {
                state.newest = fence;
            }
            return Err(StaleFence::new(Fence::new(fence), Fence::new(newest)).into());
        }
        if self.flaw == Flaw::TwoSteps {
            // Lets a concurrent write with a higher fence go first, if there is one.
            let is_first = |state: &mut State| state.newest <= fence;
            let brief = Duration::from_millis(20);
            state = self.changed.wait_timeout_while(state, brief, is_first).unwrap().0;
        }
        (state.newest, state.value) = (fence, Some(value));
        self.changed.notify_all();
        Ok(())
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        let mut state = self.state.lock().unwrap();
        if !self.admits(fence.value(), state.newest) {
            return Err(StaleFence::new(fence, Fence::new(state.newest)).into());
        }
        match self.flaw {
            Flaw::ReadOnlyChecks => {}
            Flaw::NeedsAValue if state.value.is_none() => {}
            _ => state.newest = fence.value(),
        }
        Ok(state.value)
    }

    fn read_unfenced(&self) -> u64 {
        self.state.lock().unwrap().value.expect("a value")
    }
}

/// Lockset's own resource in memory.
struct InMemory(lockset_api::Fenced<u64>);

impl FencedSubject for InMemory {
    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        Ok(self.0.write(fence, |kept| *kept = value)?)
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        Ok(Some(self.0.read(fence, |kept| *kept)?))
    }

    fn read_unfenced(&self) -> u64 {
        self.0.read_unfenced(|kept| *kept)
    }
}

lockset_conformance::suite!(value_in_memory: InMemory(lockset_api::Fenced::new(0)) => fenced);
