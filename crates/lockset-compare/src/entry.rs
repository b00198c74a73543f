//! A lock to measure: its kind, its origin, its server, and the scenarios that it supports.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::measure::{self, Contender, Figures, Pace, Pairs, Task};
use crate::own::Given;
use crate::report::{Fault, Outcome};
use crate::rival::{Cancelled, Place, Readers, Rival, Spawned, Tasks, Timed};
use crate::scenario::{ALONE, CROWD, Extent, Group, MOSTLY_READ, Scenario};
use crate::server::Server;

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
    /// Lets threads wait until a resource is free, and notifies one of them.
    Condvar,
}

impl Primitive {
    /// All kinds, in the order of the tables.
    pub(crate) const SHOWN: [Self; 7] = [
        Self::Mutex,
        Self::RwLock,
        Self::Condvar,
        Self::AsyncMutex,
        Self::Semaphore,
        Self::File,
        Self::Lease,
    ];

    /// Returns the plural of the name, as a heading.
    pub(crate) const fn plural(self) -> &'static str {
        match self {
            Self::Mutex => "Mutexes",
            Self::Semaphore => "Semaphores",
            Self::File => "File locks",
            Self::Lease => "Leases",
            Self::RwLock => "Reader-writer locks",
            Self::AsyncMutex => "Mutexes for tasks",
            Self::Condvar => "Condition variables",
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
            Self::Condvar => "condvar",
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
    /// A lock of your own. It is compared with all locks of its kind and order, Lockset's included.
    Yours,
}

/// A lock to measure, which has a row in the tables.
#[derive(Clone)]
pub struct Entry {
    pub(crate) primitive: Primitive,
    pub(crate) name: String,
    pub(crate) origin: Origin,
    pub(crate) server: Option<Server>,
    pub(crate) is_ordered: bool,
    /// Whether the lock is made for tasks, although threads can block on it.
    pub(crate) is_for_tasks: bool,
    /// The lock itself, if the user has given it as a value.
    pub(crate) given: Option<Given>,
    pace: Pace,
    is_in_quick_runs: bool,
    open: Opener,
    open_timed: Option<Opener>,
    pairs: fn(&Place) -> Pairs,
    /// The measures of the scenarios `Contended` and `Real`, if threads can wait for the lock.
    waiting: Option<(Measure, Measure)>,
    /// The measures of the scenarios `Reading` and `Mixed`.
    readers: Option<(Measure, Measure)>,
    timed: Option<Measure>,
    cancelled: Option<Measure>,
    tasks: Option<Measure>,
    awaited: Option<Measure>,
    spawned: Option<Measure>,
}

type Opener = fn(&Place) -> Contender;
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
            is_ordered: false,
            is_for_tasks: false,
            given: None,
            pace,
            is_in_quick_runs: true,
            open: Contender::open::<R>,
            open_timed: None,
            pairs: measure::pairs::<R>,
            waiting: None,
            readers: None,
            timed: None,
            cancelled: None,
            tasks: None,
            awaited: None,
            spawned: None,
        }
    }

    /// Adds the scenarios with a deadline. `R` is the type that the entry was created with.
    #[must_use]
    pub fn timed<R: Timed>(mut self) -> Self {
        self.timed = Some(measure::timed::<R>);
        self.open_timed = Some(Contender::open_timed::<R>);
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

    /// Like [`tasks`](Self::tasks), and also adds the scenarios on a multi-thread runtime. A
    /// semaphore's future is then measured without contention, too. It has to be ready at once.
    #[must_use]
    pub fn spawned<R: Spawned>(mut self) -> Self {
        self.awaited = Some(measure::awaited::<R>);
        self.spawned = Some(measure::spawned::<R>);
        self.tasks::<R>()
    }

    /// Declares that the lock serves its waiters in order. That costs throughput, so the lock is
    /// compared with other such locks.
    #[must_use]
    pub fn ordered(mut self) -> Self {
        self.is_ordered = true;
        self
    }

    pub(crate) fn made_for_tasks(mut self) -> Self {
        self.is_for_tasks = true;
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

    /// Returns whether the lock is made for tasks, and this scenario blocks threads on it. Few
    /// programs do that, so such a figure says little about the lock.
    #[cfg(feature = "criterion")]
    pub(crate) fn blocks_in(&self, scenario: &Scenario) -> bool {
        self.is_for_tasks && !scenario.group.is_async()
    }

    fn place(&self, dir: &Path, name: String, permits: usize) -> Place {
        let url = self.server.as_ref().map(|server| server.url.clone()).unwrap_or_default();
        Place { dir: dir.to_owned(), name, url, permits, given: self.given.clone() }
    }

    /// Returns whether the lock is measured in this row of the table. `is_quick` says whether the
    /// run is a quick run or a full run.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn has(&self, scenario: &Scenario, is_quick: bool) -> bool {
        let is_meant = match scenario.extent {
            Extent::Always => true,
            Extent::Full => !is_quick,
            Extent::Near => self.pace != Pace::Server,
            Extent::NearInFull | Extent::Variant => !is_quick && self.pace != Pace::Server,
            Extent::Map => {
                !is_quick && [Primitive::Mutex, Primitive::Semaphore].contains(&self.primitive)
            }
        };
        let is_usual = match scenario.group {
            Group::Contended => self.waiting.is_some(),
            Group::Mixed => self.readers.is_some(),
            Group::Uncontended => !(self.is_for_tasks && self.awaited.is_some()),
            _ => true,
        };
        // The stages of a ladder are measured only in a full run, and only in two scenarios: one
        // scenario has no contention, and the other has 8 threads. With more threads, the stages
        // that spin would take minutes, because each thread waits for the turns of all others.
        let is_shown = self.origin != Origin::Stage
            || !is_quick && [ALONE, CROWD, MOSTLY_READ].contains(scenario);
        is_meant
            && is_usual
            && is_shown
            && (self.is_in_quick_runs || !is_quick)
            && self.fits(scenario)
    }

    /// Returns whether the scenario is meaningful for this lock, and the lock supports it.
    pub(crate) fn fits(&self, scenario: &Scenario) -> bool {
        let is_semaphore = self.primitive == Primitive::Semaphore;
        let stoppable = self.server.as_ref().map_or(0, |server| server.processes.len());
        let fits = match scenario.group {
            Group::Processes => self.pace != Pace::Memory && self.server.is_none(),
            Group::Tasks => self.pace == Pace::Memory && (scenario.permits == 1 || is_semaphore),
            Group::ContendedProcesses | Group::TimedProcesses => self.pace == Pace::Kernel,
            Group::Awaited => is_semaphore,
            Group::Many => self.pace == Pace::Server,
            // A majority of the servers must keep running.
            Group::Hung => scenario.hung as usize * 2 < stoppable,
            _ => scenario.permits == 1 || is_semaphore,
        };
        fits && self.measure(scenario).is_some()
    }

    fn measure(&self, scenario: &Scenario) -> Option<Measure> {
        let if_it_waits = |measure: Measure| self.waiting.and(Some(measure));
        let exclusive = self.waiting.map(|(contended, _)| contended);
        let shared = self.readers.map(|(_, mixed)| mixed);
        match scenario.group {
            Group::Uncontended => Some(measure::alone),
            Group::Awaited => self.awaited,
            Group::Contended | Group::Mixed => shared.or(exclusive),
            Group::MostlyHeld | Group::HeldOverIo => exclusive,
            Group::Handover => if_it_waits(measure::handover),
            Group::Processes => if_it_waits(measure::to_process),
            Group::TimedProcesses => self.open_timed.and(if_it_waits(measure::to_process)),
            Group::ContendedProcesses => if_it_waits(measure::processes),
            Group::Real => self.waiting.map(|(_, real)| real),
            Group::Reading => self.readers.map(|(reading, _)| reading),
            Group::Timed => self.timed,
            Group::Cancelled => self.cancelled,
            Group::Tasks if scenario.workers > 0 => self.spawned,
            Group::Tasks | Group::Many => self.tasks,
            Group::Hung => Some(measure::hung),
        }
    }

    /// Measures the lock once. Returns `None` if the lock does not support the scenario, or if the
    /// scenario needs another process of this program. Only a [`round`](crate::run::round) can start
    /// such a process.
    ///
    /// Files are created in `dir`. `name` must be unique among the locks of a run. `seed`
    /// determines everything random. `effort` multiplies the duration of the measurement. An
    /// `effort` of 1 gives the shortest useful duration.
    #[doc(hidden)]
    #[must_use]
    pub fn run(
        &self,
        scenario: &Scenario,
        dir: &Path,
        name: String,
        effort: u32,
        seed: u64,
    ) -> Option<Outcome> {
        let span = self.span(scenario) * effort;
        let task = Task { span, seed, ..self.task(scenario, dir, name) };
        self.supports(scenario).then(|| self.run_task(task))?
    }

    /// Like [`Entry::run`], for criterion: measures for about `span`, and spends all of that time on
    /// the throughput. So the sample may have no waits, and a lock that admits too many holders is
    /// reported only if they meet during that time.
    #[doc(hidden)]
    #[must_use]
    pub fn run_for(
        &self,
        scenario: &Scenario,
        dir: &Path,
        name: String,
        span: Duration,
    ) -> Option<Outcome> {
        let task = Task { span, figures: Figures::Throughput, ..self.task(scenario, dir, name) };
        self.supports(scenario).then(|| self.run_task(task))?
    }

    /// Checks that the lock keeps this many threads apart, which lock as often as they can. A broken
    /// lock may pass a workload with less contention, so a user's lock has to pass this check first.
    pub(crate) fn check_exclusion(
        &self,
        threads: u32,
        dir: &Path,
        name: String,
    ) -> Result<(), Fault> {
        /// The length of the check, as a multiple of the shortest useful race.
        const EFFORT: u32 = 5;

        self.run(&Scenario { threads, ..CROWD }, dir, name, EFFORT, 1).transpose().map(drop)
    }

    /// Returns whether [`Entry::run`] can measure the lock in this scenario.
    #[doc(hidden)]
    #[must_use]
    pub fn supports(&self, scenario: &Scenario) -> bool {
        ![Group::Processes, Group::TimedProcesses, Group::ContendedProcesses]
            .contains(&scenario.group)
            && self.fits(scenario)
    }

    /// Like [`Entry::run`], but also supports the scenarios that need another process. Call it only
    /// in a process that runs a [`round`](crate::run::round): these scenarios start this program
    /// again with the same arguments, and the new process must call `round` as well.
    pub(crate) fn run_task(&self, task: Task) -> Option<Outcome> {
        Some(measure::with_time_limit(self.measure(&task.scenario)?, task))
    }

    /// Returns the function that opens a contender for this scenario.
    pub(crate) fn opener(&self, scenario: &Scenario) -> Opener {
        self.open_timed.filter(|_| scenario.group == Group::TimedProcesses).unwrap_or(self.open)
    }

    /// Returns the shortest useful measurement of all figures.
    pub(crate) fn task(&self, scenario: &Scenario, dir: &Path, name: String) -> Task {
        let server = self.server.as_ref();
        Task {
            open: self.opener(scenario),
            pairs: self.pairs,
            lock: self.id(),
            scenario: *scenario,
            place: self.place(dir, name, scenario.permits as usize),
            pace: self.pace,
            span: self.span(scenario),
            figures: Figures::AllAfterTryOut,
            round_trip: server.map_or(Duration::ZERO, Server::least_round_trip),
            processes: server.map(|server| server.processes.clone()).unwrap_or_default(),
            seed: 0,
        }
    }

    /// Returns the shortest useful time for a measurement. Under contention, this time is long
    /// enough for a thread to be preempted, and for a server to grant the lock to each contender.
    pub(crate) fn span(&self, scenario: &Scenario) -> Duration {
        Duration::from_millis(match (self.pace, scenario.group) {
            (Pace::Memory | Pace::Kernel, _) if scenario.busy > 0 => 50,
            (Pace::Memory, Group::Uncontended | Group::Reading | Group::Awaited) => 8,
            (Pace::Kernel, Group::Uncontended) => 10,
            (Pace::Server, Group::Uncontended) => 60,
            (Pace::Memory, group) if group.is_race() => return measure::SHORTEST_RACE,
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

/// Returns whether `word` is a lock's full `name`, or the part of it before a comma. So `std`
/// stands for both `std` and `std, polled`.
pub(crate) fn is_called(name: &str, word: &str) -> bool {
    name == word || name.strip_prefix(word).is_some_and(|rest| rest.starts_with(", "))
}
