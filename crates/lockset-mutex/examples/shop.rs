//! A shop that is slow, and that hangs with the argument `refunds`. The feature `diagnostics` finds
//! both faults: see "Find a slow or stuck lock" in the book.

use std::time::Duration;
use std::{env, thread};

use lockset_mutex::{Mutex, RwLock};

static PRICE: RwLock<i64> = RwLock::new(5);
static STOCK: Mutex<i64> = Mutex::new(10_000);
static TILL: Mutex<i64> = Mutex::new(0);

fn sell() {
    let price = *PRICE.read();
    let mut stock = STOCK.lock();
    *TILL.lock() += price;
    *stock -= 1;
}

fn refund() {
    let mut till = TILL.lock();
    wait_for_io(5);
    *STOCK.lock() += 1;
    *till -= 5;
}

fn audit() {
    let _till = TILL.lock();
    wait_for_io(30);
}

fn reprice() {
    let mut price = PRICE.write();
    wait_for_io(10);
    *price += 1;
}

fn main() {
    thread::scope(|scope| {
        let hire = |name: &str, times: u64, job: fn()| {
            let work = move || {
                for _ in 0..times {
                    job();
                    wait_for_io(2_000 / times);
                }
            };
            thread::Builder::new().name(name.into()).spawn_scoped(scope, work).unwrap();
        };
        (0..3).for_each(|_| hire("sales", 1_000, sell));
        hire("audits", 25, audit);
        hire("prices", 40, reprice);
        if env::args().any(|argument| argument == "refunds") {
            hire("refunds", 100, refund);
        }
    });
    println!("{} in the till", TILL.lock());
}

#[allow(clippy::disallowed_methods, reason = "stands for a disk or a network")]
fn wait_for_io(milliseconds: u64) {
    thread::sleep(Duration::from_millis(milliseconds));
}
