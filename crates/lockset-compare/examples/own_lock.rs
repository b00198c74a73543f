//! A lock with a handle for each thread, which implements the trait `Rival`. If all threads can
//! share one value, `Entry::of_closure` adds a lock with less code.
//!
//! - `cargo run --release -p lockset-compare --example own_lock -- --threads 4 --out before` ranks
//!   it. After a change, `--baseline before/figures.json` says whether it has become slower.
//! - `cargo bench --bench mutex -- own-lock` measures it with criterion.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lockset_compare::{Entry, Origin, Place, Primitive, Rival, Server, mutexes};

/// One thread's handle to the lock.
#[derive(Clone, Default)]
struct MyLock(Arc<AtomicBool>);

impl Rival for MyLock {
    fn open(_: &Place) -> Self {
        Self::default()
    }
    fn another(&self) -> Self {
        self.clone()
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        // Acquire: this holder sees what the previous one wrote.
        while self.0.swap(true, Ordering::Acquire) {
            std::thread::yield_now();
        }
        let result = inside();
        // Release: the next holder sees what this one wrote.
        self.0.store(false, Ordering::Release);
        result
    }
}

pub(crate) fn locks(_: &[Server]) -> Vec<Entry> {
    let mut all = mutexes();
    all.push(Entry::new::<MyLock>(Primitive::Mutex, Origin::Yours, "MyLock"));
    all
}

fn main() -> ExitCode {
    lockset_compare::main(locks)
}
