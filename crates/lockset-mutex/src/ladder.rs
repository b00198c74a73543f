//! The ladder: twelve mutexes, called stages. Each stage repairs a flaw of the stage before it.
//!
//! All stages implement the same trait, [`lock_api::RawMutex`], and are used in the same way:
//!
//! ```
//! use lockset::mutex::{ladder::Ticket, lock_api};
//!
//! let counter = lock_api::Mutex::<Ticket, u64>::new(0);
//! *counter.lock() += 1;
//! ```
//!
//! | | stage | idea | remaining flaw |
//! |---|---|---|---|
//! | 1 | [`test_and_set`] | test and set in one step | every attempt writes to the lock, even if it fails |
//! | 2 | [`test_and_test_and_set`] | waiters only read while the lock is held | all waiters try at once when the lock becomes free |
//! | 3 | [`back_off`] | a waiter pauses longer after each failure | the thread that has waited longest checks least often |
//! | 4 | [`ticket`] | first come, first served | all waiters read one word |
//! | 5 | [`clh`] | each waiter reads its predecessor's node | that node may be in distant memory |
//! | 6 | [`mcs`] | each waiter reads its own node | one preempted thread stops all threads behind it |
//! | 7 | [`yield_and_park`] | waiters sleep | every lock contains a list of waiters, and a second lock that protects the list |
//! | 8 | [`two_state`] | the kernel keeps the list | every unlock calls the kernel |
//! | 9 | [`three_state`] | the lock's word says whether threads may be asleep | some system calls are useless |
//! | 10 | [`parking_table`] | all locks share one table of waiters | a sleeper may be overtaken without limit |
//! | 11 | [`bounded_bypass`] | overtaking has a limit | a lock and an unlock together cost two atomic exchanges |
//! | 12 | `asymmetric` | the waiter, not the owner, pays for the memory fence | a wait interrupts every processor |
//!
//! Three more stages let readers share the lock. They implement [`lock_api::RawRwLock`], and lead
//! to [`RwLock`](crate::RwLock):
//!
//! | | stage | idea | remaining flaw |
//! |---|---|---|---|
//! | 1 | [`readers_first`] | the lock counts its readers | readers can starve a writer |
//! | 2 | [`writers_first`] | a waiting writer keeps new readers out | writers can starve the readers |
//! | 3 | [`in_turn`] | both sides draw numbers | one preempted thread stops all threads behind it |
//!
//! ```
//! let prices = lockset::lock_api::RwLock::<lockset::mutex::ladder::InTurn, _>::new([3, 4]);
//! let one = prices.read();
//! let other = prices.read();
//! assert_eq!(one[0] + other[1], 7);
//! ```
//!
//! Inside [`Polled`], which adds timed waits, each stage is a [`Lock`](lockset_api::Lock). The last
//! three are then also a [`SharedLock`](lockset_api::SharedLock).
//!
//! # Costs
//!
//! Each mutex's module lists its size, atomic operations and guarantees. The book's page
//! `docs/src/results-in-detail.md` compares the speed and fairness of all stages.
//!
//! In programs, use [`Mutex`](crate::Mutex). Unlike that, a stage may use its memory after the
//! release, so it has to outlive each call that unlocks it. Stage 12 is an experiment behind the
//! feature `asymmetric`.
//!
//! The macro [`for_each_stage!`](crate::for_each_stage) lists the mutexes. Through this list, every
//! stage gets the same model checks (`tests/loom/ladder.rs`), the same tests
//! (`tests/all/ladder.rs`) and the same example (`examples/ladder.rs`).

#[cfg(feature = "asymmetric")]
pub mod asymmetric;
pub mod back_off;
pub mod bounded_bypass;
pub mod clh;
pub mod in_turn;
pub mod mcs;
pub mod parking_table;
mod polled;
pub mod readers_first;
pub mod test_and_set;
pub mod test_and_test_and_set;
pub mod three_state;
pub mod ticket;
pub mod two_state;
pub mod writers_first;
pub mod yield_and_park;

#[cfg(feature = "asymmetric")]
pub use asymmetric::Asymmetric;
pub use back_off::BackOff;
pub use bounded_bypass::BoundedBypass;
pub use clh::Clh;
pub use in_turn::InTurn;
pub use mcs::Mcs;
pub use parking_table::ParkingTable;
pub use polled::Polled;
pub use readers_first::ReadersFirst;
pub use test_and_set::TestAndSet;
pub use test_and_test_and_set::TestAndTestAndSet;
pub use three_state::ThreeState;
pub use ticket::Ticket;
pub use two_state::TwoState;
pub use writers_first::WritersFirst;
pub use yield_and_park::YieldAndPark;

/// Calls a macro with the list of all stages, from the first to the last: `name: Type, ...`.
///
/// ```
/// macro_rules! print_sizes {
///     ($($name:ident: $Stage:ident),*) => {
///         $(println!("{}: {}", stringify!($name), size_of::<lockset::mutex::ladder::$Stage>());)*
///     };
/// }
/// lockset::mutex::for_each_stage!(print_sizes);
/// ```
#[cfg(not(feature = "asymmetric"))]
#[macro_export]
macro_rules! for_each_stage {
    ($macro:ident) => {
        $crate::stages_then!($macro);
    };
}

/// Calls a macro with the list of all stages, from the first to the last: `name: Type, ...`.
///
/// ```
/// macro_rules! print_sizes {
///     ($($name:ident: $Stage:ident),*) => {
///         $(println!("{}: {}", stringify!($name), size_of::<lockset::mutex::ladder::$Stage>());)*
///     };
/// }
/// lockset::mutex::for_each_stage!(print_sizes);
/// ```
#[cfg(feature = "asymmetric")]
#[macro_export]
macro_rules! for_each_stage {
    ($macro:ident) => {
        $crate::stages_then!($macro, asymmetric: Asymmetric);
    };
}

/// Calls a macro with a list of stages. The list has the stages that need no Cargo feature,
/// followed by the stages that the caller adds.
#[doc(hidden)]
#[macro_export]
macro_rules! stages_then {
    ($macro:ident $(, $name:ident: $Stage:ident)*) => {
        $macro! {
            test_and_set: TestAndSet,
            test_and_test_and_set: TestAndTestAndSet,
            back_off: BackOff,
            ticket: Ticket,
            clh: Clh,
            mcs: Mcs,
            yield_and_park: YieldAndPark,
            two_state: TwoState,
            three_state: ThreeState,
            parking_table: ParkingTable,
            bounded_bypass: BoundedBypass
            $(, $name: $Stage)*
        }
    };
}
