//! Runs the conformance suite on the file lock and the byte-range lock. The checks cover threads,
//! tasks and processes, and both the blocking and the async methods. The file lock is also tested
//! with the option that removes the file at each unlock.

use std::marker::PhantomData;
use std::path::Path;

use lockset_api::{Blocking, SharedLock};
use lockset_conformance::{ProcessSubject, Subject, Watched, process_shared, suite};
use lockset_file::{FileLock, Options};
#[cfg(target_os = "linux")]
use lockset_file::{RangeLock, Region};
use tempfile::TempDir;

/// A lock file in a directory of its own. `K` says how the file is locked.
struct File<K>(TempDir, PhantomData<fn() -> K>);

impl<K> File<K> {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"), PhantomData)
    }
}

/// A way to lock a file.
trait AtPath: 'static {
    type Lock: SharedLock;
    /// The test that a peer runs. A peer is this program, started again as another process.
    const PEER: &'static str;
    fn at(path: &Path) -> Self::Lock;
}

impl<K: AtPath> Subject for File<K> {
    type Lock = K::Lock;

    fn open(&self) -> K::Lock {
        Self::connect(&self.address())
    }
}

impl<K: AtPath> ProcessSubject for File<K> {
    const PEER: &'static str = K::PEER;

    fn address(&self) -> String {
        self.0.path().join("lock").display().to_string()
    }

    fn connect(address: &str) -> K::Lock {
        K::at(Path::new(address))
    }
}

impl AtPath for FileLock {
    type Lock = Self;
    const PEER: &'static str = "conformance::peer_entry_point";

    fn at(path: &Path) -> Self {
        Self::open(path).expect("the lock file can be opened")
    }
}

impl AtPath for Blocking<FileLock> {
    type Lock = Self;
    const PEER: &'static str = "conformance::peer_async_entry_point";

    fn at(path: &Path) -> Self {
        // With `hand_overs(0)`, each writer gets the lock from the kernel, and never directly from
        // another thread.
        Self::new(Options::new().hand_overs(0).open(path).expect("the lock file can be opened"))
    }
}

#[cfg(target_os = "linux")]
impl AtPath for Region {
    type Lock = Self;
    const PEER: &'static str = "conformance::ranges::peer_range_entry_point";

    fn at(path: &Path) -> Self {
        let file = RangeLock::open(path).expect("the lock file can be opened");
        file.range(100..200).expect("there is such a range")
    }
}

#[cfg(target_os = "linux")]
impl AtPath for Blocking<Region> {
    type Lock = Self;
    const PEER: &'static str = "conformance::ranges::peer_range_async_entry_point";

    fn at(path: &Path) -> Self {
        Self::new(Region::at(path))
    }
}

/// Each unlock removes the file.
enum Removing {}

impl AtPath for Removing {
    type Lock = FileLock;
    const PEER: &'static str = "conformance::peer_removing_entry_point";

    fn at(path: &Path) -> FileLock {
        Options::new().remove_on_release().open(path).expect("the lock file can be opened")
    }
}

#[test]
#[ignore = "the entry point of a child process"]
fn peer_entry_point() {
    process_shared::serve::<File<FileLock>>();
}

#[test]
#[ignore = "the entry point of a child process"]
fn peer_async_entry_point() {
    process_shared::serve::<File<Blocking<FileLock>>>();
}

#[test]
#[ignore = "the entry point of a child process"]
fn peer_removing_entry_point() {
    process_shared::serve::<File<Removing>>();
}

// Not on Windows: only Linux has locks of ranges.
#[cfg(target_os = "linux")]
mod ranges {
    use super::*;

    #[test]
    #[ignore = "the entry point of a child process"]
    fn peer_range_entry_point() {
        process_shared::serve::<File<Region>>();
    }

    #[test]
    #[ignore = "the entry point of a child process"]
    fn peer_range_async_entry_point() {
        process_shared::serve::<File<Blocking<Region>>>();
    }

    suite!(range: File::<Region>::new() => lock, shared, process, process_shared);
    suite!(range_tasks: File::<Blocking<Region>>::new() => lock, shared, process, process_shared);
}

suite!(file: File::<FileLock>::new() => lock, shared, process, process_shared);
suite!(watched_file: Watched::new(File::<FileLock>::new())
    => lock, shared, process, process_shared);
suite!(tasks: File::<Blocking<FileLock>>::new() => lock, shared, process, process_shared);
// Not on Windows: `remove_on_release` is refused.
#[cfg(unix)]
suite!(removing: File::<Removing>::new() => lock, shared, process, process_shared);
