//! Five philosophers at dinner: `cargo run --example philosophers`.
//!
//! Dijkstra posed this problem in 1965, and Hoare retold it as a story about a dinner. To eat, a
//! philosopher needs the forks on both sides of the plate. If all five hold their left fork, they
//! all wait forever for their right fork. Here a semaphore admits only four of the five to the
//! table, so at least one philosopher always gets both forks.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread;

use lockset_semaphore::{AcquireError, Semaphore};

const PHILOSOPHERS: usize = 5;
const MEALS: u32 = 500;

pub(crate) fn main() -> Result<(), AcquireError> {
    let seats = Semaphore::new(PHILOSOPHERS - 1);
    let forks: [Semaphore; PHILOSOPHERS] = std::array::from_fn(|_| Semaphore::new(1));
    let uses: [AtomicU32; PHILOSOPHERS] = Default::default();
    let dine = &|philosopher: usize| -> Result<(), AcquireError> {
        let right = (philosopher + 1) % PHILOSOPHERS;
        for _ in 0..MEALS {
            let _seat = seats.acquire(1)?;
            let _left = forks[philosopher].acquire(1)?;
            // Without `seats`, all five philosophers could reach this line, each with one fork.
            thread::yield_now();
            let _right = forks[right].acquire(1)?;
            for count in [&uses[philosopher], &uses[right]] {
                // A use is lost if a neighbour has the same fork. Relaxed: the fork orders the uses.
                let seen = count.load(Relaxed);
                thread::yield_now();
                count.store(seen + 1, Relaxed);
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let diners: Vec<_> = (0..PHILOSOPHERS).map(|one| scope.spawn(move || dine(one))).collect();
        diners.into_iter().try_for_each(|diner| diner.join().expect("no thread panics"))
    })?;
    let uses = uses.map(AtomicU32::into_inner);
    println!("{MEALS} meals for each of {PHILOSOPHERS}; uses of each fork: {uses:?}");
    assert_eq!(uses, [2 * MEALS; PHILOSOPHERS], "two philosophers had the same fork");
    Ok(())
}
