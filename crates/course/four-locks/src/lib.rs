//! The four locks of the course, behind the trait `Lock`.
//!
//! | file | has |
//! |---|---|
//! | `main.rs` | the job, which you write |
//! | `locks.rs` | the blocks `impl Lock`, which you write |
//! | `parts.rs` | the guards and helpers that those blocks need |
//! | `answers.rs` | the paths of the answers to earlier exercises |

// The answers import from `learn`. This line gives that name to this crate.
extern crate self as learn;

mod answers;
mod locks;
mod parts;

pub use answers::{mutex::Mutex, semaphore::Semaphore, sync};
pub use parts::{FileLock, RedisLock};
pub use redis;
