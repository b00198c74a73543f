//! A lock to measure: its kind, its origin, its server, and the scenarios that it supports.

use std::fmt;
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::measure::{self, Contender, Figures, Pace, Pairs, Task};
use crate::report::{Fault, Outcome};
use crate::rival::{Cancelled, Place, Readers, Rival, Tasks, Timed};
use crate::scenario::{ALONE, CROWD, Extent, Group, MOSTLY_READ, Scenario};

/// A kind of lock. Only locks of the same kind are interchangeable for a user.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Primitive {
    /// Admits one thread at a time.
    Mutex,
    /// Admits a limited number of holders. Most scenarios use one permit, so that they are the same
    /// for all kinds of lock.
    Semaphore,
    /// Admits one process at a time, on one machine.
    File,
    /// Admits one holder at a time on all machines, for a limited time.
    Lease,
    /// Admits one thread that writes, or many threads that read.
    #[value(name = "rwlock")]
    RwLock,
    /// Admits one async task at a time.
    #[serde(rename = "async-mutex")]
    AsyncMutex,
}

impl Primitive {
    /// The kinds that are measured in all basic scenarios, in the order of their cost: from
    /// nanoseconds to milliseconds.
    pub const ALL: [Self; 4] = [Self::Mutex, Self::Semaphore, Self::File, Self::Lease];
    /// All kinds, in the order of the tables.
    pub(crate) const SHOWN: [Self; 6] =
        [Self::Mutex, Self::RwLock, Self::AsyncMutex, Self::Semaphore, Self::File, Self::Lease];

    /// Returns the plural of the name, as a heading.
    #[must_use]
    pub const fn plural(self) -> &'static str {
        match self {
            Self::Mutex => "Mutexes",
            Self::Semaphore => "Semaphores",
            Self::File => "File locks",
            Self::Lease => "Leases",
            Self::RwLock => "Reader-writer locks",
            Self::AsyncMutex => "Mutexes for tasks",
        }
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mutex => "mutex",
            Self::Semaphore => "semaphore",
            Self::File => "file",
            Self::Lease => "lease",
            Self::RwLock => "rwlock",
            Self::AsyncMutex => "async-mutex",
        })
    }
}

/// Where a lock comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Origin {
    /// One of Lockset's locks.
    Ours,
    /// One of Lockset's locks, measured a second time. The difference between the two results is
    /// noise.
    Twin,
    /// A stage of a ladder. A ladder is a series of simple locks to learn from, in which each lock
    /// repairs a flaw of the previous lock.
    Stage,
    /// A usual alternative to Lockset's lock.
    Rival,
    /// Not a whole lock, but only the steps that every lock of this kind needs, such as a request
    /// to the server.
    Bare,
}

/// A lock to measure, which has a row in the tables.
#[derive(Clone)]
pub struct Entry {
    pub(crate) primitive: Primitive,
    pub(crate) name: String,
    pub(crate) origin: Origin,
    pub(crate) server: Option<Server>,
    pace: Pace,
    is_in_quick_runs: bool,
    open: fn(&Place) -> Contender,
    pairs: fn(&Place) -> Pairs,
    /// The measures of the scenarios `Contended` and `Real`, if threads can wait for the lock.
    waiting: Option<(Measure, Measure)>,
    /// The measures of the scenarios `Reading` and `Mixed`.
    readers: Option<(Measure, Measure)>,
    timed: Option<Measure>,
    cancelled: Option<Measure>,
    tasks: Option<Measure>,
}

type Measure = fn(&Task) -> Outcome;

impl Entry {
    /// Creates an entry for the lock `R`. `name` must be unique among the locks of its kind.
    #[must_use]
    pub fn new<R: Rival>(primitive: Primitive, origin: Origin, name: impl Into<String>) -> Self {
        let waiting: (Measure, Measure) = (measure::contended::<R>, measure::real::<R>);
        Self { waiting: Some(waiting), ..Self::uncontended::<R>(primitive, origin, name) }
    }

