//! A detected cycle of locks, and the hook that is called with it.

use core::fmt;
use std::panic::Location;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// A cycle of lock orders. In each step, a thread or task holds one lock and requests another. The
/// requested lock is the one that is held in the next step. The last step requests the lock that is
/// held in the first step.
///
/// If different threads or tasks take these steps at the same time, all those threads or tasks wait
/// forever. In a cycle of one step, a thread or task requests a lock that it holds already.
///
/// A cycle is displayed as a paragraph that names every lock, and both source locations of every
/// step.
#[derive(Clone, Debug)]
pub struct Cycle {
    steps: Vec<Step>,
}

impl Cycle {
    /// Creates a cycle. The first step is the new request, which closes the cycle.
    pub(crate) fn new(steps: Vec<Step>) -> Self {
        Self { steps }
    }

    /// Returns the steps. The first one closes the cycle, and is about to happen. The others
    /// happened before.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }
}

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((now, before)) = self.steps.split_first() else { return Ok(()) };
        if before.is_empty() {
            write!(f, "a lock requested by its own holder: {now}")?;
            return f.write_str("; it would wait for itself for ever");
        }
        write!(f, "locks taken in a cycle: {now}")?;
        before.iter().try_for_each(|step| write!(f, "; before that, {step}"))?;
        f.write_str("; if these happen at once, all of them wait for ever")
    }
}

/// One step of a [`Cycle`]: a thread or task held a lock and requested another.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Step {
    /// The thread or task. A thread is identified by its name or number, and a task by the source
    /// location where it was created.
    pub holder: Arc<str>,
    /// The held lock: its name, its class, or where it was created.
    pub held: Arc<str>,
    /// Where the held lock was acquired.
    pub held_at: &'static Location<'static>,
    /// The requested lock.
    pub wanted: Arc<str>,
    /// Where it was requested.
    pub wanted_at: &'static Location<'static>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { holder, held, held_at, wanted, wanted_at } = self;
        write!(f, "{holder} requested {wanted} at {wanted_at} while it held {held}")?;
        write!(f, ", acquired at {held_at}")
    }
}

static HOOK: Mutex<fn(&Cycle)> = Mutex::new(panic_with);

/// Makes `Checked` call `hook` with each cycle that it finds, instead of panicking. This applies to
/// the whole process.
///
/// The hook runs on the requesting thread, before that thread waits. When the hook returns, the
/// thread continues and waits for the lock. This order of the two locks is not reported again. So a
/// service can log the cycle, but logging does not prevent a deadlock. The default hook is
/// [`panic_with`].
///
/// ```
/// lockset::checked::on_cycle(|cycle| eprintln!("{cycle}"));
/// # lockset::checked::on_cycle(lockset::checked::panic_with);
/// ```
pub fn on_cycle(hook: fn(&Cycle)) {
    *HOOK.lock().unwrap_or_else(PoisonError::into_inner) = hook;
}

/// Panics with the text of the cycle. This is the default hook: see [`on_cycle`].
///
/// If the thread is panicking already, this does nothing, because a second panic would abort the
/// process and hide the first.
///
/// # Panics
///
/// Always, unless the thread is panicking already.
pub fn panic_with(cycle: &Cycle) {
    if !thread::panicking() {
        panic!("{cycle}");
    }
}

/// Calls the hook. The caller must hold neither the graph's mutex nor the mutex of a `Holder`,
/// because the hook may use checked locks.
pub(crate) fn report(cycle: &Cycle) {
    let hook = *HOOK.lock().unwrap_or_else(PoisonError::into_inner);
    hook(cycle);
}
