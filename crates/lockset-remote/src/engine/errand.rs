//! Work that a task does for itself, and that the driver adopts if it is not done soon.
//!
//! Unlike a thread that blocks, a task may stop polling at any time: its runtime may be stuck, or
//! its future may be put aside. But a waiter has to keep its place and its deadline, a release has
//! to be finished, and the end of the process must not wait for a task. So a task only gets the
//! time that an exchange with a server nearby takes.

use core::future::poll_fn;
use core::mem;
use core::pin::pin;
use core::task::{Context, Poll, Waker};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::sleep;

use super::driver::BoxedWork;
use crate::mutex::Mutex;

/// The driver adopts an errand after one to two times this long. Beside a longer wait, two thread
/// switches hardly count.
const PERIOD: Duration = Duration::from_millis(5);

/// The errands of a store's tasks.
#[derive(Default)]
pub(super) struct Errands(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    /// The errands that have begun in this period, in their order.
    errands: Vec<Arc<Errand>>,
    /// Whether the task that adopts them runs.
    is_watched: bool,
}

impl Errands {
    /// Begins `work` at once. Returns a future that goes on with it, and that resolves when the work
    /// is done or adopted.
    pub(super) fn begin(self: &Arc<Self>, driver: &Handle, work: BoxedWork) -> BoxedWork {
        let state = State { stage: Stage::Parked(work), task: None, is_woken: false };
        let errand = Arc::new(Errand(Mutex::new(state)));
        let entered = driver.enter();
        errand.proceed();
        drop(entered);
        let mut recent = self.0.lock();
        recent.errands.push(Arc::clone(&errand));
        if !mem::replace(&mut recent.is_watched, true) {
            driver.spawn(Arc::clone(self).adopt());
        }
        // If the work has asked to yield, the task has to yield before it goes on.
        let mut has_yielded = false;
        Box::pin(poll_fn(move |context| {
            if mem::replace(&mut has_yielded, true) {
                errand.proceed();
            }
            errand.wait(context)
        }))
    }

    /// Adopts each errand that is left after a whole period. Ends when there are no errands.
    async fn adopt(self: Arc<Self>) {
        let mut old = Vec::new();
        loop {
            sleep(PERIOD).await;
            old.retain(|errand: &Arc<Errand>| !errand.adopt());
            let mut recent = self.0.lock();
            old.append(&mut recent.errands);
            if old.is_empty() {
                recent.is_watched = false;
                return;
            }
        }
    }
}

/// Polls `work` once, up to its first wait. tokio must not interrupt that to make a busy task yield,
/// because a later call would overtake the work.
pub(super) fn poll_once(work: &mut BoxedWork, waker: &Waker) -> Poll<()> {
    pin!(unconstrained(work)).poll(&mut Context::from_waker(waker))
}

/// Is also the waker of its work, because the work begins before the task's waker is known.
struct Errand(Mutex<State>);

struct State {
    stage: Stage,
    /// `None` while the task runs, or has been woken.
    task: Option<Waker>,
    /// Whether the work has been woken since its latest poll began.
    is_woken: bool,
}

enum Stage {
    Parked(BoxedWork),
    Polled,
    /// The work is done or adopted.
    Over,
}

impl Errand {
    fn proceed(self: &Arc<Self>) {
        let mut state = self.0.lock();
        let Stage::Parked(mut work) = mem::replace(&mut state.stage, Stage::Polled) else {
            state.stage = Stage::Over;
            return;
        };
        let task = state.task.take();
        state.is_woken = false;
        drop(state);
        drop(task);
        let waker = Waker::from(Arc::clone(self));
        // After a panic, the driver must not wait for the end of this poll.
        let polled = catch_unwind(AssertUnwindSafe(|| poll_once(&mut work, &waker)));
        let is_pending = matches!(polled, Ok(Poll::Pending));
        self.0.lock().stage = if is_pending { Stage::Parked(work) } else { Stage::Over };
        if let Err(panic) = polled {
            resume_unwind(panic);
        }
    }

    fn wait(&self, context: &Context<'_>) -> Poll<()> {
        let task = context.waker().clone();
        let mut state = self.0.lock();
        if matches!(state.stage, Stage::Over) {
            return Poll::Ready(());
        }
        if state.is_woken {
            drop(state);
            task.wake();
        } else {
            // `proceed` has removed any earlier waker, so none is dropped under the mutex.
            state.task = Some(task);
        }
        Poll::Pending
    }

    /// Moves the work to the current runtime. Returns `false` if the task is polling it.
    fn adopt(&self) -> bool {
        let mut state = self.0.lock();
        if matches!(state.stage, Stage::Polled) {
            return false;
        }
        let Stage::Parked(work) = mem::replace(&mut state.stage, Stage::Over) else { return true };
        let task = state.task.take();
        drop(state);
        tokio::spawn(work);
        // The task has to wait for its answer in another way.
        if let Some(task) = task {
            task.wake();
        }
        true
    }
}

impl Wake for Errand {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.0.lock();
        state.is_woken = true;
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }
}