    /// Like [`new`](Self::new) and [`without_waiting`](Self::without_waiting), but does not compile
    /// the scenarios that are left out.
    pub(crate) fn uncontended<R: Rival>(
        primitive: Primitive,
        origin: Origin,
        name: impl Into<String>,
    ) -> Self {
        let pace = match primitive {
            Primitive::File => Pace::Kernel,
            Primitive::Lease => Pace::Server,
            _ => Pace::Memory,
        };
        Self {
            primitive,
            name: name.into(),
            origin,
            server: None,
            pace,
            is_in_quick_runs: true,
            open: Contender::open::<R>,
            pairs: measure::pairs::<R>,
            waiting: None,
            readers: None,
            timed: None,
            cancelled: None,
            tasks: None,
        }
    }

    /// Adds the scenarios with a deadline. `R` is the type that the entry was created with.
    #[must_use]
    pub fn timed<R: Timed>(mut self) -> Self {
        self.timed = Some(measure::timed::<R>);
        self
    }

    /// Adds the scenarios in which tasks wait and give up. `R` is the type that the entry was
    /// created with.
    #[must_use]
    pub fn cancelled<R: Cancelled>(mut self) -> Self {
        self.cancelled = Some(measure::cancelled::<R>);
        self
    }

    /// Adds the scenarios with many tasks on one thread. `R` is the type that the entry was created
    /// with.
    #[must_use]
    pub fn tasks<R: Tasks>(mut self) -> Self {
        self.tasks = Some(measure::tasks::<R>);
        self
    }

    /// Adds the scenarios with readers. `R` is the type that the entry was created with.
    #[must_use]
    pub fn readers<R: Readers>(mut self) -> Self {
        self.readers = Some((measure::reading::<R>, measure::mixed::<R>));
        self
    }

    /// Declares that contenders cannot wait for the lock, so it is measured only without
    /// contention.
    #[must_use]
    pub fn without_waiting(mut self) -> Self {
        self.waiting = None;
        self
    }

    /// Leaves the lock out of quick runs.
    #[must_use]
    pub fn only_in_full_runs(mut self) -> Self {
        self.is_in_quick_runs = false;
        self
    }

    /// Sets the server that keeps the lock.
    #[must_use]
    pub fn kept_by(mut self, server: &Server) -> Self {
        self.server = Some(server.clone());
        self
    }

