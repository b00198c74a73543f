//! The list of exercises.
//!
//! Each exercise is one file in this crate's `solutions/`, which has both the solution and the
//! reader's starting point. The lines from `//<` to `//=` are only in the solution. The lines from
//! `//=` to `//>` are only in the reader's file, where they lose their `// `.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use crate::judge::{self, texts};
use crate::story::Story;

/// An exercise of the book.
#[derive(Debug)]
#[non_exhaustive]
pub struct Exercise {
    /// The name of its file, which starts with the number of its chapter.
    pub file: &'static str,
    /// A step towards the answer.
    pub hint: &'static str,
    /// The code of the library that the solution is a short form of, below `crates/`.
    pub stage: Option<&'static str>,
    text: &'static str,
    pub(crate) judge: Judge,
}

#[derive(Debug)]
pub(crate) enum Judge {
    /// A call of a function of [`judge`], in which the reader's items are in scope.
    Code(&'static str),
    /// Like `Code`. An answer that passes goes on to [`race`](crate::race).
    Mutex(&'static str),
    /// Like `Code`, for a function of `judge::redis`.
    Redis(&'static str),
    /// The level of the explorer that the answer has to break.
    Schedule(&'static str),
    Text(fn(&str) -> Result<String, Story>),
}

impl Exercise {
    /// Returns the name of its file, without the extension.
    pub fn name(&self) -> &'static str {
        self.file.split('.').next().unwrap_or(self.file)
    }

    /// Returns whether this is its name, or was its name in a release.
    pub fn is_named(&self, name: &str) -> bool {
        name == self.name() || Some(name) == self.former_name()
    }

    /// Returns the path of the reader's answer. A file with the former name stays in use, unless
    /// the reader has changed a file with today's name.
    pub fn path_in(&self, folder: &Path) -> PathBuf {
        let path = folder.join(self.file);
        // An earlier release may have handed out the same code, with the task in other words.
        let is_code = |line: &&str| !line.starts_with("//!");
        let differs =
            |text: &str| text.lines().filter(is_code).ne(self.unsolved().lines().filter(is_code));
        let is_changed =
            || fs::read(&path).is_ok_and(|text| differs(&String::from_utf8_lossy(&text)));
        let former = self.former_name().map(|name| self.file.replace(self.name(), name));
        match former.map(|file| folder.join(file)) {
            Some(former) if former.exists() && !is_changed() => former,
            _ => path,
        }
    }

    /// Returns the number of its chapter.
    pub fn chapter(&self) -> usize {
        self.file[..2].parse().unwrap_or_default()
    }

    /// Returns the chapters to read for it: its own, and those since the previous exercise.
    pub fn reading(&self) -> RangeInclusive<usize> {
        let previous = EXERCISES.iter().take_while(|other| other.file != self.file).last();
        let unread = previous.map_or(1, |previous| previous.chapter() + 1);
        unread.min(self.chapter())..=self.chapter()
    }

    /// Returns the sentence that says what to do.
    pub fn task(&self) -> &'static str {
        self.text.lines().next().unwrap_or_default().trim_start_matches("//! ")
    }

    /// Returns the file as the reader gets it.
    pub fn unsolved(&self) -> String {
        Version::Unsolved.of(self.text)
    }

    /// Returns the file with the solution.
    pub fn solution(&self) -> String {
        Version::Solved.of(self.text)
    }

    /// Returns whether an answer that passes its model goes on to [`race`](crate::race).
    pub fn has_race(&self) -> bool {
        matches!(self.judge, Judge::Mutex(_))
    }

    /// Returns whether its judge needs the feature `redis`, and a Redis server.
    pub fn needs_redis(&self) -> bool {
        matches!(self.judge, Judge::Redis(_))
    }

    /// Returns what the reader has to install first, if this machine cannot judge the exercise.
    pub fn obstacle(&self) -> Option<String> {
        self.needs_redis().then(judge::redis_program::find)?.err()
    }

    /// Returns whether the judge runs the answer's threads in a model.
    pub(crate) fn is_modelled(&self) -> bool {
        ["sync", "planted", "bank"]
            .iter()
            .any(|name| self.text.contains(&format!("use learn::{name}")))
    }

    /// Returns the verdict on an answer that is not code, and whether the answer is right. Returns
    /// `None` if the answer has to be [compiled](crate::compile).
    pub fn judge_text(&self, answer: &str) -> Option<(String, bool)> {
        let answer = answer.trim_start_matches('\u{feff}');
        match self.judge {
            Judge::Code(_) | Judge::Mutex(_) | Judge::Redis(_) => None,
            Judge::Schedule(level) => Some(texts::schedule(level, answer)),
            Judge::Text(judge) => Some(judge::show(&judge(answer))),
        }
    }

    fn former_name(&self) -> Option<&'static str> {
        FORMER_NAMES.iter().find(|(name, _)| *name == self.name()).map(|(_, former)| *former)
    }
}

/// One of the two texts that a file with marks contains.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Version {
    /// The reader's starting point.
    Unsolved,
    /// Our answer.
    Solved,
}

