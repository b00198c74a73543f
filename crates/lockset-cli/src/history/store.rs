//! Keeps the history of a lock on the lock's server, or in two files beside a lock file:
//! `PATH.slots` has the record, and `PATH.runs` has a note on each line.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use lockset::file::FencedFile;
use lockset::recipes::{Recorded, Slot, SlotFile, SlotRecord, SlotStore};
use lockset::remote::{SlotNotes, Slots};
use lockset::{Error, ErrorKind, Fence, RemoteLock};

use super::History;
use crate::lock::AnyLock;

/// No write needs a fence. A file lock cannot be lost, and a server does not check the fence.
const FENCE: Fence = Fence::new(0);

/// The pause before a further try.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) enum Store {
    Server(RemoteLock),
    /// The path of the lock file.
    Files(PathBuf),
}

impl Store {
    pub(crate) fn of(lock: &AnyLock) -> Self {
        match lock {
            AnyLock::Lease(lock) => Self::Server(lock.clone()),
            AnyLock::File(lock) => Self::Files(lock.path().into()),
        }
    }

    /// Reads the history, without a lock. Creates nothing.
    pub(crate) async fn read(&self) -> Result<History, Error> {
        let slots = match self {
            Self::Server(lock) => lock.locks().slots_async(lock.name().as_str()).await?,
            Self::Files(path) => read_files(path)?,
        };
        Ok(History::of(slots))
    }

    /// Returns whether a write leaves the history to its user. It would give files a new owner, and
    /// in a folder such as `/run/lock`, the old owner could then not replace them.
    pub(crate) fn is_own(&self) -> bool {
        #[cfg(unix)]
        if let Self::Files(path) = self {
            use std::os::unix::fs::MetadataExt;

            let mut files =
                ["runs", "slots"].iter().filter_map(|it| beside(path, it).metadata().ok());
            return files.all(|file| file.uid() == rustix::process::geteuid().as_raw());
        }
        true
    }

    /// Adds a slot to the record.
    pub(crate) fn record(&self, slot: Slot) -> Result<Recorded, Error> {
        match self {
            Self::Server(lock) => SlotStore::of(lock).record(slot, FENCE),
            Self::Files(path) => SlotFile::open(beside(path, "slots"))?.record(slot, FENCE),
        }
    }

    /// Fails if the server may have lost notes that were written after `start`.
    pub(crate) fn check_since(&self, start: SystemTime) -> Result<(), Error> {
        match self {
            Self::Server(lock) => lock.locks().check_writes_since(lock.name().as_str(), start),
            Self::Files(_) => Ok(()),
        }
    }

    pub(crate) fn note(&self, added: &str, removed: &[&str]) -> Result<(), Error> {
        let change = SlotNotes::new(added, removed)?;
        match self {
            Self::Server(lock) => lock.locks().note_slots(lock.name().as_str(), &change),
            Self::Files(path) => FencedFile::open(beside(path, "runs"))?.update(FENCE, |old| {
                let mut notes = lines(old.unwrap_or_default());
                change.apply(&mut notes);
                Ok(notes.into_iter().flat_map(|note| (note + "\n").into_bytes()).collect())
            }),
        }
    }
}

/// Repeats a read or a note for this long while the server does not answer, as in a failover.
pub(crate) fn persist<T>(time: Duration, step: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let until = Instant::now() + time;
    let is_passing =
        |error: &Error| matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown);
    loop {
        match step() {
            Err(error) if is_passing(&error) && Instant::now() < until => thread::sleep(PAUSE),
            done => return done,
        }
    }
}

fn read_files(path: &Path) -> Result<Slots, Error> {
    let existing = |extension| {
        Some(beside(path, extension)).filter(|path| !matches!(path.try_exists(), Ok(false)))
    };
    let mut slots = Slots::default();
    // The record comes first. Then the answer has each note that was written before a slot in it.
    if let Some(record) = existing("slots") {
        slots.recorded.extend(SlotFile::open(record)?.recorded()?.into_iter().map(Slot::number));
    }
    if let Some(runs) = existing("runs") {
        let content = FencedFile::open(&runs)?.read_unfenced().map_err(|error| {
            let why = "the file is damaged; delete it, after which each recorded slot counts as run \
                       by all jobs of this lock";
            let damaged = || Error::new(ErrorKind::Config, why).with_lock(runs.display());
            if error.kind() == ErrorKind::Config { damaged() } else { error }
        })?;
        slots.notes = lines(&content.map(|content| content.bytes).unwrap_or_default());
    }
    Ok(slots)
}

fn beside(path: &Path, extension: &str) -> PathBuf {
    path.with_added_extension(extension)
}

/// An editor may have added spaces and empty lines.
fn lines(bytes: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(bytes);
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(String::from).collect()
}