    /// Returns the entry's unique identifier: the kind and the name of the lock.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}/{}", self.primitive, self.name)
    }

    /// Returns where the lock comes from.
    #[must_use]
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Opens the lock for another benchmark harness, which decides how much to measure. The
    /// returned function runs the given number of lock-unlock pairs, and returns how long they
    /// took. `dir` and `name` are as for [`Entry::run`].
    pub fn pairs(
        &self,
        dir: &Path,
        name: String,
    ) -> impl FnMut(u64) -> Result<Duration, Fault> + use<> {
        (self.pairs)(&self.place(dir, name, 1))
    }

    fn place(&self, dir: &Path, name: String, permits: usize) -> Place {
        let url = self.server.as_ref().map(|server| server.url.clone()).unwrap_or_default();
        Place { dir: dir.to_owned(), name, url, permits }
    }

    /// Returns whether the lock is measured in this scenario. `is_quick` says whether the run is a
    /// quick run or a full run.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn has(&self, scenario: &Scenario, is_quick: bool) -> bool {
        let is_meant = match scenario.extent {
            Extent::Always => true,
            Extent::Full => !is_quick,
            Extent::Near => self.pace != Pace::Server,
            Extent::NearInFull => !is_quick && self.pace != Pace::Server,
        };
        // The stages of a ladder are measured only in a full run, and only in two scenarios: one
        // scenario has no contention, and the other has 8 threads. With more threads, the stages
        // that spin would take minutes, because each thread waits for the turns of all others.
        let is_shown = self.origin != Origin::Stage
            || !is_quick && [ALONE, CROWD, MOSTLY_READ].contains(scenario);
        is_meant && is_shown && (self.is_in_quick_runs || !is_quick) && self.fits(scenario)
    }

    /// Returns whether the scenario is meaningful for this lock, and the lock supports it.
    fn fits(&self, scenario: &Scenario) -> bool {
        let is_semaphore = self.primitive == Primitive::Semaphore;
        let stoppable = self.server.as_ref().map_or(0, |server| server.processes.len());
        let fits = match scenario.group {
            Group::Processes => self.pace != Pace::Memory && self.server.is_none(),
            Group::Tasks => self.pace == Pace::Memory && (scenario.permits == 1 || is_semaphore),
            Group::Many => self.pace == Pace::Server,
            // A majority of the servers must keep running.
            Group::Hung => scenario.hung as usize * 2 < stoppable,
            _ => scenario.permits == 1 || is_semaphore,
        };
        fits && self.measure(scenario.group).is_some()
    }

    /// Runs the waiting side of a hand-over between processes. The waiter acquires the lock
    /// whenever a byte arrives in `orders`.
    pub(crate) fn wait(
        &self,
        place: &Place,
        orders: impl Read,
        answers: impl Write,
    ) -> crate::Result<()> {
        measure::wait((self.open)(place), orders, answers)
    }

    fn measure(&self, group: Group) -> Option<Measure> {
        let if_it_waits = |measure: Measure| self.waiting.and(Some(measure));
        match group {
            Group::Uncontended => Some(measure::alone),
            Group::Contended => self.waiting.map(|(contended, _)| contended),
            Group::Handover => if_it_waits(measure::handover),
            Group::Processes => if_it_waits(measure::processes),
            Group::Real => self.waiting.map(|(_, real)| real),
            Group::Reading => self.readers.map(|(reading, _)| reading),
            Group::Mixed => self.readers.map(|(_, mixed)| mixed),
            Group::Timed => self.timed,
            Group::Cancelled => self.cancelled,
            Group::Tasks | Group::Many => self.tasks,
            Group::Hung => Some(measure::hung),
        }
    }

    /// Measures the lock once. Returns `None` if the lock does not support the scenario, or if the
    /// scenario needs another process of this program. Only a [`round`](crate::round) can start
    /// such a process.
    ///
    /// Files are created in `dir`. `name` must be unique among the locks of a run. `seed`
    /// determines everything random. `effort` multiplies the duration of the measurement. An
    /// `effort` of 1 gives the shortest useful duration.
    #[must_use]
    pub fn run(
        &self,
        scenario: &Scenario,
        dir: &Path,
        name: String,
        effort: u32,
        seed: u64,
    ) -> Option<Outcome> {
        self.supports(scenario).then(|| self.run_in_round(scenario, dir, name, effort, seed))?
    }

    /// Like [`Entry::run`], for another benchmark harness: measures for about `span`, and spends
    /// all of that time on the throughput. So the sample may have no waits, and a lock that admits
    /// too many holders is reported only if they meet during that time.
    #[must_use]
    pub fn run_for(
        &self,
        scenario: &Scenario,
        dir: &Path,
        name: String,
        span: Duration,
    ) -> Option<Outcome> {
        let measure = self.measure(scenario.group).filter(|_| self.supports(scenario))?;
        let task = Task { span, figures: Figures::Throughput, ..self.task(scenario, dir, name) };
        Some(measure::with_time_limit(measure, task))
    }

    /// Returns whether [`Entry::run`] can measure the lock in this scenario.
    #[must_use]
    pub fn supports(&self, scenario: &Scenario) -> bool {
        scenario.group != Group::Processes && self.fits(scenario)
    }

    /// Like [`Entry::run`], but also supports the scenarios that need another process. Call it only
    /// in a process that runs a [`round`](crate::round): these scenarios start this program again
    /// with the same arguments, and the new process must call `round` as well.
    pub(crate) fn run_in_round(
        &self,
        scenario: &Scenario,
        dir: &Path,
        name: String,
        effort: u32,
        seed: u64,
    ) -> Option<Outcome> {
        let measure = self.measure(scenario.group).filter(|_| self.fits(scenario))?;
        let span = self.span(scenario) * effort;
        let task = Task { span, seed, ..self.task(scenario, dir, name) };
        Some(measure::with_time_limit(measure, task))
    }

    /// Returns the shortest useful measurement of all figures.
    fn task(&self, scenario: &Scenario, dir: &Path, name: String) -> Task {
        let server = self.server.as_ref();
        Task {
            open: self.open,
            pairs: self.pairs,
            lock: self.id(),
            scenario: *scenario,
            place: self.place(dir, name, scenario.permits as usize),
            pace: self.pace,
            span: self.span(scenario),
            figures: Figures::All,
            round_trip: server.map_or(Duration::ZERO, Server::least_round_trip),
            processes: server.map(|server| server.processes.clone()).unwrap_or_default(),
            seed: 0,
        }
    }

    /// Returns the shortest useful time for a measurement. Under contention, this time is long
    /// enough for a thread to be preempted, and for a server to grant the lock to each contender.
    pub(crate) fn span(&self, scenario: &Scenario) -> Duration {
        let contends = [Group::Contended, Group::Mixed].contains(&scenario.group);
        Duration::from_millis(match (self.pace, scenario.group) {
            (Pace::Memory, _) if contends => 60,
            (Pace::Memory, Group::Uncontended | Group::Reading) => 8,
            (Pace::Kernel, Group::Uncontended) => 10,
            (Pace::Server, Group::Uncontended) => 60,
            (Pace::Memory | Pace::Kernel, _) => 25,
            (Pace::Server, Group::Handover) => 210,
            (Pace::Server, Group::Timed | Group::Cancelled) => 40,
            (Pace::Server, Group::Many | Group::Hung) => 100,
            (Pace::Server, _) => 200,
        })
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("id", &self.id())
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}

