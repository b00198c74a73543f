//! Runs a command on Unix: its processes, its signals and its terminal. Start at [`child`].

pub(super) mod child;
pub(super) mod flock;
pub(crate) mod guard;
#[cfg(target_os = "linux")]
mod helper;
mod job;
mod launch;
#[cfg(target_os = "linux")]
mod listener;
mod progress;
#[cfg(target_os = "linux")]
mod relay;
pub(super) mod signals;
mod terminal;
mod tree;
