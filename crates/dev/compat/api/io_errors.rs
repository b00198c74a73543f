//! A program that returns `io::Result`, with the unfair semaphore and async claims, since 0.1.3.

use std::io;
use std::time::Duration;

use lockset::recipes::{Claims, JobState};
use lockset::{DynLock, Error, Fenced, FileLock, Lock, Locks, UnfairSemaphore, block_on};

pub fn run() -> io::Result<()> {
    drop(UnfairSemaphore::new(2).acquire(2)?);

    let dir = tempfile::tempdir()?;
    let file = FileLock::open(dir.path().join("lock"))?;
    drop(file.lock_within(Duration::ZERO)?);
    let any: &dyn DynLock = &file;
    drop(any.lock()?);

    let claims = Claims::new(&Locks::in_memory(), "mails");
    block_on(async {
        let state = |_: String| async { Ok::<_, Error>(JobState::Open) };
        let claim = claims.claim_async(["a"], state).await?.expect("it is open");
        claim.lease().run(async {}).await?;
        Fenced::new(0).write(claim.lease().fence(), |sent| *sent += 1)?;
        claim.release_async().await?;
        Ok(())
    })
}
