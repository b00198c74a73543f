//! Reports each cause of long waits, with the waits behind it.
//!
//! A check has three steps. `wanted.rs` tells which locks are stuck, and which have a long wait.
//! `causes.rs` follows these locks to their causes. `repeats.rs` keeps the causes that are news,
//! and `idle.rs` does so for the waits on a `Condvar`.

mod callers;
mod causes;
mod idle;
mod lines;
mod repeats;
mod wanted;

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use self::causes::Causes;
use self::idle::Idlers;
use self::repeats::Repeats;
use self::wanted::History;
pub(crate) use self::wanted::obstacles;
use crate::{LockState, Waiter, stacks, system};

/// Reports hangs and long waits on stderr, as `LOCKSET_STALL` does.
///
/// ```
/// lockset::diagnostics::report_stalls(std::time::Duration::from_secs(5));
/// ```
///
/// [`on_report`] has the details.
pub fn report_stalls(limit: Duration) {
    on_report(limit, |report| system::say(report));
}

/// Calls `handler` for each cause that keeps threads or tasks waiting for `limit`, until the
/// program ends. The handler gets the reports that `LOCKSET_STALL` prints.
///
/// A deadlock or a stuck lock is reported once it has lasted for `limit`. If all waiters give up
/// early, that takes two waiters which come at least `limit` apart. A busy lock is reported when it
/// next changes hands.
///
/// The pause between two checks is a quarter of `limit`, kept between 5 ms and 1 s. After a slow
/// check, it is twenty times as long as that check, but at most 2 s.
///
/// A cause at a new line is reported at once. Reports for the same lines repeat after a minute, and
/// then after twice as long each time, up to about an hour.
///
/// A wait that no report has named does not wait for that repetition. It is reported once it has
/// lasted for a *delay*, which depends on its *caller*: its line, or with `LOCKSET_STACKS` its stack.
///
/// | the wait | its delay |
/// |---|---|
/// | has a new caller | `limit`; after nine such reports, it doubles with each, up to a minute |
/// | has a known caller, and is for the same lock as before | `limit`, doubled for each report of that caller, up to a minute |
/// | has a known caller, and is for another lock with the same lines | `limit`, doubled for each report of another lock, up to a minute |
/// | has a known caller, and is for another lock behind the cause | `limit`, doubled for each such lock that was reported |
///
/// The call replaces an earlier one, and `LOCKSET_STALL`. The handler runs on a thread of its own,
/// and must not need a lock that may be stuck. If it panics, later reports still come. If that
/// thread cannot start, a message on stderr says so.
///
/// ```
/// use lockset::diagnostics::{Finding, on_report};
/// use std::time::Duration;
///
/// on_report(Duration::from_secs(5), |report| {
///     eprintln!("{report}");
///     if report.finding == Finding::Deadlock {
///         std::process::abort();
///     }
/// });
/// ```
pub fn on_report(limit: Duration, handler: impl FnMut(&Report) + Send + 'static) {
    let mut history = History::new(limit);
    let mut causes = Causes::new(limit);
    let mut repeats = Repeats::new(limit);
    let mut idlers = Idlers::new(limit);
    let check = move || {
        let began = Instant::now();
        let view = history.look();
        let found = causes.find(&view);
        // The rest may look up symbols, which must not delay the next check.
        let pause = (began.elapsed() * PAUSE_PER_COST).min(LONGEST_PAUSE);
        let mut reports = repeats.keep_news(found, &history, view.now);
        if stacks::is_on() {
            reports.extend(idlers.keep_news(&view));
            // Look up the symbols now. A handler would do that while it holds the lock of its log.
            reports.iter().for_each(|report| drop(report.to_string()));
        }
        (reports, pause.max(period(limit)))
    };
    start_watcher(check, handler);
}

/// A cause of long waits. Its `Display` is a report for people.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// What is wrong with the cause.
    pub finding: Finding,
    /// The lock at which the waits end, or the locks of a cycle. It is empty for [`Finding::Idle`].
    pub cause: Vec<LockState>,
    /// The locks of further causes, whose holders have the same lines.
    pub alike: Vec<LockState>,
    /// The locks whose holders wait for these causes, and further waiters for a deadlock's locks.
    pub behind: Vec<LockState>,
    /// For [`Finding::Idle`], the threads that wait, as in
    /// [`Snapshot::idle`](crate::Snapshot::idle).
    pub idle: Vec<Waiter>,
    /// The limit that was reached.
    pub limit: Duration,
    /// As [`Snapshot::unrecorded`](crate::Snapshot::unrecorded). A report also leaves out a
    /// semaphore's holders beyond 4,096 for each line, and counts them here.
    pub unrecorded: u64,
}

/// What a [`Report`] says about its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// The waits form a [`Deadlock`](crate::Deadlock).
    Deadlock,
    /// The same holders have kept waiters out for the limit. Each single wait may be shorter,
    /// because the waiters give up. For a semaphore, no permit was granted or returned meanwhile.
    #[non_exhaustive]
    Stuck {
        /// The holders have not changed for at least this long.
        unchanged: Duration,
    },
    /// A wait has lasted for the limit, but the lock changes hands, or has no holder on record.
    Busy,
    /// Threads have waited on a `Condvar` for the limit, as idle workers do. Only `LOCKSET_STACKS`
    /// turns these reports on, and each stack has its own. A later wait with the same stack has to
    /// last twice as long for each report that the stack has had.
    Idle,
}

impl Report {
    fn new(finding: Finding, limit: Duration, unrecorded: u64) -> Self {
        Self {
            finding,
            cause: Vec::new(),
            alike: Vec::new(),
            behind: Vec::new(),
            idle: Vec::new(),
            limit,
            unrecorded,
        }
    }
}

/// Returns the pause between two checks for waits that last for `limit`.
fn period(limit: Duration) -> Duration {
    (limit / 4).clamp(Duration::from_millis(5), Duration::from_secs(1))
}

/// Replaces the thread that checks the locks. The new one passes the reports of `check` to
/// `handler`, and then pauses for the time that `check` has returned.
fn start_watcher(
    mut check: impl FnMut() -> (Vec<Report>, Duration) + Send + 'static,
    mut handler: impl FnMut(&Report) + Send + 'static,
) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    // Relaxed, both: the count only tells an earlier thread to end.
    let call = CALLS.fetch_add(1, Relaxed) + 1;
    let is_latest = move || CALLS.load(Relaxed) == call;
    let started = system::spawn("lockset-stall", move || {
        while is_latest() {
            let (reports, pause) = check();
            for report in reports {
                // The panic hook has shown the panic.
                let _ = catch_unwind(AssertUnwindSafe(|| handler(&report)));
            }
            system::pause(pause);
        }
    });
    if let Err(error) = started {
        system::say(format_args!("stalls are not reported: {error}"));
    }
}

/// Returns `time`, doubled `count` times.
fn doubled(time: Duration, count: usize) -> Duration {
    time.saturating_mul(2_u32.saturating_pow(count.try_into().unwrap_or(u32::MAX)))
}

/// This keeps the checks to about 5 % of one processor, unless [`LONGEST_PAUSE`] cuts the pause.
const PAUSE_PER_COST: u32 = 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
