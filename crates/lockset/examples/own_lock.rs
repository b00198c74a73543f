//! Implements a new lock, and tests that lock with the conformance suite.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use lockset::{ByRef, Deadline, Fence, Lock, Optional, TryError};
use lockset_conformance::{PATIENCE, Subject, failures, lock};

/// The smallest lock there is: a flag, and threads that try until they have set it.
#[derive(Default)]
struct Spin(AtomicBool);

struct SpinGuard<'a>(&'a Spin);

impl Drop for SpinGuard<'_> {
    fn drop(&mut self) {
        // Release: what was done under the lock is visible to the next thread that sets the flag.
        self.0.0.store(false, Ordering::Release);
    }
}

impl Lock for Spin {
    type Guard<'a> = SpinGuard<'a>;
    type Error = Infallible;

    fn lock(&self) -> Result<SpinGuard<'_>, Infallible> {
        loop {
            if let Some(guard) = self.try_lock().optional()? {
                return Ok(guard);
            }
            thread::yield_now();
        }
    }

    fn try_lock(&self) -> Result<SpinGuard<'_>, TryError<Infallible>> {
        // Acquire: pairs with the Release above.
        let was_held = self.0.swap(true, Ordering::Acquire);
        if was_held { Err(TryError::busy()) } else { Ok(SpinGuard(self)) }
    }

    fn lock_until(&self, deadline: Deadline) -> Result<SpinGuard<'_>, TryError<Infallible>> {
        loop {
            if let Some(guard) = self.try_lock().optional()? {
                return Ok(guard);
            }
            if deadline.has_passed() {
                return Err(TryError::timed_out());
            }
            thread::yield_now();
        }
    }

    // This lock cannot be lost. So it has no fence, and its release cannot fail.
    fn fence<'a>(_: &SpinGuard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: SpinGuard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

/// Gives the suite any number of handles to the same lock.
#[derive(Default)]
struct Ours(Arc<Spin>);

impl Subject for Ours {
    type Lock = ByRef<Arc<Spin>>;

    fn open(&self) -> Self::Lock {
        ByRef::new(Arc::clone(&self.0))
    }
}

// In a test file, this line defines a test for each check:
// `lockset_conformance::suite!(spin: Ours::default() => lock);`
pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let checks = lock::checks::<Ours>();
    checks.iter().for_each(|check| println!("checks {}", check.name()));
    let failures = failures(checks, Ours::default, PATIENCE);
    failures.iter().for_each(|failure| println!("broken: {failure}"));
    assert!(failures.is_empty());
    Ok(())
}
