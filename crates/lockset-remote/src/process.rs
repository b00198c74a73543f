//! The state of one process. It consists of the driver's thread and the work that has to be done
//! before the process ends. The driver's thread does the I/O for leases.
//!
//! A forked child has a copy of its parent's memory, but only one thread. So the child starts a
//! driver of its own, and does not touch the data of its parent's driver. A mutex in that data may
//! have been locked during the fork, and no thread of the child would unlock it.

use core::future::pending;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Error, ErrorKind};
pub(crate) use lockset_sync::Process;
use once_cell::race::OnceBox;
use tokio::runtime::{Builder, Handle};
use tokio::sync::Semaphore;

use crate::mutex::Mutex;

/// The longest time that an exiting process waits for unfinished work. A working server answers
/// much faster. If the server does not answer, the locks become free when their leases expire.
const LONGEST: Duration = Duration::from_millis(500);

/// A static of which each forked child gets a new one.
pub(crate) struct PerProcess<T>(OnceBox<Generation<T>>);

struct Generation<T> {
    process: Process,
    value: T,
    after_fork: PerProcess<T>,
}

impl<T> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        Self(OnceBox::new())
    }

    /// Returns the value of this process. Threads that come first together each call `init`.
    pub(crate) fn get_or_init(&self, init: fn() -> T) -> &T {
        let own = self.0.get_or_init(|| {
            let process = Process::current();
            Box::new(Generation { process, value: init(), after_fork: Self::new() })
        });
        if own.process.is_gone() { own.after_fork.get_or_init(init) } else { &own.value }
    }
}

/// The state of one process.
pub(crate) struct ProcessState {
    /// The runtime of the driver's thread, which starts when it is first needed.
    driver: OnceLock<Result<Handle, String>>,
    /// The description of this process in its requests.
    holder: OnceLock<Arc<str>>,
    /// The number of [`Unfinished`] values.
    unfinished: Mutex<usize>,
    /// Notified when the last unfinished work is done. The notification is sent only while the
    /// process exits.
    finished: Condvar,
    /// Has no permits, and is closed when the process ends.
    ending: Semaphore,
    /// What to close once the unfinished work is done.
    to_close: Mutex<Vec<Weak<dyn Close>>>,
    /// Whether `finish` has returned. Exit handlers that run after `finish` can use locks as usual.
    is_over: AtomicBool,
}

impl ProcessState {
    fn new() -> Self {
        Self {
            driver: OnceLock::new(),
            holder: OnceLock::new(),
            unfinished: Mutex::new(0),
            finished: Condvar::new(),
            ending: Semaphore::const_new(0),
            to_close: Mutex::default(),
            is_over: AtomicBool::new(false),
        }
    }

    pub(crate) fn current() -> &'static Self {
        static STATE: PerProcess<ProcessState> = PerProcess::new();
        static AT_EXIT: OnceBox<()> = OnceBox::new();
        STATE.get_or_init(|| {
            // Forked children inherit the registered function. Threads that come here together each
            // register it.
            AT_EXIT.get_or_init(|| {
                finish_at_exit();
                Box::new(())
            });
            Self::new()
        })
    }

    /// Returns the runtime of the driver's thread. The thread runs as long as the process.
    pub(crate) fn driver(&self) -> Result<&Handle, Error> {
        self.driver.get_or_init(start).as_ref().map_err(|why| {
            let why = format!("the thread that renews leases did not start: {why}");
            Error::new(ErrorKind::Other, why)
        })
    }

    /// Returns the runtime of the driver's thread, if that thread has started and is not this one.
    #[cfg(feature = "sqlite")]
    pub(crate) fn driver_on_other_thread(&self) -> Option<&Handle> {
        self.driver.get()?.as_ref().ok().filter(|_| !is_driver())
    }

    /// Returns the description of this process, which `describe` creates at the first call.
    pub(crate) fn holder(&self, describe: fn() -> Arc<str>) -> Arc<str> {
        Arc::clone(self.holder.get_or_init(describe))
    }

    /// Returns whether the process is waiting for unfinished work before it ends.
    pub(crate) fn is_ending(&self) -> bool {
        // Relaxed: see `finish`.
        self.ending.is_closed() && !self.is_over.load(Ordering::Relaxed)
    }

    /// Waits until all work is finished, and then closes the idle connections. Both together take at
    /// most [`LONGEST`].
    fn finish(&self) {
        if self.ending.is_closed() {
            return;
        }
        self.ending.close();
        let until = Instant::now() + LONGEST;
        self.wait_for_work(until);
        // The driver may be dropping a store just now. Its next task runs after that.
        let to_close = self.to_close.lock().clone();
        if let Some(Ok(driver)) = self.driver.get().filter(|_| !to_close.is_empty()) {
            let closing = Unfinished::begin();
            driver.spawn(async move {
                to_close.iter().filter_map(Weak::upgrade).for_each(|idle| idle.close());
                drop(closing);
            });
            self.wait_for_work(until);
        }
        // Relaxed: this thread runs its later requests itself, or passes them on through a mutex.
        self.is_over.store(true, Ordering::Relaxed);
    }

    fn wait_for_work(&self, until: Instant) {
        let left = until.saturating_duration_since(Instant::now());
        drop(self.finished.wait_timeout_while(self.unfinished.lock(), left, |count| *count > 0));
    }
}

