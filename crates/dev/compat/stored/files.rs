//! Data in files: a `FencedFile`, the holder's record in a lock file, and the log of a trace.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::Duration;

use lockset::file::{FencedFile, Options};
use lockset::{ErrorKind, Fence, FileLock, Optional};
use lockset_trace::{Event, History, Stamp, What};

use crate::Result;
use crate::locks::NOTE;

const REPORT: &str = "report.fenced";
const RECORD: &str = "holder.lock";
const TRACE: &str = "trace.jsonl";
const WRITTEN: &[u8] = b"by the newer holder\n";

pub(crate) fn make(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;
    let report = temp.path().join(REPORT);
    FencedFile::open(&report)?.write(Fence::new(34), WRITTEN)?;
    fs::copy(report, dir.join(REPORT))?;

    let file = temp.path().join(RECORD);
    let held = Options::new().record(NOTE).open(&file)?.lock()?;
    fs::copy(&file, dir.join(RECORD))?;
    drop(held);

    fs::write(dir.join(TRACE), History::from_iter(events()).to_jsonl())?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;
    let report = temp.path().join(REPORT);
    fs::copy(dir.join(REPORT), &report)?;
    let report = FencedFile::open(report)?;
    let content = report.read_unfenced()?.expect("the file is there");
    assert_eq!((content.fence.value(), &*content.bytes), (34, WRITTEN));
    let stale = report.write(Fence::new(33), "too late").expect_err("a stale write was taken");
    assert_eq!(stale.kind(), ErrorKind::Lost);
    assert_eq!(report.read(Fence::new(35))?.expect("the file is there").bytes, WRITTEN);
    report.write(Fence::new(35), "by the next")?;

    let file = temp.path().join(RECORD);
    record(&dir.join(RECORD), &file)?;

    let trace = History::from_jsonl(&fs::read_to_string(dir.join(TRACE))?)?;
    assert!(trace.events().iter().eq(&events()), "{trace:?}");
    assert!(trace.check(1).is_ok(), "{}", trace.check(1));
    Ok(())
}

/// Reads the record of a holder that runs the earlier version. flock(1) plays the holder, since it
/// locks in the same way.
fn record(stored: &Path, file: &Path) -> Result {
    fs::write(file, "")?;
    let lock = FileLock::open(file)?;
    let holder = Command::new("flock").arg("--no-fork").arg(file).args(["sleep", "60"]).spawn()?;
    let holder = Holder(holder);
    while lock.try_lock().optional()?.is_some() {
        sleep(Duration::from_millis(5));
    }
    // A record is ignored unless its process id and start time belong to a living process. So those
    // of flock(1) are written into it.
    let pid = holder.0.id();
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let start = stat.rsplit(") ").next().and_then(|rest| rest.split(' ').nth(19)).expect("a start");
    let text = fs::read_to_string(stored)?;
    let lines = text.lines().map(|line| match line.split_once(' ') {
        Some(("pid", _)) => format!("pid {pid}\n"),
        Some(("start", _)) => format!("start {start}\n"),
        _ => format!("{line}\n"),
    });
    fs::write(file, lines.collect::<String>())?;

    let status = lock.status()?;
    assert_eq!(status.holders.len(), 1, "{status:?}");
    assert_eq!((status.holders[0].pid, status.holders[0].note.as_deref()), (pid, Some(NOTE)));
    drop(holder);
    // The record of a dead holder does not keep others from taking the lock.
    drop(Options::new().record("another").open(file)?.lock()?);
    Ok(())
}

struct Holder(Child);

impl Drop for Holder {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// One event of each kind.
fn events() -> Vec<Event> {
    let fence = Some(1);
    let (first, second) = ("worker 1", "worker 2");
    let all = [
        (first, What::Want),
        (first, What::Got { fence }),
        (first, What::Paused),
        (second, What::Want),
        (first, What::Expired),
        (second, What::Got { fence: Some(2) }),
        (second, What::Wrote { since: Stamp::from_nanos(6), fence: Some(2) }),
        (first, What::Resumed),
        (first, What::Refused { fence }),
        (first, What::Want),
        (first, What::GaveUp),
        (second, What::Released),
    ];
    let event = |(at, (who, what))| Event::new(Stamp::from_nanos(at), who, "ledger", what);
    (1..).zip(all).map(event).collect()
}
