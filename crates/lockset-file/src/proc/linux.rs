//! What Linux reports about locks and processes in `/proc`. Reading `/proc` does not affect any
//! lock.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

use crate::inode::Files;
use crate::status::Scope;
use crate::sys::{Identity, Mode};

/// A line in which Linux lists a `flock` lock or a waiting request. `/proc/locks` lists all locks
/// and requests, and `/proc/PID/fdinfo/FD` lists the locks of one open descriptor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) mode: Mode,
    /// The process that requested the lock; 0 if the kernel hides it. The process may have ended,
    /// and left the lock to its child.
    pub(crate) pid: u32,
    pub(crate) waits: Waits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
/// because the list may shift between two reads.
const OVERLAP: usize = 2048;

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
    let file = File::open("/proc/locks")?;
    let mut found = read_once(&file, name)?;
    for _ in 1..PASSES {
        let again = read_once(&file, name)?;
        if again == found && !found.is_empty() {
            break;
        }
        if !again.is_empty() {
            found = again;
        }
    }
    Ok(found)
}

/// Reads the list once, in parts that overlap.
fn read_once(file: &File, name: &Name) -> io::Result<Vec<Line>> {
    let mut found = Vec::new();
    let mut part = [0; 1 << 14];
    let mut start = 0;
    let mut end = 0;
    loop {
        let length = match file.read_at(&mut part, start as u64) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            length => length?,
        };
        let text = String::from_utf8_lossy(&part[..length]);
        let whole_lines = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
        // The first line may be incomplete.
        let lines = whole_lines.lines().skip(usize::from(start > 0));
        let known = found.len();
        for line in lines.filter_map(|line| parse(line, name)) {
            if !found[..known].contains(&line) {
                found.push(line);
            }
        }
        if start + length > end {
            end = start + length;
            // The overlap is shorter than the part, so that reading advances.
            start = end - OVERLAP.min(length / 2);
        } else if start + 1 < end {
            // The kernel returns a short part if a lock with many waiters comes next. Only another
            // read shows whether the list ends there. That read begins at the last newline, so its
            // first line, which is skipped, is empty.
            start = end - 1;
        } else {
            return Ok(found);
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
    //! Tests the parser on fixed lines, because a test cannot make the kernel print such lines at
    //! will.

    use super::{Line, Mode, Name, Waits, parse};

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
