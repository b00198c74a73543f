//! Readers and writers, with nothing but a semaphore: `cargo run --example readers_writers`.
//!
//! A reader takes one permit and a writer takes all permits. So a writer has exclusive access, but
//! several readers can read at once (Courtois, Heymans and Parnas, 1971, "Concurrent control with
//! readers and writers"). The semaphore serves requests in order, so a writer waits only for the
//! requests that came before its own. If small requests could overtake, readers that never pause
//! would starve the writers.
//!
//! # Notes about memory ordering
//!
//! Everything is Relaxed: the semaphore orders the accesses to the text, and the counters guard no
//! other data.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use lockset_semaphore::{AcquireError, Semaphore};

const READERS: usize = 6;
const WRITERS: usize = 2;
const TIMES: usize = 1_000;

/// A text whose two halves are always the same, except while a writer changes them.
#[derive(Default)]
struct Text {
    halves: [AtomicUsize; 2],
}

pub(crate) fn main() -> Result<(), AcquireError> {
    let desk = Semaphore::new(READERS);
    let text = Text::default();
    let now = AtomicUsize::new(0);
    let most = AtomicUsize::new(0);
    let read = || -> Result<(), AcquireError> {
        for _ in 0..TIMES {
            let _permit = desk.acquire(1)?;
            most.fetch_max(now.fetch_add(1, Relaxed) + 1, Relaxed);
            let [first, second] = &text.halves;
            let first = first.load(Relaxed);
            thread::yield_now();
            assert_eq!(first, second.load(Relaxed), "a reader saw half of a change");
            now.fetch_sub(1, Relaxed);
        }
        Ok(())
    };
    let write = || -> Result<(), AcquireError> {
        for _ in 0..TIMES {
            let _permit = desk.acquire(READERS)?;
            assert_eq!(now.load(Relaxed), 0, "a writer is not alone");
            for half in &text.halves {
                half.store(half.load(Relaxed) + 1, Relaxed);
                thread::yield_now();
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let readers: Vec<_> = (0..READERS).map(|_| scope.spawn(read)).collect();
        let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write)).collect();
        let mut all = readers.into_iter().chain(writers);
        all.try_for_each(|one| one.join().expect("no thread panics"))
    })?;
    let written = text.halves[0].load(Relaxed);
    println!("{written} changes, none lost; at most {} readers at once", most.load(Relaxed));
    assert_eq!(written, WRITERS * TIMES);
    Ok(())
}
