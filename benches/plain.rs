//! `cargo bench --bench plain`: two mutexes without contention, with nothing but criterion.
//! `README.md` says how to copy this file into a crate of your own.

use std::hint::black_box;
use std::time::Duration;

use criterion::Criterion;

pub(crate) fn main() {
    let mut criterion = Criterion::default()
        // Without these three lines, each lock takes ten seconds, and the figures are steadier.
        .warm_up_time(Duration::from_millis(100))
        .measurement_time(Duration::from_millis(300))
        .nresamples(2_000)
        .configure_from_args();
    // Criterion draws the benchmarks of a group in one plot.
    let mut group = criterion.benchmark_group("plain");

    group.bench_function("Lockset", |bencher| {
        let counter = lockset_mutex::Mutex::new(0_u64);
        // Only this closure is timed. `black_box` keeps the compiler from optimising it away.
        bencher.iter(|| *black_box(&counter).lock() += 1);
    });

    group.bench_function("std", |bencher| {
        let counter = std::sync::Mutex::new(0_u64);
        bencher.iter(|| *black_box(&counter).lock().unwrap() += 1);
    });

    group.finish();
    criterion.final_summary();
}
