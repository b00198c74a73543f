//! The input is the whole file behind a [`FencedFile`].

use std::fs;

use lockset::file::FencedFile;
use lockset::{ErrorKind, Fence};

use crate::{assert_one_line, fence_line};

/// Checks that a file is read as it was written, and that its fence never goes back.
///
/// # Panics
///
/// If a check fails.
pub fn check(input: &[u8]) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("report");
    fs::write(&path, input).unwrap();
    let file = FencedFile::open(&path).unwrap();

    let Some((fence, bytes)) = expected(input) else {
        let read = file.read_unfenced().unwrap_err();
        let written = file.write(Fence::new(u64::MAX), "new").unwrap_err();
        for error in [read, written] {
            assert_eq!(error.kind(), ErrorKind::Config, "{error}");
            assert_one_line(&error.to_string());
        }
        assert_eq!(fs::read(&path).unwrap(), input, "a file without a fence was overwritten");
        return;
    };
    assert_content(&file, fence, bytes);
    assert_refuses_below(&file, fence);

    // The new content begins with a fence line of its own, which must not count.
    let next = fence.saturating_add(1);
    let updated = file.update(Fence::new(next), |old| {
        assert_eq!(old, bytes);
        Ok(input.to_vec())
    });
    updated.unwrap();
    assert_content(&file, next, Some(input));
    assert_refuses_below(&file, next);
}

/// Returns the fence and the content, if the first line is one that Lockset writes. An editor may
/// have added a carriage return.
fn expected(input: &[u8]) -> Option<(u64, Option<&[u8]>)> {
    let end = input.iter().position(|&byte| byte == b'\n')?;
    let line = str::from_utf8(&input[..end]).ok()?;
    let line = line.strip_suffix('\r').unwrap_or(line);
    let fence = line.split_once(' ')?.1.parse().ok()?;
    let bytes = &input[end + 1..];
    if bytes.is_empty() && line == fence_line(fence).replace("fence", "empty") {
        return Some((fence, None));
    }
    (line == fence_line(fence)).then_some((fence, Some(bytes)))
}

fn assert_content(file: &FencedFile, fence: u64, bytes: Option<&[u8]>) {
    let content = file.read_unfenced().unwrap();
    let found = content.as_ref().map(|content| (content.fence.value(), &*content.bytes));
    assert_eq!(found, bytes.map(|bytes| (fence, bytes)));
}

fn assert_refuses_below(file: &FencedFile, fence: u64) {
    let Some(stale) = fence.checked_sub(1) else { return };
    let before = fs::read(file.path()).unwrap();
    let error = file.write(Fence::new(stale), "too late").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
    assert_one_line(&error.to_string());
    assert_eq!(fs::read(file.path()).unwrap(), before, "a refused write changed the file");
}
