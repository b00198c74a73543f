//! A simulated process, whose tasks use locks. The servers that keep the locks are called *masters*.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use lockset_api::Error;
use lockset_remote::backend::LossNotice;
use lockset_remote::redlock::{Redlock, Surroundings};
use lockset_remote::{LeaseStore, Locks, RemoteLease};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::history::{History, What};
use crate::network::{Card, Order, Question, Tray, parse};
use crate::plan::{Crowd, Day};
use crate::script::fleet::Fleet;
use crate::script::{Role, Script};
use crate::store::Store;
use crate::world::{STEP, Steps, duration, pass};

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
    pub(crate) is_faultless: bool,
    pub(crate) crowd: Option<Crowd>,
    pub(crate) fleet: Option<Fleet>,
    pub(crate) notices: Arc<Mutex<Notices>>,
}

/// For each lock, the store's way to report the loss of the process's latest lease.
type Notices = BTreeMap<String, LossNotice>;

impl Shared {
    /// Whether faults may happen at this time.
    pub(crate) fn has_faults(&self) -> bool {
        !self.is_faultless && self.calm.count() == 0
    }

    pub(crate) fn notices(&self) -> MutexGuard<'_, Notices> {
        self.notices.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn violate(&self, who: &str, what: String) {
        self.history.add(who, What::Violation(what));
    }
}

/// The state that a process has while it is alive, whether it is running or stopped. The state is
/// dropped when the process is killed.
struct Life {
    tasks: Vec<Task>,
    tray: Tray,
    runtime: Runtime,
}

struct Task {
    held: Held,
    work: JoinHandle<()>,
}

/// The lease that a task holds, for the simulation to check.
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
    /// For how much longer the holder considers it valid.
    pub(crate) left: Duration,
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
        let tray = Tray::default();
        let locks = self.open(&runtime, &tray);
        let mut tasks = Vec::new();
        for (name, role) in self.roles() {
            let held = Held::default();
            let script = Script {
                name,
                rng: self.rng.fork(),
                locks: locks.clone(),
                tray: tray.clone(),
                held: held.clone(),
                shared: self.shared.clone(),
            };
            tasks.push(Task { held, work: runtime.spawn(script.run(role)) });
        }
        self.life = Some(Life { tasks, tray, runtime });
    }

    fn open(&mut self, runtime: &Runtime, tray: &Tray) -> Locks {
        let store = |host: &String| Store::new(host.clone(), tray.clone(), self.shared.clone());
        if let [single] = &*self.shared.masters {
            return Locks::on(runtime.handle(), store(single));
        }
        let stores = self.shared.masters.iter().map(store);
        let stores = stores.map(|store| -> Arc<dyn LeaseStore> { Arc::new(store) });
        let quorum = Redlock::new(stores.collect()).expect("three or five masters are a quorum");
        let outside = Outside {
            rng: Mutex::new(self.rng.fork()),
            day: Arc::clone(&self.shared.day),
            steps: self.shared.history.steps.clone(),
        };
        Locks::on(runtime.handle(), quorum.within(outside))
    }

    /// Returns the name and the role of each task.
    fn roles(&mut self) -> Vec<(String, Role)> {
        let Some(crowd) = self.shared.crowd else { return vec![(self.name.clone(), Role::Loner)] };
        // Each process has a period of its own, so that at times only its tasks want the lock.
        let period = self.shared.ttl.mul_f64(0.3 + self.rng.f64());
        let role = |number| {
            let name = format!("{}.{number}", self.name);
            let role = if number < crowd.contenders {
                Role::Contender { period }
            } else {
                Role::Keeper { period }
            };
            (name, role)
        };
        (0..crowd.contenders + crowd.keepers).map(role).collect()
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
        self.life.as_ref().is_some_and(|life| life.tasks.iter().all(|task| task.work.is_finished()))
    }

    /// Returns the leases that the process would consider valid if it checked at the end of this
    /// step.
    pub(crate) fn valid(&self) -> Vec<Valid> {
        let Some(life) = &self.life else { return Vec::new() };
        let behind = self.stopped.map_or(0, |since| self.shared.history.steps.count() + 1 - since);
        let _entered = life.runtime.enter();
        let valid = |task: &Task| {
            let held = task.held.lock();
            let Holding { lease, began, granted } = held.as_ref()?;
            let left = lease.remaining().saturating_sub(duration(behind));
            (!left.is_zero()).then(|| Valid {
                lock: lease.name().to_string(),
                fence: lease.fence().value(),
                left,
                began: *began,
                granted: *granted,
            })
        };
        life.tasks.iter().filter_map(valid).collect()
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
