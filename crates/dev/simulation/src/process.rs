//! A simulated process that uses locks, and its connections to the *masters*, the servers that keep
//! the locks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use lockset_api::{Error, Fence, Name};
use lockset_remote::redlock::{Redlock, Surroundings};
use lockset_remote::{
    Attempt, Enrolled, Grant, LeaseStore, Locks, Memory, Op, Raised, RemoteLease, Renewed, Request,
    StoreError, Wake, Withdrawn,
};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::history::History;
use crate::network::{Answer, Broken, Card, Order, Question, Tray, line, parse};
use crate::plan::Day;
use crate::script::Script;
use crate::world::{STEP, Steps, duration, now, pass};

/// A process that uses locks. It has its own runtime, which can be stopped, killed and restarted.
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) card: Card,
    life: Option<Life>,
    /// The step in which the process was stopped; `None` while it runs.
    stopped: Option<u64>,
    shared: Shared,
    rng: Rng,
    /// Decides which questions are sent twice; `None` while none are.
    pub(crate) copies: Option<Rng>,
}

/// What a process gets at its start, and shares with the simulation.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) history: History,
    pub(crate) ttl: Duration,
    pub(crate) masters: Vec<String>,
    pub(crate) has_queues: bool,
    /// The total number of steps for which the process has been stopped so far.
    pub(crate) missed: Steps,
    pub(crate) day: Arc<Mutex<Day>>,
    /// Becomes nonzero once the simulation has stopped injecting faults.
    pub(crate) calm: Steps,
}

/// The state that a process has while it is alive, whether it is running or stopped. The state is
/// dropped when the process is killed.
struct Life {
    held: Held,
    tray: Tray,
    work: JoinHandle<()>,
    runtime: Runtime,
}

/// The lease that a process holds, for the simulation to check.
#[derive(Clone, Default)]
pub(crate) struct Held(Arc<Mutex<Option<Holding>>>);

/// A lease, and the steps in which it was requested and granted.
pub(crate) struct Holding {
    pub(crate) lease: RemoteLease,
    pub(crate) began: u64,
    pub(crate) granted: u64,
}

impl Held {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Holding>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A lease that its holder considers valid at this instant.
#[derive(Clone, Debug)]
pub(crate) struct Valid {
    pub(crate) lock: String,
    pub(crate) fence: u64,
    pub(crate) began: u64,
    pub(crate) granted: u64,
}

impl Process {
    pub(crate) fn new(name: String, card: Card, shared: Shared, rng: Rng) -> Self {
        let mut process = Self { name, card, life: None, stopped: None, shared, rng, copies: None };
        process.start();
        process
    }

    pub(crate) fn start(&mut self) {
        if self.life.is_some() {
            return;
        }
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O");
        let (tray, held) = (Tray::default(), Held::default());
        let store = |host: &String| -> Arc<dyn LeaseStore> {
            let (host, tray) = (host.clone(), tray.clone());
            Arc::new(Store { host, tray, has_queues: self.shared.has_queues })
        };
        let quorum = Redlock::new(self.shared.masters.iter().map(store).collect());
        let outside = Outside {
            rng: Mutex::new(self.rng.fork()),
            day: Arc::clone(&self.shared.day),
            steps: self.shared.history.steps.clone(),
        };
        let quorum = quorum.expect("three or five masters are a quorum").within(outside);
        let script = Script {
            name: self.name.clone(),
            rng: self.rng.fork(),
            locks: Locks::on(runtime.handle(), quorum),
            tray: tray.clone(),
            held: held.clone(),
            shared: self.shared.clone(),
        };
        let work = runtime.spawn(script.run());
        self.life = Some(Life { held, tray, work, runtime });
    }

    /// Kills the process, like `kill -9`. Cancels its unanswered requests (questions), in the order
    /// in which they were sent, and then drops everything that the process owned. Destructors that
    /// run meanwhile cannot send anything.
    pub(crate) fn kill(&mut self) {
        self.resume();
        if let Some(life) = self.life.take() {
            life.tray.abandon().into_iter().for_each(|order| self.order(order));
            self.card.replies.borrow_mut().clear();
        }
    }

