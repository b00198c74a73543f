//! Counts how long the machine was suspended. During a suspension, the machine's monotonic clock
//! may stand still, but servers on other machines continue to count down the leases.

use std::time::{Duration, Instant};

use super::{Driver, Engine};
use crate::clock::now;

impl Engine {
    /// Returns the clock that measures the time of this store's leases. It shows the time of the
    /// driver (the runtime that does the I/O), plus the duration of all suspensions. If the server
    /// is suspended with this machine, that duration is not added. Timers always run on the
    /// driver's clock.
    pub(crate) fn lease_clock(&self) -> fn() -> Instant {
        match self.driver {
            _ if self.store.is_suspended_with_client() => self.driver.clock(),
            Driver::Process => || Instant::now() + suspended(),
            Driver::Given(_) | Driver::Paused(_) => || now() + suspended(),
        }
    }

    /// Returns how far the clock of the leases is ahead of the driver's clock.
    ///
    /// Call this method before a request is sent. The time of any later suspension is then deducted
    /// from the request's lease.
    pub(crate) fn suspended(&self) -> Duration {
        if self.store.is_suspended_with_client() { Duration::ZERO } else { suspended() }
    }
}

/// Returns for how long the machine has been suspended since the first call of this function.
fn suspended() -> Duration {
    #[cfg(test)]
    let simulated = tests::SIMULATED.get();
    #[cfg(not(test))]
    let simulated = Duration::ZERO;
    // Miri lacks the clock that counts suspensions.
    if cfg!(miri) { simulated } else { measured() + simulated }
}

/// Measures suspensions by comparing two clocks. `AWAKE`, which std uses, stands still during a
/// suspension, while `ALWAYS` continues.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn measured() -> Duration {
    use std::sync::atomic::{AtomicI64, Ordering};

    use clocks::{ALWAYS, AWAKE, read};
    use once_cell::race::OnceBox;

    /// The shortest suspension that counts, in nanoseconds. The clocks are read one after the
    /// other, so their difference varies slightly even without a suspension.
    const SHORTEST: i64 = 1_000_000;
    static FIRST: OnceBox<i64> = OnceBox::new();
    static KNOWN: AtomicI64 = AtomicI64::new(0);

    // `first` and `total` read the two clocks in opposite orders. So a delay between two readings
    // makes the total smaller, and never looks like a suspension.
    let first = FIRST.get_or_init(|| {
        let monotonic = read(AWAKE);
        Box::new(read(ALWAYS) - monotonic)
    });
    let total = read(ALWAYS) - read(AWAKE) - first;
    // Relaxed: the number guards no other data.
    let known = KNOWN.load(Ordering::Relaxed);
    let known = if total < known + SHORTEST {
        known
    } else {
        KNOWN.fetch_max(total, Ordering::Relaxed).max(total) // Relaxed: as above.
    };
    Duration::from_nanos(known.unsigned_abs())
}

#[cfg(any(target_os = "linux", target_os = "android"))]
mod clocks {
    use nix::sys::time::TimeValLike;
    use nix::time::ClockId;

    pub(crate) const AWAKE: ClockId = ClockId::CLOCK_MONOTONIC;
    pub(crate) const ALWAYS: ClockId = ClockId::CLOCK_BOOTTIME;

    #[inline]
    pub(crate) fn read(clock: ClockId) -> i64 {
        clock.now().expect("Linux has both clocks").num_nanoseconds()
    }
}

/// Neither clock is adjusted to a time server, so they differ only by the suspensions. Source:
/// Apple's clock_gettime(3).
#[cfg(target_vendor = "apple")]
#[allow(unsafe_code, reason = "nix does not have these clocks")]
mod clocks {
    pub(crate) use libc::{CLOCK_MONOTONIC_RAW as ALWAYS, CLOCK_UPTIME_RAW as AWAKE};

    pub(crate) fn read(clock: libc::clockid_t) -> i64 {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call writes one time to the given place. It fails only for an unknown clock.
        unsafe { libc::clock_gettime(clock, &raw mut time) };
        std::time::Duration::new(time.tv_sec as u64, time.tv_nsec as u32).as_nanos() as i64
    }
}

