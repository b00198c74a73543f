//! The text by which a request names its process: `PROGRAM (pid PID) on HOST in lockset[DETAILS]`.
//!
//! [`Party::new`](crate::Party::new) separates the details from the part that people read. The
//! details are pairs `KEY=NUMBER`, separated by commas. A reader ignores keys that it does not know.
//!
//! This module is public only for the crate `lockset-cli`.

use std::fs;
use std::sync::Arc;

use lockset_api::Fence;

/// The [`space`] of the holder's process.
pub const SPACE: &str = "space";
/// When the holder's process started, in clock ticks since the machine's start.
pub const START: &str = "start";
/// The number of permits that the holder has given for its semaphore.
pub const PERMITS: &str = "permits";
/// The fence of the lease, in a vote that its holder has added in a quorum. It is the last detail.
const FENCE: &str = "fence";

/// What stands between the readable part and the details.
pub(crate) const MARK: &str = " in lockset[";

/// A store replaces this text by [`MOVED`] when a lease is resumed from a ticket. The end of the
/// process that took the lease then proves nothing.
#[allow(dead_code, reason = "only some servers need it")]
pub(crate) const UNMOVED: &str = " in lockset[space=";
#[allow(dead_code, reason = "only some servers need it")]
pub(crate) const MOVED: &str = " in lockset[moved=";

/// Returns the text for this process, which runs `program`. Adds `more` to the details.
#[must_use]
pub fn describe(program: &str, more: &[(&str, u64)]) -> String {
    let own = space().zip(start()).map(|(space, start)| [(SPACE, space), (START, start)]);
    let pairs = own.iter().flatten().chain(more).map(|(key, value)| format!("{key}={value}"));
    let details = pairs.collect::<Vec<_>>().join(",");
    let text = format!("{program} (pid {}) on {}{MARK}{details}]", std::process::id(), host());
    text.replace(char::is_control, "?")
}

/// Returns the value of `key` in [`Party::details`](crate::Party::details).
#[must_use]
pub fn detail(details: &str, key: &str) -> Option<u64> {
    details.split(',').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')?.parse().ok())
}

/// Returns a number that two processes share only if a pid and a start time mean the same process
/// to both. Returns `None` if the system does not report enough, as all systems except Linux.
///
/// The number is a hash of the machine's boot id, the namespace of pids, and the time namespace,
/// which shifts start times. It includes the host's name, because copies of a running virtual
/// machine have the same boot id.
#[must_use]
pub fn space() -> Option<u64> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot = Some(boot.trim()).filter(|boot| !boot.is_empty())?;
    let pids = fs::read_link("/proc/self/ns/pid").ok()?;
    // A kernel without time namespaces has no such link.
    let time = fs::read_link("/proc/self/ns/time").unwrap_or_default();
    Some(hash(&format!("{boot} {} {} {}", pids.display(), time.display(), host())))
}

/// Returns the FNV-1a hash of a text. Unlike the hash of std, it is the same in every build.
#[must_use]
pub fn hash(text: &str) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Returns the name of this machine.
#[cfg(windows)]
#[must_use]
pub fn host() -> String {
    use winapi_util::sysinfo::{ComputerNameKind, get_computer_name};
    let name = get_computer_name(ComputerNameKind::PhysicalDnsHostname);
    name.map_or_else(|_| "?".into(), |name| name.to_string_lossy().into_owned())
}

/// Returns the name of this machine.
#[cfg(unix)]
#[must_use]
pub fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the default text for all requests of this process.
pub(crate) fn of_this_program() -> Arc<str> {
    if cfg!(miri) {
        // Miri knows neither the program's path nor the machine's name.
        return "a program in Miri".into();
    }
    let path = std::env::current_exe().unwrap_or_default();
    describe(&path.file_name().map_or_else(|| "?".into(), |name| name.to_string_lossy()), &[])
        .into()
}

/// Returns the readable part of a text, and its details if it has any.
pub(crate) fn split(text: &str) -> (&str, Option<&str>) {
    let parts = text.strip_suffix(']').and_then(|text| text.rsplit_once(MARK));
    parts.map_or((text, None), |(readable, details)| (readable, Some(details)))
}

/// Adds the number of permits to the details. A text without details is the user's own, and stays.
pub(crate) fn with_permits(text: Arc<str>, permits: u32) -> Arc<str> {
    if split(&text).1.is_some() { with_detail(&text, PERMITS, permits.into()) } else { text }
}

/// Adds the fence of the lease to the details.
pub(crate) fn with_fence(text: &str, fence: Fence) -> Arc<str> {
    with_detail(text, FENCE, fence.value())
}

/// Removes from the details what [`with_fence`] has added, and returns that fence.
#[cfg(feature = "redlock")]
pub(crate) fn take_fence(details: &mut String) -> Option<Fence> {
    let fence = detail(details, FENCE)?;
    details.truncate(details.rfind(',').unwrap_or(0));
    Some(Fence::new(fence))
}

/// Adds a pair to the details, as the last one.
pub(crate) fn with_detail(text: &str, key: &str, value: u64) -> Arc<str> {
    let (readable, details) = split(text);
    let details = details.unwrap_or_default();
    let comma = if details.is_empty() { "" } else { "," };
    format!("{readable}{MARK}{details}{comma}{key}={value}]").into()
}

/// Returns when this process started. Some sandboxes report zero for all processes.
fn start() -> Option<u64> {
    let stat = fs::read("/proc/self/stat").ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // Field 2 is the name, in parentheses, and may contain anything. The start time is field 22.
    stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok().filter(|start| *start > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_are_separated_from_the_readable_part() {
        let text = with_permits(describe("a in lockset[b]", &[("ttl", 7)]).into(), 3);
        let (readable, details) = split(&text);
        assert_eq!(readable, format!("a in lockset[b] (pid {}) on {}", std::process::id(), host()));
        let read = |key| detail(details.unwrap(), key);
        assert_eq!([SPACE, "ttl", PERMITS, "tt"].map(read), [space(), Some(7), Some(3), None]);
    }

    #[test]
    fn other_texts_stay_whole() {
        for text in ["worker in [eu]", "sh (pid 7) on web in pid:[4026532201]", "a in lockset[cut"]
        {
            assert_eq!(split(text), (text, None));
            assert_eq!(&*with_permits(text.into(), 3), text);
        }
    }

    /// Other releases have to compute the same number.
    #[test]
    fn hash_is_fnv_1a() {
        assert_eq!(hash("foobar"), 0x8594_4171_f739_67e8);
    }
}