    /// Stops the process, like SIGSTOP.
    pub(crate) fn stop(&mut self) {
        self.stopped.get_or_insert(self.shared.history.steps.count());
    }

    /// Continues the process, like SIGCONT. Its clock has advanced meanwhile.
    pub(crate) fn resume(&mut self) {
        if let Some(since) = self.stopped.take() {
            let missed = self.shared.history.steps.count() - since;
            self.shared.missed.add(missed);
            if let Some(life) = &self.life {
                life.runtime.block_on(tokio::time::advance(duration(missed)));
            }
        }
    }

    fn order(&self, order: Order) {
        // The simulated network card exists until the end of the run.
        drop(self.card.orders.send(order));
    }

    /// Exchanges messages between the process and its network card.
    pub(crate) fn exchange(&mut self) {
        let Some(life) = &self.life else {
            self.card.replies.borrow_mut().clear();
            return;
        };
        for order in life.tray.orders() {
            let copy = self.copies.as_mut().and_then(|rng| late_copy(&order, rng, self.shared.ttl));
            self.order(order);
            copy.into_iter().for_each(|copy| self.order(copy));
        }
        if self.stopped.is_none() {
            for (exchange, reply) in self.card.replies.borrow_mut().drain(..) {
                life.tray.deliver(exchange, reply);
            }
        }
    }

    /// Runs one step of the process.
    pub(crate) fn step(&mut self) {
        if let (Some(life), None) = (&self.life, self.stopped) {
            life.runtime.block_on(pass(STEP));
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.life.as_ref().is_some_and(|life| life.work.is_finished())
    }

    /// Returns the lease that the process would consider valid if it checked at the end of this
    /// step.
    pub(crate) fn valid(&self) -> Option<Valid> {
        let life = self.life.as_ref()?;
        let behind = self.stopped.map_or(0, |since| self.shared.history.steps.count() + 1 - since);
        let held = life.held.lock();
        let Holding { lease, began, granted } = held.as_ref()?;
        let entered = life.runtime.enter();
        let is_valid = lease.remaining() > duration(behind);
        drop(entered);
        let (lock, fence) = (lease.name().to_string(), lease.fence().value());
        is_valid.then_some(Valid { lock, fence, began: *began, granted: *granted })
    }

    /// Sets the process's time of day, unless its wall clock is frozen.
    pub(crate) fn set(&self, start: Duration) {
        let mut day = self.shared.day.lock().unwrap_or_else(PoisonError::into_inner);
        if day.advances {
            day.start = start;
        }
    }
}

/// Returns a copy of one in four questions to the masters, which arrives up to two TTLs late.
fn late_copy(order: &Order, rng: &mut Rng, ttl: Duration) -> Option<Order> {
    let Order::Ask { host, text, .. } = order else { return None };
    let is_request = !matches!(parse(text)?, Question::Wait { .. } | Question::Write { .. });
    (is_request && rng.u8(..4) == 0).then(|| {
        let after = ttl.mul_f64(2.0 * rng.f64().powi(3));
        Order::Copy { host: host.clone(), text: text.clone(), after }
    })
}

/// Provides random numbers and the time of day. Both are derived from the simulation's seed.
struct Outside {
    rng: Mutex<Rng>,
    day: Arc<Mutex<Day>>,
    steps: Steps,
}

impl Surroundings for Outside {
    fn random(&self) -> Result<u128, Error> {
        Ok(self.rng.lock().unwrap_or_else(PoisonError::into_inner).u128(..))
    }

    fn time_of_day(&self) -> Duration {
        let day = *self.day.lock().unwrap_or_else(PoisonError::into_inner);
        let since = if day.advances { duration(self.steps.count()) } else { Duration::ZERO };
        day.start + since
    }
}

/// The connection from one process to one master. It implements [`LeaseStore`], the trait through
/// which the lease engine uses a server.
struct Store {
    host: String,
    tray: Tray,
    has_queues: bool,
}

impl Store {
    async fn ask(&self, question: Question) -> Result<Answer, StoreError> {
        let reply = self.tray.ask(self.host.clone(), line(&question)).await;
        let text = reply.map_err(|broken| match broken {
            Broken::Unreachable => StoreError::unreachable("no connection"),
            Broken::Interrupted => StoreError::interrupted("no answer"),
        })?;
        parse(&text).ok_or_else(|| StoreError::refused("it sent an invalid answer"))
    }

