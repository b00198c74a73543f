//! Notices that a wrapper waits for a lock that an enclosing wrapper holds. That wrapper releases
//! the lock only when its job has ended, and this process is usually part of that job.
//!
//! The lock's actual holders are compared with the ancestors of this process. So the spelling of the
//! lock, the locks in between and a cleared environment make no difference. Only Linux lists the
//! ancestors. Elsewhere, and across containers, the inherited fence identifies the innermost lease.

use std::future::pending;
#[cfg(unix)]
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use lockset::Error;
use lockset::remote::holder::host;
use serde_json::json;

use super::Wrapper;
use super::acquire::Share;
use super::server::pause;
use crate::lock::refuse;
use crate::process::Process;
use crate::state::{State, User};

/// The time before each check. A command may start its successor and then end, and this time lets
/// it do so. Shorter waits need no check.
const GRACE: Duration = Duration::from_secs(2);

impl Wrapper<'_> {
    /// Resolves only if this process would wait for ever. Warns if it may do so.
    pub(super) async fn waits_for_itself(&self, share: Share) -> Error {
        let mut has_warned = false;
        loop {
            pause(GRACE).await;
            #[cfg(unix)]
            if let crate::lock::AnyLock::File(lock) = &self.lock
                && let Err(error) = check_descriptors(lock.path(), share)
            {
                return error;
            }
            let wrappers = wrappers();
            if wrappers.is_empty() && env::var_os("LOCKSET_FENCE").is_none() {
                return pending().await;
            }
            let Ok(state) = self.look().await else { continue };
            let is_own = |holder: &&User| match holder.pid {
                Some(pid) if seems_local(holder) && cfg!(target_os = "linux") => {
                    wrappers.contains(&pid)
                }
                _ => self.has_inherited(&state),
            };
            let own: Vec<_> = state.holders.iter().filter(is_own).collect();
            let Some(wrapper) = own.first() else { continue };
            // A reader or a permit may get in when other holders leave. Without a waiter in the
            // queue, such a request is only slow.
            let is_stuck = matches!(share, Share::Whole)
                || own.len() == state.holders.len() && !state.waiters.is_empty();
            if is_stuck && !wrapper.pid.is_some_and(is_in_the_background_of) {
                let why = format!(
                    "this command would wait for its own wrapper, {wrapper}, which keeps the lock \
                     while it waits for this command; take the lock in only one of the two places, \
                     or give the outer call -o if this one runs in the background"
                );
                return refuse(why).with_lock(self.lock.label());
            }
            if !std::mem::replace(&mut has_warned, true) {
                let text = format!(
                    "waiting, although its own wrapper, {wrapper}, is a holder; if the wrapper's \
                     command waits for this process, neither may end"
                );
                self.warn("waiting", &text, json!({ "status": state }));
            }
        }
    }

    /// Returns whether the process with this id on this host is a wrapper above this process. Where
    /// the ancestors are unknown, the environment has to name this lock and a slot.
    pub(super) fn is_inside(&self, pid: u32) -> bool {
        if cfg!(target_os = "linux") {
            return wrappers().contains(&pid);
        }
        env::var("LOCKSET_LOCK").is_ok_and(|lock| lock == self.lock.label())
            && env::var_os("LOCKSET_SLOT").is_some()
    }

    /// Returns whether the environment has the fence of the lock's only holder.
    fn has_inherited(&self, state: &State) -> bool {
        let fence = env::var("LOCKSET_FENCE").ok().and_then(|fence| fence.parse().ok());
        env::var("LOCKSET_LOCK").is_ok_and(|lock| lock == self.lock.label())
            && state.holders.len() == 1
            && fence.is_some()
            && fence == state.fence
    }
}

/// Fails if this process has inherited a descriptor whose lock on the file excludes `share`. That
/// lock lasts for as long as this process waits, even if the wrapper that took it has ended.
#[cfg(unix)]
pub(super) fn check_descriptors(path: &Path, share: Share) -> Result<(), Error> {
    let Ok(path) = fs::canonicalize(path) else { return Ok(()) };
    for entry in fs::read_dir("/proc/self/fdinfo").into_iter().flatten().flatten() {
        let number = entry.file_name().to_string_lossy().into_owned();
        let info = fs::read_to_string(entry.path()).unwrap_or_default();
        let excludes = info.lines().any(|line| {
            line.starts_with("lock:")
                && line.contains(" FLOCK ")
                && (line.contains(" WRITE ") || matches!(share, Share::Whole))
        });
        if excludes
            && is_inherited(&info)
            && is_same_file(format!("/proc/self/fd/{number}").as_ref(), &path)
        {
            let why = format!(
                "this command would wait for its own wrapper or shell, whose lock it has inherited \
                 as descriptor {number}; take the lock in only one of the two places, or give the \
                 outer call -o if this one runs in the background"
            );
            return Err(refuse(why).with_lock(path.display()));
        }
    }
    Ok(())
}

/// Returns whether the descriptor with this `fdinfo` survives `exec`. The descriptors that this
/// process opens do not, such as that of a grant which it is just receiving.
#[cfg(unix)]
fn is_inherited(info: &str) -> bool {
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| i32::from_str_radix(flags.trim(), 8).ok());
    flags.is_some_and(|flags| flags & nix::libc::O_CLOEXEC == 0)
}

#[cfg(unix)]
fn is_same_file(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;

    let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

/// Returns whether the holder's pid seems to be one of this machine. Without details, the name of
/// its host has to do, which PostgreSQL may have cut short with a `~`.
fn seems_local(holder: &User) -> bool {
    let is_this_host = |name: &str| match name.strip_suffix('~') {
        Some(start) => host().starts_with(start),
        None => host() == name,
    };
    holder.alive == Some(true)
        || holder.details.are_missing && holder.host.as_deref().is_some_and(is_this_host)
}

/// Returns the wrappers above this process. They hold their locks until their commands end. Any other
/// program may release its lock while its child waits.
fn wrappers() -> Vec<u32> {
    let ancestors = Process::own().into_iter().flat_map(|own| own.ancestors());
    ancestors.filter(Process::is_wrapper).map(|wrapper| wrapper.pid).collect()
}

/// Returns whether a script under the wrapper has started this process with `&`, and goes on with
/// other work. That script may end before this process.
fn is_in_the_background_of(wrapper: u32) -> bool {
    let ignores = |process: Process| process.is_in_background();
    let goes_on = |script: Process| {
        let read = |name| fs::read_to_string(format!("/proc/{0}/task/{0}/{name}", script.pid));
        let has_other_children = read("children").is_ok_and(|all| all.trim().contains(' '));
        let waits = read("wchan").is_ok_and(|at| at == "do_wait" || at.contains("sigsuspend"));
        has_other_children || !waits && !Process::of(wrapper).is_some_and(ignores)
    };
    let Some(own) = Process::own() else { return false };
    let below_wrapper = own.ancestors().take_while(|ancestor| ancestor.pid != wrapper);
    ignores(own) && below_wrapper.filter(|ancestor| !ancestor.is_wrapper()).any(goes_on)
}
