//! What Linux reports about locks and processes in `/proc`. Reading `/proc` does not affect any
//! lock.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;

use crate::inode::Files;
use crate::status::Scope;
use crate::sys::{Identity, Mode};

/// A line in which Linux lists a `flock` lock or a waiting request. `/proc/locks` lists all locks
/// and requests, and `/proc/PID/fdinfo/FD` lists the locks of one open descriptor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Line {
    pub(crate) mode: Mode,
    /// The process that requested the lock; 0 if the kernel hides it. The process may have ended,
    /// and left the lock to its child.
    pub(crate) pid: u32,
    pub(crate) waits: Waits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Waits {
    No,
    Yes,
}

/// A file as `/proc/locks` names it: the device's numbers in hexadecimal, and the inode number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name(String);

impl Name {
    /// Returns the name under which `/proc/locks` lists the file. The name contains the device
    /// number of the file's mount. On some file systems, `stat` reports a different device number.
    /// The number from `stat` is used only if the mount's number is unknown.
    pub(crate) fn of(identity: &Identity, files: &Files) -> Self {
        let (major, minor) = mounted_device(files).unwrap_or_else(|| {
            (rustix::fs::major(identity.device), rustix::fs::minor(identity.device))
        });
        Self(format!("{major:02x}:{minor:02x}:{}", identity.inode))
    }
}

/// Returns the set of processes that can appear in the kernel's list of locks. The list omits the
/// locks of processes that have no pid in this process's pid namespace, such as the processes of
/// other containers. The list does not show whether any locks were omitted.
pub(crate) fn scope() -> Scope {
    match fs::read_link("/proc/self/ns/pid") {
        Ok(namespace) if namespace.as_os_str() == FIRST_NAMESPACE => Scope::Machine,
        _ => Scope::Namespace,
    }
}

/// The pid namespace that the machine starts with. Every process has a pid there. The number is a
/// constant of the kernel, `PROC_PID_INIT_INO` (`include/linux/proc_ns.h`).
const FIRST_NAMESPACE: &str = "pid:[4026531836]";

/// `/proc/locks` is read in parts. The parts overlap by this many bytes (about thirty lines),
/// because the list may shift between two reads. A part is twice as long, and has to fit into the
/// page that the kernel fills at once.
const OVERLAP: usize = 1920;

/// The maximum number of times that `/proc/locks` is read. Reading stops earlier if two results in
/// a row agree.
const PASSES: usize = 5;

/// Returns the holders and waiters of a `flock` on the file, in the kernel's order.
///
/// The kernel returns its list one page at a time. Meanwhile, other locks come and go and shift the
/// rest of the list, so a pass over the list may miss a line. Therefore the list is read until two
/// results in a row agree, and the file counts as free only if every pass has found the file
/// unlocked.
pub(crate) fn locks(name: &Name) -> io::Result<Vec<Line>> {
    let pass = || read_once([File::open("/proc/locks")?, File::open("/proc/locks")?], name);
    let mut found = pass()?;
    for _ in 1..PASSES {
        let again = pass()?;
        if again == found && !found.is_empty() {
            break;
        }
        if !again.is_empty() {
            found = again;
        }
    }
    Ok(found)
}

/// Reads the list once, and returns the lines of the file.
fn read_once(descriptors: [impl Read; 2], name: &Name) -> io::Result<Vec<Line>> {
    let mut found = Vec::new();
    let mut known = HashSet::new();
    for text in read_in_turns(descriptors)? {
        let text = String::from_utf8_lossy(&text);
        // Most lines are of other files, and a search is faster than the parser.
        let lines = text.lines().filter(|line| line.contains(&name.0));
        let lines: Vec<_> = lines.filter_map(|line| parse(line, name)).collect();
        // A lock may be listed several times. The kernel formats it together with its waiters, so
        // equal lines within such a group are different waiters.
        for lock in lines.chunk_by(|_, next| next.waits == Waits::Yes) {
            found.extend(lock.iter().filter(|line| !known.contains(*line)).cloned());
            known.extend(lock.iter().cloned());
        }
    }
    Ok(found)
}

