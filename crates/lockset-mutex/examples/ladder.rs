//! Runs the same work under each lock of `lockset_mutex::ladder`, a series of twelve mutexes, and
//! prints how fairly the threads shared the lock.
//!
//! ```console
//! cargo run --release -p lockset-mutex --all-features --example ladder
//! ```
//!
//! A *turn* is one acquisition of the lock. For each mutex, the program prints how many turns each
//! thread had while there was work left, and the longest wait, counted in turns of other threads.
//! If the mutex has a queue, no thread gets two turns while another waits, so the longest wait is
//! at most the number of threads. The measured wait can be longer if a thread is preempted just
//! before it joins the queue. The counts depend on the machine and its load, but on every machine
//! they show which locks serve threads in order.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Barrier, Mutex as StdMutex};
use std::thread;

use lock_api::{Mutex, RawMutex};
use lockset_mutex::{for_each_stage, ladder};

const THREADS: usize = 4;
/// The total number of turns of all threads. The number is small, because a queue of spinning
/// waiters is very slow if there are fewer processors than threads: each hand-over may have to wait
/// until the next thread in the queue gets a processor.
const TURNS: u64 = 400;
/// After each group of this many turns, the owner yields its processor, as if it had been
/// preempted. That makes the other threads wait even though the work is short.
const PREEMPTED: u64 = 8;

struct Share {
    turns: u64,
    longest_wait: u64,
}

fn walk<R: RawMutex + Sync>(name: &str) {
    let taken = Mutex::<R, u64>::new(0);
    // A copy of the number of turns so far, which threads can read before they have the lock.
    let clock = AtomicU64::new(0);
    let start = Barrier::new(THREADS);
    let shares = StdMutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                start.wait();
                let share = work(&taken, &clock);
                shares.lock().expect("no worker panics").push(share);
            });
        }
    });
    let mut shares = shares.into_inner().expect("no worker panics");
    shares.sort_by_key(|share| share.turns);
    let turns: Vec<_> = shares.iter().map(|share| share.turns).collect();
    let longest_wait = shares.iter().map(|share| share.longest_wait).max().unwrap_or(0);
    println!("{name:<22} {:>2} bytes {turns:>4?} {longest_wait:>4}", size_of::<R>());
}

fn work<R: RawMutex>(taken: &Mutex<R, u64>, clock: &AtomicU64) -> Share {
    let mut share = Share { turns: 0, longest_wait: 0 };
    loop {
        // Relaxed: the count is only compared. A slightly old value makes a wait seem longer.
        let came = clock.load(Ordering::Relaxed);
        let mut turn = taken.lock();
        if *turn == TURNS {
            return share;
        }
        share.longest_wait = share.longest_wait.max(*turn - came);
        share.turns += 1;
        *turn += 1;
        if turn.is_multiple_of(PREEMPTED) {
            thread::yield_now();
        }
        // Relaxed: as above.
        clock.store(*turn, Ordering::Relaxed);
    }
}

macro_rules! walk_each {
    ($($name:ident: $Stage:ident),*) => {
        $(walk::<ladder::$Stage>(stringify!($name));)*
    };
}

fn main() {
    println!("{THREADS} threads, {TURNS} turns: how many each had, and the longest wait in turns");
    for_each_stage!(walk_each);
}
