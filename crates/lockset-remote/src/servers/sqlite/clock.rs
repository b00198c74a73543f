//! A clock that all processes of a machine share, and that cannot be set.

use std::fs;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use rusqlite::Connection;

/// Whether this clock and `Instant` treat a suspension of the machine alike. On Linux, both stop.
/// On Windows, both continue. On Apple's systems, only this clock continues, so holders have to
/// deduct the time of a suspension from their leases.
pub(super) const AGREES_WITH_INSTANT: bool = !cfg!(target_vendor = "apple");

/// By how many nanoseconds the time namespace of this process shifts its clock.
static OFFSET: AtomicI64 = AtomicI64::new(0);

/// Returns the time since the machine started, in nanoseconds.
///
/// This is CLOCK_MONOTONIC, as processes outside all time namespaces see it.
#[cfg(unix)]
pub(super) fn now() -> i64 {
    use nix::sys::time::TimeValLike;

    let time = nix::time::ClockId::CLOCK_MONOTONIC.now().expect("`Instant` reads this clock too");
    // Relaxed: the offset is set before a database is opened, and is the same for all of them.
    time.num_nanoseconds() - OFFSET.load(Ordering::Relaxed)
}

/// Returns the time since the machine started, in nanoseconds.
///
/// This is the performance counter, which `Instant` reads too.
#[cfg(windows)]
#[allow(unsafe_code, reason = "`Instant` hides the counter's value")]
pub(super) fn now() -> i64 {
    use windows_sys::Win32::System::Performance::{
        QueryPerformanceCounter, QueryPerformanceFrequency,
    };
    let mut ticks = 0;
    let mut in_a_second = 1;
    // SAFETY: each call writes one number to the given place, and cannot fail.
    unsafe {
        QueryPerformanceCounter(&raw mut ticks);
        QueryPerformanceFrequency(&raw mut in_a_second);
    }
    (i128::from(ticks) * 1_000_000_000 / i128::from(in_a_second)) as i64
}

/// Makes [`now`] allow for the time namespace of this process. Returns `None` if the system does
/// not report the namespace's offset.
pub(super) fn adjust() -> Option<()> {
    /// Linux gives its first time namespace this number.
    const FIRST: &str = "time:[4026531834]";
    let own = cfg!(unix).then(|| fs::read_link("/proc/self/ns/time").ok()).flatten();
    let offset = match own.filter(|own| own.as_os_str() != FIRST) {
        None => 0,
        // The file of offsets describes the namespace for new children.
        Some(own) if fs::read_link("/proc/self/ns/time_for_children").ok()? != own => return None,
        Some(_) => offset(&fs::read_to_string("/proc/self/timens_offsets").ok()?)?,
    };
    // Relaxed: see `now`.
    OFFSET.store(offset, Ordering::Relaxed);
    Some(())
}

/// Finds the line `monotonic SECONDS NANOSECONDS`.
fn offset(offsets: &str) -> Option<i64> {
    let line = offsets.lines().find_map(|line| line.strip_prefix("monotonic"))?;
    let mut numbers = line.split_whitespace().map(|number| number.parse::<i64>().ok());
    numbers.next()??.checked_mul(1_000_000_000)?.checked_add(numbers.next()??)
}

/// Converts a time of this clock to an `Instant`. The result may be slightly too early, but is
/// never too late.
pub(super) fn instant(time: i64) -> Instant {
    // Read the instant before calling `now()`, so that a delay in between makes the instant
    // earlier.
    let here = Instant::now();
    here.checked_sub(duration(now() - time)).unwrap_or(here)
}

/// Converts nanoseconds to a duration. A negative number becomes zero.
pub(super) fn duration(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

/// Converts a duration to nanoseconds. The result is limited to a hundred years.
pub(super) fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).map_or(CENTURY, |nanos| nanos.min(CENTURY))
}

const CENTURY: i64 = 100 * 365 * 24 * 60 * 60 * 1_000_000_000;

/// Returns the system's id for the machine's latest start, or an empty text on systems that have no
/// such ids. On Linux, returns `None` if the system does not report the id.
pub(super) fn boot() -> Option<String> {
    // On Windows, any user could create a file with this path.
    let said = cfg!(unix).then(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").ok());
    start(&said.flatten().unwrap_or_default())
}

/// Returns whether the leases show that the machine has restarted, on a system without boot ids.
/// The clock starts at zero with the machine. So a lease whose latest renewal is in the future is
/// from before a restart. Outside a transaction that writes, the answer may wrongly be `true`.
pub(super) fn has_restarted(database: &Connection, boot: &str) -> bool {
    const FUTURE: &str = "SELECT 1 FROM lockset_lease WHERE ends - ttl > ?1";
    // The clocks of two processors may differ by a tick.
    let soon = || now() + nanos(Duration::from_millis(1));
    boot.is_empty() && database.query_row(FUTURE, [soon()], |_| Ok(())).is_ok()
}

/// Checks the id that the system has reported.
///
/// On Linux, the id must not be empty. Otherwise this process would treat the leases of all other
/// processes as leases from before a restart. Other systems have no such id.
fn start(said: &str) -> Option<String> {
    let start = said.trim();
    (!start.is_empty() || !cfg!(target_os = "linux")).then(|| start.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_linux_an_empty_boot_id_is_refused() {
        assert_eq!(start("5e55-10\n").as_deref(), Some("5e55-10"));
        for nothing in ["", "\n"] {
            assert_eq!(start(nothing).is_none(), cfg!(target_os = "linux"), "{nothing:?}");
        }
    }

    #[test]
    fn offsets_are_read_with_their_sign() {
        assert_eq!(offset("monotonic  -2  500000000\nboottime  7  0\n"), Some(-1_500_000_000));
        assert_eq!(offset("boottime  7  0\n"), None);
    }

    #[test]
    fn boot_id_does_not_change_while_the_machine_runs() {
        assert!(boot().is_some());
        assert_eq!(boot(), boot());
    }
}
