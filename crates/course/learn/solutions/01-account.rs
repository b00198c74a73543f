//! Build: an account that loses no update and never pays more than it has.
//!
//! Every access below is locked, and the account is still wrong. Fix `deposit` and `withdraw`.
//! This `lock` returns the guard itself, so it needs no `unwrap`.
//!
//! Any amount may come, from 0 up, but no balance grows beyond `u32::MAX`. Threads may share only
//! the types of `learn::sync`, without `unsafe`. The judge runs up to five threads.

use learn::sync::Mutex;

pub struct Account {
    cents: Mutex<u32>,
}

impl Account {
    pub fn new(cents: u32) -> Self {
        Self { cents: Mutex::new(cents) }
    }

    pub fn balance(&self) -> u32 {
        *self.cents.lock()
    }

    pub fn deposit(&self, amount: u32) {
        //<
        *self.cents.lock() += amount;
        //=
        // let before = self.balance();
        // *self.cents.lock() = before + amount;
        //>
    }

    /// Takes `amount` if the account has that much, and returns whether it did.
    pub fn withdraw(&self, amount: u32) -> bool {
        //<
        let mut cents = self.cents.lock();
        if *cents < amount {
            return false;
        }
        *cents -= amount;
        //=
        // let before = self.balance();
        // if before < amount {
        //     return false;
        // }
        // *self.cents.lock() = before - amount;
        //>
        true
    }
}
