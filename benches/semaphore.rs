//! `cargo bench --bench semaphore`: the semaphores of threads and tasks, with the stages of their
//! ladder.

use std::process::ExitCode;

use lockset_compare::Origin;
use lockset_compare::internal::{Bench, Load, semaphores};

fn main() -> ExitCode {
    let mut bench = Bench::new();
    let mut all = semaphores();
    // With one permit, a semaphore can be compared with a mutex.
    bench.compare_with_ladder(
        "semaphore",
        &all,
        &["semaphore/Semaphore", "semaphore/UnfairSemaphore"],
    );
    // The stages are only built with one permit.
    all.retain(|lock| lock.origin() != Origin::Stage);
    let loads =
        [Load::Permits(4), Load::Awaited, Load::Tasks(2), Load::Tasks(8), Load::Spawned(100)];
    bench.compare("semaphore", &all, &loads);
    bench.finish()
}
