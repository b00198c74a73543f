//! Tests the comparison of Lockset's locks with other locks. The tests use deliberately broken
//! locks, made-up measurements, and the report page of a real run.

mod broken;
mod figures;
mod own;
mod page;
mod race;
mod runs;
mod verdicts;
