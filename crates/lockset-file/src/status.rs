//! Reports who holds a file lock and who waits for it. The information comes from the kernel, and
//! from a record that the holder may have written into the file.

#[cfg(target_os = "linux")]
mod holders;

use core::fmt::{self, Write};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockset_api::{Error, ErrorKind};

use crate::inode::Inode;
use crate::proc;
#[cfg(target_os = "linux")]
use crate::proc::{Name, Waits};
use crate::sys::Mode;

/// The holders and waiters of a file lock at one moment.
///
/// On Linux, the information comes from the kernel, and includes every program that uses `flock`.
/// All waiting threads and tasks of this process are listed. If another process uses this crate,
/// only the first waiter of that process is listed. A holder that is hidden from this user is
/// listed with pid 0. Processes of other containers may be missing: see [`scope`](Self::scope).
///
/// The kernel remembers the pid that took a lock, even if that process has ended and another one
/// has its pid. So a holder is listed only if it has the file open. That cannot be checked for a
/// process of another user, unless this process may inspect it.
///
/// Other systems do not list their locks: see [`Scope::Recorded`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Status {
    /// The processes that hold the lock: one, or several that share it.
    pub holders: Vec<Contender>,
    /// The waiters, in the kernel's order. The waiters of this process are listed together, in the
    /// order of their queue.
    pub waiting: Vec<Contender>,
    /// Which processes are listed at all.
    pub scope: Scope,
}

impl Status {
    /// Adds the record from the lock file, but only if the current holder wrote that record.
    fn add(&mut self, record: Record) {
        let [holder] = &mut self.holders[..] else { return };
        let is_its = holder.pid == record.pid && proc::start(record.pid) == Some(record.start);
        if is_its && holder.mode == Mode::Exclusive {
            holder.since = Some(record.since);
            holder.note = Some(record.note);
        }
    }
}

impl fmt::Display for Status {
    /// `held by 4123 (backup.sh) for 192.0s, 2 waiting (4170, 4188)`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.holders[..] {
            [] if self.scope == Scope::Machine => f.write_str("not held")?,
            [] if self.scope == Scope::Recorded => f.write_str("no holder is recorded")?,
            [] => f.write_str("not held in this pid namespace")?,
            holders => {
                f.write_str("held by ")?;
                list(f, holders.iter())?;
            }
        }
        if !self.waiting.is_empty() {
            write!(f, ", {} waiting (", self.waiting.len())?;
            list(f, self.waiting.iter().map(|waiter| waiter.pid))?;
            f.write_str(")")?;
        }
        Ok(())
    }
}

fn list<T: fmt::Display>(f: &mut fmt::Formatter<'_>, all: impl Iterator<Item = T>) -> fmt::Result {
    for (nth, one) in all.enumerate() {
        write!(f, "{}{one}", if nth == 0 { "" } else { ", " })?;
    }
    Ok(())
}

/// Which processes a [`Status`] includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Scope {
    /// All processes of this machine. An empty list means that the lock is free.
    Machine,
    /// The processes in this process's pid namespace, which is usually that of a container. The
    /// kernel reports no others, so even if the list is empty, another process may hold the lock.
    /// This is also the scope on a network file system, where other machines may hold it.
    Namespace,
    /// This process, and a running process that has written a [record](crate::Options::record) into
    /// the file. This is the scope on systems other than Linux. Even if the list is empty, another
    /// process may hold the lock.
    Recorded,
}

/// A holder of a lock, or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Contender {
    /// The process id; 0 if it is hidden from this process.
    pub pid: u32,
    /// The first 1024 bytes of the command line, or the process's name if the command line is
    /// empty. On Windows and macOS, the name of the program. Empty if the process is hidden.
    pub command: String,
    /// The mode in which the contender holds or requests the lock.
    pub mode: Mode,
    /// When the contender got the lock or began to wait. The time is known for holders with a
    /// [record](crate::Options::record), and for waiters of this process.
    pub since: Option<SystemTime>,
    /// The note of a holder with a record.
    pub note: Option<String>,
}

