//! Runs the examples that need a server. Each test here must have the same name as its example. An
//! example starts this test program again as a child process, and uses its own name to select the
//! test that the child runs.

#![allow(clippy::duplicate_mod, reason = "examples that share a module each include it")]

#[expect(dead_code, reason = "its `main` reads the arguments")]
#[path = "../../examples/any_lock.rs"]
mod any_lock;
mod beside;
#[path = "../../examples/fenced_hash.rs"]
mod fenced_hash;
#[path = "../../examples/job_queue.rs"]
mod job_queue;
#[path = "../../examples/ledger.rs"]
mod ledger;
mod losses;
mod names;
#[path = "../../examples/while_held.rs"]
mod while_held;

#[test]
fn any_lock() {
    let server = testbed::Redis::start().unwrap();
    any_lock::under_each_lock(Some(&server.url())).unwrap();
    let mut client = redis::Client::open(server.url()).unwrap();
    let keys: usize = redis::cmd("DBSIZE").query(&mut client).unwrap();
    assert!(keys > 0, "the lease has left no fence in Redis");
}

#[test]
fn fenced_hash() {
    fenced_hash::main().unwrap();
}

#[test]
fn ledger() {
    ledger::main().unwrap();
}

#[test]
fn while_held() {
    while_held::main().unwrap();
}

#[test]
fn job_queue() {
    job_queue::main().unwrap();
}
