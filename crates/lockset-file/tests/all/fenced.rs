//! Tests of `FencedFile`, including tests in which a writer is killed or the file has unexpected
//! content. A `FencedFile` rejects writes with a stale *fence*. A fence is a number that is higher
//! for each new holder of a lock.

use std::fs::{self, Permissions};
use std::io::{BufRead, Read};
#[cfg(unix)]
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

use lockset_api::{Error, ErrorKind, Fence, Optional};
use lockset_conformance::{FencedSubject, suite};
use lockset_file::{Content, FencedFile, FileLock};
use tempfile::TempDir;

use crate::{ANSWER, Peer, late, lock_file, soon, spin_at_random};

/// A fenced file in a directory of its own.
struct Kept(TempDir);

impl Kept {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("kept")
    }

    fn open(&self) -> FencedFile {
        FencedFile::open(self.path()).expect("opens")
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.0.path()).expect("a readable directory").flatten();
        let mut names: Vec<_> =
            entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }
}

impl FencedSubject for Kept {
    /// The checks make fewer writes than by default, because each write waits for the disk twice.
    const ROUNDS: usize = 100;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        self.open().write(fence, value.to_string())
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        Ok(self.open().read(fence)?.map(number))
    }

    fn read_unfenced(&self) -> u64 {
        number(self.open().read_unfenced().expect("readable").expect("written"))
    }
}

fn number(content: Content) -> u64 {
    String::from_utf8(content.bytes).expect("a text").parse().expect("a number")
}

suite!(file: Kept::new() => fenced);

/// The writers of the file `PATH` lock the file `PATH.lock`. Here, a cleaner of temporary files has
/// removed that lock file. A writer that was opened before the removal and a writer that was opened
/// after it must still exclude each other.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn writers_exclude_each_other_after_the_lock_file_was_removed() {
    let kept = Kept::new();
    let file = kept.open();
    let lock = kept.0.path().join("kept.lock");
    fs::remove_file(&lock).expect("it is there");
    let _other = FileLock::open(&lock).expect("opens").lock().expect("locks");
    assert!(file.write_until(soon(), Fence::new(1), "").optional().expect("no error").is_none());
}

#[test]
fn the_first_line_is_the_fence_and_the_rest_is_what_was_written() {
    let kept = Kept::new();
    assert_eq!(kept.open().read_unfenced().unwrap(), None);
    for (fence, bytes) in [(0, &b""[..]), (34, b"\0\xff\n"), (u64::MAX, b"last")] {
        kept.open().write(Fence::new(fence), bytes).unwrap();
        let whole = fs::read(kept.path()).unwrap();
        let line = format!("lockset-fence-1 {fence:020}\n");
        assert_eq!(whole, [line.as_bytes(), bytes].concat());
        assert_eq!(line.len(), 37);
        let content = kept.open().read_unfenced().unwrap().unwrap();
        assert_eq!(content.fence, Fence::new(fence));
        assert_eq!(content.bytes, bytes);
    }
    assert_eq!(kept.names(), ["kept", "kept.lock"]);
}

#[test]
fn a_read_before_the_first_write_stores_the_fence_and_no_content() {
    let kept = Kept::new();
    for fence in [33, 34] {
        assert_eq!(kept.open().read(Fence::new(fence)).unwrap(), None);
        let line = format!("lockset-empty-1 {fence:020}\n");
        assert_eq!(fs::read_to_string(kept.path()).unwrap(), line);
    }
    assert_eq!(kept.open().read_unfenced().unwrap(), None);
    let stale = kept.open().update(Fence::new(33), |_| unreachable!("the fence is stale"));
    assert_eq!(stale.unwrap_err().kind(), ErrorKind::Lost);
    let first = kept.open().update(Fence::new(34), |old| {
        assert_eq!(old, None);
        Ok(Vec::new())
    });
    first.unwrap();

    // Empty content is content, and a read keeps the format of a written file.
    assert_eq!(kept.open().read(Fence::new(35)).unwrap().unwrap().bytes, b"");
    assert_eq!(fs::read_to_string(kept.path()).unwrap(), format!("lockset-fence-1 {:020}\n", 35));
}

/// A file without a fence may belong to a program that does not use fences.
#[test]
fn a_file_without_a_fence_is_not_overwritten() {
    let whole = format!("lockset-fence-1 {:020}\n", 1);
    let long = "x".repeat(100);
    let mut others = vec!["", "hello\n", "lockset-fence-1 \n", &long, &whole[..36]];
    let too_high = whole.replace("00000000000000000001", "18446744073709551616");
    let signed = whole.replace(" 0", " +");
    let next = whole.replace("-1", "-2");
    let marked = format!("\u{feff}{whole}");
    let appended = whole.replace("fence", "empty").replace('\n', "\r\nx");
    others.extend([&too_high[..], &signed, &next, &marked, &appended]);
    for other in others {
        let kept = Kept::new();
        fs::write(kept.path(), other).unwrap();
        let refused = kept.open().write(Fence::new(5), "5").unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::Config, "{other:?}");
        assert_eq!(kept.read(Fence::new(5)).unwrap_err().kind(), ErrorKind::Config, "{other:?}");
        assert_eq!(kept.open().read_unfenced().unwrap_err().kind(), ErrorKind::Config, "{other:?}");
        assert_eq!(fs::read_to_string(kept.path()).unwrap(), other);
    }
}

