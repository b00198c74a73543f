//! The atomics inside a lock under loom, in Lockset's own models and in those of its users.
//!
//! A lock's constructor is const, and those of loom's types are not. So a lock creates its atomics
//! at their first use. Loom reports a data race unless that happens before every other use.
//!
//! - Lockset's models use each lock once before they share it. They get loom's atomics, which check
//!   the lock's orderings.
//! - A user's model may share a lock that no thread has used. It gets std's atomics, and each
//!   operation passes through a mutex of loom, which any thread may create. Loom then explores the
//!   interleavings of the lock's steps, but assumes that the lock's own orderings are right.

use core::cell::Cell;
use core::sync::atomic::Ordering;

use loom::thread::{ThreadId, current};

std::thread_local! {
    /// Whether the running model is one of Lockset's. Loom runs all its threads on one real thread.
    pub(super) static CHECKS_ORDERINGS: Cell<bool> = const { Cell::new(false) };
}

/// Defines the atomic `$Atomic`, with the operations of loom's type of that name.
macro_rules! atomic {
    ($Atomic:ident: $value:ty; $($change:ident)*) => {
        #[derive(Debug)]
        pub struct $Atomic(Kind<loom::sync::atomic::$Atomic, core::sync::atomic::$Atomic>);

        impl $Atomic {
            pub fn new(value: $value) -> Self {
                Self(if CHECKS_ORDERINGS.get() {
                    Kind::Loom(value.into())
                } else {
                    Kind::Std(Some(Steps::new()), value.into())
                })
            }

            atomic!(@operation load(order: Ordering) -> $value);
            atomic!(@operation compare_exchange(
                current: $value, new: $value, success: Ordering, failure: Ordering
            ) -> Result<$value, $value>);
            $(atomic!(@operation $change(value: $value, order: Ordering) -> $value);)*
        }
    };
    (@operation $name:ident($($argument:ident: $type:ty),*) -> $result:ty) => {
        pub fn $name(&self, $($argument: $type),*) -> $result {
            match &self.0 {
                Kind::Loom(atomic) => atomic.$name($($argument),*),
                Kind::Std(steps, atomic) => {
                    steps.iter().for_each(Steps::begin);
                    atomic.$name($($argument),*)
                }
            }
        }
    };
}

atomic!(AtomicU32: u32; swap fetch_add fetch_or fetch_and);
atomic!(AtomicUsize: usize; swap fetch_add fetch_sub fetch_or);

impl AtomicU32 {
    /// Like `new`, but in a user's model each operation is part of the thread's previous step.
    pub(super) fn hidden_from_users(value: u32) -> Self {
        if CHECKS_ORDERINGS.get() { Self::new(value) } else { Self(Kind::Std(None, value.into())) }
    }
}

#[derive(Debug)]
enum Kind<L, S> {
    Loom(L),
    Std(Option<Steps>, S),
}

/// Shows loom the operations on one of std's atomics.
#[derive(Debug)]
struct Steps {
    mutex: loom::sync::Mutex<()>,
    creator: Option<Name>,
}

impl Steps {
    fn new() -> Self {
        Self { mutex: loom::sync::Mutex::new(()), creator: THIS_THREAD.try_with(Name::clone).ok() }
    }

    /// Lets loom run other threads, and then begins a step of this thread.
    fn begin(&self) {
        // Each run numbers its threads from 0, but the ids of two runs are never equal.
        let is_from_earlier_run = |(id, number): &Name| {
            self.creator.as_ref().is_some_and(|creator| creator.1 == *number && creator.0 != *id)
        };
        assert!(
            !THIS_THREAD.try_with(is_from_earlier_run).unwrap_or(false),
            "a lock has outlived a run of the model: create it in the model, or with \
             `loom::lazy_static!` instead of `static`"
        );
        drop(self.mutex.lock());
    }
}

/// The id of a model's thread, and its number as text.
type Name = (ThreadId, String);

loom::thread_local! {
    static THIS_THREAD: Name = (current().id(), format!("{:?}", current().id()));
}