/// Connections that hold no lock. A server logs an error if they end without a goodbye.
pub(crate) trait Close: Send + Sync {
    /// Closes the connections. Later requests open new ones.
    fn close(&self);
}

/// Closes `idle` when the process ends, if this is the driver's thread.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "zookeeper"))]
pub(crate) fn close_at_exit(idle: &Arc<impl Close + 'static>) {
    if IS_DRIVER.get() {
        let mut to_close = ProcessState::current().to_close.lock();
        let idle: Weak<dyn Close> = Arc::downgrade(idle) as _;
        to_close.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&idle));
        to_close.push(idle);
    }
}

thread_local! {
    static IS_DRIVER: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this is the driver's thread.
#[cfg(feature = "sqlite")]
pub(crate) fn is_driver() -> bool {
    IS_DRIVER.get()
}

fn start() -> Result<Handle, String> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name("lockset-driver")
        .build()
        .map_err(|error| error.to_string())?;
    let handle = runtime.handle().clone();
    let run = move || {
        IS_DRIVER.set(true);
        runtime.block_on(pending::<()>());
    };
    let thread = thread::Builder::new().name("lockset-driver".into());
    thread.spawn(run).map_err(|error| error.to_string())?;
    Ok(handle)
}

/// Work that has to be done before the process ends. Such work is a release, or a request that may
/// have to be undone. If the process ended first, the lock could stay taken.
#[must_use = "the work counts as finished when this is dropped"]
pub(crate) struct Unfinished(&'static ProcessState);

impl Unfinished {
    pub(crate) fn begin() -> Self {
        let state = ProcessState::current();
        *state.unfinished.lock() += 1;
        Self(state)
    }

    /// Begins work if this is the driver's thread. Another runtime may have stopped by the exit.
    #[cfg(any(feature = "postgres", feature = "redlock"))]
    pub(crate) fn on_driver() -> Option<Self> {
        IS_DRIVER.get().then(Self::begin)
    }

    pub(crate) async fn process_ends(&self) {
        // Relaxed: see `ProcessState::finish`.
        if self.0.is_over.load(Ordering::Relaxed) {
            pending().await
        }
        // The semaphore has no permits, so this waits until `ProcessState::finish` closes it.
        drop(self.0.ending.acquire().await);
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let mut unfinished = self.0.unfinished.lock();
        *unfinished -= 1;
        // `ProcessState::finish` closes the semaphore before it locks the counter. So if `finish` is
        // waiting for this work, the check below sees a closed semaphore.
        if *unfinished == 0 && self.0.ending.is_closed() {
            self.0.finished.notify_all();
        }
    }
}

/// Lets the process wait for a connection that is closing. The owner of the connection and the task
/// that closes it each have a clone.
#[cfg(any(feature = "postgres", feature = "zookeeper"))]
#[derive(Clone)]
pub(crate) struct Closing(Option<Arc<OnceLock<Unfinished>>>);

#[cfg(any(feature = "postgres", feature = "zookeeper"))]
impl Closing {
    /// Returns a value that has an effect only if this is the driver's thread.
    pub(crate) fn new() -> Self {
        Self(IS_DRIVER.get().then(Arc::default))
    }

    /// Delays the exit of the process until all clones are dropped.
    pub(crate) fn begin(&self) {
        if let Some(unfinished) = &self.0 {
            unfinished.get_or_init(Unfinished::begin);
        }
    }
}

/// Starts work on the current runtime. If that runtime is the driver's, the process waits for the
/// work before it exits.
#[cfg(any(feature = "postgres", feature = "redlock"))]
pub(crate) fn spawn_unfinished(work: impl Future<Output = ()> + Send + 'static) {
    let unfinished = Unfinished::on_driver();
    tokio::spawn(async move {
        work.await;
        drop(unfinished);
    });
}

/// Makes the process call [`finish`] when it ends: when `main` returns, or at
/// [`exit`](std::process::exit). On Windows, `exit` ends all other threads at once, so it does not
/// wait for unfinished work.
#[allow(unsafe_code, reason = "neither std nor rustix has `atexit`")]
fn finish_at_exit() {
    if cfg!(miri) {
        return;
    }
    // SAFETY: `atexit` only stores the function, which the C library calls at most once, on the
    // thread that ends the process. `finish` may run there: it does not panic, and uses no
    // thread-local variable that has been destroyed.
    let failed = unsafe { libc::atexit(finish) };
    // If `atexit` has no memory to store the function, the process ends without waiting.
    let _ = failed;
}

extern "C" fn finish() {
    // The driver's own thread may call `exit`, for example in the callback for a lost lease. That
    // thread then does no more work, so waiting for it would be pointless.
    if !IS_DRIVER.get() {
        ProcessState::current().finish();
    }
}
