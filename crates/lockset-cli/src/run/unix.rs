//! Runs a command on Unix: its processes, its signals and its terminal. Start at [`child`].

pub(super) mod child;
pub(super) mod flock;
pub(crate) mod guard;
mod job;
mod launch;
#[cfg(target_os = "linux")]
mod relay;
pub(super) mod signals;
mod terminal;
mod tree;
mod witness;
