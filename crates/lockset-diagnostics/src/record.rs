//! The calls by which the locks record their holders and waiters. Not part of the public API.
//!
//! No call waits for another thread, or uses the global allocator, except to capture a stack.
//!
//! | the guard | is recorded by | and its record is found again |
//! |---|---|---|
//! | stays on its thread | [`hold`] | by the lock's address, in the thread's page |
//! | may move, and has room for a pointer | [`Record`] | by that pointer |
//! | may move, and has no room | [`hold_sendable`] | by the lock's address, in a global table |
//!
//! A lock records a hold after it has acquired, and removes it before it releases. So a recorded
//! hold is a real one, which the proof of a deadlock relies on.

pub(crate) mod ended;
pub(crate) mod entry;
mod local;
mod mark;
mod movable;
pub(crate) mod pages;
pub(crate) mod progress;
mod quota;
mod sendable;
mod slot;

pub use entry::{Call, Site};
#[cfg(unix)]
pub(crate) use local::own_number;
pub use local::{
    Blocked, Patience, Wait, bar_readers, capture_stack, change, hold, release, site_of,
};
pub(crate) use local::{allocating, is_allocating, own_holds};
pub use movable::Record;
pub(crate) use movable::check_each_hold;
pub use progress::FirstWait;
pub use sendable::{hold_sendable, release_sendable};
pub use slot::Key;

/// Returns the row for an address. Fibonacci hashing spreads the elements of an array evenly.
#[inline]
pub(crate) fn row_of<T, const ROWS: usize>(table: &[T; ROWS], address: usize) -> &T {
    const { assert!(ROWS.is_power_of_two()) };
    let hash = (address as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    &table[(hash >> (u64::BITS - ROWS.ilog2())) as usize]
}
