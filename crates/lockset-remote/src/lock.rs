//! The three kinds of locks on a server. Each is a [`Claim`], with the methods of its kind.

mod acquire;
mod claim;
mod exclusive;
mod rw_lock;
mod semaphore;

pub use acquire::Acquire;
pub(crate) use claim::Claim;
pub use exclusive::RemoteLock;
pub use rw_lock::RemoteRwLock;
pub use semaphore::RemoteSemaphore;
