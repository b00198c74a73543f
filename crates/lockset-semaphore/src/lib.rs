//! A counting semaphore with one queue for threads and tasks, and the locks that are built on it.
//!
//! In this example, a gateway admits three calls at a time:
//!
//! ```
//! use lockset_semaphore::Semaphore;
//!
//! static GATEWAY: Semaphore = Semaphore::new(3);
//!
//! std::thread::scope(|scope| {
//!     for call in 0..8 {
//!         scope.spawn(move || {
//!             let _permit = GATEWAY.acquire(1).expect("never closed");
//!             // At most three threads are here at once.
//!             call * 2
//!         });
//!     }
//! });
//! assert_eq!(GATEWAY.available(), 3);
//! ```
//!
//! A task waits in the same queue as threads, on any async runtime or without a runtime:
//!
//! ```
//! use lockset_semaphore::Semaphore;
//! use lockset_semaphore::lockset_api::block_on;
//!
//! let gateway = Semaphore::new(3);
//! let permit = block_on(async { gateway.acquire_async(2).await }).unwrap();
//! assert_eq!(permit.count(), 2);
//! assert_eq!(gateway.available(), 1);
//! ```
//!
//! The crate `lockset` has this one as `lockset::semaphore`, and the examples on the other pages
//! import from `lockset`. With this crate alone, import from `lockset_semaphore`. The traits and
//! `block_on` are in its re-export of [`lockset_api`].
//!
//! # The choices
//!
//! | to | use |
//! |---|---|
//! | limit threads or tasks, so that no request starves | [`Semaphore`] |
//! | let no thread overtake another, not even for a moment | [`SemaphoreWith`] with the policy [`Fifo`] |
//! | let small requests pass a large request while too few permits are free for the large request | [`SemaphoreWith`] with the policy [`Bounded`] |
//! | get the last bit of throughput, even if a request starves | [`UnfairSemaphore`] |
//! | give up after some time | [`acquire_until`](SemaphoreWith::acquire_until) |
//! | hold a permit without borrowing the semaphore | [`acquire_owned`](SemaphoreWith::acquire_owned) |
//! | change the number of permits | [`set_limit`](SemaphoreWith::set_limit), [`add_permits`](SemaphoreWith::add_permits) |
//! | signal events to other threads, or fill a token bucket | [`growing`](SemaphoreWith::growing) |
//! | fail all waiters and all later requests | [`close`](SemaphoreWith::close) |
//! | protect data across an `.await` | [`tasks::Mutex`], [`tasks::RwLock`] |
//! | have one lock for each key | [`Keyed`] |
//! | find the lines that make a program slow or stuck | the feature and module `diagnostics` |
//! | learn how semaphores work | [`ladder`]: six simpler semaphores |
//!
//! # Limits
//!
//! - To protect data, use a mutex: a semaphore with one permit also admits one thread at a time,
//!   but owns no data.
//! - A semaphore in memory cannot limit other processes or machines.
//! - Waiters are served in order. So on a busy machine, all of them wait while the first has no
//!   processor.
//! - A release may use the semaphore after it has returned the permits, as in tokio and async-lock.
//!   So unsafe code must not free a semaphore, or a lock built on it, until each release has
//!   returned. For that pattern, use an `Arc`, or the mutex of `lockset-mutex`.
//! - A semaphore has at most [`MAX_PERMITS`] permits.
//!
//! # How it works
//!
//! One atomic word holds the number of free permits, and a flag that tells a release to serve the
//! queue. So while no request waits, acquiring and releasing take no lock. A waiter's place in the
//! queue is in its future, or on its thread's stack, so waiting does not allocate.
//! [`SemaphoreWith`] lists the costs and guarantees.
//!
//! The semaphore's models are tests that run the shipped code under the model checker loom, with
//! two or three threads. Loom explores every interleaving of the small models. In the larger
//! models, it limits the number of preemptions, usually to three. For each policy, the models let a
//! grant race with a timeout, a cancellation, `close` or `set_limit`. They also let threads and
//! tasks wait in the same queue. The models are tested, too. Patches in `mutants/` break the rules
//! that the semaphore relies on, one rule at a time. Each memory ordering is also weakened in turn.
//! After each such change, a model must fail. Another checker, shuttle, runs more threads, and
//! ThreadSanitizer and AddressSanitizer check the compiled code.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod acquire;
mod keyed;
pub mod ladder;
mod limit;
mod permit;
pub mod policy;
mod queue;
mod semaphore;
mod sizes;
#[doc(hidden)]
pub mod sync;
pub mod tasks;

pub use acquire::{Acquire, AcquireError};
pub use keyed::{KeyLock, Keyed, KeyedGuard};
pub use limit::{LimitError, MAX_PERMITS};
#[doc(no_inline)]
pub use lockset_api;
pub use lockset_api::{Busy, Deadline, Optional, TryError};
#[cfg(feature = "diagnostics")]
#[doc(no_inline)]
pub use lockset_diagnostics as diagnostics;
pub use permit::{Handle, Permit};
pub use policy::{Barging, Bounded, Fifo, Policy, Turns};
pub use semaphore::SemaphoreWith;

/// A semaphore that serves its waiters in order, so that no request starves.
///
/// Running threads may overtake a thread during its first half millisecond at the front of the
/// queue. That keeps the permits in use while the waiter wakes up. Tasks keep their strict order.
/// [`Turns`] has the details.
///
/// A request for several permits keeps its place until it gets all of them. Smaller requests that
/// came later wait behind it, so a large request never starves. For another order, use
/// [`SemaphoreWith`] with another [`Policy`].
///
/// Threads and tasks wait in the same queue. [`SemaphoreWith`] has all methods.
///
/// # Examples
///
/// ```
/// use lockset::Semaphore;
///
/// static GATEWAY: Semaphore = Semaphore::new(3);
///
/// std::thread::scope(|scope| {
///     for call in 0..8 {
///         scope.spawn(move || {
///             let _permit = GATEWAY.acquire(1).expect("it is never closed");
///             println!("call {call}, one of at most three");
///         });
///     }
/// });
/// ```
///
/// To wait in a task, for a limited time, or not at all:
///
/// ```
/// use lockset::{Deadline, Semaphore, block_on};
/// use std::time::Duration;
///
/// let gateway = Semaphore::new(3);
/// let _two = block_on(gateway.acquire_async(2))?;
/// assert!(gateway.acquire_until(2, Deadline::after(Duration::from_millis(10))).is_err());
/// assert!(gateway.try_acquire(1).is_ok());
/// # Ok::<(), lockset::AcquireError>(())
/// ```
pub type Semaphore = SemaphoreWith<Turns>;

/// A semaphore that lets new requests overtake its waiters without limit, so a request may starve.
///
/// It is somewhat faster than [`Semaphore`] if many threads hold permits for only microseconds.
/// [`Barging`] describes the policy, and [`SemaphoreWith`] has all methods.
///
/// # Examples
///
/// ```
/// use lockset::UnfairSemaphore;
///
/// static BUFFERS: UnfairSemaphore = UnfairSemaphore::new(2);
///
/// std::thread::scope(|scope| {
///     for _ in 0..8 {
///         scope.spawn(|| {
///             let _permit = BUFFERS.acquire(1).expect("it is never closed");
///             assert!(BUFFERS.in_use() <= 2);
///         });
///     }
/// });
/// ```
pub type UnfairSemaphore = SemaphoreWith<Barging>;

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
