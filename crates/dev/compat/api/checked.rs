//! `lockset-checked`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lockset_api::{AsyncPermits, Deadline, Lock, block_on};
use lockset_checked::{Checked, CheckedGuard, Cycle, Step, Task, on_cycle, panic_with, task};
use lockset_file::FileLock;
use lockset_mutex::Mutex;
use lockset_semaphore::Semaphore;

use crate::Result;
use crate::api::{exclusive, permits, shared};

static FOUND: AtomicU32 = AtomicU32::new(0);

/// Handles a cycle of lock orders without a panic, as a service may do.
fn note(cycle: &Cycle) {
    for Step { holder, held, held_at, wanted, wanted_at, .. } in cycle.steps() {
        assert!(!holder.is_empty() && held != wanted && held_at != wanted_at);
    }
    assert!(cycle.to_string().contains("journal"));
    // Relaxed: the number carries no data.
    FOUND.fetch_add(1, Ordering::Relaxed);
}

pub fn run() -> Result {
    let dir = tempfile::tempdir()?;
    let balance = Checked::new(Mutex::new(100)).named("balance");
    let journal = Checked::new(FileLock::open(dir.path().join("journal"))?).named("journal");
    on_cycle(note);
    let mut cents = balance.lock();
    let entry: CheckedGuard<_> = journal.lock()?;
    *cents += 5;
    drop((cents, entry));
    let entry = journal.lock()?;
    drop(balance.lock());
    drop(entry);
    on_cycle(panic_with);
    // Relaxed: this thread has called `note`.
    assert_eq!(FOUND.load(Ordering::Relaxed), 1, "the cycle was not reported");

    // The methods of a lock that cannot fail need no `?`.
    assert!(balance.try_lock().is_some() && balance.lock_until(Deadline::NEVER).is_some());
    let table = Checked::new(parking_lot::RwLock::new(1)).class("table").writers_first();
    drop(table.read());
    assert!(table.try_read().is_some() && table.read_until(Deadline::NEVER).is_some());
    assert_eq!(balance.into_inner().into_inner(), 105);

    let mut guard = journal.lock()?;
    CheckedGuard::detach(&mut guard);
    CheckedGuard::adopt(&mut guard);
    assert_eq!(CheckedGuard::inner(&guard).path(), journal.inner().path());
    drop(CheckedGuard::into_inner(guard));
    shared(&journal.again(FileLock::open(journal.inner().path())?))?;
    exclusive(&journal.clone())?;

    let slots = Checked::new(Semaphore::new(3)).permits(3).guards_are_sent();
    permits(&slots)?;
    let takes: Task<_> = task(async {
        let soon = Deadline::after(Duration::from_secs(9));
        drop(slots.acquire_async(1).await?);
        slots.acquire_until_async(1, soon).await.map(drop)
    });
    block_on(takes)?;
    Ok(())
}
