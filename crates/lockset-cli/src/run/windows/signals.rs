//! Ctrl-C and its relatives on Windows, for the *wrapper*: the process that holds a lock and runs a
//! command under it.
//!
//! Windows sends Ctrl-C, Ctrl-Break and the closing of the window to all processes of a console. So
//! the wrapper need not forward them. It only notes them, and keeps the lock until the command has
//! ended. Each event unparks the main thread, which then has only one thing to wait for.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use lockset::remote::backend::Term;
use windows_sys::Win32::System::Console::{
    CTRL_BREAK_EVENT, CTRL_C_EVENT, CTRL_CLOSE_EVENT, SetConsoleCtrlHandler,
};
use windows_sys::core::BOOL;

/// A request from the console to end.
#[derive(Clone, Copy)]
pub(in crate::run) struct Signal;

#[derive(Clone)]
pub(in crate::run) struct Signals {
    pub(in crate::run) waker: Waker,
}

impl Signals {
    /// Keeps the console's events from ending this process. Call this on the main thread.
    pub(in crate::run) fn block() -> Self {
        MAIN.get_or_init(thread::current);
        // SAFETY: Windows calls the handler on a new thread, where any code may run.
        #[allow(unsafe_code, reason = "std cannot handle Ctrl-C")]
        unsafe {
            SetConsoleCtrlHandler(Some(handle), 1);
        }
        Self { waker: Arc::new(Unpark).into() }
    }

    /// Does nothing, because Windows has no signals that ask a service to reload.
    pub(in crate::run) const fn stand_by(&self) {}

    /// Polls a future. When the future is woken, the main thread is unparked.
    pub(in crate::run) fn poll<T>(&self, future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(&self.waker)) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    /// Returns the request to end, if one has come since the last call.
    pub(in crate::run) fn take(&self) -> Option<Signal> {
        // Relaxed: the flag guards no data, and unparking orders it.
        IS_ASKED.swap(false, Ordering::Relaxed).then_some(Signal)
    }

    /// Runs a future while no command is running. If the console asks this process to end, drops
    /// the future.
    pub(in crate::run) fn run<T>(&self, future: impl Future<Output = T>) -> Result<T, Signal> {
        let mut future = pin!(future);
        loop {
            let value = self.poll(future.as_mut());
            // A command that started after Ctrl-C would not receive it.
            match (self.take(), value) {
                (Some(signal), _) => return Err(signal),
                (None, Some(value)) => return Ok(value),
                (None, None) => thread::park(),
            }
        }
    }

    /// Waits for `time`, as [`run`](Self::run) does.
    pub(in crate::run) fn pause(&self, time: Duration) -> Result<(), Signal> {
        self.run(Term::until(Instant::now() + time).lost()).map(drop)
    }

    /// Runs `work`, which may block for ever, such as a write to a full pipe. Meanwhile, Ctrl-C
    /// ends this process at once. So call this only while no command is running.
    pub(in crate::run) fn unblocked(&self, work: impl FnOnce()) {
        // Relaxed, twice: an event at the very moment of a change may be handled in either way.
        IS_UNBLOCKED.store(true, Ordering::Relaxed);
        work();
        IS_UNBLOCKED.store(false, Ordering::Relaxed);
    }

    /// Returns the exit code after the console has ended the wait for the lock. It is the code for
    /// Ctrl-C on Unix.
    pub(in crate::run) fn code_of(&self, _: Signal) -> u8 {
        130
    }
}

static MAIN: OnceLock<Thread> = OnceLock::new();
static IS_ASKED: AtomicBool = AtomicBool::new(false);
static IS_UNBLOCKED: AtomicBool = AtomicBool::new(false);

/// Returns 1 if the event is handled. Otherwise Windows does what it does by default.
extern "system" fn handle(event: u32) -> BOOL {
    // Relaxed: see `unblocked`.
    let is_unblocked = IS_UNBLOCKED.load(Ordering::Relaxed);
    if is_unblocked || ![CTRL_C_EVENT, CTRL_BREAK_EVENT, CTRL_CLOSE_EVENT].contains(&event) {
        return 0;
    }
    // Relaxed: see `take`.
    IS_ASKED.store(true, Ordering::Relaxed);
    MAIN.get().inspect(|main| main.unpark());
    if event == CTRL_CLOSE_EVENT {
        // Windows ends the process when this function returns, or after a few seconds. The main
        // thread uses that time to release the lock.
        loop {
            thread::park();
        }
    }
    1
}

struct Unpark;

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        MAIN.get().inspect(|main| main.unpark());
    }
}
