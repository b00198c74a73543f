//! Records the events of running threads.
//!
//! Recording must not make the observed threads wait for each other, or it would hide their races.
//! So each observed thread, called an actor, buffers its own events without a lock, and passes them
//! to the recorder in batches.

use std::sync::{Arc, Mutex, PoisonError};

use crate::{Event, History, Stamp, What};

/// The initial capacity of an actor's buffer, in events (32 KiB in all). It is large because
/// growing the buffer takes time, which would lengthen the hold that is being recorded.
const FIRST_BUFFER: usize = 1024;

/// Collects the events of many [`Actor`]s. A clone records into the same history.
///
/// # The rule that makes verdicts sound
///
/// [`History::check`] judges the lock by the recorded times, so the order of the calls matters:
///
/// - Record [`want`](Actor::want) **before** you call the acquire.
/// - Record [`got`](Actor::got) **after** the acquire has returned.
/// - Record [`released`](Actor::released) **before** you call the release.
///
/// Then the recorded interval of a hold lies inside its real interval. So if two recorded holds
/// overlap, the real holds overlapped too, and there are no false alarms. But if two real holds
/// overlap only briefly, the recorded ones may not overlap. So a clean verdict is evidence, not
/// proof.
///
/// # Cost
///
/// An event costs one reading of the clock and one push of 32 bytes to the actor's own buffer. That
/// takes about 50 ns, several times as long as locking an uncontended mutex. So use a recorder for
/// tests and pictures, and never inside a benchmark.
///
/// # Examples
///
/// ```
/// use lockset_trace::Recorder;
/// use std::sync::Mutex;
///
/// let (recorder, ledger) = (Recorder::new(), Mutex::new(0));
/// std::thread::scope(|s| {
///     for n in 1..=3 {
///         let mut actor = recorder.actor(format!("worker {n}"), "ledger");
///         let ledger = &ledger;
///         s.spawn(move || {
///             for _ in 0..10 {
///                 actor.want();
///                 let mut guard = ledger.lock().unwrap();
///                 actor.got();
///                 *guard += 1;
///                 actor.released();
///                 drop(guard);
///             }
///         });
///     }
/// });
/// let verdict = recorder.finish().check(1);
/// assert!(verdict.is_ok(), "{verdict}");
/// assert_eq!(verdict.grants, 30);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    batches: Arc<Mutex<Vec<Batch>>>,
}

impl Recorder {
    /// Creates a recorder with an empty history.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a handle that records what `name` does with `lock`.
    ///
    /// Give each thread its own handle for each lock. Handles for the same lock need different
    /// names: the check reports a fault if an actor gets a lock while an actor of the same name
    /// holds that lock. So a thread that holds two permits of a semaphore at once needs two handles
    /// with two names.
    ///
    /// The exception is an observer, which records what a holder cannot record itself, such as
    /// [`paused`](Actor::paused). The observer's handle has the same name and lock as the holder's.
    pub fn actor(&self, name: impl Into<Arc<str>>, lock: impl Into<Arc<str>>) -> Actor {
        Actor {
            recorder: self.clone(),
            name: name.into(),
            lock: lock.into(),
            notes: Vec::with_capacity(FIRST_BUFFER),
        }
    }

    /// Removes the events that actors have handed over so far, and returns them. Recording
    /// continues.
    ///
    /// With this method, a process that may be killed can write its log piece by piece.
    ///
    /// # Examples
    ///
    /// ```
    /// let recorder = lockset_trace::Recorder::new();
    /// let mut actor = recorder.actor("worker 1", "ledger");
    /// actor.want();
    /// actor.flush();
    /// assert_eq!(recorder.take().to_jsonl().lines().count(), 1);
    /// assert_eq!(recorder.take().to_jsonl(), "");
    /// ```
    #[must_use]
    pub fn take(&self) -> History {
        let batches =
            std::mem::take(&mut *self.batches.lock().unwrap_or_else(PoisonError::into_inner));
        batches
            .into_iter()
            .flat_map(|batch| {
                let Batch { actor, lock, notes } = batch;
                notes.into_iter().map(move |(at, what)| Event::new(at, &*actor, &*lock, what))
            })
            .collect()
    }

