//! `cargo bench --bench file`: the file locks. Each thread opens the file itself.

mod harness;

use criterion::AxisScale;
use harness::{Bench, THREADS};
use lockset_compare::files;

fn main() {
    let mut bench = Bench::new();
    bench.compare("file", &files(), THREADS, AxisScale::Linear);
    bench.finish();
}
