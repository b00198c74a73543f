//! `cargo bench --bench file`: the file locks. Each thread opens the file itself.

use std::process::ExitCode;

use lockset_compare::internal::{Bench, THREADS, files};

fn main() -> ExitCode {
    let mut bench = Bench::new();
    bench.compare("file", &files(), THREADS);
    bench.finish()
}