    /// Returns the events that actors have handed over, except those that [`take`](Self::take) has
    /// already returned.
    ///
    /// An actor hands over its events when it is flushed or dropped. So first join the threads, or
    /// let them flush. Otherwise the history lacks their last events.
    #[must_use]
    pub fn finish(self) -> History {
        self.take()
    }
}

/// The events that one actor hands over at once. The names are added to each event only in
/// [`Recorder::take`], so that an actor does not copy strings during the run.
#[derive(Debug)]
struct Batch {
    actor: Arc<str>,
    lock: Arc<str>,
    notes: Vec<(Stamp, What)>,
}

/// Records what one actor does with one lock; made by [`Recorder::actor`].
///
/// Each method stamps its event with the current time, except [`expired_at`](Self::expired_at). The
/// events are buffered here until [`flush`](Self::flush) or drop.
#[derive(Debug)]
pub struct Actor {
    recorder: Recorder,
    name: Arc<str>,
    lock: Arc<str>,
    notes: Vec<(Stamp, What)>,
}

impl Actor {
    /// Records that the actor is about to request the lock. Call it before the acquire.
    pub fn want(&mut self) {
        self.note(What::Want);
    }

    /// Records that the actor has the lock. Call it after the acquire has returned.
    pub fn got(&mut self) {
        self.note(What::Got { fence: None });
    }

    /// Like [`got`](Self::got), for a lock that gives each grant a fence: a number that rises from
    /// grant to grant.
    pub fn got_fenced(&mut self, fence: u64) {
        self.note(What::Got { fence: Some(fence) });
    }

    /// Records that the actor is about to release the lock. Call it before the release.
    pub fn released(&mut self) {
        self.note(What::Released);
    }

    /// Records that the actor gave up its wait and did not get the lock.
    pub fn gave_up(&mut self) {
        self.note(What::GaveUp);
    }

    /// Records that the actor lost the lock at `at` without releasing it. `at` must not be later
    /// than the first instant at which another actor can get the lock.
    ///
    /// You can call this after `at`. For example, a holder calls it when it notices the loss. An
    /// observer that kills the holder takes the stamp before the kill, and calls this afterwards.
    ///
    /// # Examples
    ///
    /// ```
    /// use lockset_trace::{Recorder, Stamp};
    /// use std::time::Duration;
    ///
    /// let recorder = Recorder::new();
    /// let mut actor = recorder.actor("worker 1", "ledger");
    /// actor.got_fenced(1);
    /// let deadline = Stamp::now() + Duration::from_millis(10);
    /// actor.expired_at(deadline);
    /// actor.flush();
    /// assert_eq!(recorder.finish().holds()[0].to, Some(deadline));
    /// ```
    pub fn expired_at(&mut self, at: Stamp) {
        self.notes.push((at, What::Expired));
    }

    /// Records that the protected resource accepted a write. The write was sent at `since`, and
    /// `fence` is its fence, if it had one.
    ///
    /// Take the stamp `since` before the write is sent, and call this method after the write was
    /// answered. [`History::check`] needs both times, because a late answer does not prove a late
    /// write. The resource may also call this method itself, in the order in which it accepts the
    /// writes. In that case, the resource passes the current time as `since`.
    pub fn wrote(&mut self, since: Stamp, fence: Option<u64>) {
        self.note(What::Wrote { since, fence });
    }

    /// Records that the protected resource rejected a write with this fence.
    pub fn refused(&mut self, fence: Option<u64>) {
        self.note(What::Refused { fence });
    }

    /// Records that the actor stopped running. An observer calls this, on a second handle with the
    /// actor's name.
    pub fn paused(&mut self) {
        self.note(What::Paused);
    }

    /// Records that the actor runs again.
    pub fn resumed(&mut self) {
        self.note(What::Resumed);
    }

    /// Hands over the buffered events. Call it before a wait that may never end, so that a picture
    /// of a deadlock shows the waiters.
    pub fn flush(&mut self) {
        if self.notes.is_empty() {
            return;
        }
        let notes = std::mem::take(&mut self.notes);
        let batch = Batch { actor: self.name.clone(), lock: self.lock.clone(), notes };
        self.recorder.batches.lock().unwrap_or_else(PoisonError::into_inner).push(batch);
    }

    fn note(&mut self, what: What) {
        self.notes.push((Stamp::now(), what));
    }
}

impl Drop for Actor {
    fn drop(&mut self) {
        self.flush();
    }
}
