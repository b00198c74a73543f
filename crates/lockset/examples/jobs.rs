//! Three workers share a list of jobs, each with a fenced file for its result. One worker is killed
//! in the middle of its job.

#![allow(clippy::disallowed_methods, reason = "a sleep stands for work")]

mod workers;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::Duration;

use lockset::Locks;
use lockset::file::FencedFile;
use lockset::recipes::{Claims, JobState};
use lockset::remote::sqlite::Sqlite;
use workers::Worker;

const JOBS: u32 = 12;
/// How long the job of a killed worker stays claimed.
const TTL: Duration = Duration::from_secs(3);

fn result_of(dir: &Path, job: &str) -> Result<FencedFile, lockset::Error> {
    FencedFile::open(dir.join(job))
}

fn all_jobs() -> impl Iterator<Item = String> {
    (0..JOBS).map(|number| format!("job-{number}"))
}

/// Returns the jobs without a result. Another worker may finish one of them at any moment.
fn open_jobs(dir: &Path) -> Result<Vec<String>, lockset::Error> {
    let mut open = Vec::new();
    for job in all_jobs() {
        if result_of(dir, &job)?.read_unfenced()?.is_none() {
            open.push(job);
        }
    }
    Ok(open)
}

/// Works on the open jobs until none is left. Worker 0 claims a job and never finishes it.
fn worker(dir: &Path, number: u32) -> Result<(), Box<dyn Error>> {
    let claims =
        Claims::new(&Locks::new(Sqlite::open(dir.join("locks.db"))?), "jobs").with_ttl(TTL);
    // The read stores the fence, so a worker that has lost this job cannot finish it afterwards.
    let state = |job: &str, fence| {
        let is_open = result_of(dir, job)?.read(fence)?.is_none();
        Ok::<_, lockset::Error>(if is_open { JobState::Open } else { JobState::Closed })
    };
    loop {
        let jobs = open_jobs(dir)?;
        if jobs.is_empty() {
            return Ok(());
        }
        // All calls share one iterator, so that each job is locked once.
        let mut jobs = jobs.iter();
        while let Some(claim) = claims.claim(&mut jobs, state)? {
            if number == 0 {
                fs::write(dir.join("claimed"), claim.job())?;
                // The job never ends. Its lease is renewed until the process is killed.
                std::thread::park();
            }
            // The result closes the job. If the worker dies before, another worker does the job.
            let result = format!("by worker {number}");
            result_of(dir, claim.job())?.write(claim.lease().fence(), result)?;
            claim.release()?;
        }
        // Other workers have claimed all remaining jobs. If such a worker dies, its job is free
        // again.
        std::thread::sleep(TTL / 10);
    }
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some((dir, number)) = workers::this() {
        return worker(&dir, number);
    }
    let dir = tempfile::tempdir()?;
    let unlucky = Worker::start("jobs", dir.path(), 0)?;
    while !dir.path().join("claimed").exists() {
        std::thread::yield_now();
    }
    let mut others = [Worker::start("jobs", dir.path(), 1)?, Worker::start("jobs", dir.path(), 2)?];
    while open_jobs(dir.path())?.len() > 1 {
        others.iter_mut().try_for_each(Worker::is_well)?;
        std::thread::sleep(TTL / 100);
    }
    let claimed = fs::read_to_string(dir.path().join("claimed"))?;
    assert_eq!(open_jobs(dir.path())?, [claimed], "a worker took the job of a living worker");
    unlucky.kill()?;
    others.into_iter().try_for_each(Worker::join)?;

    for job in all_jobs() {
        let result = result_of(dir.path(), &job)?.read_unfenced()?.ok_or("a job was not done")?;
        println!("{job}: {} with fence {}", str::from_utf8(&result.bytes)?, result.fence);
    }
    Ok(())
}