/// Reads the list through two descriptors in turn, so that each part of one descriptor spans a
/// boundary between two parts of the other.
///
/// A single descriptor would have to seek back for an overlap. For each such seek, the kernel
/// formats the list again from its start.
fn read_in_turns(mut descriptors: [impl Read; 2]) -> io::Result<[Vec<u8>; 2]> {
    let mut texts = [Vec::new(), Vec::new()];
    let mut part = [0; 2 * OVERLAP];
    loop {
        let behind = usize::from(texts[1].len() < texts[0].len());
        let wanted = OVERLAP + OVERLAP.min(texts[0].len().abs_diff(texts[1].len()));
        match descriptors[behind].read(&mut part[..wanted]) {
            Ok(0) => {
                // The other descriptor may be in the middle of a line.
                descriptors[1 - behind].read_to_end(&mut texts[1 - behind])?;
                return Ok(texts);
            }
            Ok(length) => texts[behind].extend_from_slice(&part[..length]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Returns each process whose descriptor holds a lock on the file, together with that lock.
/// Searches all processes that this user may inspect. This search finds a child that has inherited
/// the lock from a process that has ended.
pub(crate) fn descriptor_holders(name: &Name) -> io::Result<Vec<(u32, Line)>> {
    let mut descriptor_holders = Vec::new();
    for process in fs::read_dir("/proc")? {
        let Some(pid) = process?.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        if let Use::Locks(line) = use_by(pid, name) {
            descriptor_holders.push((pid, line));
        }
    }
    Ok(descriptor_holders)
}

/// What the descriptors of a process show about a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Use {
    Locks(Line),
    /// A file with this inode number is open, but not locked.
    Opens,
    None,
    /// This user may not inspect the process.
    Unknown,
}

/// Returns how a process uses the file. A process that has ended uses no file.
pub(crate) fn use_by(pid: u32, name: &Name) -> Use {
    let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    let descriptors = match fs::read_dir(format!("/proc/{pid}/fdinfo")) {
        Ok(descriptors) => descriptors,
        Err(error) if is_denied(&error) => return Use::Unknown,
        Err(_) => return Use::None,
    };
    let inode = name.0.rsplit(':').next();
    let mut found = Use::None;
    for descriptor in descriptors.flatten() {
        let text = match fs::read_to_string(descriptor.path()) {
            Err(error) if is_denied(&error) => return Use::Unknown,
            text => text.unwrap_or_default(),
        };
        for (key, value) in text.lines().filter_map(|line| line.split_once(':')) {
            if key == "ino" && Some(value.trim()) == inode {
                found = Use::Opens;
            } else if let Some(line) = parse(value, name).filter(|_| key == "lock") {
                return Use::Locks(line);
            }
        }
    }
    found
}

/// Parses the line's lock, if it is a `flock` on this file.
fn parse(line: &str, name: &Name) -> Option<Line> {
    // A holder: "1: FLOCK  ADVISORY  WRITE 4123 08:01:131 0 EOF". A waiter has "->" before "FLOCK".
    let mut words = line.split_whitespace().skip(1).peekable();
    let waits = if words.next_if_eq(&"->").is_some() { Waits::Yes } else { Waits::No };
    let mut next = || words.next();
    let kind = next()?;
    let _advisory = next()?;
    let mode = next()?;
    let pid = next()?;
    let file = next()?;
    if kind != "FLOCK" || file != name.0 {
        return None;
    }
    let mode = match mode {
        "WRITE" => Mode::Exclusive,
        "READ" => Mode::Shared,
        _ => return None,
    };
    // A process of another machine has a negative pid. In `fdinfo`, a process of another pid
    // namespace has pid 0.
    Some(Line { mode, pid: pid.parse().unwrap_or(0), waits })
}

/// How many bytes of a command line are read.
const LONGEST_COMMAND: u64 = 1024;

/// Returns the command line of a process, or the process's name if the command line is empty.
/// Returns `None` if there is no such process, or if this user may not inspect it.
pub(crate) fn command(pid: u32) -> Option<String> {
    let mut words = Vec::new();
    let file = File::open(format!("/proc/{pid}/cmdline")).ok()?;
    file.take(LONGEST_COMMAND).read_to_end(&mut words).ok()?;
    let words = String::from_utf8_lossy(&words).trim_end_matches('\0').replace('\0', " ");
    if !words.is_empty() {
        return Some(words);
    }
    Some(fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim_end().into())
}

/// Returns when a process started, in clock ticks since the machine booted.
pub(crate) fn start(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Field 2 is the name, in parentheses, and may contain anything. The start time is field 22.
    stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()
}

fn mounted_device(files: &Files) -> Option<(u32, u32)> {
    let descriptor = files.main.as_raw_fd();
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).ok()?;
    let mount = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mut lines = mounts.lines().map(|line| line.split(' '));
    let mut line = lines.find(|line| line.clone().next() == Some(mount))?;
    let (major, minor) = line.nth(2)?.split_once(':')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    //! Tests the parser and the reading on fixed lines, because a test cannot make the kernel print
    //! or shift such lines at will.

    use std::cell::RefCell;
    use std::collections::VecDeque;
    use std::io::{self, Read};

    use super::{Line, Mode, Name, Waits, parse, read_once};

    const OTHER: &str = "1: POSIX  ADVISORY  WRITE 77 fd:01:9 0 EOF\n";
    const HOLDER: &str = "1: FLOCK  ADVISORY  WRITE 4123 fd:01:131 0 EOF\n";
    const WAITER: &str = "1: -> FLOCK  ADVISORY  READ 4170 fd:01:131 0 EOF\n";

    /// The kernel's list. Each entry is a lock with its waiters.
    struct List {
        entries: VecDeque<String>,
        /// After each read, this many locks are added at the start, up to 250, or removed there.
        shift: isize,
        formatted: usize,
    }

    /// Like the kernel, a descriptor remembers the index of its next entry, and the rest of the
    /// entry that it has formatted last.
    struct Descriptor<'a> {
        list: &'a RefCell<List>,
        next: usize,
        rest: VecDeque<u8>,
    }

    impl Read for Descriptor<'_> {
        fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
            let List { entries, shift, formatted } = &mut *self.list.borrow_mut();
            while self.rest.len() < part.len()
                && let Some(entry) = entries.get(self.next)
            {
                self.rest.extend(entry.bytes());
                self.next += 1;
                *formatted += 1;
            }
            for _ in 0..shift.unsigned_abs() {
                if *shift > 0 && entries.len() < 250 {
                    entries.push_front(OTHER.into());
                } else if *shift < 0 && entries[0] == OTHER {
                    entries.pop_front();
                }
            }
            self.rest.make_contiguous();
            self.rest.read(part)
        }
    }

    /// Reads a list in which `entry` has the index `at`. Returns how many lines of the file were
    /// found, and how many entries the kernel has formatted.
    fn read(others: usize, at: usize, entry: &str, shift: isize) -> (usize, usize) {
        let mut entries = VecDeque::from(vec![OTHER.to_owned(); others]);
        entries.insert(at, entry.into());
        let list = RefCell::new(List { entries, shift, formatted: 0 });
        let descriptors = [(); 2].map(|()| Descriptor { list: &list, next: 0, rest: [].into() });
        let found = read_once(descriptors, &Name("fd:01:131".into())).expect("a readable list");
        (found.len(), list.borrow().formatted)
    }

    #[test]
    fn a_pass_has_the_kernel_format_each_lock_twice() {
        assert_eq!(read(9_999, 5_000, HOLDER, 0), (1, 20_000));
    }

    #[test]
    fn a_pass_finds_a_lock_once_at_any_place_of_a_list_that_shifts() {
        for shift in [-20, -1, 0, 1, 15] {
            for at in 0..=160 {
                assert_eq!(read(160, at, HOLDER, shift).0, 1, "at {at}, shifted by {shift}");
            }
        }
    }

    #[test]
    fn a_pass_finds_all_waiters_of_one_process_although_they_fill_several_parts() {
        let entry = HOLDER.to_owned() + &WAITER.repeat(500);
        for at in (0..=100).step_by(10) {
            assert_eq!(read(100, at, &entry, 0).0, 501, "at {at}");
        }
    }

    #[test]
    fn only_flock_lines_of_this_file_are_parsed() {
        let name = Name("fd:01:131".into());
        let read = |line| parse(line, &name).map(|line: Line| (line.mode, line.pid, line.waits));
        let holds = Some((Mode::Exclusive, 4123, Waits::No));
        assert_eq!(read("1: FLOCK  ADVISORY  WRITE 4123 fd:01:131 0 EOF"), holds);
        let waits = Some((Mode::Shared, 4170, Waits::Yes));
        assert_eq!(read("1: -> FLOCK  ADVISORY  READ 4170 fd:01:131 0 EOF"), waits);
        let hidden = Some((Mode::Exclusive, 0, Waits::No));
        assert_eq!(read("1: FLOCK  ADVISORY  WRITE -1 fd:01:131 0 EOF"), hidden);
        for other in [
            "1: POSIX  ADVISORY  WRITE 4123 fd:01:131 0 EOF",
            "1: FLOCK  ADVISORY  WRITE 4123 fd:01:1310 0 EOF",
            "1: FLOCK  ADVISORY",
            "1: -> ",
            "",
        ] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
