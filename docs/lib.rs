//! The book's snippets, compiled and run as documentation tests: `cargo test -p lockset-docs`.
//!
//! `mdbook test` does not find the crates of a workspace by itself, but rustdoc does. So this file
//! includes each chapter that has Rust snippets, as the documentation of an empty module.
//! `tests/pages.rs` fails if such a chapter has no module in this file.

#[cfg(doctest)]
#[doc = include_str!("src/introduction.md")]
mod introduction {}

#[cfg(doctest)]
#[doc = include_str!("src/course/01-a-counter-that-forgets.md")]
mod course_01_a_counter_that_forgets {}

#[cfg(doctest)]
#[doc = include_str!("src/course/02-a-flag-is-not-a-lock.md")]
mod course_02_a_flag_is_not_a_lock {}

#[cfg(doctest)]
#[doc = include_str!("src/course/03-orderings.md")]
mod course_03_orderings {}

#[cfg(doctest)]
#[doc = include_str!("src/course/04-spinning.md")]
mod course_04_spinning {}

#[cfg(doctest)]
#[doc = include_str!("src/course/05-sleeping.md")]
mod course_05_sleeping {}

#[cfg(doctest)]
#[doc = include_str!("src/course/06-condition-variables.md")]
mod course_06_condition_variables {}

#[cfg(doctest)]
#[doc = include_str!("src/course/07-deadlock.md")]
mod course_07_deadlock {}

#[cfg(doctest)]
#[doc = include_str!("src/course/08-build-a-mutex.md")]
mod course_08_build_a_mutex {}

#[cfg(doctest)]
#[doc = include_str!("src/course/10-readers-and-writers.md")]
mod course_10_readers_and_writers {}

#[cfg(doctest)]
#[doc = include_str!("src/course/11-using-a-semaphore.md")]
mod course_11_using_a_semaphore {}

#[cfg(doctest)]
#[doc = include_str!("src/course/12-build-a-semaphore.md")]
mod course_12_build_a_semaphore {}

#[cfg(doctest)]
#[doc = include_str!("src/course/13-deadlines-and-tasks.md")]
mod course_13_deadlines_and_tasks {}

#[cfg(doctest)]
#[doc = include_str!("src/course/14-file-locks.md")]
mod course_14_file_locks {}

#[cfg(doctest)]
#[doc = include_str!("src/course/16-leases.md")]
mod course_16_leases {}

#[cfg(doctest)]
#[doc = include_str!("src/course/17-a-lock-on-redis.md")]
mod course_17_a_lock_on_redis {}

#[cfg(doctest)]
#[doc = include_str!("src/course/18-fencing.md")]
mod course_18_fencing {}

#[cfg(doctest)]
#[doc = include_str!("src/course/19-quorums.md")]
mod course_19_quorums {}

#[cfg(doctest)]
#[doc = include_str!("src/course/20-pauses-and-majorities.md")]
mod course_20_pauses_and_majorities {}

#[cfg(doctest)]
#[doc = include_str!("src/course/21-choosing.md")]
mod course_21_choosing {}

#[cfg(doctest)]
#[doc = include_str!("src/the-ladder.md")]
mod the_ladder {}

#[cfg(doctest)]
#[doc = include_str!("src/the-trait-family.md")]
mod the_trait_family {}

#[cfg(doctest)]
#[doc = include_str!("src/inside-the-mutex.md")]
mod inside_the_mutex {}

#[cfg(doctest)]
#[doc = include_str!("src/the-semaphore-ladder.md")]
mod the_semaphore_ladder {}

#[cfg(doctest)]
#[doc = include_str!("src/inside-the-semaphore.md")]
mod inside_the_semaphore {}

#[cfg(doctest)]
#[doc = include_str!("src/threads.md")]
mod threads {}

#[cfg(doctest)]
#[doc = include_str!("src/async.md")]
mod async_tasks {}

#[cfg(doctest)]
#[doc = include_str!("src/semaphores.md")]
mod semaphores {}

#[cfg(doctest)]
#[doc = include_str!("src/fencing.md")]
mod fencing {}

#[cfg(doctest)]
#[doc = include_str!("src/share-work.md")]
mod share_work {}

#[cfg(doctest)]
#[doc = include_str!("src/testing.md")]
mod testing {}

#[cfg(doctest)]
#[doc = include_str!("src/coming-from.md")]
mod coming_from {}

#[cfg(doctest)]
#[doc = include_str!("src/diagnostics.md")]
mod diagnostics {}

#[cfg(doctest)]
#[doc = include_str!("src/lock-order.md")]
mod lock_order {}

#[cfg(doctest)]
#[doc = include_str!("src/a-lock-you-can-lose.md")]
mod a_lock_you_can_lose {}

#[cfg(doctest)]
#[doc = include_str!("src/redlock.md")]
mod redlock {}

#[cfg(doctest)]
#[doc = include_str!("src/your-own-client.md")]
mod your_own_client {}

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
