//! Events, the clock that stamps them, and the history that they make up.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Hold;
use crate::timeline::Timeline;

/// The events of a run, in order of time.
///
/// Events with the same time stamp keep the order in which they were given. Each process can write
/// its own file of JSON lines. To merge the files, concatenate them: the order comes from the
/// stamps, not from the lines.
///
/// # Examples
///
/// ```
/// use lockset_trace::History;
///
/// let log = r#"
/// {"at":9000,"actor":"worker 1","lock":"ledger","what":"released"}
/// {"at":1000,"actor":"worker 1","lock":"ledger","what":"want"}
/// {"at":4000,"actor":"worker 1","lock":"ledger","what":"got","fence":7}
/// "#;
/// let history = History::from_jsonl(log)?;
/// let [hold] = &history.holds()[..] else { panic!("one hold") };
/// assert_eq!((hold.actor, hold.fence), ("worker 1", Some(7)));
/// assert_eq!(hold.waited().unwrap().as_micros(), 3);
/// # Ok::<(), lockset_trace::ParseError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    events: Vec<Event>,
}

impl History {
    /// Returns the events, in order of time.
    #[must_use]
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Reads a log with one JSON object per line. Skips empty lines.
    ///
    /// # Errors
    ///
    /// [`ParseError`] names the first line that is not an event.
    pub fn from_jsonl(log: &str) -> Result<Self, ParseError> {
        log.lines()
            .enumerate()
            .filter(|(_, line)| !line.trim().is_empty())
            .map(|(n, line)| {
                serde_json::from_str(line).map_err(|source| ParseError { line: n + 1, source })
            })
            .collect()
    }

    /// Returns the history as a log that [`from_jsonl`](Self::from_jsonl) can read.
    #[must_use]
    pub fn to_jsonl(&self) -> String {
        self.events.iter().map(json_line).collect()
    }

    /// Merges two histories, for example of two processes on one machine.
    ///
    /// # Examples
    ///
    /// ```
    /// use lockset_trace::{Event, History, Stamp, What};
    ///
    /// let at = |nanos, who| Event::new(Stamp::from_nanos(nanos), who, "ledger", What::Want);
    /// let ours = History::from_iter([at(1, "a"), at(3, "a")]);
    /// let theirs = History::from_iter([at(2, "b")]);
    /// let actors: Vec<_> = ours.merge(theirs).events().iter().map(|e| e.actor.clone()).collect();
    /// assert_eq!(actors, ["a", "b", "a"]);
    /// ```
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        self.events.into_iter().chain(other.events).collect()
    }

    /// Returns all holds (periods in which an actor held a lock), in the order in which they began.
    #[must_use]
    pub fn holds(&self) -> Vec<Hold<'_>> {
        let timeline = Timeline::new(self);
        let mut holds: Vec<_> = timeline.lanes.into_iter().flat_map(|lane| lane.holds).collect();
        holds.sort_by_key(|hold| hold.from);
        holds
    }
}

impl FromIterator<Event> for History {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> Self {
        let mut events: Vec<_> = events.into_iter().collect();
        events.sort_by_key(|event| event.at);
        Self { events }
    }
}

fn json_line(event: &Event) -> String {
    let mut line = serde_json::to_string(event).expect("an event is only strings and numbers");
    line.push('\n');
    line
}

/// A line of a log is not an event.
#[derive(Debug)]
#[non_exhaustive]
pub struct ParseError {
    /// The line number, counted from 1.
    pub line: usize,
    source: serde_json::Error,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, source } = self;
        write!(
            f,
            "line {line} of the event log is not an event: {source}; each line must be one JSON \
             object, without a byte order mark"
        )
    }
}

impl std::error::Error for ParseError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// One event of one lock, as one actor (a thread or a process) observed it.
///
/// Its JSON form is flat and takes one line:
///
/// ```
/// use lockset_trace::{Event, Stamp, What};
///
/// let event =
///     Event::new(Stamp::from_nanos(7), "worker 3", "ledger", What::Got { fence: Some(41) });
/// let line = r#"{"at":7,"actor":"worker 3","lock":"ledger","what":"got","fence":41}"#;
/// assert_eq!(serde_json::to_string(&event)?, line);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// When it happened.
    pub at: Stamp,
    /// The name of the actor, such as `worker 3`. In a picture of the history, this name labels the
    /// actor's row.
    pub actor: String,
    /// The lock, such as `ledger`. Locks of different names are checked separately.
    pub lock: String,
    /// What happened.
    #[serde(flatten)]
    pub what: What,
}