impl Version {
    /// Returns this version of a text with marks.
    pub fn of(self, marked: &str) -> String {
        let left_out = match self {
            Self::Unsolved => "//<",
            Self::Solved => "//=",
        };
        let (mut text, mut part) = (String::new(), "//>");
        for line in marked.lines() {
            match line.trim() {
                marker @ ("//<" | "//=" | "//>") => part = marker,
                _ if part == left_out => {}
                "//" if part == "//=" => text.push('\n'),
                _ if part == "//=" => text += &(line.replacen("// ", "", 1) + "\n"),
                _ => text += &format!("{line}\n"),
            }
        }
        text
    }
}

/// The chapters, by the names of their files in `docs/src/course`.
pub const CHAPTERS: [&str; 21] = [
    "01-a-counter-that-forgets",
    "02-a-flag-is-not-a-lock",
    "03-orderings",
    "04-spinning",
    "05-sleeping",
    "06-condition-variables",
    "07-deadlock",
    "08-build-a-mutex",
    "09-test-and-measure",
    "10-readers-and-writers",
    "11-using-a-semaphore",
    "12-build-a-semaphore",
    "13-deadlines-and-tasks",
    "14-file-locks",
    "15-locks-in-a-database",
    "16-leases",
    "17-a-lock-on-redis",
    "18-fencing",
    "19-quorums",
    "20-pauses-and-majorities",
    "21-choosing",
];

/// The name of each exercise that had another name in a release, and that other name.
const FORMER_NAMES: &[(&str, &str)] = &[
    ("07-order", "08-order"),
    ("08-mutex", "14-mutex"),
    ("12-semaphore", "07-semaphore"),
    ("13-timeout", "08-timeout"),
    ("14-flock", "09-flock"),
    ("16-lease", "10-lease"),
    ("17-redis", "15-redis"),
    ("18-overwrite", "11-overwrite"),
    ("18-store", "11-store"),
    ("19-majority", "12-majority"),
    ("20-fence", "16-fence"),
    ("20-redlock", "16-redlock"),
    ("21-choose", "13-choose"),
];

macro_rules! exercises {
    ($($file:literal, $judge:expr, $stage:expr, $hint:literal;)*) => {
        /// All exercises, in the order of the book.
        pub static EXERCISES: &[Exercise] = &[$(Exercise {
            file: $file,
            hint: $hint,
            stage: $stage,
            text: include_str!(concat!("../solutions/", $file)),
            judge: $judge,
        }),*];
    };
}

