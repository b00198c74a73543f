//! Tests of the `Observer`, which polls a lock and reports changes of its holders. The tests run in
//! simulated time, and check when the observer polls and what it reports.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{Attempt, Op, Renewed, Request, StoreError};
use lockset_remote::{LeaseStore, Locks, Observer, Party, Status, Withdrawn};
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};

/// The time from one poll of the observer to the next.
const PERIOD: Duration = Duration::from_secs(1);

/// How long a call of `changed_async` may wait before the test drops it: much shorter than the
/// period.
const TICK: Duration = Duration::from_millis(1);

/// Bug to avoid: each dropped call would leave a task behind, and that task would poll when the
/// next poll is due.
#[test]
fn dropped_calls_do_not_poll() {
    observe(Duration::ZERO, |mut observer, shown| async move {
        for _ in 0..100 {
            assert!(timeout(TICK, observer.changed_async()).await.is_err());
        }
        sleep(PERIOD * 10).await;
        assert_eq!(shown.polls(), 1, "dropped calls have caused polls");
        shown.set(1);
        let told = timeout(PERIOD, observer.changed_async()).await.expect("should report");
        assert_eq!(told.unwrap().fence, Some(Fence::new(1)));
        assert_eq!(shown.polls(), 2);
    });
}

/// The test has a runtime of its own, so every task of that runtime belongs to the observer.
#[test]
fn dropped_calls_leave_no_task() {
    observe(Duration::ZERO, |mut observer, _| async move {
        for _ in 0..100 {
            assert!(timeout(TICK, observer.changed_async()).await.is_err());
        }
        sleep(TICK).await;
        assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
    });
}

#[test]
fn short_calls_do_not_delay_polls() {
    observe_by_ticks(Duration::ZERO);
}

/// Bug to avoid: if a poll takes longer than a call, each call would start the poll again, and no
/// poll would ever end.
#[test]
fn short_calls_do_not_restart_polls() {
    observe_by_ticks(TICK * 20);
}

/// Checks that the observer reports every change, even if each call is dropped after a tick. A poll
/// takes `delay`.
fn observe_by_ticks(delay: Duration) {
    observe(delay, |mut observer, shown| async move {
        for fence in 1..=10 {
            shown.set(fence);
            let status =
                timeout(PERIOD * 2, by_ticks(&mut observer)).await.expect("no change was reported");
            assert_eq!(status.fence, Some(Fence::new(fence)));
        }
        assert_eq!(shown.polls(), 11, "there should be one poll in each period");
    });
}

/// The holder may release the lock and acquire it again between two polls. Then only the fence (the
/// number of the latest grant) differs.
#[test]
fn new_fence_is_a_change() {
    observe(Duration::ZERO, |mut observer, shown| async move {
        assert!(timeout(PERIOD * 3, observer.changed_async()).await.is_err(), "should time out");
        shown.set(7);
        let told = timeout(PERIOD * 2, observer.changed_async()).await.expect("should report");
        assert_eq!(told.unwrap().fence, Some(Fence::new(7)));
    });
}

/// Runs a test with an observer that has polled once.
fn observe<F: Future<Output = ()>>(delay: Duration, test: impl FnOnce(Observer, Arc<Shown>) -> F) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let shown = Arc::new(Shown { delay, ..Shown::default() });
        let locks = Locks::on(&Handle::current(), Server(Arc::clone(&shown)));
        let mut observer = locks.mutex("job").unwrap().observe(PERIOD);
        assert_eq!(observer.changed_async().await.unwrap().holders.len(), 1);
        assert_eq!(shown.polls(), 1);
        test(observer, shown).await;
    });
}

/// Waits for the next change. Drops each call after a tick, and calls again.
async fn by_ticks(observer: &mut Observer) -> Status {
    loop {
        if let Ok(status) = timeout(TICK, observer.changed_async()).await {
            return status.unwrap();
        }
    }
}

/// The state of a simulated server with one lock. The test can change it.
#[derive(Default)]
struct Shown {
    polls: Mutex<u32>,
    fence: Mutex<u64>,
    /// How long a poll takes.
    delay: Duration,
}

impl Shown {
    fn polls(&self) -> u32 {
        *self.polls.lock().unwrap()
    }

    fn set(&self, fence: u64) {
        *self.fence.lock().unwrap() = fence;
    }
}

struct Server(Arc<Shown>);

const HOLDER: &str = "0123456789abcdef0123456789abcdef";

impl LeaseStore for Server {
    fn label(&self) -> &str {
        "shown"
    }

    fn attempt<'a>(&'a self, _: &'a Request, _: Duration) -> Op<'a, Attempt> {
        Box::pin(async { Err(StoreError::refused("this server can only be observed")) })
    }

    fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
        Box::pin(async { Err(StoreError::refused("this server can only be observed")) })
    }

    fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async { Err(StoreError::refused("this server can only be observed")) })
    }

    fn inspect<'a>(&'a self, _: &'a Name) -> Op<'a, Status> {
        Box::pin(async {
            *self.0.polls.lock().unwrap() += 1;
            sleep(self.0.delay).await;
            let mut status = Status::default();
            status.fence = Some(Fence::new(*self.0.fence.lock().unwrap()));
            let id = HOLDER.parse().unwrap();
            status.holders.push(Party::new(id, "one".into(), 1, Duration::ZERO, PERIOD));
            Ok(status)
        })
    }
}
