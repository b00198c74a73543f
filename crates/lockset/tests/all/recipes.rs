//! Tests the recipes: electing a leader, running a scheduled job once per time slot, and claiming
//! jobs from a list. The example programs also use the recipes. But the examples run several
//! processes, so they cannot reliably produce the situations that are tested here.

#![cfg(feature = "sqlite")]

use std::collections::HashSet;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use lockset::recipes::{
    Claims, Election, JobState, OncePerSlot, Recorded, Slot, SlotFile, SlotRecord, Turn,
};
use lockset::remote::backend::{Attempt, LeaseStore, Op, Renewed, Request, Withdrawn};
use lockset::remote::in_memory::InMemory;
use lockset::remote::sqlite::Sqlite;
use lockset::{Deadline, Error, ErrorKind, Fence, Locks, Optional, Renewal};
use tempfile::TempDir;
use tokio::runtime::Builder;
use tokio::task::yield_now;

/// As a TTL, it outlasts a test. As a time limit, only a failing test reaches it.
const LONG: Duration = Duration::from_secs(60);

struct Place(TempDir);

impl Place {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn locks(&self) -> Locks {
        Locks::new(Sqlite::open(self.0.path().join("locks.db")).unwrap())
    }

    fn record(&self) -> SlotFile {
        SlotFile::open(self.0.path().join("slots")).unwrap()
    }
}