impl Contender {
    fn new(pid: u32, mode: Mode) -> Self {
        let command = proc::command(pid).unwrap_or_default();
        Self { pid, command, mode, since: None, note: None }
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.pid == 0 {
            return f.write_str("a hidden process");
        }
        write!(f, "{}", self.pid)?;
        if !self.command.is_empty() {
            write!(f, " ({})", Printable(&self.command))?;
        }
        if let Some(for_so_long) = self.since.and_then(|since| since.elapsed().ok()) {
            write!(f, " for {for_so_long:.1?}")?;
        }
        match &self.note {
            Some(note) if !note.is_empty() => write!(f, ": {}", Printable(note)),
            _ => Ok(()),
        }
    }
}

/// Returns the status of a lock file.
#[cfg(not(target_os = "linux"))]
pub(crate) fn of(inode: &Inode, path: &Path) -> Result<Status, Error> {
    let this = std::process::id();
    let grant = inode.lock().kernel;
    // The file is opened again. On Windows, a read through the lock's own handle would wait for a
    // thread that sleeps on that handle. A record that cannot be read is ignored.
    let file = crate::sys::open_again(&inode.files.main, path);
    let record = file.and_then(|file| Record::read(&file)).ok().flatten();
    // A holder clears its record before it unlocks. So a record counts as long as its process runs.
    let counts =
        |record: &Record| record.pid != this && proc::start(record.pid) == Some(record.start);
    let holder = match (grant, &record) {
        (Some(grant), _) => Some(Contender::new(this, grant.mode)),
        (None, Some(record)) if counts(record) => Some(Contender::new(record.pid, Mode::Exclusive)),
        (None, _) => None,
    };
    let holders = holder.into_iter().collect();
    let waiting = own_waiters(inode);
    let mut status = Status { holders, waiting, scope: Scope::Recorded };
    if let Some(record) = record {
        status.add(record);
    }
    Ok(status)
}

/// Returns the status of a lock file.
#[cfg(target_os = "linux")]
pub(crate) fn of(inode: &Inode, path: &Path) -> Result<Status, Error> {
    let explained = |error| crate::sys::explain(path, "read the status of", error);
    let name = Name::of(&inode.identity, &inode.files);
    let mut own = own_waiters(inode);
    let is_on_network = crate::network::is_on_network(&inode.files);
    let scope = if is_on_network { Scope::Namespace } else { proc::scope() };
    let lines = proc::locks(&name).map_err(explained)?;
    let (locks, requests): (Vec<_>, _) =
        lines.into_iter().partition(|line| line.waits == Waits::No);
    let this = std::process::id();
    let mut waiting = Vec::new();
    for request in requests {
        // The kernel sees only one waiter of this process. In place of that waiter, the process's
        // whole queue is listed.
        if request.pid == this {
            waiting.append(&mut own);
        } else {
            waiting.push(Contender::new(request.pid, request.mode));
        }
    }
    waiting.append(&mut own);
    let mut status = Status { holders: holders::of(&locks, &name, scope), waiting, scope };
    // A record that cannot be read is ignored.
    if let Ok(Some(record)) = Record::read(&inode.files.main) {
        status.add(record);
    }
    Ok(status)
}

/// All that keeps a file locked. This is public only for the crate `lockset-cli`.
#[cfg(target_os = "linux")]
#[derive(Debug)]
#[non_exhaustive]
pub struct Descriptors {
    /// The locked descriptors of the processes that this user may inspect, one for each process.
    pub visible: Vec<Descriptor>,
    /// The [`locker`](Descriptor::locker) of each lock in the kernel's list.
    pub lockers: Vec<u32>,
}

/// A descriptor through which a process has a lock. This is public only for the crate `lockset-cli`.
#[cfg(target_os = "linux")]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Descriptor {
    /// The process that has the descriptor.
    pub pid: u32,
    /// The pid that took the lock, which is the same for all copies of the descriptor. In a
    /// container, it is 0 if that process has ended or is outside.
    pub locker: u32,
}

#[cfg(target_os = "linux")]
impl Descriptors {
    /// Searches all processes, without locking anything.
    ///
    /// # Errors
    ///
    /// As [`FileLock::status`](crate::FileLock::status).
    pub fn of(lock: &crate::FileLock) -> Result<Self, Error> {
        let later = lock.handle.inode()?;
        let inode = later.as_ref().unwrap_or(&lock.handle.first);
        let name = Name::of(&inode.identity, &inode.files);
        let explained = |error| crate::sys::explain(lock.path(), "read the status of", error);
        let found = proc::descriptor_holders(&name).map_err(explained)?;
        let visible = found.iter().map(|(pid, line)| Descriptor { pid: *pid, locker: line.pid });
        let lines = proc::locks(&name).map_err(explained)?;
        let lockers = lines.iter().filter(|line| line.waits == Waits::No).map(|line| line.pid);
        Ok(Self { visible: visible.collect(), lockers: lockers.collect() })
    }
}

