//! Models of a quorum of three masters that goes on while one of them is down.
//!
//! `tries.rs` checks that a free lock is granted, and `lease.rs` that a held lock is kept. Each
//! test named `mutant_...` breaks one rule, and the checker must find a counterexample.

mod lease;
mod tries;

const MASTERS: usize = 3;
const MAJORITY: usize = MASTERS / 2 + 1;

fn count<T: PartialEq>(items: &[T], wanted: &T) -> usize {
    items.iter().filter(|item| *item == wanted).count()
}