/// On other systems, suspensions are not counted here. On some systems, such as Windows, the
/// monotonic clock already includes the time of a suspension.
#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn measured() -> Duration {
    Duration::ZERO
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicU64, Ordering};

    use lockset_api::{End, ErrorKind, Fence, Loss};
    use tokio::runtime::{Builder, Handle};
    use tokio::time::sleep;

    use super::*;
    use crate::request::Request;
    use crate::store::{Attempt, Op, Renewed, Withdrawn};
    use crate::{LeaseStore, Locks, RemoteLock};

    thread_local! {
        /// How long the tests of this thread pretend that the machine was suspended.
        pub(crate) static SIMULATED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    fn suspend(time: Duration) {
        SIMULATED.set(SIMULATED.get() + time);
    }

    const TTL: Duration = Duration::from_secs(10);

    /// A server that runs on another machine and grants every request. The client's machine is
    /// suspended for `during_attempt` while the client waits for the answer to the next attempt.
    #[derive(Default)]
    struct Elsewhere {
        during_attempt: std::sync::Mutex<Duration>,
        grants: AtomicU64,
        /// Whether the latest grant has expired during its attempt.
        has_expired: std::sync::Mutex<bool>,
    }

    impl LeaseStore for Elsewhere {
        fn label(&self) -> &str {
            "elsewhere"
        }

        fn attempt<'a>(&'a self, _: &'a Request, _: Duration) -> Op<'a, Attempt> {
            let suspension = std::mem::take(&mut *self.during_attempt.lock().unwrap());
            suspend(suspension);
            *self.has_expired.lock().unwrap() = suspension >= TTL;
            // Relaxed: the counter guards no other data.
            let fence = Fence::new(self.grants.fetch_add(1, Ordering::Relaxed) + 1);
            Box::pin(async move { Ok(Attempt::Granted(fence)) })
        }

        fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
            let has_expired = *self.has_expired.lock().unwrap();
            Box::pin(async move { Ok(if has_expired { Renewed::Gone } else { Renewed::Yes }) })
        }

        fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
            Box::pin(async { Ok(Withdrawn::Freed) })
        }
    }

    /// Runs a test in simulated time.
    fn simulate(store: impl LeaseStore, test: impl AsyncFnOnce(RemoteLock)) {
        run(Builder::new_current_thread().start_paused(true), store, test);
    }

    /// Runs a test on this thread. The same thread also does all the work of the lock's driver.
    fn run(runtime: &mut Builder, store: impl LeaseStore, test: impl AsyncFnOnce(RemoteLock)) {
        runtime.enable_all().build().unwrap().block_on(async {
            let lock = Locks::on(&Handle::current(), store).mutex("job").unwrap();
            test(lock.with_ttl(TTL).unwrap()).await;
        });
    }

    #[test]
    fn lease_runs_on_during_a_suspension() {
        simulate(Elsewhere::default(), async |lock| {
            let lease = lock.lock_async().await.unwrap();
            let whole = lease.remaining();
            suspend(TTL / 2);
            assert_eq!(lease.remaining(), whole - TTL / 2);
            suspend(TTL / 2);
            assert!(lease.lost().is_lost());
            assert_eq!(lease.lost().await, End::Lost(Loss::Expired));
            assert_eq!(lease.release_async().await.unwrap_err().kind(), ErrorKind::Lost);

            // The next lease has its whole time, and is renewed as before.
            let lease = lock.lock_async().await.unwrap();
            assert_eq!(lease.remaining(), whole);
            sleep(TTL * 10).await;
            assert!(lease.remaining() > TTL / 2);
        });
    }

    /// A task that awaits `lost` learns of the loss at the time of the next renewal.
    #[test]
    fn waiting_task_is_told_after_a_suspension() {
        simulate(Elsewhere::default(), async |lock| {
            let lease = lock.lock_async().await.unwrap();
            let began = now();
            // The first branch is polled first, so the task is already waiting when the suspension
            // begins.
            let (end, ()) = tokio::join!(biased; lease.lost(), async { suspend(TTL) });
            assert_eq!(end, End::Lost(Loss::Expired));
            assert!(now() - began <= TTL / 3 + Duration::from_millis(1));
        });
    }

    #[test]
    fn lease_that_expired_before_its_answer_is_not_granted() {
        let during_attempt = TTL.into();
        simulate(Elsewhere { during_attempt, ..Elsewhere::default() }, async |lock| {
            let lease = lock.lock_async().await.unwrap();
            assert_eq!(lease.fence(), Fence::new(2), "the expired first lease was returned");
            assert!(lease.remaining() > TTL * 9 / 10, "{:?} left", lease.remaining());
        });
    }

    /// With SQLite, both the process and the database count leases on a clock that stands still
    /// during a suspension.
    #[cfg(feature = "sqlite")]
    #[test]
    #[cfg_attr(target_vendor = "apple", ignore = "the database's clock continues in a suspension")]
    fn sqlite_lease_stands_still_during_a_suspension() {
        let dir = tempfile::tempdir().unwrap();
        let store = crate::sqlite::Sqlite::open(dir.path().join("locks.db")).unwrap();
        // SQLite works on a thread of its own, which simulated time would not wait for.
        run(&mut Builder::new_current_thread(), store, async |lock| {
            let lease = lock.lock_async().await.unwrap();
            suspend(TTL * 2);
            assert!(!lease.lost().is_lost());
            lease.release_async().await.unwrap();
        });
    }
}
