//! Tests the recipes: electing a leader, running a scheduled job once per time slot, and claiming
//! jobs from a list. The example programs also use the recipes. But the examples run several
//! processes, so they cannot reliably produce the situations that are tested here.

#![cfg(feature = "sqlite")]

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockset::recipes::{
    Claims, Election, JobState, OncePerSlot, Recorded, Slot, SlotFile, SlotRecord, Turn,
};
use lockset::remote::backend::{Attempt, LeaseStore, Op, Renewed, Request, Withdrawn};
use lockset::remote::in_memory::InMemory;
use lockset::remote::sqlite::Sqlite;
use lockset::{Deadline, Error, ErrorKind, Fence, Locks};
use tempfile::TempDir;
use tokio::runtime::Builder;
use tokio::task::yield_now;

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
    assert!(other.campaign_until(Deadline::after(Duration::ZERO)).unwrap().is_none());
    let term = leadership.term();
    let _ = leadership.resign().unwrap();
    assert!(other.campaign().unwrap().term() > term);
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

    let _ = leadership.resign().unwrap();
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
    assert!(matches!(begin(8, now), Turn::Busy), "slots should not overlap");
    drop(turn);
    assert!(matches!(begin(7, Deadline::NEVER), Turn::Taken));
    assert!(matches!(begin(8, Deadline::NEVER), Turn::Ours(_)));
    // A machine with a slow clock asks for an earlier slot.
    assert!(matches!(begin(6, Deadline::NEVER), Turn::Ours(_)), "slot 6 should begin");
    assert!(matches!(begin(8, Deadline::NEVER), Turn::Taken));
}

#[test]
fn only_a_slot_that_is_too_old_fails_the_check() {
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
    let checked = |number| {
        let slot = Slot::new(number);
        [
            in_file.begin_checked(slot, Deadline::NEVER),
            in_store.begin_checked(slot, Deadline::NEVER),
            lockset::block_on(in_store.begin_checked_async(slot, Deadline::NEVER)),
        ]
    };
    for turn in checked(hours.start) {
        assert!(matches!(turn, Ok(Turn::Taken)), "{turn:?}");
    }
    for turn in checked(hours.start - 1) {
        assert_eq!(turn.unwrap_err().kind(), ErrorKind::Config);
    }
    let unchecked = in_store.begin(Slot::new(hours.start - 1), Deadline::NEVER);
    assert!(matches!(unchecked, Ok(Turn::Taken)), "{unchecked:?}");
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
    let all_open = |_: &str| Ok::<_, Error>(JobState::Open);
    let jobs = ["a", "b"];

    let one = claims().claim(jobs, all_open).unwrap().unwrap();
    let other = claims().claim(jobs, all_open).unwrap().unwrap();
    assert_eq!((one.job(), other.job()), ("a", "b"));
    assert!(claims().claim(jobs, all_open).unwrap().is_none());

    let _ = (one.release().unwrap(), other.release().unwrap());
    // The list is outdated: the first job has been done since the list was read.
    let claim = claims()
        .claim(jobs, |job| {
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
fn a_job_is_released_if_its_state_cannot_be_read() {
    let place = Place::new();
    let claims = Claims::new(&place.locks(), "jobs").with_ttl(Duration::from_secs(60));
    let error = claims.claim(["a"], |_| Err(Error::new(ErrorKind::Other, "no list"))).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
    let lock = place.locks().mutex("jobs/a").unwrap();
    assert!(lock.lock_until(Deadline::after(Duration::from_secs(30))).unwrap().is_some());
}

#[test]
fn a_thread_locks_each_job_once() {
    let (list, claims) = List::new();
    let _other = claims.claim([CLAIMED], |job| list.state(job)).unwrap();
    let mut jobs = list.jobs.iter();
    while let Some(claim) = claims.claim(&mut jobs, |job| list.state(job)).unwrap() {
        list.close(claim.job());
        let _ = claim.release().unwrap();
    }
    list.assert_one_pass();
}

#[test]
fn a_spawned_task_locks_each_job_once() {
    let (list, claims) = List::new();
    let _other = claims.claim([CLAIMED], |job| list.state(job)).unwrap();
    let worker = async move {
        let list = &list;
        let state = |job: String| async move {
            yield_now().await;
            list.state(&job)
        };
        let mut jobs = list.jobs.iter();
        while let Some(claim) = claims.claim_async(&mut jobs, state).await.unwrap() {
            list.close(claim.job());
            let _ = claim.release_async().await.unwrap();
        }
        list.assert_one_pass();
    };
    let runtime = Builder::new_current_thread().build().unwrap();
    runtime.block_on(async { tokio::spawn(worker).await }).unwrap();
}

#[test]
fn a_task_releases_a_job_whose_state_cannot_be_read() {
    let (list, claims) = List::new();
    let fail = |_| async { Err(Error::new(ErrorKind::Other, "no list")) };
    let error = lockset::block_on(claims.claim_async([CLAIMED], fail)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
    assert!(claims.claim([CLAIMED], |job| list.state(job)).unwrap().is_some());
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