fn own_waiters(inode: &Inode) -> Vec<Contender> {
    let queue: Vec<_> = inode.lock().queue.iter().cloned().collect();
    let this = std::process::id();
    let command = proc::command(this).unwrap_or_default();
    let now = SystemTime::now();
    let contender = |mode, waited: Duration| Contender {
        pid: this,
        command: command.clone(),
        mode,
        since: now.checked_sub(waited),
        note: None,
    };
    queue.iter().map(|waiter| contender(waiter.mode, waiter.since.elapsed())).collect()
}

/// Text from another process, perhaps of another user. It is printed as one line without control
/// characters, because it may go to a terminal or a log.
struct Printable<'a>(&'a str);

impl fmt::Display for Printable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
        self.0.chars().map(plain).try_for_each(|c| f.write_char(c))
    }
}

/// The holder's record: a few lines in the lock file that say who holds the lock.
///
/// The record is written after locking and cleared before unlocking, but stays if its holder dies.
/// The file may also contain arbitrary other data. So a [`Status`] uses a record only if the
/// process in the record holds the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    pid: u32,
    /// When the process started, in a unit that depends on the system. The start time
    /// distinguishes the process from a later process with the same pid.
    start: u64,
    since: SystemTime,
    note: String,
}

impl Record {
    /// Reads the record at the start of the file; returns `None` if the record is missing or
    /// incomplete.
    fn read(file: &File) -> io::Result<Option<Self>> {
        let mut buffer = [0; LONGEST];
        let length = read_at_start(file, &mut buffer)?;
        Ok(Self::parse(&buffer[..length]))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        // What follows the record is ignored, and need not be text.
        let text = bytes.utf8_chunks().next()?.valid();
        let mut lines = text.lines();
        if lines.next()? != HEAD {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let pid = field("pid")?.parse().ok()?;
        let start = field("start")?.parse().ok()?;
        let since: u64 = field("since")?.parse().ok()?;
        let note = field("note")?.into();
        let is_whole = lines.next() == Some(END);
        let since = UNIX_EPOCH.checked_add(Duration::from_millis(since))?;
        is_whole.then_some(Self { pid, start, since, note })
    }

    fn to_text(&self) -> String {
        let since = self.since.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let Self { pid, start, note, .. } = self;
        format!("{HEAD}\npid {pid}\nstart {start}\nsince {since}\nnote {note}\n{END}\n")
    }
}

/// Returns whether the file has content besides a holder's record. The record may be incomplete, or
/// of another version. This is public only for the crate `lockset-cli`.
///
/// # Errors
///
/// If the file cannot be read.
pub fn has_other_data(file: &File) -> io::Result<bool> {
    Ok(Found::in_file(file)? == Found::OtherData)
}

/// What a lock file contained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    Record,
    /// Data that is not a record, alone or after a record.
    OtherData,
}

impl Found {
    fn in_file(file: &File) -> io::Result<Self> {
        // A device or a pipe has no length, and must not be read.
        if file.metadata()?.len() == 0 {
            return Ok(Self::Nothing);
        }
        let mut buffer = [0; LONGEST + 1];
        let length = read_at_start(file, &mut buffer)?;
        let bytes = &buffer[..length];
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let has_end = lines.any(|line| line.strip_suffix(b"\n") == Some(END.as_bytes()));
        let goes_on = length > LONGEST || has_end && lines.next().is_some();
        Ok(match bytes {
            [] => Self::Nothing,
            _ if bytes.starts_with(ANY_HEAD) && !goes_on => Self::Record,
            _ => Self::OtherData,
        })
    }
}

/// Writes this process's record, unless the file has other data. A record that cannot be written is
/// omitted.
#[cold]
pub(crate) fn write_record(file: &File, path: &Path, note: &str) -> Result<(), Error> {
    match clear_record(file) {
        Ok(Found::Nothing | Found::Record) => {}
        Ok(Found::OtherData) => {
            let why = "a record of the holder would overwrite the content of this file; lock an \
                       empty file instead, or leave out `record`";
            return Err(Error::new(ErrorKind::Config, why).with_lock(path.display()));
        }
        Err(_) => return Ok(()),
    }
    let note = note.lines().next().unwrap_or_default().chars().take(LONGEST_NOTE).collect();
    let pid = std::process::id();
    let record = Record { pid, start: proc::own_start(), since: SystemTime::now(), note };
    if write_at_start(file, record.to_text().as_bytes()).is_err() {
        // The first few bytes of a record would look like other data to the next holder.
        let _ = file.set_len(0);
    }
    Ok(())
}