#[test]
fn a_file_with_the_line_ends_of_windows_keeps_its_fence() {
    let line = format!("lockset-fence-1 {:020}", 34);
    let kept = Kept::new();
    fs::write(kept.path(), format!("{line}\r\nedited\r\n")).unwrap();
    let content = kept.open().read_unfenced().unwrap().unwrap();
    assert_eq!(content.fence, Fence::new(34));
    assert_eq!(content.bytes, b"edited\r\n");
    let stale = kept.open().write(Fence::new(33), "too late").unwrap_err();
    assert_eq!(stale.kind(), ErrorKind::Lost);
    kept.open().write(Fence::new(34), "new").unwrap();
    assert_eq!(fs::read_to_string(kept.path()).unwrap(), format!("{line}\nnew"));
}

// Not on Windows: files have no mode.
#[cfg(unix)]
#[test]
fn the_new_file_has_the_permissions_of_the_old_one() {
    let kept = Kept::new();
    kept.write(Fence::new(1), 1).unwrap();
    fs::set_permissions(kept.path(), Permissions::from_mode(0o640)).unwrap();
    kept.write(Fence::new(2), 2).unwrap();
    assert_eq!(fs::metadata(kept.path()).unwrap().permissions().mode() & 0o777, 0o640);
}

/// A write creates `PATH.new`, and renames it to `PATH`. But a crash may have left a file at
/// `PATH.new`, or another user may have placed a link there that points to an arbitrary file.
#[test]
fn an_existing_new_file_is_replaced_and_not_written_to() {
    let kept = Kept::new();
    let bystander = kept.0.path().join("bystander");
    fs::write(&bystander, "unharmed").unwrap();
    #[cfg(unix)]
    symlink(&bystander, kept.0.path().join("kept.new")).unwrap();
    #[cfg(windows)]
    fs::hard_link(&bystander, kept.0.path().join("kept.new")).unwrap();
    kept.write(Fence::new(1), 1).unwrap();
    fs::write(kept.0.path().join("kept.new"), "half of a wri").unwrap();
    kept.write(Fence::new(2), 2).unwrap();
    assert_eq!(kept.read_unfenced(), 2);
    assert_eq!(fs::read_to_string(&bystander).unwrap(), "unharmed");
    assert_eq!(kept.names(), ["bystander", "kept", "kept.lock"]);
}

#[test]
fn a_write_that_fails_changes_nothing() {
    let kept = Kept::new();
    kept.write(Fence::new(1), 1).unwrap();
    fs::create_dir(kept.0.path().join("kept.new")).unwrap();
    kept.write(Fence::new(2), 2).unwrap_err();
    assert_eq!(kept.read_unfenced(), 1);
    kept.write(Fence::new(1), 1).unwrap_err();
    fs::remove_dir(kept.0.path().join("kept.new")).unwrap();
    kept.write(Fence::new(1), 11).unwrap();
    assert_eq!(kept.read_unfenced(), 11);
    let nowhere = FencedFile::open(kept.0.path().join("no/such/dir/file")).unwrap_err();
    assert_eq!(nowhere.kind(), ErrorKind::Unavailable);
}

#[test]
fn a_wait_for_a_stopped_writer_times_out() {
    let kept = Kept::new();
    // The test holds the lock that a stopped writer would keep.
    let other = FileLock::open(kept.0.path().join("kept.lock")).unwrap();
    let guard = other.lock().unwrap();
    assert_eq!(kept.open().write_until(soon(), Fence::new(2), "2").optional().unwrap(), None);
    assert_eq!(kept.open().read_unfenced().unwrap(), None);
    drop(guard);
    assert_eq!(kept.open().write_until(late(), Fence::new(2), "2").optional().unwrap(), Some(()));
    let stale = kept.open().write_until(late(), Fence::new(1), "1").optional().unwrap_err();
    assert_eq!(stale.kind(), ErrorKind::Lost);
}

/// Returns content so long that the kernel writes it in several steps.
pub(crate) fn content(fence: u64) -> Vec<u8> {
    fence.to_string().repeat(100_000).into_bytes()
}

