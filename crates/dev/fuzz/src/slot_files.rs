//! The input is what follows the fence line in a [`SlotFile`]. The token `$MANY` stands for so many
//! slots that the file is almost full.

use std::collections::BTreeSet;
use std::fs;
use std::sync::LazyLock;

use lockset::recipes::{Recorded, Slot, SlotFile, SlotRecord};
use lockset::{ErrorKind, Fence};

use crate::{assert_one_line, expand, fence_line};

/// Checks that no slot runs twice, that the file stays small, and that a damaged file is refused
/// and left as it is.
///
/// # Panics
///
/// If a check fails.
pub fn check(input: &[u8]) {
    let content = expand(input, "$MANY", &MANY);
    let whole = [fence_line(FENCE).as_bytes(), b"\n", &content].concat();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("slots");
    fs::write(&path, &whole).unwrap();
    let file = SlotFile::open(&path).unwrap();
    let record = |slot, fence| file.record(Slot::new(slot), Fence::new(fence));

    assert_eq!(record(0, FENCE - 1).unwrap_err().kind(), ErrorKind::Lost);
    let Some(listed) = slots(&content) else {
        let error = record(0, FENCE).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config, "{error}");
        let message = error.to_string();
        assert_one_line(&message);
        let longest = LONGEST_MESSAGE + path.as_os_str().len();
        assert!(message.len() <= longest, "a message of {} bytes", message.len());
        assert_eq!(fs::read(&path).unwrap(), whole, "a damaged file was overwritten");
        return;
    };

    let oldest = listed.first().copied().unwrap_or(0);
    let newest = listed.last().copied().unwrap_or(0);
    let tried = [newest.wrapping_add(1), oldest.wrapping_sub(1), oldest, oldest.midpoint(newest)];
    // Unlike the file, this set forgets nothing.
    let mut run = listed;
    for slot in tried {
        let is_forgotten = run.range(slot..).count() >= KEPT;
        let is_new = run.insert(slot) && !is_forgotten;
        let expected = if is_new { Recorded::Now } else { Recorded::Before };
        assert_eq!(record(slot, FENCE).unwrap(), expected, "slot {slot}");
    }
    let written = fs::read_to_string(&path).unwrap();
    let (line, stored) = written.split_once('\n').unwrap();
    assert_eq!(line, fence_line(FENCE));
    let latest = run.into_iter().rev().take(KEPT).collect();
    assert_eq!(slots(stored.as_bytes()), Some(latest));
}

/// The fence in the file.
const FENCE: u64 = 2;
/// How many slots a file keeps.
const KEPT: usize = 1000;
/// The most bytes in a refusal, besides the file's path. It does not depend on the file's size.
const LONGEST_MESSAGE: usize = 600;

static MANY: LazyLock<String> =
    LazyLock::new(|| (1..KEPT - 1).map(|slot| format!("{}\n", slot * 10)).collect());

/// Returns the slots, if each line is blank or has one number.
fn slots(content: &[u8]) -> Option<BTreeSet<u64>> {
    let lines = str::from_utf8(content).ok()?.split('\n').map(str::trim);
    lines.filter(|line| !line.is_empty()).map(|line| line.parse().ok()).collect()
}
