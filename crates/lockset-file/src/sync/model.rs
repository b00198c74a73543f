//! Replaces the system's threads, time, shared memory and file lock, for use under a model checker.

use core::sync::atomic::Ordering;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex as PlainMutex, MutexGuard as PlainGuard};
use std::time::{Duration, Instant};

use lockset_sync::Word;

use super::checker::{self, sync::atomic::AtomicUsize, thread, thread::JoinHandle};
use crate::sys::{Answer, Mode};

pub(crate) use checker::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
pub(crate) use checker::sync::{Condvar, Mutex, MutexGuard};

checker::lazy_static! {
    static ref HELPERS: PlainMutex<Vec<JoinHandle<()>>> = PlainMutex::new(Vec::new());
    static ref START: Instant = Instant::now();
}

checker::thread_local! {
    static CURRENT: Thread = Thread::new();
}

const ASLEEP: u32 = 0;
const AWAKE: u32 = 1;

/// A thread that sleeps by calling [`park`]. That function does not use the checker's own `park`,
/// because in loom 0.7, `unpark` ends any wait of the thread, even a wait for a mutex.
#[derive(Clone, Debug)]
pub(crate) struct Thread(Arc<Word>);

pub(crate) fn current() -> Thread {
    CURRENT.with(Thread::clone)
}

impl Thread {
    fn new() -> Self {
        let word = Word::new(ASLEEP);
        // A word creates the checker's atomic when it is first used, so use the word once here.
        // Relaxed: no other thread can use the word yet.
        word.load(Ordering::Relaxed);
        Self(Arc::new(word))
    }

    pub(crate) fn unpark(&self) {
        // Release: pairs with the Acquire in `park`. As with std, the woken thread sees what
        // happened before `unpark`.
        self.0.store(AWAKE, Ordering::Release);
        self.0.wake(1);
    }
}

pub(crate) fn park(deadline: Option<Instant>) {
    let Thread(word) = current();
    word.wait(ASLEEP, deadline);
    // Acquire: pairs with the Release in `unpark`.
    word.swap(ASLEEP, Ordering::Acquire);
}

/// Time stands still: every call returns the same instant. Deadlines pass when the model says so.
pub(crate) fn now() -> Instant {
    *START
}

/// Returns 1 in place of a larger limit, so that even a short model (a test under the checker)
/// reaches the limit.
pub(crate) const fn few(_so_many: u32) -> u32 {
    1
}

/// Checks `is_over` only once. More checks would only add equivalent interleavings.
pub(crate) fn spin(_time: Duration, mut is_over: impl FnMut() -> bool) {
    is_over();
}

pub(crate) fn spawn(body: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let helper = checker::thread::spawn(body);
    HELPERS.lock().unwrap().push(helper);
    Ok(())
}

/// Waits until all helpers have ended, and returns their number. A helper is a thread that `spawn`
/// has started. If a helper never ends, the checker reports a deadlock.
pub fn join_helpers() -> usize {
    let mut joined = 0;
    loop {
        // The end of this statement unlocks the std mutex, which must not be locked while the
        // checker switches threads.
        let helper = HELPERS.lock().unwrap().pop();
        let Some(helper) = helper else { return joined };
        helper.join().unwrap();
        joined += 1;
    }
}

/// A model's replacements for functions of the module `sys`, with the same signatures.
pub(crate) mod kernel {
    use std::fs::File;
    use std::io;

    use super::{KERNEL, Owner};
    use crate::sys::{Answer, Extent, Mode};

    // Prevents the compiler's warning that a model does not use `sys::lock`.
    const _: fn(&File, Extent, Mode) -> io::Result<()> = crate::sys::lock;

    pub(crate) fn lock(file: &File, _: Extent, mode: Mode) -> io::Result<()> {
        KERNEL.lock(owner(file), mode)
    }

    pub(crate) fn try_lock(file: &File, _: Extent, mode: Mode) -> io::Result<Answer> {
        Ok(KERNEL.try_lock(owner(file), mode))
    }

    pub(crate) fn unlock(file: &File, _: Extent) -> io::Result<()> {
        KERNEL.unlock(owner(file));
        Ok(())
    }

    #[cfg(unix)]
    fn owner(file: &File) -> Owner {
        Owner::Descriptor(std::os::fd::AsRawFd::as_raw_fd(file) as usize)
    }

    #[cfg(windows)]
    fn owner(file: &File) -> Owner {
        Owner::Descriptor(std::os::windows::io::AsRawHandle::as_raw_handle(file).addr())
    }
}

/// A simulated other process. It holds the file lock until this value is dropped.
#[derive(Debug)]
#[must_use = "dropping it unlocks the file"]
pub struct Outsider(Owner);

impl Outsider {
    /// Sleeps in the kernel until the file can be locked, and then locks it.
    pub fn lock(mode: Mode) -> Self {
        let outsider = Self::new();
        KERNEL.lock(outsider.0, mode).expect("the kernel refused a lock");
        outsider
    }

    /// Takes the lock if that is possible at once.
    pub fn try_lock(mode: Mode) -> Option<Self> {
        let outsider = Self::new();
        (KERNEL.try_lock(outsider.0, mode) == Answer::Granted).then_some(outsider)
    }

    fn new() -> Self {
        let mut table = KERNEL.table.lock().unwrap();
        table.outsiders += 1;
        Self(Owner::Outsider(table.outsiders))
    }
}