/// A server that keeps leases, or the servers of a quorum.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Server {
    /// The server's name in the tables, such as `redis, 1 ms away`.
    pub name: String,
    /// The URL for [`lockset::open_server`]; for a quorum, all URLs with commas between them.
    pub url: String,
    /// The least time that a message takes in one direction, in microseconds: 0 for a server on
    /// this machine.
    pub one_way_us: u64,
    /// The ids of the server's processes that the benchmark may pause, to measure locks while
    /// servers hang. List only processes that you have started.
    #[serde(default)]
    pub processes: Vec<u32>,
}

impl Server {
    /// Describes a running server for which Lockset has a backend. For a quorum, `url` has all URLs
    /// with commas between them.
    #[must_use]
    pub fn new(name: impl Into<String>, url: impl Into<String>, one_way: Duration) -> Self {
        let one_way_us = one_way.as_micros() as u64;
        Self { name: name.into(), url: url.into(), one_way_us, processes: Vec::new() }
    }

    /// Returns the kind of server from its URL, such as `redis` or `postgres`.
    #[must_use]
    pub fn scheme(&self) -> &str {
        self.url.split_once(':').map_or("", |(scheme, _)| scheme)
    }

    /// Returns the part `HOST:PORT` of a single server's URL.
    #[must_use]
    pub fn address(url: &str) -> &str {
        let address = url.split_once("://").map_or(url, |(_, address)| address);
        let address = address.rsplit('@').next().unwrap_or(address);
        address.split(['/', '?']).next().unwrap_or(address)
    }

    /// Returns whether this is a quorum of several servers.
    ///
    /// ```
    /// use lockset_compare::Server;
    /// use std::time::Duration;
    ///
    /// let server = |url: &str| Server::new("mine", url, Duration::ZERO);
    /// assert!(server("redis://a,redis://b,redis://c").is_quorum());
    /// assert!(!server("redis+cluster://a,b,c").is_quorum());
    /// ```
    #[must_use]
    pub fn is_quorum(&self) -> bool {
        is_quorum(&self.url)
    }

    /// Returns the minimum round-trip time.
    #[must_use]
    pub fn least_round_trip(&self) -> Duration {
        Duration::from_micros(2 * self.one_way_us)
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the URL, which may contain a password.
        f.debug_struct("Server").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns whether `url` lists the URLs of several servers. A single URL with several hosts does
/// not count.
pub(crate) fn is_quorum(url: &str) -> bool {
    let is_url = |text: &str| text.contains("://") || text.starts_with("sqlite:");
    url.split(',').filter(|part| is_url(part)).count() > 1
}

/// Returns whether `word` is a lock's full `name`, or the part of it before a comma. So `std`
/// stands for both `std` and `std, polled`.
pub(crate) fn is_called(name: &str, word: &str) -> bool {
    name == word || name.strip_prefix(word).is_some_and(|rest| rest.starts_with(", "))
}