exercises! {
    "01-lose.txt", Judge::Schedule("counter"), None,
        "Each thread has two steps. Let both read before either writes.";
    "01-smallest.txt", Judge::Text(texts::smallest), None,
        "A thread may pause between its load and its store for as long as you like. Each of the \
         two threads can use that once.";
    "01-account.rs",
        Judge::Code("account(Account::new, Account::deposit, Account::withdraw, Account::balance)"),
        None,
        "Each call of `lock` starts a new critical section, and `balance` calls it too. Lock once \
         in each method, keep the guard in a variable, and use only that.";
    "02-two-inside.txt", Judge::Schedule("flag"), None,
        "Stop a thread after it has checked the flag, and before it sets it.";
    "02-swap.rs", Judge::Code("swap((Lock::new, Lock::lock, Lock::unlock))"),
        Some("lockset-mutex/src/ladder/test_and_set.rs"),
        "`swap(true, SeqCst)` returns the old value. Which old value means that another thread has \
         the lock? Repeat the swap for as long as you get that one.";
    "03-orderings.rs", Judge::Code("orderings((Lock::new, Lock::lock, Lock::unlock))"),
        Some("lockset-mutex/src/ladder/test_and_test_and_set.rs"),
        "Two of the three operations have to change: the one that hands the data over, and the one \
         that takes the lock. A thread that finds the lock free never reaches the load.";
    "04-ticket.rs", Judge::Code("ticket((Lock::new, Lock::lock, Lock::unlock))"),
        Some("lockset-mutex/src/ladder/ticket.rs"),
        "Keep two numbers: the next ticket, and the ticket that is being served. Draw a ticket \
         once, with `fetch_add`, before the loop. The orderings belong on the second number.";
    "05-forget.txt", Judge::Schedule("sleeping"), None,
        "Let one thread hold the lock until both others sleep. Then watch what the woken one writes.";
    "05-three-states.rs", Judge::Code("sleeping((Lock::new, Lock::lock, Lock::unlock))"),
        Some("lockset-mutex/src/ladder/three_state.rs"),
        "Try `compare_exchange(UNLOCKED, LOCKED, ..)` once, before the loop. In the loop, write \
         only CONTENDED. In `unlock`, a swap tells you what the state was.";
    "05-write-the-test.rs", Judge::Code("test(test)"), None,
        "Chapters 2, 3 and 5 each have a bug. How many threads did the last one need? And a \
         method that the test never calls can do anything.";
    "06-queue.rs", Judge::Code("queue(Queue::new, Queue::push, Queue::pop)"), None,
        "There are two conditions, so take two condition variables. Each method waits on one in a \
         `while` loop, and notifies the other each time.";
    "07-order.rs", Judge::Code("transfer(transfer)"), None,
        "Lock the account with the lower number first, whichever way the money goes. If both have \
         the same number, there is nothing to do.";
    "08-mutex.rs", Judge::Mutex("mutex(Mutex::new, course::impls!(Mutex, MutexGuard))"), None,
        "`lock_until` is the `lock` of chapter 5 with one more check, between the swap and the \
         wait. The guard's `Drop` is its `unlock`. The mutex is `Sync` if `T` is `Send`, and the \
         guard needs a `PhantomData<&'a mut T>`.";
    "10-rwlock.rs",
        Judge::Code(
            "rwlock(RwLock::new, (RwLock::read, RwLock::unlock_read), \
             (RwLock::write, RwLock::unlock_write))"
        ),
        Some("lockset-mutex/src/ladder/readers_first.rs"),
        "`read` is a compare-and-swap loop that adds 1, and sleeps while the state is WRITER. The \
         last reader that leaves wakes a writer. How many sleepers may enter after a writer?";
    "11-rendezvous.rs",
        Judge::Code("rendezvous(Rendezvous::new, Rendezvous::left, Rendezvous::right)"), None,
        "There are two events, so take two semaphores without permits. Each thread first releases \
         its own, and then acquires the other's.";
    "11-buffer.rs", Judge::Code("buffer(Buffer::new, Buffer::push, Buffer::pop)"), None,
        "One semaphore counts the vacant places, and one the items. Each method acquires one of \
         them before it locks the mutex, and releases the other afterwards.";
    "11-barrier.rs", Judge::Code("barrier(Barrier::new, Barrier::wait)"), None,
        "Make the body of `wait` a function that gets its gate as an argument. Call it twice, with \
         two different gates.";
    "12-semaphore.rs",
        Judge::Code("semaphore(Semaphore::new, Semaphore::acquire, Semaphore::release)"),
        Some("lockset-semaphore/src/ladder/fifo_queue.rs"),
        "Give each request an id, and push it to a `VecDeque`. Write one function that grants \
         requests from the front for as long as they fit, and call it in both methods. A waiter \
         sleeps while its id is in the queue.";
    "13-timeout.rs",
        Judge::Code("timeout(Semaphore::new, Semaphore::acquire_until, Semaphore::release)"),
        Some("lockset-semaphore/src/ladder/giving_up.rs"),
        "After the timeout, the request is either still in the queue or granted. Handle both. Then \
         think of the request behind it.";
    "14-flock.rs", Judge::Code("file_lock(try_lock)"), None,
        "Open the file so that it is created if it is missing, and call `try_lock` on it. Keep the \
         `File` in the guard, and delete the `Drop`.";
    "16-lease.rs",
        Judge::Code("leases((Server::new, Server::acquire, Server::renew, Server::release))"), None,
        "Store when the lease ends. `acquire` asks whether that time has come, `release` whether \
         the id is the holder's, and `renew` asks both.";
    "17-redis.rs", Judge::Redis("lock((acquire, release, renew))"),
        Some("lockset-remote/src/servers/redis/scripts/plain"),
        "`acquire` is one `SET` with `NX` and `EX`, whose value is a new id that the lease keeps. \
         `release` and `renew` are one script each: if `GET` returns that id, return what `DEL` or \
         `EXPIRE` returns, and otherwise 0.";
    "18-overwrite.txt", Judge::Schedule("fencing"), None,
        "Stop Client 1 as soon as it has the lock. Let the clock tick until its lease has expired.";
    "18-store.rs", Judge::Code("store(Store::new, Store::write, Store::read)"),
        Some("lockset-api/src/fence.rs"),
        "Keep the highest fence in the same mutex as the value. Is an equal fence stale?";
    "19-majority.rs", Judge::Code("quorum(holds)"), None,
        "Count against all servers, not against those that answered. Half is not enough. And a \
         vote does not last forever.";
    "20-fence.rs", Judge::Redis("fence((acquire, |lease| (&lease.id, lease.fence), write, read))"),
        Some("lockset-remote/src/servers/redis/scripts/attempt.lua"),
        "Each function is one script with two keys. `write` keeps the highest fence in a second \
         key, which is missing at first, and compares with `tonumber`. `acquire` calls `INCR` only \
         if its `SET` has succeeded, and otherwise returns `false`, which Rust reads as `None`.";
    "20-redlock.rs", Judge::Redis("redlock((acquire, release))"),
        Some("lockset-remote/src/servers/redlock.rs"),
        "Ask every server, and count an error as no vote. Then apply the rule of chapter 19. If it \
         says no, call `release`, which tells every server and ignores errors. A connection needs \
         two timeouts: one to open it, and one to read from it.";
    "21-choose.txt", Judge::Text(texts::choices), None,
        "Ask how far the lock has to reach, how many may enter, and what two holders would ruin.";
}