#[test]
fn a_killed_writer_leaves_one_complete_version_and_undoes_none() {
    let kept = Kept::new();
    let (_dir, path) = lock_file();
    let mut newest = 0;
    let mut unfinished = 0;
    for round in 0.. {
        // Runs at least 40 rounds. On a fast disk, these rounds may never kill a writer during a
        // write. The test then continues until a writer is killed during a write, for up to 1,000
        // rounds.
        if (round >= 40 && unfinished > 0) || round >= 1_000 {
            break;
        }
        let mut writer = Peer::start(&path, "");
        let order = format!("write_fenced {} {}", newest + 1, kept.path().display());
        newest = writer.ask(&order).parse().expect("a number");
        spin_at_random(500_000);
        writer.kill();
        let lines = writer.answers.by_ref().lines().map_while(Result::ok);
        let accepted = lines.filter_map(|line| line.strip_prefix(ANSWER)?.parse().ok());
        newest = accepted.last().unwrap_or(newest);

        unfinished += usize::from(kept.0.path().join("kept.new").exists());
        let found = kept.open().read_unfenced().expect("a whole header").expect("a file");
        assert!(found.fence.value() >= newest, "the fence fell to {} from {newest}", found.fence);
        assert!(found.bytes == content(found.fence.value()), "not whole: {}", found.fence);
        let stale = kept.open().write(Fence::new(newest - 1), "stale").unwrap_err();
        assert_eq!(stale.kind(), ErrorKind::Lost);
        newest = found.fence.value();
    }
    assert!(unfinished > 0, "no writer was killed during a write");
}

#[test]
fn concurrent_updates_are_not_lost() {
    let kept = Kept::new();
    let count = |old: Option<&[u8]>| {
        let old = str::from_utf8(old.unwrap_or(b"0")).expect("a text").parse::<u32>();
        Ok((old.expect("a number") + 1).to_string().into_bytes())
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..10).for_each(|_| kept.open().update(Fence::new(1), count).unwrap()));
        }
    });
    assert_eq!(kept.open().read_unfenced().unwrap().unwrap().bytes, b"40");
}

#[test]
fn an_update_that_fails_or_is_stale_changes_nothing() {
    let kept = Kept::new();
    kept.open().write(Fence::new(2), "before").unwrap();
    let failed = kept.open().update(Fence::new(3), |_| Err(Error::new(ErrorKind::Other, "no")));
    assert_eq!(failed.unwrap_err().kind(), ErrorKind::Other);
    let stale = kept.open().update(Fence::new(1), |_| unreachable!("the fence is stale"));
    assert_eq!(stale.unwrap_err().kind(), ErrorKind::Lost);
    let content = kept.open().read_unfenced().unwrap().unwrap();
    assert_eq!(content.fence, Fence::new(2));
    assert_eq!(content.bytes, b"before");
}

// Not on Windows: creating a symbolic link needs a privilege.
#[cfg(unix)]
#[test]
fn a_symbolic_link_is_refused_and_stays() {
    for target in ["kept", "chain", "missing"] {
        let kept = Kept::new();
        kept.write(Fence::new(1), 1).unwrap();
        symlink("kept", kept.0.path().join("chain")).unwrap();
        let link = kept.0.path().join("link");
        let opened_before = FencedFile::open(&link).unwrap();
        symlink(target, &link).unwrap();
        for refused in [
            FencedFile::open(&link).map(drop),
            opened_before.write(Fence::new(5), "5"),
            opened_before.update(Fence::new(5), |_| Ok(Vec::new())),
            opened_before.read(Fence::new(5)).map(drop),
            opened_before.read_unfenced().map(drop),
        ] {
            assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidName, "{target}");
        }
        assert!(link.is_symlink());
        assert_eq!(kept.read_unfenced(), 1);
    }
}

// Not on Windows: creating a symbolic link needs a privilege.
#[cfg(unix)]
#[test]
fn a_linked_directory_leads_to_the_same_fence() {
    let kept = Kept::new();
    symlink(".", kept.0.path().join("current")).unwrap();
    let linked = FencedFile::open(kept.0.path().join("current/kept")).unwrap();
    linked.write(Fence::new(5), "5").unwrap();
    assert_eq!(kept.write(Fence::new(2), 2).unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(kept.names(), ["current", "kept", "kept.lock"]);
}

/// A write would replace one name, and leave the old fence under the other.
#[test]
fn a_file_with_a_hard_link_is_not_replaced() {
    let kept = Kept::new();
    kept.write(Fence::new(1), 1).unwrap();
    let link = kept.0.path().join("link");
    fs::hard_link(kept.path(), &link).unwrap();
    for file in [kept.open(), FencedFile::open(&link).unwrap()] {
        assert_eq!(file.write(Fence::new(5), "5").unwrap_err().kind(), ErrorKind::InvalidName);
    }
    assert_eq!(kept.read_unfenced(), 1);
    fs::remove_file(link).unwrap();
    kept.write(Fence::new(5), 5).unwrap();
}