impl Event {
    /// Creates an event, for a history that is assembled by hand. A [`Recorder`](crate::Recorder)
    /// creates its events itself.
    pub fn new(at: Stamp, actor: impl Into<String>, lock: impl Into<String>, what: What) -> Self {
        Self { at, actor: actor.into(), lock: lock.into(), what }
    }
}

/// What happened to a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
#[non_exhaustive]
pub enum What {
    /// The actor is about to request the lock.
    Want,
    /// The actor has the lock: its call to acquire the lock has returned.
    Got {
        /// The fence of the grant, if the lock has fences. A fence is a number that rises with each
        /// grant.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fence: Option<u64>,
    },
    /// The actor is about to release the lock.
    Released,
    /// The actor stopped waiting, and did not get the lock.
    GaveUp,
    /// The actor lost the lock at this instant without releasing it: the lease expired, or the
    /// holder was killed. The actor may not have noticed, and may act as if it still held the lock.
    Expired,
    /// The protected resource accepted a write.
    Wrote {
        /// When the write was sent. The write took effect between this instant and the time of the
        /// event.
        since: Stamp,
        /// The fence that the write carried.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fence: Option<u64>,
    },
    /// The protected resource rejected a write.
    Refused {
        /// The fence that the write carried.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fence: Option<u64>,
    },
    /// The actor stopped running, for example because its process was stopped or spent a long time
    /// in garbage collection.
    Paused,
    /// The actor runs again.
    Resumed,
}

/// An instant, in nanoseconds of the machine-wide monotonic clock.
///
/// A history is only as good as the order of its events. So all threads and processes use one
/// clock: `CLOCK_MONOTONIC`, which the kernel keeps for the whole machine and which cannot be set.
/// On Linux, [`std::time::Instant`] reads the same clock, but it hides the value, so two processes
/// could not compare their instants.
///
/// Stamps from different threads and processes of one machine can be compared. Stamps from two
/// machines cannot be compared, and neither can stamps from before and after a reboot. Never merge
/// logs from different machines or boots. On Windows, the clock is the performance counter. On
/// other systems that are not Unix, each process has its own clock, so only stamps from the same
/// process can be compared.
///
/// # Examples
///
/// ```
/// use lockset_trace::Stamp;
/// use std::time::Duration;
///
/// let before = Stamp::now();
/// let after = Stamp::now();
/// assert!(before <= after);
/// assert_eq!((before + Duration::from_micros(3)).since(before), Duration::from_micros(3));
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Stamp(u64);

impl Stamp {
    /// Returns the current time. This usually takes 20 to 50 ns.
    #[must_use]
    pub fn now() -> Self {
        Self(monotonic_nanos())
    }

    /// Returns the stamp `nanos` nanoseconds after the clock's zero.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since the clock's zero, which on most systems is when the machine
    /// started.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to this stamp, or zero if `earlier` is after this stamp.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Stamp {
    type Output = Self;

    /// Saturates at the clock's end, some 584 years after its zero.
    fn add(self, later: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(later.as_nanos()).unwrap_or(u64::MAX)))
    }
}

#[cfg(unix)]
fn monotonic_nanos() -> u64 {
    let now = nix::time::ClockId::CLOCK_MONOTONIC.now().expect("`Instant` reads this clock too");
    // The monotonic clock never shows a time before its zero, so neither field is negative.
    now.tv_sec() as u64 * 1_000_000_000 + now.tv_nsec() as u64
}

#[cfg(windows)]
fn monotonic_nanos() -> u64 {
    use windows_sys::Win32::System::Performance::{
        QueryPerformanceCounter, QueryPerformanceFrequency,
    };
    let (mut ticks, mut in_a_second) = (0, 1);
    // SAFETY: each call writes one number to the given place, and cannot fail.
    unsafe {
        QueryPerformanceCounter(&raw mut ticks);
        QueryPerformanceFrequency(&raw mut in_a_second);
    }
    (i128::from(ticks) * 1_000_000_000 / i128::from(in_a_second)) as u64
}

#[cfg(not(any(unix, windows)))]
fn monotonic_nanos() -> u64 {
    static ZERO: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    u64::try_from(ZERO.get_or_init(std::time::Instant::now).elapsed().as_nanos())
        .unwrap_or(u64::MAX)
}
