//! Runs a command on Windows. These modules have the same interface as their namesakes for Unix.

pub(super) mod child;
pub(super) mod signals;
