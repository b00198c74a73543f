//! Answers to each exercise, and what its judge has to say about them.

/// An answer, given as replacements in the solution, and a part of its verdict.
pub(crate) type Answer = (&'static [(&'static str, &'static str)], &'static str);

pub(crate) const RIGHT: &str = "Right.";

/// For each exercise: a part of the verdict on the unsolved file, and other answers.
#[rustfmt::skip]
pub(crate) const ANSWERS: &[(&str, &str, &[Answer])] = &[
    ("01-lose", "Write your answer after `schedule:`", &[
        (&[("1212", "explorer.html#counter/2112")], RIGHT),
        (&[("1212", "1122")], "This schedule ends well."),
        (&[("1212", "12")], "Nothing is wrong yet, but 2 more steps can do it."),
        (&[("1212", "111")], "At step 3: Thread 1"),
        (&[("1212", "ABAB")], "'A' is not a digit"),
    ]),
    ("01-smallest", "Write your answer after `smallest:`", &[
        (&[("smallest: 2", "  Smallest :02 ")], RIGHT),
        (&[("smallest: 2", "smallest: 3")], "It can be less than 3: this interleaving ends at 2."),
        (&[("smallest: 2", "smallest: 1")], "None of the 924 interleavings ends as low as 1."),
        (&[("smallest: 2", "smallest: 6")], "this interleaving ends at 5."),
        (&[("smallest: 2", "smallest: two")], "is not a number"),
        (&[("smallest: 2", "")], "Add a line that starts with `smallest:`"),
    ]),
    ("01-account", "ends at 110 instead of 120: an update is lost", &[
        (&[("if *cents < amount {\n            return false;\n        }\n        *cents -= amount;",
            "let Some(rest) = cents.checked_sub(amount) else { return false }; *cents = rest; drop(cents);")], RIGHT),
        (&[("*cents -= amount;", "drop(cents); *self.cents.lock() -= amount;")], "subtract with overflow. Check the balance and change it under one guard."),
        (&[("return false;", "*cents = 0; return false;")], "A refused withdrawal must change nothing."),
        (&[("*cents -= amount;", "let rest = *cents - amount; drop(cents); *self.cents.lock() = rest;")], "an update is lost"),
        (&[("if *cents < amount", "if self.balance() < amount")], "that it holds already, and waits for itself"),
        (&[("*cents < amount", "*cents <= amount")], "is refused, but the money is there"),
    ]),
    ("02-two-inside", "Write your answer after `schedule:`", &[
        (&[("1212", "2, 1, 1, 2")], RIGHT),
        (&[("1212", "121")], "one more step can do it"),
        (&[("1212", "11")], "nothing can go wrong any more"),
        (&[("1212", "1213")], "'3' is not a digit from 1 to 2"),
    ]),
    ("02-swap", "two threads are inside. The load of step", &[
        (&[("self.locked.swap(true, SeqCst) {}",
            "self.locked.compare_exchange_weak(false, true, SeqCst, SeqCst).is_err() { std::thread::yield_now() }")], RIGHT),
        (&[("while self.locked.swap(true, SeqCst) {}", "self.locked.swap(true, SeqCst);")], "two threads are inside"),
        (&[("while self.locked.swap", "while !self.locked.swap")], "two threads are inside"),
        (&[("while self.locked.swap(true, SeqCst) {}",
            "while self.locked.load(SeqCst) {} self.locked.swap(true, SeqCst);")], "two threads are inside"),
        (&[("while self.locked.swap(true, SeqCst) {}",
            "if self.locked.swap(true, SeqCst) { while self.locked.load(SeqCst) {} self.locked.swap(true, SeqCst); }")], "two threads are inside"),
        (&[("store(false", "store(true")], "no thread will ever change the value that it reads"),
        (&[("AtomicBool::new(false)", "AtomicBool::new(true)")], "Thread 1 spins from step"),
        // What readers do besides getting the lock wrong.
        (&[("while self.locked.swap(true, SeqCst) {}", "todo!()")], "There is a `todo!()` in line 19."),
        (&[("while self.locked.swap(true, SeqCst) {}", "panic!(\"\\x1b[2J\")")], "Thread 1 panics in line 19: \\u{1b}[2J"),
        (&[("while self.locked.swap(true, SeqCst) {}", "loop { self.locked.fetch_add(true, SeqCst); }")], "goes round in a loop"),
        (&[("while self.locked.swap(true, SeqCst) {}", "loop {}")], "Your code does not return."),
        (&[("while self.locked.swap(true, SeqCst) {}", "for n in 0.. { println!(\"{n}\") }")], "prints in a loop that does not end"),
        (&[("while self.locked.swap(true, SeqCst) {}", "self.lock()")], "a function that calls itself"),
        (&[("while self.locked.swap(true, SeqCst) {}", "std::process::exit(0)")], "Your code ends the judge's process"),
        (&[("while self.locked.swap(true, SeqCst) {}", "println!(\"it is {:?}\", self.locked);")], "19 prints: it is false"),
        (&[("self.locked.swap(true, SeqCst) {}", "dbg!(self.locked.swap(true, SeqCst)) { eprintln!(\"again\") }")], RIGHT),
        (&[("use learn::sync::{", "use std::sync::atomic::{")], "uses std's `AtomicBool`"),
        (&[("//! Build", "\u{feff}//! Build"), ("\n", "\r\n")], RIGHT),
    ]),
    ("03-orderings", "Thread 1 has used no `Release` since then", &[
        (&[("Acquire", "SeqCst"), ("Release", "SeqCst"), ("Relaxed", "SeqCst")], RIGHT),
        (&[("true, Acquire", "true, Relaxed"), ("        }\n    }\n\n    pub fn unlock", "} learn::sync::fence(Acquire); } pub fn unlock"),
            ("self.locked.store(false, Release)", "learn::sync::fence(Release); self.locked.store(false, Relaxed)")], RIGHT),
        (&[("false, Release", "false, Relaxed")], "has used no `Release` since then"),
        (&[("true, Acquire", "true, Relaxed"), ("load(Relaxed", "load(Acquire")], "has used no `Acquire` since the `Release`"),
        (&[("true, Acquire", "true, Release"), ("false, Release", "false, Acquire")], "A store reads nothing, so it cannot be `Acquire`"),
    ]),
    ("04-ticket", "was already waiting when", &[
        (&[("AtomicU32", "AtomicUsize"),
            ("self.next.fetch_add(1, Relaxed);",
            "loop { let n = self.next.load(Relaxed); if self.next.compare_exchange(n, n + 1, Relaxed, Relaxed).is_ok() { break n } };"),
            ("self.serving.fetch_add(1, Release)", "self.serving.store(self.serving.load(Relaxed) + 1, Release)")], RIGHT),
        (&[("self.next.fetch_add(1, Relaxed);", "self.next.load(Relaxed); self.next.store(ticket + 1, Relaxed);")], "are two steps, and Thread 2 came in between"),
        (&[("load(Acquire)", "load(Relaxed)"), ("fetch_add(1, Relaxed)", "fetch_add(1, Acquire)")], "may see stale data"),
        (&[("fetch_add(1, Relaxed)", "fetch_add(1, Relaxed) + 1")], "no thread will ever change the value that it reads"),
    ]),
    ("05-forget", "Write your answer after `schedule:`", &[
        (&[("1122233311222", "33 222 111 33 222")], RIGHT),
        (&[("1122233311222", "111222333")], "This schedule ends well."),
        (&[("1122233311222", "11222333")], "5 more steps can do it"),
        (&[("1122233311222", "112222")], "so it cannot take a step"),
    ]),
    ("05-three-states", "calls the kernel although no thread has ever waited", &[
        (&[("if self.state.compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok() {\n            return;\n        }",
            "for _ in 0..100 { if self.state.compare_exchange(UNLOCKED, LOCKED, SeqCst, SeqCst).is_ok() { return } }"),
            ("self.state.swap(UNLOCKED, Release) == CONTENDED {", "self.state.fetch_sub(1, Release) != LOCKED { self.state.store(UNLOCKED, Release);")], RIGHT),
        (&[("self.state.wait(CONTENDED);",
            "self.state.wait(CONTENDED); if self.state.compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok() { return }")],
            "and nobody will wake it. The wake-up of step"),
        (&[("self.state.wait(CONTENDED);",
            "self.state.wait(CONTENDED); if self.state.swap(LOCKED, Acquire) == UNLOCKED { return }")],
            "It needs three threads; that is why the tests with two passed."),
        // This swap may erase `CONTENDED`, but the next one writes it again.
        (&[("compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok()", "swap(LOCKED, Acquire) == UNLOCKED")], RIGHT),
        // A count of the sleepers in place of the third state.
        (&[("state: AtomicU32,", "state: AtomicU32, sleepers: AtomicU32"), ("Self { state", "Self { sleepers: AtomicU32::new(0), state"),
            ("swap(CONTENDED, Acquire)", "swap(LOCKED, SeqCst)"),
            ("self.state.wait(CONTENDED);", "self.sleepers.fetch_add(1, SeqCst); self.state.wait(LOCKED); self.sleepers.fetch_sub(1, SeqCst);"),
            ("swap(UNLOCKED, Release) == CONTENDED", "swap(UNLOCKED, SeqCst) == LOCKED && self.sleepers.load(SeqCst) > 0")], RIGHT),
        (&[("while self.state.swap", "if self.state.swap")], "two threads are inside"),
        (&[("self.state.swap(UNLOCKED, Release) == CONTENDED {",
            "{ let old = self.state.load(Relaxed); self.state.store(UNLOCKED, Release); old } == CONTENDED {")],
            "No thread sends a wake-up to where it sleeps."),
        (&[("self.state.wait(CONTENDED);", "")], "In this exercise, a waiter has to sleep."),
        (&[("self.state.wait(CONTENDED);", "self.state.wait(LOCKED);")], "goes round in a loop"),
    ]),
    ("05-write-the-test", "finds 0 of the 8 bugs", &[
        (&[("assert!(!lock.try_lock(), \"the lock is held\");", "threads(1, |_| assert!(!lock.try_lock()));"),
            ("data.get() + 1", "3")], RIGHT),
        (&[("threads(3", "threads(2"), ("data.get(), 3", "data.get(), 2")], "finds 7 of the 8 bugs. It passes although a woken thread forgets"),
        (&[("assert!(!lock.try_lock(), \"the lock is held\");", "")], "`try_lock` succeeds on a held lock"),
        (&[("data.set(data.get() + 1);", ""), ("data.get(), 3", "0, 0")], "Use `Data` in two threads"),
        (&[("data.get(), 3", "data.get(), 2")], "So your test fails for the correct lock."),
        (&[("threads(3", "threads(8")], "at most four threads"),
    ]),
    ("06-queue", "panics in line", &[
        (&[("self.not_full", "self.not_empty"), ("notify_one", "notify_all"),
            ("while items.is_empty() {\n            self.not_empty.wait(&mut items);\n        }",
            "self.not_empty.wait_while(&mut items, |items| items.is_empty());")], RIGHT),
        (&[("items.push_back(item);", "items.push_back(item); drop(items);")], RIGHT),
        (&[("while items.is_empty", "if items.is_empty")], "look again after each wake-up"),
        (&[("while items.len", "if items.len")], "more items than its capacity"),
        (&[("self.not_full", "self.not_empty")], "nobody will wake it. The wake-up of step"),
        (&[("self.not_full.notify_one();", "")], "No thread sends a wake-up to where it sleeps."),
        (&[("self.not_empty.notify_one();", "if items.len() == 1 { self.not_empty.notify_one(); }")], "nobody will wake it"),
        (&[("self.not_full.notify_one();", "if items.len() == self.capacity { self.not_full.notify_one(); }")], "nobody will wake it"),
        (&[("self.not_empty.wait(&mut items);", "drop(items); items = self.items.lock();")], "goes round in a loop"),
        (&[("pop_front", "pop_back")], "which is older"),
    ]),
    ("07-semaphore", "may starve", &[
        (&[("next_id: u64,", "next_id: u64, serving: u64,"),
            ("state.queue.push_back((id, count));\n        self.serve(&mut state);", ""),
            ("while state.queue.contains(&(id, count)) {\n            self.changed.wait(&mut state);\n        }",
            "self.changed.wait_while(&mut state, |s| s.serving != id || s.free < count); state.serving += 1; state.free -= count; self.changed.notify_all();"),
            ("self.serve(&mut state);", "self.changed.notify_all();")], RIGHT),
        // Each waiter sleeps on a condition variable that it has created itself.
        (&[("VecDeque<(u64, u32)>", "VecDeque<(std::sync::Arc<(Condvar, learn::sync::AtomicBool)>, u32)>"),
            ("let id = state.next_id;", "let id = std::sync::Arc::new(Default::default());"),
            ("push_back((id, count))", "push_back((std::sync::Arc::clone(&id), count))"),
            ("state.queue.contains(&(id, count))", "!id.1.load(learn::sync::Ordering::Relaxed)"),
            ("self.changed.wait", "id.0.wait"),
            ("state.queue.pop_front();", "let (id, _) = state.queue.pop_front().unwrap();"),
            ("self.changed.notify_all();", "id.1.store(true, learn::sync::Ordering::Relaxed); id.0.notify_one();")], RIGHT),
        (&[("let id = state.next_id;", "if state.free >= count { state.free -= count; return } let id = state.next_id;")], "may starve"),
        // Without ids, a newcomer takes an older request of its size for its own.
        (&[("let id = state.next_id;", "let id = 0;"),
            ("self.serve(&mut state);\n        while state.queue.contains(&(id, count)) {\n            self.changed.wait(&mut state);\n        }",
            "self.changed.wait_while(&mut state, |s| s.queue[0].1 != count || s.free < count); state.queue.pop_front(); state.free -= count; self.changed.notify_all();"),
            ("self.serve(&mut state);", "self.changed.notify_all();")], "may starve"),
        (&[("while let Some(&(_, count))", "if let Some(&(_, count))")], "nobody will wake it"),
        (&[("notify_all", "notify_one")], "nobody will wake it"),
        (&[("while state.queue.contains", "if state.queue.contains")], "permits are held, but only 2 exist"),
    ]),
    ("08-order", "they wait in a circle: a deadlock", &[
        (&[("from.number() < to.number()", "from.number().cmp(&to.number()).is_gt()")], RIGHT),
        (&[("from.number() == to.number()", "false")], "would wait for itself forever"),
        (&[("from.number() < to.number()", "false")], "they wait in a circle"),
        (&[("let (mut payer, mut payee);", "*from.lock() -= cents; *to.lock() += cents; return; let (mut payer, mut payee);")], "never holds both accounts"),
        (&[("payee = to.lock();\n        payer = from.lock();", "payer = to.lock(); payee = from.lock();")], "and should be [100, 100, 100]"),
    ]),
    ("08-timeout", "has stayed in the queue", &[
        (&[("state.free += count;\n                }", "return true; }")], RIGHT),
        (&[("state.free += count;\n                }", "}")], "keep that grant or give all of it back."),
        (&[("state.free += count;\n                }", "state.free += 1; }")], "keep that grant or give all of it back."),
        (&[("state.free += count;\n                }", "state.free += count; return false; }")], "nobody will wake it"),
        (&[("state.free += count;\n                }", "return true; }"),
            ("state.queue.retain(|other| *other != request);", "state.queue.pop_front();")], "need not be the oldest"),
        (&[("may fit.\n                self.serve(&mut state);", "")], "nobody will wake it"),
        (&[("if !state.queue.contains(&request) {", "{")], "permits are held, but only 2 exist"),
        (&[("state.queue.retain(|other| *other != request);", "")], "has stayed in the queue"),
    ]),
    ("09-flock", "Process 2 is dead, and its lock stays taken forever.", &[
        (&[("File::options().create(true).append(true).open(path)", "File::create(path)"),
            ("#[must_use]", "impl Drop for Guard { fn drop(&mut self) { self.file.unlock().unwrap() } }")], RIGHT),
        (&[("file: File,", "file: (),"), ("Guard { file }", "Guard { file: () }")], "it lasts only while the `File` is open"),
        (&[("File::options().create(true).append(true).open(path)", "File::open(path)")], "Process 1 gets an error"),
        (&[("match file.try_lock()", "match file.lock().map_err(TryLockError::Error)")], "Your code does not return."),
        (&[("file: File,", "file: File, path: std::path::PathBuf"), ("Guard { file }", "Guard { file, path: path.into() }"),
            ("#[must_use]", "impl Drop for Guard { fn drop(&mut self) { _ = fs::remove_file(&self.path) } }")], "Leave the file."),
        (&[("=> Ok(None)", "=> todo!()")], "There is a `todo!()` in line"),
    ]),
    ("10-lease", "A release must end only the caller's own lease.", &[
        (&[("now < self.ends", "now - self.ends <= TTL"), ("now >= self.ends", "now - self.ends > TTL"), ("now + TTL", "now")], RIGHT),
        (&[("self.holder.is_some() && now < self.ends", "self.holder.is_some()")], "although no lease is running"),
        (&[(" || now >= self.ends", "")], "it has no lease that is running"),
        (&[("self.ends = now + TTL;", "self.ends += TTL;")], "A renewal makes the lease last for the TTL from that moment on."),
        (&[("if self.holder == Some(client)", "if true")], "A release must end only the caller's own lease."),
    ]),
    ("11-overwrite", "Write your answer after `schedule:`", &[
        (&[("1235443251", "1 3 2 5 4 4 3 2 5 1")], RIGHT),
        (&[("1235443251", "123544")], "4 more steps can do it"),
        (&[("1235443251", "12351")], "so it cannot take a step"),
        (&[("1235443251", "11")], "The digits stand for Client 1 (1),"),
        (&[("1235443251", "11")], "what happens 1 Client 1"),
        (&[("1235443251", "6")], "is not a digit from 1 to 5"),
    ]),
    ("11-store", "but fence 6 was accepted after 7", &[
        (&[("if fence < state.newest {", "state.newest = fence.max(state.newest); if state.newest != fence {")], RIGHT),
        (&[("fence < state.newest", "fence <= state.newest")], "must be able to write again"),
        (&[("state.newest = fence;", "")], "fence 6 was accepted after 7"),
        (&[("state.newest = fence;", "drop(state); let mut state = self.state.lock(); state.newest = fence;")], "in one step"),
        (&[("Err(state.newest)", "Err(fence)")], "get the newest fence as its error"),
    ]),
    ("12-majority", "Ada and Ben both hold the lock, and no server has voted twice.", &[
        (&[("votes > answers.len() / 2 && elapsed < TTL", "elapsed + 1 < TTL && votes > answers.len() - votes")], RIGHT),
        (&[("answers.len() / 2", "answers.iter().flatten().count() / 2")], "silent ones included"),
        (&[("votes > answers", "votes * 2 >= 2 * answers"), (".len() / 2", ".len().div_ceil(2)")], "more than half of all servers"),
        (&[(" && elapsed < TTL", "")], "Count the time that has passed."),
        (&[("votes > answers.len() / 2", "votes == answers.len()")], "That is a majority"),
    ]),
    ("13-choose", "Write your answer after `visits:`", &[
        (&[("ledger: fence", "Ledger:Fence")], RIGHT),
        (&[("ledger: fence", "ledger: lease")], "only the resource can refuse that"),
        (&[("backup: file", "backup: mutex")], "processes share no memory"),
        (&[("visits: atomic", "visits: mutex")], "costs more than is needed"),
        (&[("cache: mutex", "cache: rwlock")], "choose one of atomic, mutex"),
    ]),
];

