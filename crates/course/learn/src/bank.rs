//! Accounts whose mutexes report a lock order that can deadlock.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::panic::Location;

use lockset_checked::{Checked, CheckedGuard};
use lockset_mutex::{Mutex, MutexGuard};

use crate::story;

/// An account: a number that never changes, and a balance behind a mutex.
pub struct Account {
    number: u32,
    pub(crate) cents: Checked<Mutex<i64>>,
}

thread_local! {
    /// How many accounts this thread holds, and the most that it has held at once.
    pub(crate) static HELD: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

impl Account {
    pub(crate) fn new(number: u32, cents: i64) -> Self {
        Self { number, cents: Checked::new(Mutex::new(cents)).named(format!("account {number}")) }
    }

    /// Returns the account's number. No two accounts have the same.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Locks the account. The guard gives access to the balance, in cents.
    #[track_caller]
    pub fn lock(&self) -> BalanceGuard<'_> {
        story::step(format!("locks account {}", self.number), Some(Location::caller()));
        let cents = self.cents.lock();
        let (now, most) = HELD.get();
        HELD.set((now + 1, most.max(now + 1)));
        BalanceGuard { number: self.number, cents }
    }
}

/// Gives access to a balance, and unlocks its account when dropped.
#[must_use = "the account is unlocked as soon as the guard is dropped"]
pub struct BalanceGuard<'a> {
    number: u32,
    cents: CheckedGuard<MutexGuard<'a, i64>>,
}

impl Deref for BalanceGuard<'_> {
    type Target = i64;

    fn deref(&self) -> &i64 {
        &self.cents
    }
}

impl DerefMut for BalanceGuard<'_> {
    fn deref_mut(&mut self) -> &mut i64 {
        &mut self.cents
    }
}

impl Drop for BalanceGuard<'_> {
    fn drop(&mut self) {
        let (now, most) = HELD.get();
        HELD.set((now - 1, most));
        story::step(format!("unlocks account {}", self.number), None);
    }
}