    /// Asks a question whose answer is `Yes` or `No`.
    async fn choose<T>(&self, question: Question, yes: T, no: T) -> Result<T, StoreError> {
        match self.ask(question).await? {
            Answer::Yes => Ok(yes),
            Answer::No => Ok(no),
            answer => invalid(answer),
        }
    }
}

/// Returns the id of a request, and the name of its lock.
fn parts(request: &Request) -> (String, String) {
    (request.id.to_string(), request.names.iter().map(Name::as_str).collect())
}

fn invalid<T>(answer: Answer) -> Result<T, StoreError> {
    Err(StoreError::refused(format!("{answer:?} is not a valid answer")))
}

impl LeaseStore for Store {
    fn label(&self) -> &str {
        &self.host
    }

    fn attempt<'a>(&'a self, request: &'a Request, patience: Duration) -> Op<'a, Attempt> {
        Box::pin(async move {
            let floor = request.floor.map_or(0, Fence::value);
            let (id, lock) = parts(request);
            let question = Question::Attempt { id, lock, ttl: request.ttl, floor, patience };
            Ok(match self.ask(question).await? {
                Answer::Granted { fence } => Attempt::Granted(Fence::new(fence)),
                Answer::Busy { held } => Attempt::Busy { held },
                Answer::Queued { held } => Attempt::Queued { held },
                Answer::Stranger => Attempt::Stranger,
                answer => return invalid(answer),
            })
        })
    }

    fn wait<'a>(&'a self, request: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            debug_assert!(self.has_queues, "this master has no queues");
            let (id, lock) = parts(request);
            let news = self.ask(Question::Wait { id: id.clone(), lock: lock.clone() });
            let Ok(news) = tokio::time::timeout(held, news).await else { return Ok(Wake::Retry) };
            match news? {
                Answer::Granted { fence } => {
                    let fence = Fence::new(fence);
                    // The lease may have begun long ago, even before this wait. So renew it, and
                    // count its time from the renewal.
                    let renewed = now();
                    let renewal = Question::Renew { id, lock, ttl: request.ttl };
                    let answer = tokio::time::timeout(request.ttl / 5, self.ask(renewal)).await;
                    Ok(match answer {
                        Ok(Ok(Answer::Yes)) => Wake::Granted(Grant::new(fence, renewed)),
                        _ => Wake::Retry,
                    })
                }
                Answer::Retry => Ok(Wake::Retry),
                answer => invalid(answer),
            }
        })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        let (id, lock) = parts(request);
        let question = Question::Renew { id, lock, ttl: request.ttl };
        Box::pin(self.choose(question, Renewed::Yes, Renewed::Gone))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        let (id, lock) = parts(request);
        let question = Question::Release { id, lock };
        Box::pin(self.choose(question, Withdrawn::Freed, Withdrawn::NotHeld))
    }

    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        let (id, lock) = parts(request);
        let question = Question::Raise { id, lock, fence: fence.value() };
        Box::pin(self.choose(question, Raised::Yes, Raised::No))
    }

    fn recall(&self) -> Op<'_, Option<Memory>> {
        Box::pin(async move {
            Ok(match self.ask(Question::Recall).await? {
                Answer::Memory { top, longest, is_outdated } => {
                    let memory = Memory::new(Fence::new(top), longest);
                    Some(if is_outdated { memory.outdated() } else { memory })
                }
                Answer::Stranger => None,
                answer => return invalid(answer),
            })
        })
    }

    fn enroll(&self, abstinence: Duration, memory: Memory) -> Op<'_, Enrolled> {
        Box::pin(async move {
            let (top, longest) = (memory.top.value(), memory.longest);
            Ok(match self.ask(Question::Enroll { abstinence, top, longest }).await? {
                Answer::Yes => Enrolled::Yes,
                Answer::In(left) => Enrolled::In(left),
                answer => return invalid(answer),
            })
        })
    }
}
