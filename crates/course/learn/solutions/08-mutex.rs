//! Build: a real `Mutex<T>`, with a value, a guard and deadlines.
//!
//! Replace each `todo!()`, and add what the compiler cannot know: that the guard unlocks, even in a
//! panic, and what threads may share. Both types have to work for any `T`. `new` cannot be `const`.
//!
//! The lock is that of chapter 5: waiters sleep, and without waiters it never calls the kernel.
//! `try_lock` neither sleeps nor spins, and fails only if the lock is held. `lock_until` tries once
//! even if its deadline has passed. They fail with `TryError::busy()` and `TryError::timed_out()`.
//! `state.wait_until(value, deadline)` is a `wait` that also ends at the deadline, and
//! `deadline.has_passed()` looks at the clock.
//!
//! Share only through the atomics of `learn::sync`. The judge runs up to five threads, and lets a
//! waiter look 20,000 times before it sleeps, and `try_lock` ten times. It sees data races and
//! wrong `Send` and `Sync`, but no other unsoundness: keep the guard's reference, and add no `pub`
//! item.

use std::cell::UnsafeCell;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use learn::sync::{AtomicU32, Deadline, Fence, Lock, Ordering::*, TryError};

const UNLOCKED: u32 = 0;
const LOCKED: u32 = 1;
/// Locked, and a thread may be asleep.
const CONTENDED: u32 = 2;

pub struct Mutex<T> {
    state: AtomicU32,
    //<
    value: UnsafeCell<T>,
    //=
    // value: T,
    //>
}

//<
// SAFETY: one thread at a time has a guard, so sharing the mutex only moves `T` between threads.
unsafe impl<T: Send> Sync for Mutex<T> {}

//=
//>
impl<T> Mutex<T> {
    pub fn new(value: T) -> Self {
        //<
        Self { state: AtomicU32::new(UNLOCKED), value: UnsafeCell::new(value) }
        //=
        // Self { state: AtomicU32::new(UNLOCKED), value }
        //>
    }
}

impl<T> Lock for Mutex<T> {
    type Guard<'a>
        = MutexGuard<'a, T>
    where
        T: 'a;
    /// The mutex can be busy, but it cannot fail.
    type Error = Infallible;

    fn lock(&self) -> Result<MutexGuard<'_, T>, Infallible> {
        //<
        Ok(self.lock_until(Deadline::NEVER).expect("this deadline never passes"))
        //=
        // todo!()
        //>
    }

    fn try_lock(&self) -> Result<MutexGuard<'_, T>, TryError<Infallible>> {
        //<
        // Acquire: this may take the lock. Relaxed: a failure uses no data.
        let got_it = self.state.compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok();
        got_it.then(|| MutexGuard { mutex: self, acts_like: PhantomData }).ok_or(TryError::busy())
        //=
        // todo!()
        //>
    }

    fn lock_until(&self, deadline: Deadline) -> Result<MutexGuard<'_, T>, TryError<Infallible>> {
        //<
        if let Ok(guard) = self.try_lock() {
            return Ok(guard);
        }
        // Acquire: this may take the lock.
        while self.state.swap(CONTENDED, Acquire) != UNLOCKED {
            // The state is CONTENDED, so the holder will wake another sleeper in this one's place.
            if deadline.has_passed() {
                return Err(TryError::timed_out());
            }
            self.state.wait_until(CONTENDED, deadline);
        }
        Ok(MutexGuard { mutex: self, acts_like: PhantomData })
        //=
        // todo!()
        //>
    }

    /// Only a lock that can be lost has a fence.
    fn fence<'a>(_: &MutexGuard<'a, T>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: MutexGuard<'a, T>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

/// Gives access to the value, and unlocks the mutex when dropped.
#[must_use]
pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    //<
    /// Makes the guard `Sync` only if `T` is.
    acts_like: PhantomData<&'a mut T>,
    //=
    //>
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        //<
        // SAFETY: this is the only guard, and the reference ends before the guard does.
        unsafe { &*self.mutex.value.get() }
        //=
        // &self.mutex.value
        //>
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        //<
        // SAFETY: as in `deref`, and `&mut self` excludes all other references from this guard.
        unsafe { &mut *self.mutex.value.get() }
        //=
        // todo!()
        //>
    }
}
//<

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        // Release: publishes all that this holder wrote.
        if self.mutex.state.swap(UNLOCKED, Release) == CONTENDED {
            self.mutex.state.wake_one();
        }
    }
}
//=
//>