/// What a stage of the ladder imports, and the `Lock` that the judge calls.
pub(crate) const AROUND_A_STAGE: &str = "
    mod lock_api {
        pub struct GuardNoSend;
        impl GuardNoSend { pub fn new() -> Self { Self } }
        pub unsafe trait RawMutex {
            type Guard;
            fn new() -> Self;
            fn lock(&self) -> GuardNoSend;
            fn try_lock(&self) -> Option<GuardNoSend>;
            unsafe fn unlock(&self, guard: GuardNoSend);
            fn is_locked(&self) -> bool;
        }
        pub unsafe trait RawMutexTimed {
            type Duration;
            type Instant;
            fn try_lock_for(&self, timeout: Self::Duration) -> Option<GuardNoSend>;
            fn try_lock_until(&self, deadline: Self::Instant) -> Option<GuardNoSend>;
        }
    }
    mod sync {
        pub use learn::sync::{AtomicU32 as Word, spin_loop as spin_hint};
        pub const SPINS: std::ops::Range<u32> = 0..100;
        pub enum Waited { Woken, TimedOut }
        pub trait Waits {
            fn pause(&self, _: u32, _: u32) {}
            fn sleep(&self, value: u32, _: Option<std::time::Instant>) -> Waited;
            fn wake(&self, count: u32);
        }
        impl Waits for Word {
            fn sleep(&self, value: u32, _: Option<std::time::Instant>) -> Waited {
                self.wait(value);
                Waited::Woken
            }
            fn wake(&self, count: u32) { (0..count).for_each(|_| self.wake_one()) }
        }
    }
    use sync::Waits;
    pub struct Lock(STAGE);
    impl Lock {
        pub fn new() -> Self { Self(STAGE::new()) }
        pub fn lock(&self) { self.0.lock(); }
        pub fn unlock(&self) { unsafe { self.0.unlock(GuardNoSend) } }
    }
";