#[test]
fn one_candidate_leads_and_the_next_has_a_higher_term() {
    let place = Place::new();
    let election = || Election::new(place.locks().mutex("scheduler").unwrap());
    let (one, other) = (election(), election());
    let leadership = one.campaign().unwrap();
    assert!(leadership.is_current());
    assert!(other.campaign_until(Deadline::after(Duration::ZERO)).optional().unwrap().is_none());
    let term = leadership.term();
    leadership.resign().unwrap();
    assert!(other.campaign().unwrap().term() > term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_has_a_margin_unless_its_lock_says_otherwise() -> Result<(), Error> {
    let locks = Locks::in_memory().with_ttl(Duration::from_secs(100))?;
    let seconds_left = async |lock| {
        Ok::<_, Error>(Election::new(lock).campaign_async().await?.remaining().as_secs())
    };
    // A little more than 1 % of the TTL allows for the drift of clocks.
    assert_eq!(seconds_left(locks.mutex("a")?).await?, 78);
    assert_eq!(seconds_left(locks.mutex("b")?.with_margin(Duration::from_secs(30))?).await?, 68);
    assert_eq!(seconds_left(locks.mutex("c")?.with_margin(Duration::ZERO)?).await?, 98);
    Ok(())
}

#[test]
fn an_observer_sees_the_leader() {
    let place = Place::new();
    let election = Election::new(place.locks().mutex("scheduler").unwrap().with_note("host a"));
    let mut leaders = Election::new(place.locks().mutex("scheduler").unwrap())
        .observe(Duration::from_millis(1))
        .map(Result::unwrap);
    assert_eq!(leaders.next().unwrap(), None);

    let leadership = election.campaign().unwrap();
    let leader = leaders.next().unwrap().unwrap();
    assert_eq!((leader.note.as_deref(), leader.term), (Some("host a"), leadership.term()));

    leadership.resign().unwrap();
    assert_eq!(leaders.next().unwrap(), None);
}

#[test]
fn a_slot_begins_only_once() {
    let place = Place::new();
    let nightly = || OncePerSlot::new(place.locks().mutex("nightly").unwrap(), place.record());
    let begin = |number, until| nightly().begin(Slot::new(number), until).unwrap();
    let now = Deadline::after(Duration::ZERO);

    let turn = begin(7, Deadline::NEVER);
    assert!(matches!(turn, Turn::Ours(_)));
    let overlap = nightly().begin(Slot::new(8), now).expect_err("slots should not overlap");
    assert_eq!(overlap.kind(), ErrorKind::TimedOut);
    drop(turn);
    assert!(matches!(begin(7, Deadline::NEVER), Turn::Taken));
    assert!(matches!(begin(8, Deadline::NEVER), Turn::Ours(_)));
    // A machine with a slow clock asks for an earlier slot.
    assert!(matches!(begin(6, Deadline::NEVER), Turn::Ours(_)), "slot 6 should begin");
    assert!(matches!(begin(8, Deadline::NEVER), Turn::Taken));
}

#[test]
fn a_late_caller_does_not_wait_for_the_end_of_its_slots_run() -> Result<(), Error> {
    let place = Place::new();
    let lock = place.locks().mutex("nightly")?.with_ttl(LONG)?;
    let slot = Slot::new(7);

    let in_file = OncePerSlot::new(lock.clone(), place.record());
    let running = in_file.begin(slot, LONG.into())?;
    assert!(matches!(in_file.begin(slot, LONG.into())?, Turn::Taken));
    drop(running);

    let in_store = OncePerSlot::in_store(lock);
    let _running = in_store.begin(slot, LONG.into())?;
    assert!(matches!(in_store.begin(slot, LONG.into())?, Turn::Taken));
    assert!(matches!(in_store.begin(slot, Duration::ZERO.into())?, Turn::Taken));
    assert!(matches!(lockset::block_on(in_store.begin_async(slot, LONG.into()))?, Turn::Taken));
    Ok(())
}

#[test]
fn of_the_waiters_behind_an_earlier_run_one_runs_and_the_others_leave() -> Result<(), Error> {
    let locks = Locks::in_memory().with_ttl(LONG)?;
    let job = OncePerSlot::in_store(locks.mutex("nightly")?);
    let yesterday = job.begin(Slot::new(6), LONG.into())?;
    let turns = thread::scope(|scope| {
        let waiters = [(); 3].map(|()| scope.spawn(|| job.begin(Slot::new(7), LONG.into())));
        while locks.inspect("nightly").unwrap().waiters.len() < waiters.len() {
            thread::yield_now();
        }
        drop(yesterday);
        // The run of today lasts until all waiters have returned.
        waiters.map(|waiter| waiter.join().unwrap().unwrap())
    });
    assert_eq!(turns.iter().filter(|turn| matches!(turn, Turn::Ours(_))).count(), 1);
    Ok(())
}

#[tokio::test]
async fn a_task_cannot_block_in_a_recipe() {
    let lock = Locks::in_memory().mutex("job").unwrap();
    let job = OncePerSlot::in_store(lock.clone());
    let begun = tokio::spawn(async move { job.begin(Slot::new(7), Deadline::NEVER) });
    assert!(begun.await.unwrap_err().is_panic());
    let elected = tokio::spawn(async { Election::new(lock).campaign() });
    assert!(elected.await.unwrap_err().is_panic());
}

#[test]
fn only_a_slot_that_is_too_old_fails() {
    let place = Place::new();
    let lock = place.locks().mutex("nightly").unwrap();
    let hours = 500_000..501_000;
    for hour in hours.clone() {
        lock.locks().record_slot("nightly", hour).unwrap();
    }
    let lines: String = hours.clone().map(|hour| hour.to_string() + "\n").collect();
    let file = lockset::file::FencedFile::open(place.0.path().join("slots")).unwrap();
    file.write(Fence::new(1), lines.as_bytes()).unwrap();
    let in_file = OncePerSlot::new(lock.clone(), place.record());
    let in_store = OncePerSlot::in_store(lock);
    let begin = |number| {
        let slot = Slot::new(number);
        [
            in_file.begin(slot, Deadline::NEVER),
            in_store.begin(slot, Deadline::NEVER),
            lockset::block_on(in_store.begin_async(slot, Deadline::NEVER)),
        ]
    };
    for turn in begin(hours.start) {
        assert!(matches!(turn, Ok(Turn::Taken)), "{turn:?}");
    }
    for turn in begin(hours.start - 1) {
        assert_eq!(turn.unwrap_err().kind(), ErrorKind::Config);
    }
}

/// A fence is a number that rises with each grant of the lock. Here, a holder gets the lock with
/// fence 1, and is then paused. Meanwhile, another holder gets the lock, with fence 2.
#[test]
fn only_the_newest_holder_can_record_a_slot() {
    let record = Place::new();
    let record = record.record();
    assert_eq!(record.record(Slot::new(7), Fence::new(2)).unwrap(), Recorded::Now);
    let error = record.record(Slot::new(8), Fence::new(1)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    let by_the_newest = record.record(Slot::new(8), Fence::new(3)).unwrap();
    assert_eq!(by_the_newest, Recorded::Now, "the refused call should not have recorded slot 8");
}

#[test]
fn a_file_that_is_not_a_record_is_not_overwritten() {
    let place = Place::new();
    let record = place.record();
    let file = lockset::file::FencedFile::open(place.0.path().join("slots")).unwrap();
    file.write(Fence::new(1), "a shopping list").unwrap();
    let error = record.record(Slot::new(1), Fence::new(2)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Config);
    assert!(error.to_string().contains("slots"), "{error}");
    assert_eq!(file.read_unfenced().unwrap().unwrap().bytes, b"a shopping list");
}

#[test]
fn a_job_is_claimed_once_and_only_while_it_is_open() {
    let place = Place::new();
    let claims = || Claims::new(&place.locks(), "jobs");
    let all_open = |_: &str, _| Ok::<_, Error>(JobState::Open);
    let jobs = ["a", "b"];

    let one = claims().claim(jobs, all_open).unwrap().unwrap();
    let other = claims().claim(jobs, all_open).unwrap().unwrap();
    assert_eq!((one.job(), other.job()), ("a", "b"));
    assert!(claims().claim(jobs, all_open).unwrap().is_none());

    one.release().unwrap();
    other.release().unwrap();
    // The list is outdated: the first job has been done since the list was read.
    let claim = claims()
        .claim(jobs, |job, _| {
            Ok::<_, Error>(if job == "a" { JobState::Closed } else { JobState::Open })
        })
        .unwrap()
        .unwrap();
    assert_eq!(claim.job(), "b");
    assert_eq!(
        claims().claim(["a"], all_open).unwrap().unwrap().job(),
        "a",
        "`a` should have been released when it was found closed"
    );
}

#[test]
fn the_state_of_a_job_is_read_with_the_fence_of_its_claim() -> Result<(), Error> {
    let claims = Claims::new(&Locks::in_memory(), "jobs");
    let mut seen = Vec::new();
    let mut state = |fence| {
        seen.push(fence);
        Ok::<_, Error>(JobState::Open)
    };
    let first = claims.claim(["a"], |_, fence| state(fence))?.unwrap();
    let second =
        lockset::block_on(claims.claim_async(["b"], |_, fence| ready(state(fence))))?.unwrap();
    assert_eq!(seen, [first.lease().fence(), second.lease().fence()]);
    Ok(())
}

#[test]
fn a_claim_that_is_lost_for_a_closed_job_does_not_end_the_search() -> Result<(), Error> {
    let locks = Locks::in_memory().with_ttl(LONG)?;
    let claim = Claims::new(&locks, "jobs").claim(["a", "b"], |job, _| {
        if job == "b" {
            return Ok::<_, Error>(JobState::Open);
        }
        locks.revoke("jobs/a", locks.inspect("jobs/a")?.holders[0].id)?;
        Ok(JobState::Closed)
    })?;
    assert_eq!(claim.unwrap().job(), "b");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_expires_while_its_state_is_read_is_not_returned() -> Result<(), Error> {
    let claims = Claims::new(&Locks::in_memory(), "jobs").with_renewal(Renewal::Never);
    let state = |job, _| async move {
        if job == "a" {
            tokio::time::advance(LONG).await;
        }
        Ok::<_, Error>(JobState::Open)
    };
    assert_eq!(claims.claim_async(["a", "b"], state).await?.unwrap().job(), "b");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_claim_has_the_settings_of_its_list() -> Result<(), Error> {
    let locks = Locks::in_memory();
    let claims = Claims::new(&locks, "jobs")
        .with_margin(Duration::from_secs(30))
        .with_ttl(Duration::from_secs(100))
        .with_renewal(Renewal::Never)
        .with_note("worker 3");
    let is_open = |_, _| ready(Ok::<_, Error>(JobState::Open));
    let claim = claims.claim_async(["a"], is_open).await?.unwrap();
    assert_eq!(claim.lease().remaining().as_secs(), 68);
    assert_eq!(locks.inspect_async("jobs/a").await?.holders[0].note.as_deref(), Some("worker 3"));

    let hung = claim.lease().run(pending::<()>()).await;
    let error = hung.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert!(error.to_string().contains("margin of 30s"), "{error}");
    Ok(())
}

#[test]
fn a_job_is_released_if_its_state_cannot_be_read() {
    let place = Place::new();
    let claims = Claims::new(&place.locks(), "jobs").with_ttl(Duration::from_secs(60));
    let error =
        claims.claim(["a"], |_, _| Err(Error::new(ErrorKind::Other, "no list"))).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
    let lock = place.locks().mutex("jobs/a").unwrap();
    assert!(
        lock.lock_until(Deadline::after(Duration::from_secs(30))).optional().unwrap().is_some()
    );
}

#[test]
fn a_thread_locks_each_job_once() {
    let (list, claims) = List::new();
    let _other = claims.claim([CLAIMED], |job, _| list.state(job)).unwrap();
    let mut jobs = list.jobs.iter();
    while let Some(claim) = claims.claim(&mut jobs, |job, _| list.state(job)).unwrap() {
        list.close(claim.job());
        claim.release().unwrap();
    }
    list.assert_one_pass();
}

#[test]
fn a_spawned_task_locks_each_job_once() {
    let (list, claims) = List::new();
    let _other = claims.claim([CLAIMED], |job, _| list.state(job)).unwrap();
    let worker = async move {
        let list = &list;
        let state = |job: String, _| async move {
            yield_now().await;
            list.state(&job)
        };
        let mut jobs = list.jobs.iter();
        while let Some(claim) = claims.claim_async(&mut jobs, state).await.unwrap() {
            list.close(claim.job());
            claim.release_async().await.unwrap();
        }
        list.assert_one_pass();
    };
    let runtime = Builder::new_current_thread().build().unwrap();
    runtime.block_on(async { tokio::spawn(worker).await }).unwrap();
}

#[test]
fn a_task_releases_a_job_whose_state_cannot_be_read() {
    let (list, claims) = List::new();
    let fail = |_, _| async { Err(Error::new(ErrorKind::Other, "no list")) };
    let error = lockset::block_on(claims.claim_async([CLAIMED], fail)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
    assert!(claims.claim([CLAIMED], |job, _| list.state(job)).unwrap().is_some());
}

/// The job that another worker has.
const CLAIMED: &str = "7";

/// A hundred jobs, the first of which has been closed since the list was read.
struct List {
    jobs: Vec<String>,
    open: Mutex<HashSet<String>>,
    attempts: Arc<Mutex<usize>>,
}

impl List {
    fn new() -> (Self, Claims) {
        let jobs: Vec<_> = (0..100).map(|job| job.to_string()).collect();
        let open = Mutex::new(jobs[1..].iter().cloned().collect());
        let attempts = Arc::default();
        let store = Counting { store: InMemory::new(), attempts: Arc::clone(&attempts) };
        (Self { jobs, open, attempts }, Claims::new(&Locks::new(store), "jobs"))
    }

    fn state(&self, job: &str) -> Result<JobState, Error> {
        let is_open = self.open.lock().unwrap().contains(job);
        Ok(if is_open { JobState::Open } else { JobState::Closed })
    }

    fn close(&self, job: &str) {
        assert!(self.open.lock().unwrap().remove(job), "job {job} was done twice");
    }

    fn assert_one_pass(&self) {
        assert_eq!(*self.open.lock().unwrap(), HashSet::from([CLAIMED.to_owned()]));
        // The other worker has made one attempt.
        assert_eq!(*self.attempts.lock().unwrap(), self.jobs.len() + 1);
    }
}

struct Counting {
    store: InMemory,
    attempts: Arc<Mutex<usize>>,
}

impl LeaseStore for Counting {
    fn label(&self) -> &str {
        "counting"
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        *self.attempts.lock().unwrap() += 1;
        self.store.attempt(request, time_left)
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.store.renew(request)
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.store.release(request)
    }
}
