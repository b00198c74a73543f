//! Tells a *daemon* from the other processes that a job has started.
//!
//! A daemon has detached itself on purpose: its parent has ended, it has a session of its own, and
//! it has let go of the job's output. Neither it nor its descendants are part of the job. So they
//! keep no lease, and get no signal from the wrapper, from the guard or from `unlock`.

use serde::{Deserialize, Serialize};

use crate::process::Process;

/// Which of the orphans in other sessions are daemons.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Daemons {
    /// Those that have neither the job's stdout nor its stderr.
    #[default]
    WithOwnOutput,
    /// All of them, because none keeps a lock that was taken with `-o`.
    All,
}

impl Daemons {
    /// Returns whether a process below a wrapper is a daemon. `all` has at least the other
    /// processes below that wrapper.
    pub(crate) fn include(self, process: &Process, parent: &Process, all: &[Process]) -> bool {
        // Wrappers and guards adopt the orphans of their jobs, and have the same output as those.
        // They cannot be recognized while they exit, so that check comes last.
        let is_orphan = || parent.is_lockset() || parent.is_guard() || parent.is_exiting();
        if process.session == parent.session || !is_orphan() {
            return false;
        }
        // In `su -c 'worker &'`, the session was created for a shell that has ended.
        let has_leader = all.iter().any(|other| other.pid == process.session);
        let is_worker = !has_leader && process.is_in_background() && !parent.is_in_background();
        self == Self::All || !(is_worker || has_output_of(process, parent))
    }
}

/// Returns whether two processes share a file other than `/dev/null` as stdout or stderr.
#[cfg(unix)]
fn has_output_of(process: &Process, other: &Process) -> bool {
    use std::os::unix::fs::MetadataExt;

    let identify = |path: &str| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let outputs = |pid: u32| [1, 2].map(|number| identify(&format!("/proc/{pid}/fd/{number}")));
    let null = identify("/dev/null");
    let others = outputs(other.pid);
    outputs(process.pid).iter().any(|file| file.is_some() && *file != null && others.contains(file))
}

#[cfg(not(unix))]
const fn has_output_of(_: &Process, _: &Process) -> bool {
    false
}
