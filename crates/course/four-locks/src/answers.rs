//! Includes the answers to four exercises, and the types of `learn::sync` for real threads.
//!
//! `cargo learn 21` writes this file again each time.

#![allow(missing_docs, unreachable_pub, unused, reason = "these are the reader's files")]
#![allow(clippy::missing_errors_doc, clippy::missing_panics_doc, reason = "as above")]

#[path = "../../learn/solutions/14-flock.rs"]
pub mod flock;
#[path = "../../learn/solutions/08-mutex.rs"]
pub mod mutex;
#[path = "../../learn/solutions/20-fence.rs"]
pub mod redis;
#[path = "../../learn/solutions/13-timeout.rs"]
pub mod semaphore;
#[path = "../../learn/src/real_sync.rs"]
pub mod sync;