/// Empties the file if it contains only a record.
#[cold]
pub(crate) fn clear_record(file: &File) -> io::Result<Found> {
    let found = Found::in_file(file)?;
    if found == Found::Record {
        file.set_len(0)?;
    }
    Ok(found)
}

#[cfg(unix)]
fn read_at_start(file: &File, buffer: &mut [u8]) -> io::Result<usize> {
    use std::os::unix::fs::FileExt;
    let mut length = 0;
    // A signal, or the end of the file, may shorten a read.
    while length < buffer.len() {
        match file.read_at(&mut buffer[length..], length as u64) {
            Ok(0) => break,
            Ok(more) => length += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}

#[cfg(unix)]
fn write_at_start(file: &File, text: &[u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, text, 0)
}

/// Moves the file's position, which nothing else uses.
#[cfg(not(unix))]
fn read_at_start(mut file: &File, mut buffer: &mut [u8]) -> io::Result<usize> {
    use std::io::{Read, Seek};
    file.rewind()?;
    io::copy(&mut file.take(buffer.len() as u64), &mut buffer).map(|length| length as usize)
}

#[cfg(not(unix))]
fn write_at_start(mut file: &File, text: &[u8]) -> io::Result<()> {
    io::Seek::rewind(&mut file)?;
    io::Write::write_all(&mut file, text)
}

/// The first line of a record.
const HEAD: &str = "lockset-file 1";
/// How the first line begins in every version of the format.
const ANY_HEAD: &[u8] = b"lockset-file ";
/// The last line of a record. Without it the record is incomplete.
const END: &str = "end";
/// How many bytes of a file are read for a record.
const LONGEST: usize = 1024;
/// How many characters of a note are kept. Each takes at most four bytes, so a record fits into
/// [`LONGEST`] bytes.
const LONGEST_NOTE: usize = 200;

#[cfg(test)]
mod tests {
    //! Tests malformed records. The tests are here because `parse` is private.

    use super::{Duration, Record, UNIX_EPOCH};

    fn record() -> Record {
        let since = UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
        Record { pid: 4123, start: 99, since, note: "the nightly report".into() }
    }

    #[test]
    fn a_written_record_can_be_read() {
        assert_eq!(Record::parse(record().to_text().as_bytes()), Some(record()));
        let followed = [record().to_text().as_bytes(), b"\xFF\0 old data"].concat();
        assert_eq!(Record::parse(&followed), Some(record()));
    }

    #[test]
    fn a_truncated_record_is_rejected() {
        let text = record().to_text();
        for length in 0..text.len() - 1 {
            assert_eq!(Record::parse(&text.as_bytes()[..length]), None, "{length} bytes");
        }
    }

    /// Only the last line shows that a record is complete. This test appends that line to a
    /// truncated record, and the parser accepts half of the note.
    #[test]
    fn a_naive_format_without_a_last_line_would_hide_a_truncated_note() {
        let text = record().to_text();
        let cut = text.find("report").expect("a part of the note");
        let closed = [&text.as_bytes()[..cut], b"\nend\n"].concat();
        let read = Record::parse(&closed).expect("a record");
        assert_eq!(read.pid, 4123);
        assert_eq!(read.note, "the nightly ");
    }

    /// Parsing never panics, and each parsed record can be written and read again.
    #[test]
    fn random_changes_make_a_record_invalid_or_a_different_valid_one() {
        let text = record().to_text().into_bytes();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..100_000 {
            let mut bytes = text.clone();
            for _ in 0..random.u8(1..=4) {
                let place = random.usize(..bytes.len());
                match random.u8(..3) {
                    0 => bytes[place] = random.u8(..),
                    1 => bytes.truncate(place.max(1)),
                    _ => bytes.insert(place, random.u8(..)),
                }
            }
            if let Some(read) = Record::parse(&bytes) {
                assert_eq!(Record::parse(read.to_text().as_bytes()), Some(read));
            }
        }
    }
}
