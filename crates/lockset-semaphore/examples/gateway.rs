//! Limits how many calls begin in any window of time: `cargo run --example gateway`.
//!
//! Each call takes a permit and keeps it for the length of a window, however long the call itself
//! lasts. So the number of calls that begin within one window is at most the number of permits.

#![allow(clippy::disallowed_methods, reason = "requests arrive over time")]

use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use lockset_semaphore::{AcquireError, Permit, Semaphore};

const CALLS_IN_A_WINDOW: usize = 5;
const WINDOW: Duration = Duration::from_millis(20);
const CALLERS: usize = 4;
/// How many calls each caller makes.
const CALLS: usize = 6;

/// A permit, and when to release it.
type Spent = (Instant, Permit<Arc<Semaphore>>);

struct Gateway {
    permits: Arc<Semaphore>,
    spent: Sender<Spent>,
    /// When each call began, to check the limit afterwards.
    began: Arc<Mutex<Vec<Instant>>>,
}

impl Gateway {
    fn call(&self) -> Result<(), AcquireError> {
        let permit = self.permits.acquire_owned(1)?;
        let now = Instant::now();
        self.began.lock().expect("no thread panics").push(now);
        // This cannot fail: the thread `pacer` keeps receiving until the gateway is dropped.
        let _ = self.spent.send((now + WINDOW, permit));
        Ok(())
    }
}

pub(crate) fn main() {
    let (spent, returns) = mpsc::channel::<Spent>();
    let began = Arc::new(Mutex::new(Vec::new()));
    let permits = Arc::new(Semaphore::new(CALLS_IN_A_WINDOW));
    let gateway = Gateway { permits, spent, began: Arc::clone(&began) };

    // Permits arrive nearly in the order in which they are due. If two permits arrive in the wrong
    // order, one of them is released a little late. No permit is released early.
    let pacer = thread::spawn(move || {
        for (due, permit) in returns {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            drop(permit);
        }
    });
    let gateway = Arc::new(gateway);
    let callers: Vec<_> = (0..CALLERS)
        .map(|_| {
            let gateway = Arc::clone(&gateway);
            thread::spawn(move || (0..CALLS).try_for_each(|_| gateway.call()))
        })
        .collect();
    for caller in callers {
        caller.join().expect("no thread panics").expect("the gateway is never closed");
    }
    drop(gateway);
    pacer.join().expect("no thread panics");

    let mut began = began.lock().expect("no thread panics").clone();
    began.sort();
    let shortest =
        began.windows(CALLS_IN_A_WINDOW + 1).map(|calls| calls[CALLS_IN_A_WINDOW] - calls[0]);
    let shortest = shortest.min().unwrap_or(WINDOW);
    println!(
        "{} calls; no {} of them began within less than {shortest:?}; the limit is {WINDOW:?}",
        began.len(),
        CALLS_IN_A_WINDOW + 1,
    );
    assert!(shortest >= WINDOW, "more calls in a window than the limit");
}
