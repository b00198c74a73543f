//! The levels, one a file, and the lines that several of them share.

mod condvar;
mod counter;
mod deadlock;
mod failover;
mod flag;
mod leases;
mod removed_file;
mod semaphore;
mod sleeping;
mod store_buffer;

use crate::program::{Line, blocking, step, thread_name};
use crate::{Graph, Level, Version};

pub(crate) const ALL: [fn() -> Level; 11] = [
    counter::level,
    flag::level,
    store_buffer::level,
    sleeping::level,
    condvar::level,
    deadlock::level,
    semaphore::level,
    removed_file::level,
    leases::lease,
    leases::fencing,
    failover::level,
];

fn broken(lesson: &'static str, graph: Graph) -> Version {
    Version { name: "", title: "The program with the bug", lesson, graph }
}

fn repair(name: &'static str, title: &'static str, lesson: &'static str, graph: Graph) -> Version {
    Version { name, title, lesson, graph }
}

fn client_name(index: usize) -> String {
    format!("Client {}", index + 1)
}

/// A mutex that works, whose `lock` and `unlock` are one step each.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Mutex {
    holder: Option<usize>,
}

impl Mutex {
    fn show(self) -> String {
        self.holder.map_or("free".to_owned(), |holder| format!("held by {}", thread_name(holder)))
    }

    fn lock(&mut self, name: &str, me: usize) -> Result<String, String> {
        if let Some(holder) = self.holder {
            return Err(format!("waits for {name}, which {} holds", thread_name(holder)));
        }
        self.holder = Some(me);
        Ok(format!("locks {name}"))
    }
}

/// Returns the line `name.lock();`. `mutex` finds the mutex in the shared memory.
fn lock<M>(
    indent: &str,
    name: &'static str,
    mutex: impl Fn(&mut M) -> &mut Mutex + 'static,
) -> Line<M> {
    blocking(format!("{indent}{name}.lock();"), move |t| mutex(&mut t.shared).lock(name, t.me))
}

/// Returns the line `name.unlock();`.
fn unlock<M>(
    indent: &str,
    name: &'static str,
    mutex: impl Fn(&mut M) -> &mut Mutex + 'static,
) -> Line<M> {
    step(format!("{indent}{name}.unlock();"), move |t| {
        mutex(&mut t.shared).holder = None;
        format!("unlocks {name}")
    })
}

/// Returns the line that a lock has to protect.
fn work<M>() -> Line<M> {
    step("work(); // inside", |_| "does its work").inside().label("work")
}

/// Joins the items of a queue, or says that it is empty.
fn list(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<_> = items.into_iter().collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}