impl Drop for Outsider {
    fn drop(&mut self) {
        KERNEL.unlock(self.0);
    }
}

/// Returns whether another process is asleep in the kernel, waiting for the file lock.
pub fn is_awaited() -> bool {
    KERNEL.enter().queue.iter().any(|call| matches!(call.owner, Owner::Outsider(_)))
}

/// Makes every later request of the helper fail, as if the kernel had no memory for its lock.
pub fn refuse_the_helper() {
    KERNEL.enter().refuses = true;
}

checker::lazy_static! {
    static ref KERNEL: Kernel = Kernel {
        calls: AtomicUsize::new(0),
        table: PlainMutex::new(Table::default()),
    };
}

/// A simulation of the kernel's file lock. There is one file, which this process and other
/// processes lock.
///
/// The simulation follows the rules of `flock`:
/// - A lock belongs to a descriptor.
/// - A descriptor that requests another mode first releases its old lock.
/// - Requests are served in order. But a blocked request does not hold up later requests that can
///   be granted.
///
/// A checker switches threads only at the start of an operation that the checker provides, such as
/// an access to one of its atomics. So each simulated system call begins with such an operation,
/// and the rest of the call is a single step, as in the kernel. While the table is locked, the
/// checker's operations must not be used.
struct Kernel {
    /// Tells the checker that the order of the calls matters.
    calls: AtomicUsize,
    table: PlainMutex<Table>,
}

impl Kernel {
    /// Begins a call.
    fn enter(&self) -> PlainGuard<'_, Table> {
        // AcqRel: the kernel changes a file's locks under a lock of its own, which puts the calls
        // in order.
        self.calls.fetch_add(1, Ordering::AcqRel);
        self.table.lock().unwrap()
    }

    fn lock(&self, owner: Owner, mode: Mode) -> io::Result<()> {
        let state = PlainMutex::new(Sleep::NotYet);
        let sleeper = Arc::new(Sleeper { thread: thread::current(), state });
        let mut table = self.enter();
        if table.refuses && matches!(owner, Owner::Descriptor(_)) && table.main != Some(owner) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let is_alone = table.queue.iter().all(|call| call.owner != owner);
        assert!(is_alone, "two threads wait through one descriptor");
        table.give_up(owner);
        table.queue.push_back(Call { owner, mode, sleeper: Arc::clone(&sleeper) });
        let served = table.serve();
        drop(table);
        wake(&served);
        sleeper.sleep();
        Ok(())
    }

    fn try_lock(&self, owner: Owner, mode: Mode) -> Answer {
        let mut table = self.enter();
        if matches!(owner, Owner::Descriptor(_)) {
            table.main.get_or_insert(owner);
        }
        table.give_up(owner);
        let served = table.serve();
        let is_free = table.admits(mode);
        if is_free {
            table.held.push((owner, mode));
        }
        drop(table);
        wake(&served);
        if is_free { Answer::Granted } else { Answer::Busy }
    }

    fn unlock(&self, owner: Owner) {
        let mut table = self.enter();
        table.give_up(owner);
        let served = table.serve();
        drop(table);
        wake(&served);
    }
}

fn wake(served: &[Call]) {
    served.iter().for_each(|call| call.sleeper.wake());
}

#[derive(Default)]
struct Table {
    held: Vec<(Owner, Mode)>,
    queue: VecDeque<Call>,
    /// How many other processes have been created.
    outsiders: usize,
    /// The first descriptor of this process that made a request.
    main: Option<Owner>,
    /// Whether waits through the helper's descriptor fail. Every descriptor of this process other
    /// than `main` is the helper's.
    refuses: bool,
}

impl Table {
    fn admits(&self, mode: Mode) -> bool {
        self.held.iter().all(|(_, held)| (mode, *held) == (Mode::Shared, Mode::Shared))
    }

    fn give_up(&mut self, owner: Owner) {
        self.held.retain(|(holder, _)| *holder != owner);
    }

    /// Grants all compatible requests, and returns them, so that the caller can wake their threads.
    fn serve(&mut self) -> Vec<Call> {
        let mut served = Vec::new();
        for call in std::mem::take(&mut self.queue) {
            if self.admits(call.mode) {
                self.held.push((call.owner, call.mode));
                served.push(call);
            } else {
                self.queue.push_back(call);
            }
        }
        served
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// A descriptor of this process.
    Descriptor(usize),
    /// Another process, identified by a number that the model assigns.
    Outsider(usize),
}

/// A call that sleeps in the kernel.
struct Call {
    owner: Owner,
    mode: Mode,
    sleeper: Arc<Sleeper>,
}

struct Sleeper {
    thread: thread::Thread,
    state: PlainMutex<Sleep>,
}

impl Sleeper {
    fn sleep(&self) {
        while self.change(Sleep::Sleeps) != Sleep::Granted {
            thread::park();
        }
    }

    /// Unparks the thread only if it sleeps in [`sleep`](Self::sleep). Otherwise the checker would
    /// remember the `unpark`, and end the thread's next sleep too early.
    fn wake(&self) {
        if self.change(Sleep::Granted) == Sleep::Sleeps {
            self.thread.unpark();
        }
    }

    /// Sets the state, unless it is already `Granted`. Returns the old state.
    fn change(&self, to: Sleep) -> Sleep {
        let mut state = self.state.lock().unwrap();
        let before = *state;
        if before != Sleep::Granted {
            *state = to;
        }
        before
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sleep {
    NotYet,
    Sleeps,
    Granted,
}
