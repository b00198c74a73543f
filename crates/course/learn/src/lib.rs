//! The exercises of the book, and their judges.
//!
//! `cargo learn` compiles a reader's file together with this library, and runs the result. The
//! reader's code uses [`sync`], [`bank`] or [`planted`]. A function of [`judge`] then tests that
//! code. A judge that finds a mistake tells a [`Story`]: a sentence, the steps, and a swim lane.
//!
//! | module | job |
//! |---|---|
//! | [`course`] | lists the exercises, and splits each into the reader's file and its solution |
//! | [`compile`] | builds and runs answers |
//! | [`judge`] | says what each answer has to do |
//! | [`race`] | runs the reader's `Mutex<T>` on real threads, beside its rivals |
//! | [`real_sync`] | has the types of [`sync`] for real threads |
//! | [`shadow`] | stands in for std, so that no answer escapes the model |
//! | [`editor`] | makes the reader's folder a package, for rust-analyzer |
//! | [`four_locks`] | hands out the crate of the last chapter |
//! | `model` | runs threads in all interleavings, with loom |
//! | `story` | records the steps of a run, and draws them |

// The solutions are modules of this crate too, and name it as a reader does.
extern crate self as learn;

pub mod bank;
pub mod compile;
pub mod course;
pub mod editor;
pub mod four_locks;
pub mod judge;
pub mod labs;
mod model;
pub mod planted;
pub mod race;
pub mod real_sync;
pub mod shadow;
mod story;
pub mod sync;

#[cfg(feature = "redis")]
pub use redis;
pub use story::{Story, printed};
