//! `lockset-file`.

use std::fs;
use std::time::Duration;

use lockset_api::{AsyncLock, Deadline, ErrorKind, Fence, Lock, SharedLock, block_on};
use lockset_file::{
    Contender, Content, FencedFile, FileGuard, FileLock, Mode, NetworkFs, Options, RangeGuard,
    RangeLock, Region, Scope, Status, TimedOut, Upgrade, WaitError,
};

use crate::Result;
use crate::api::{shared, shared_async};

pub fn run() -> Result {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("ledger.lock");
    let lock = FileLock::open(&path)?;
    assert_eq!(lock.path(), path);
    shared(&lock)?;
    block_on(shared_async(&lock))?;

    let options = Options::new().hand_overs(8).hand_over_for(Duration::from_millis(1));
    let noted = options.network(NetworkFs::Try).record("the nightly run").open(&path)?;
    let guard: FileGuard = noted.lock()?;
    assert_eq!((guard.mode(), guard.path()), (Mode::Exclusive, &*path));
    held(&lock)?;
    drop(guard);

    let (one, other) = (lock.read_within(Duration::from_secs(9))?, lock.read()?);
    let Upgrade::Shared(one) = one.try_upgrade()? else { panic!("there is another reader") };
    drop(other);
    let Upgrade::Upgraded(writer) = one.try_upgrade()? else { panic!("nobody else is there") };
    assert_eq!(writer.downgrade()?.ok_or("the file is there")?.mode(), Mode::Shared);

    let brief = dir.path().join("brief.lock");
    let options = Options::new().remove_on_release().network(NetworkFs::Allow);
    drop(options.open(&brief)?.lock()?);
    assert!(!fs::exists(brief)?);
    let _ = [NetworkFs::Refuse, NetworkFs::default()];

    ranges(&dir.path().join("records"))?;
    fenced(&dir.path().join("report"))
}

/// The status of a lock that is held.
fn held(lock: &FileLock) -> Result {
    let status: Status = lock.status()?;
    let holder: &Contender = &status.holders[0];
    assert_eq!((holder.pid, holder.mode), (std::process::id(), Mode::Exclusive));
    assert!(holder.note.as_deref() == Some("the nightly run") && holder.since.is_some());
    assert!(!holder.command.is_empty() && status.waiting.is_empty());
    assert!(matches!(status.scope, Scope::Machine | Scope::Namespace));
    assert!(status.to_string().starts_with("held by "));

    let late: WaitError = lock.lock_within(Duration::from_millis(1)).expect_err("it is held");
    let WaitError::TimedOut(timed_out) = late else { panic!("{late:?}") };
    let TimedOut { path, waited, status, .. } = &timed_out;
    assert!(path == lock.path() && !waited.is_zero() && status.is_some());
    let error: lockset_api::Error = WaitError::TimedOut(timed_out).into();
    assert!(matches!(WaitError::from(error), WaitError::Failed(_)));
    Ok(())
}

fn ranges(path: &std::path::Path) -> Result {
    let records = RangeLock::open(path)?;
    let first: RangeGuard = records.lock(0..100, Mode::Exclusive)?;
    assert_eq!((first.mode(), records.path()), (Mode::Exclusive, path));
    assert!(records.try_lock(50.., Mode::Shared)?.is_none());
    let soon = Deadline::after(Duration::from_millis(1));
    assert!(records.lock_until(..10, Mode::Shared, soon)?.is_none());
    assert!(block_on(records.lock_until_async(..10, Mode::Shared, soon))?.is_none());
    drop(block_on(records.lock_async(100.., Mode::Exclusive))?);
    drop(first);
    let region: Region = records.range(200..=299)?;
    assert_eq!(region.path(), path);
    drop(block_on(region.lock_async())?);
    shared(&region)?;
    Ok(())
}

fn fenced(path: &std::path::Path) -> Result {
    let report = FencedFile::open(path)?;
    assert!(report.read()?.is_none() && report.path() == path);
    report.write(Fence::new(34), "by the newer holder")?;
    let stale = report.write(Fence::new(33), "too late").expect_err("it is stale");
    assert_eq!(stale.kind(), ErrorKind::Lost);
    report.update(Fence::new(34), |old| Ok([old.unwrap_or_default(), b"!"].concat()))?;
    let Content { fence, bytes, .. } = report.read()?.ok_or("it was written")?;
    assert_eq!((fence, &*bytes), (Fence::new(34), &b"by the newer holder!"[..]));
    assert!(report.write_until(Deadline::NEVER, Fence::new(35), "more")?.is_some());
    Ok(())
}
