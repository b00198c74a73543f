//! The calls by which the locks record their holders and waiters. Not part of the public API.
//!
//! No call waits for another thread, or uses the global allocator.
//!
//! | the guard | is recorded by | and its record is found again |
//! |---|---|---|
//! | stays on its thread | [`hold`] | by the lock's address, in the thread's page |
//! | may move, and has room for a pointer | [`Record`] | by that pointer |
//! | may move, and has no room | [`hold_sendable`] | by the lock's address, in a global table |
//!
//! A lock records a hold after it has acquired, and removes it before it releases. So a recorded
//! hold is a real one, which the proof of a deadlock relies on.

pub(crate) mod entry;
mod local;
mod movable;
pub(crate) mod pages;
mod sendable;
mod slot;

pub use entry::{Call, Site};
#[cfg(unix)]
pub(crate) use local::own_number;
pub use local::{Blocked, Patience, Wait, bar_readers, change, hold, release, site_of};
pub use movable::Record;
pub use sendable::{hold_sendable, release_sendable};
pub use slot::Key;
