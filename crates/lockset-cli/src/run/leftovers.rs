//! Lets other calls see that only *leftovers* hold a lock: processes whose command has ended.
//!
//! The wrapper marks its lock when the command has ended, and the mark ends together with the lock.
//! For a lease, the mark is a second lease, which is named after the holder. For a lock file, it is
//! the position of the descriptor that the leftovers have inherited. A call that finds the mark
//! fails, even with `--skip-ok`.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use lockset::{Error, RemoteLease, RemoteLock};

use crate::lock::AnyLock;
use crate::state::{State, User};

/// The start of the name of each lease that is a mark.
pub(crate) const PREFIX: &str = "lockset-leftovers-";

/// What a call adds to its message if only leftovers hold the lock.
pub(super) const EXPLANATION: &str = "; the command that took the lock has ended, and only the \
    processes that it has left behind keep it; with -o, the lock is released when the command ends";

/// The position of a marked descriptor. Every file system accepts it.
#[cfg(unix)]
const POSITION: u64 = 1_818_584_692;

/// The pause between two checks that a lease still has its mark.
const PAUSE: Duration = Duration::from_secs(1);

/// Marks the lease that this process has on `lock`, until the result is dropped. Another thread
/// takes the mark, and takes it again after a failure or a loss.
pub(super) fn mark_lease(lock: RemoteLock, ttl: Duration) -> mpsc::Sender<()> {
    let (marking, dropped) = mpsc::channel();
    drop(thread::Builder::new().spawn(move || {
        let mut mark = take_mark(&lock, ttl);
        while dropped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            mark = mark.filter(|mark| !mark.remaining().is_zero());
            mark = mark.or_else(|| take_mark(&lock, ttl));
        }
    }));
    marking
}

fn take_mark(lock: &RemoteLock, ttl: Duration) -> Option<RemoteLease> {
    let state = AnyLock::Lease(lock.clone()).state().ok()?;
    let is_own = |holder: &&User| holder.pid == Some(std::process::id());
    // A holder on another machine may have the same pid. It is not known to be alive.
    let own = state.holders.iter().filter(is_own).max_by_key(|holder| holder.alive)?;
    lock.locks().mutex(&mark_of(own)?).ok()?.with_ttl(ttl).ok()?.try_lock().ok()
}

/// Marks the descriptor of a lock file, and so all its copies. The mark counts only when the
/// process that has taken the lock has ended.
#[cfg(unix)]
pub(super) fn mark_file(descriptor: impl std::os::fd::AsFd) {
    let _ = rustix::fs::seek(descriptor, rustix::fs::SeekFrom::Start(POSITION));
}

/// Returns the state of a lock, and whether only leftovers hold it.
pub(super) fn inspect(lock: &AnyLock) -> Result<(State, bool), Error> {
    let state = lock.state()?;
    let is_left_over = hold(lock, &state);
    Ok((state, is_left_over))
}

fn hold(lock: &AnyLock, state: &State) -> bool {
    match lock {
        AnyLock::Lease(lock) => {
            let is_marked = |holder: &User| {
                let mark = mark_of(holder).and_then(|name| lock.locks().inspect(&name).ok());
                mark.is_some_and(|mark| !mark.holders.is_empty())
            };
            !state.holders.is_empty() && state.holders.iter().all(is_marked)
        }
        // The second look leaves out a wrapper that has merely ended during the first.
        #[cfg(target_os = "linux")]
        AnyLock::File(lock) => (0..2).all(|_| hold_file(lock)),
        #[cfg(not(target_os = "linux"))]
        AnyLock::File(_) => false,
    }
}

fn mark_of(holder: &User) -> Option<String> {
    holder.id.as_ref().map(|id| format!("{PREFIX}{id}"))
}

/// Some leftovers, such as ssh-agent, hide their descriptors. For those, it has to be enough that
/// the process which took the lock has ended.
#[cfg(target_os = "linux")]
fn hold_file(lock: &lockset::FileLock) -> bool {
    use std::fs;

    use lockset::file::Descriptors;

    use crate::process::has_ended;

    let Ok(Descriptors { visible, lockers, .. }) = Descriptors::of(lock) else { return false };
    let mark = format!("pos:\t{POSITION}\n");
    let is_marked = |pid: u32| {
        let entries = fs::read_dir(format!("/proc/{pid}/fdinfo")).into_iter().flatten().flatten();
        entries.flat_map(|entry| fs::read_to_string(entry.path())).any(|it| it.starts_with(&mark))
    };
    let is_held = !visible.is_empty() || !lockers.is_empty();
    is_held
        && lockers.into_iter().all(has_ended)
        && visible.iter().all(|descriptor| is_marked(descriptor.pid) || has_ended(descriptor.pid))
}
