//! A step of the tour in which processes claim jobs. The step runs once without a lock, and once
//! with a lease on a server.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use lockset::{RemoteLease, RemoteLock};
use lockset_trace::{Event, Recorder};
use serde::{Deserialize, Serialize};

use super::{Seen, Side, Task as AnyTask};
use crate::error::{Context, Result};
use crate::tour::ledger::compare;
use crate::tour::report::Figures;
use crate::tour::system::FileExt;
use crate::tour::worker::{News, TourLink, Worker, together};
use crate::tour::{Tour, open_lock};

pub(super) const STORY: (&str, &str) = (
    "Jobs that must each run once",
    "The payments are divided into batches. Four processes, which could be on four machines, \
     claim one batch after another: each process finds a free batch, writes its name on it, and \
     runs it. Between the finding and the writing, some time passes in the network. So two \
     processes can find the same batch, and then its payments are booked twice. A lock on one \
     machine does not help here; a lease on a server does.",
);

const WORKERS: usize = 4;
const JOBS: usize = 40;
/// Stands for the round trip to a shared store, between looking for a job and claiming it.
const ROUND_TRIP: Duration = Duration::from_millis(1);
/// Stands for the time that the first process needs for one job, which is a batch of payments. The
/// second process needs twice as long, the third three times as long, and so on, like machines of
/// different speeds.
const RUN: Duration = Duration::from_millis(2);

/// The task of one process: to claim and run jobs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    name: String,
    /// The byte that the process writes on a job to claim it.
    mark: u8,
    /// How long the process works on a job.
    run: Duration,
    /// The file of the claims.
    claims: PathBuf,
    /// The URL of the lock that protects the claims, or `None` to run without a lock.
    url: Option<String>,
}

impl Task {
    /// Runs the task in the worker process: claims jobs and runs them until none is left.
    pub(super) fn work(self, link: &mut TourLink) -> Result<Ran> {
        let claims = Claims(File::options().read(true).write(true).open(&self.claims)?);
        let lock = self.url.as_deref().map(open_lock).transpose()?;
        let recorder = Recorder::new();
        let mut actor = recorder.actor(self.name, "claims");
        let mut jobs = Vec::new();
        link.ready()?;
        loop {
            actor.want();
            let lease = lock.as_ref().map(RemoteLock::lock).transpose()?;
            match lease.as_ref().map(RemoteLease::fence) {
                Some(fence) => actor.got_fenced(fence.value()),
                None => actor.got(),
            }
            let claimed = claims.claim(self.mark).context("cannot claim a job")?;
            actor.released();
            // If the lease was lost, another process may have claimed a job at the same time. A
            // lost lease is an error here, because this step pauses no process, and so no lease
            // should expire.
            lease.map(RemoteLease::release).transpose()?;
            let Some(job) = claimed else { break };
            thread::sleep(self.run);
            jobs.push(job);
            link.tell(&News::Booked(1));
        }
        drop(actor);
        Ok(Ran { jobs, events: recorder.finish().events().to_vec() })
    }
}

/// The result of one process: the jobs that it ran, and its history of the lock.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ran {
    jobs: Vec<usize>,
    events: Vec<Event>,
}

pub(super) fn show(tour: &Tour, side: Side) -> Result<Seen> {
    let url = (side == Side::With).then(|| tour.url().map(str::to_owned)).transpose()?;
    let claims = tour.out.join(format!("remote-{}.claims", side.name()));
    let cannot = format!("cannot keep claims in {}", claims.display());
    Claims::create(&claims).context(cannot)?;
    tour.progress.expect(JOBS);
    let worker = |nth: u8| {
        let name = format!("process {}", nth + 1);
        let (claims, url) = (claims.clone(), url.clone());
        let run = RUN * (1 + u32::from(nth));
        let task = Task { name: name.clone(), mark: b'1' + nth, run, claims, url };
        Worker::start(&name, AnyTask::Claim(task), &tour.progress)
    };
    let workers = (0..WORKERS as u8).map(worker).collect::<Result<Vec<_>>>()?;
    let ends: Vec<Ran> = together(workers)?;

    // Each run of a job books the job's batch of payments, so a second run books them again.
    let ledger = &tour.ledger;
    let batches: Vec<_> = ledger.payments.chunks(ledger.payments.len().div_ceil(JOBS)).collect();
    let mut runs = vec![0; batches.len()];
    for job in ends.iter().flat_map(|end| &end.jobs) {
        // There may be fewer batches than jobs, because the size of a batch is rounded up. The last
        // jobs then have no payments, and do not count.
        if let Some(times) = runs.get_mut(*job) {
            *times += 1;
        }
    }
    let booked = batches.iter().zip(&runs).flat_map(|(batch, times)| batch.repeat(*times));
    let booked: Vec<_> = booked.collect();
    let figures = Figures {
        jobs: Some(runs.len()),
        jobs_run_twice: Some(runs.iter().filter(|times| **times > 1).count()),
        jobs_never_run: Some(runs.iter().filter(|times| **times == 0).count()),
        ..compare(ledger, &ledger.after(&booked))
    };
    Ok(Seen { figures, history: ends.into_iter().flat_map(|end| end.events).collect() })
}

/// The claims: a file with one byte for each job.
struct Claims(File);

const FREE: u8 = b'.';

impl Claims {
    fn create(path: &Path) -> io::Result<()> {
        fs::write(path, [FREE; JOBS])
    }

    /// Writes `mark` on the first free job. Returns `None` if there is none.
    fn claim(&self, mark: u8) -> io::Result<Option<usize>> {
        let mut marks = [FREE; JOBS];
        self.0.read_exact_at(&mut marks, 0)?;
        let Some(job) = marks.iter().position(|mark| *mark == FREE) else { return Ok(None) };
        thread::sleep(ROUND_TRIP);
        self.0.write_all_at(&[mark], job as u64)?;
        Ok(Some(job))
    }
}
