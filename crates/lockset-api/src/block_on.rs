//! Runs a future on the calling thread.

use core::cell::Cell;
use core::mem;
use core::task::{Context, Poll, Waker};
use std::pin::pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Wake;

/// Blocks the calling thread until `future` is ready.
///
/// This function needs no async runtime. Inside a runtime, it blocks the runtime's thread, as any
/// blocking call does. If `future` depends on other work of that thread, the call never returns.
///
/// Inside tokio, `block_on` can also wait forever for one of tokio's own futures. tokio gives each
/// task a budget of work. Once the budget is used up, tokio's futures stay pending until the task
/// yields to the runtime, and a task cannot yield inside `block_on`. Wrap such a future in
/// `tokio::task::unconstrained`, which exempts it from the budget.
///
/// ```
/// assert_eq!(lockset::block_on(async { 6 * 7 }), 42);
/// ```
pub fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut context = Context::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => signal.wait(),
        }
    }
}

/// Like [`block_on`], for a future that waits for a lock. While it runs, [`is_blocking_on_lock`]
/// returns true, so that the lock can refuse a wait that would hang an async runtime.
pub fn block_on_lock<F: Future>(wait: F) -> F::Output {
    /// Restores the mark of an outer call, even during a panic.
    struct Restore(bool);

    impl Drop for Restore {
        fn drop(&mut self) {
            IS_BLOCKING_ON_LOCK.set(self.0);
        }
    }

    let _restore = Restore(IS_BLOCKING_ON_LOCK.replace(true));
    block_on(wait)
}

/// Returns whether this thread is inside [`block_on_lock`].
#[must_use]
pub fn is_blocking_on_lock() -> bool {
    IS_BLOCKING_ON_LOCK.get()
}

thread_local! {
    static IS_BLOCKING_ON_LOCK: Cell<bool> = const { Cell::new(false) };
}

/// Lets one thread wait for a wake-up, which may also come before the wait.
///
/// This does not use `std::thread::park`, whose token belongs to the whole thread. A blocking call
/// inside a future could consume that token, and this wait could consume the caller's.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Running,
    Asleep,
    Woken,
}

impl Signal {
    /// Waits for a wake-up, and consumes it.
    pub(crate) fn wait(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        while *state != State::Woken {
            *state = State::Asleep;
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        *state = State::Running;
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let before = mem::replace(&mut *state, State::Woken);
        drop(state);
        if before == State::Asleep {
            self.changed.notify_one();
        }
    }
}
