//! Three workers share a directory of jobs. One worker is killed in the middle of its job.

#![allow(clippy::disallowed_methods, reason = "a sleep stands for work")]

mod workers;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::Duration;

use lockset::Locks;
use lockset::recipes::{Claims, JobState};
use lockset::remote::sqlite::Sqlite;
use workers::Worker;

const JOBS: u32 = 12;
/// How long the job of a killed worker stays claimed.
const TTL: Duration = Duration::from_secs(3);

fn names_in(dir: &Path) -> Result<Vec<String>, std::io::Error> {
    let entries = fs::read_dir(dir)?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Works on the open jobs until none is left. Worker 0 claims a job and never finishes it.
fn worker(dir: &Path, number: u32) -> Result<(), Box<dyn Error>> {
    let (open, done) = (dir.join("open"), dir.join("done"));
    let claims =
        Claims::new(&Locks::new(Sqlite::open(dir.join("locks.db"))?), "jobs").with_ttl(TTL);
    loop {
        let jobs = names_in(&open)?;
        if jobs.is_empty() {
            return Ok(());
        }
        let state = |job: &str| {
            let is_open = open.join(job).exists();
            Ok::<_, lockset::Error>(if is_open { JobState::Open } else { JobState::Closed })
        };
        // All calls share one iterator, so that each job is locked once.
        let mut jobs = jobs.iter();
        while let Some(claim) = claims.claim(&mut jobs, state)? {
            if number == 0 {
                fs::write(dir.join("claimed"), claim.job())?;
                // The job never ends. Its lease is renewed until the process is killed.
                std::thread::park();
            }
            // Writes the result, and then closes the job. If the worker dies in between, the job is
            // still open, and another worker does it again.
            let result = format!("by worker {number} with fence {}", claim.lease().fence());
            fs::write(open.join(claim.job()), result)?;
            fs::rename(open.join(claim.job()), done.join(claim.job()))?;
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
    let (open, done) = (dir.path().join("open"), dir.path().join("done"));
    fs::create_dir(&open)?;
    fs::create_dir(&done)?;
    for job in 0..JOBS {
        fs::write(open.join(format!("job-{job}")), "")?;
    }

    let unlucky = Worker::start("jobs", dir.path(), 0)?;
    while !dir.path().join("claimed").exists() {
        std::thread::yield_now();
    }
    let mut others = [Worker::start("jobs", dir.path(), 1)?, Worker::start("jobs", dir.path(), 2)?];
    while names_in(&open)?.len() > 1 {
        others.iter_mut().try_for_each(Worker::is_well)?;
        std::thread::sleep(TTL / 100);
    }
    let claimed = fs::read_to_string(dir.path().join("claimed"))?;
    assert_eq!(names_in(&open)?, [claimed], "a worker took the job of a living worker");
    unlucky.kill()?;
    others.into_iter().try_for_each(Worker::join)?;

    for job in names_in(&done)? {
        println!("{job}: {}", fs::read_to_string(done.join(&job))?);
    }
    let finished = names_in(&done)?.len();
    assert_eq!(finished, JOBS as usize, "some jobs were not done");
    Ok(())
}
