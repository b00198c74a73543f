//! Finds the processes that have the locks in Linux's list.
//!
//! The list names a lock's *locker*: the process that took it. The locker may have left the lock to
//! *heirs*, which have inherited its descriptor.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use super::{Contender, Scope};
use crate::proc::{self, Line, Name, Use};
use crate::sys::Mode;

/// Returns the holders of `locks`. A holder that is hidden from this user has the pid 0.
pub(super) fn of(locks: &[Line], name: &Name, scope: Scope) -> Vec<Contender> {
    let inspect = |lock: &Line| (proc::use_by(lock.pid, name), Contender::new(lock.pid, lock.mode));
    let lockers: Vec<_> = locks.iter().map(inspect).collect();
    // Each of these two searches is expensive, so all locks share it. Both are later than the
    // inspection of the lockers, so they see a lock that has moved or ended before it.
    let by_locker = LazyCell::new(|| holders_by_locker(name));
    let remaining = LazyCell::new(|| proc::locks(name).map(HashSet::<Line>::from_iter));
    let heirs_of = |locker| by_locker.get(&locker).cloned().unwrap_or_default();

    let mut holders = Vec::new();
    for (lock, (usage, locker)) in locks.iter().zip(lockers) {
        if matches!(usage, Use::Locks(_)) {
            holders.push(locker);
        } else if by_locker.contains_key(&lock.pid) {
            holders.extend(heirs_of(lock.pid));
        } else if usage != Use::None && !locker.command.is_empty() {
            // The process cannot be inspected, or has unlocked the file since the list was read.
            holders.push(locker);
        } else if !remaining.as_ref().is_ok_and(|remaining| !remaining.contains(lock)) {
            holders.push(Contender { pid: 0, command: String::new(), ..locker });
        }
    }
    if scope == Scope::Namespace && holders.iter().all(|holder| holder.mode == Mode::Shared) {
        // In a namespace, the kernel's list also omits a lock if a child inherited it and the
        // parent has ended.
        holders.extend(heirs_of(0));
    }
    // One process may have inherited several shared locks.
    let mut seen = HashSet::new();
    holders.retain(|holder| holder.pid == 0 || seen.insert((holder.pid, holder.mode)));
    holders
}

/// Searches all processes for locks on the file, and groups their holders by the locker.
fn holders_by_locker(name: &Name) -> HashMap<u32, Vec<Contender>> {
    let mut holders = HashMap::<_, Vec<_>>::new();
    for (pid, lock) in proc::descriptor_holders(name).unwrap_or_default() {
        holders.entry(lock.pid).or_default().push(Contender::new(pid, lock.mode));
    }
    holders
}
