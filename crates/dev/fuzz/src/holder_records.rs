//! The input is first a holder's note, and then the whole content of a lock file that is held. The
//! tokens `$PID` and `$START` stand for this process and its start time.

use std::fs;

use lockset::FileLock;
use lockset::file::{Contender, Mode, Options, Status};

use crate::{assert_one_line, expand};

/// Checks that a note is read as it was written, and that only a complete record of the holder adds
/// to the status.
///
/// # Panics
///
/// If a check fails.
pub fn check(input: &[u8]) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("job.lock");
    let note = String::from_utf8_lossy(input);
    let lock = Options::new().record(&*note).open(&path).unwrap();
    let guard = lock.lock().unwrap();

    let first_line = note.split('\n').next().unwrap();
    let kept: String = first_line.chars().take(LONGEST_NOTE).collect();
    let read = holder(&lock).note.expect("the holder's own record is not read");
    assert_eq!(read.trim_end_matches('\r'), kept.trim_end_matches('\r'));

    let own = fs::read_to_string(&path).unwrap();
    let pid = field(&own, 1, "pid ").unwrap();
    let start = field(&own, 2, "start ").unwrap();
    let content = expand(&expand(input, "$PID", pid), "$START", start);
    fs::write(&path, &content).unwrap();
    let holder = holder(&lock);
    assert_eq!(holder.since.is_some(), holder.note.is_some());
    if let Some(note) = holder.note {
        let text = content.utf8_chunks().next().unwrap().valid();
        let number = |line, name| field(text, line, name)?.parse::<u64>().ok();
        assert_eq!(text.lines().next(), Some("lockset-file 1"), "a record of another format");
        assert_eq!(number(1, "pid "), pid.parse().ok());
        assert_eq!(number(2, "start "), start.parse().ok());
        assert_eq!(field(text, 4, "note "), Some(&*note));
        assert!(field(text, 5, "end").is_some(), "an incomplete record");
    }

    drop(guard);
    let left = fs::read(&path).unwrap();
    let is_cleared = left.is_empty() && content.starts_with(b"lockset-file ");
    assert!(is_cleared || left == content, "unlocking has changed other data");
}

/// How many characters of a note are kept.
const LONGEST_NOTE: usize = 200;

/// Returns the lock's holder, which is this process whatever the file contains.
fn holder(lock: &FileLock) -> Contender {
    let status = lock.status().unwrap();
    assert_one_line(&status.to_string());
    let json = serde_json::to_string(&status).unwrap();
    assert_eq!(serde_json::from_str::<Status>(&json).unwrap(), status);
    let [holder] = &status.holders[..] else { panic!("not one holder: {status:?}") };
    assert_eq!(holder.pid, std::process::id());
    assert_eq!(holder.mode, Mode::Exclusive);
    holder.clone()
}

/// Returns what follows `name` in a line of a record. The first line has the number 0.
fn field<'a>(record: &'a str, line: usize, name: &str) -> Option<&'a str> {
    record.lines().nth(line)?.strip_prefix(name)
}
