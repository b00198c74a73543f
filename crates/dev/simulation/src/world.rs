//! All machines of a simulation, and the simulated time. The servers that keep the locks are called
//! *masters*.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use turmoil::Sim;

use crate::history::{
    Entry, History, Holders, What, check_holders, first_violation, sections, successors,
};
use crate::network::Card;
use crate::plan::{Data, Fault, Link, Plan, draw_faults};
use crate::process::{Process, Shared, Valid};
use crate::script::fleet::Fleet;
use crate::script::{LONG, RETAKEN};
use crate::servers::{Master, Storage, Table};
use crate::{Reached, Run};

pub(crate) struct World {
    sim: Sim<'static>,
    history: History,
    masters: Vec<Rc<Master>>,
    /// Whether each master is down.
    down: Vec<bool>,
    /// Each master's latest snapshot.
    saved: Vec<Table>,
    processes: Vec<Process>,
    /// Zero until the faults have ended, and nonzero from then on.
    calm: Steps,
    plan: Plan,
    /// The steps in which a clock was set forward.
    jumps: Vec<u64>,
    /// The latest step in which a master has loaded a snapshot.
    loaded: Option<u64>,
    /// The number of steps in which a lock had two holders because of such a jump.
    excused: usize,
    /// The fence with which the master keeps the common lock although no task has a lease, and the
    /// first step in which that was so.
    unused: Option<(u64, u64)>,
}

/// The time within which all masters must join the new quorum.
const START: Duration = Duration::from_secs(2);
/// The time within which all messages arrive if no fault delays them. After this time, no master
/// may still have a lease that was released.
const SETTLE: Duration = Duration::from_millis(200);
/// The time within which a grant reaches its task or is undone, if no fault delays the messages.
const LONGEST_UNUSED: Duration = Duration::from_millis(100);

impl World {
    pub(crate) fn new(mut plan: Plan) -> Self {
        let steps = Steps::default();
        let history = History::new(steps.clone());
        let mut sim = turmoil::Builder::new()
            .epoch(SystemTime::UNIX_EPOCH)
            .rng_seed(plan.rng.u64(..))
            .tick_duration(STEP)
            .simulation_duration(Duration::from_secs(3600))
            .tcp_capacity(1024)
            .enable_random_order()
            .build();
        let mut masters = Vec::new();
        for (number, clock) in plan.clocks.iter().enumerate() {
            let is_single = plan.clocks.len() == 1;
            let table =
                if is_single { Table::single(steps.clone()) } else { Table::new(plan.has_queues) };
            let name = format!("master-{number}");
            let master = Master::new(name.clone(), *clock, table, history.clone());
            masters.push(Rc::clone(&master));
            sim.host(name, move || Rc::clone(&master).serve());
        }
        let storage = Storage::new(history.clone());
        sim.host(Storage::NAME, move || Rc::clone(&storage).serve());
        let calm = Steps::default();
        let fleet = plan.is_fleet.then(|| Fleet::new(plan.processes));
        let mut processes = Vec::new();
        for number in 0..plan.processes {
            let (card, work) = Card::new(format!("card-{number}"));
            sim.client(card.name.clone(), work);
            let shared = Shared {
                history: history.clone(),
                ttl: plan.ttl,
                masters: masters.iter().map(|master| master.name.clone()).collect(),
                has_queues: plan.has_queues,
                missed: Steps::default(),
                day: Arc::new(Mutex::new(plan.days[number])),
                calm: calm.clone(),
                is_faultless: plan.is_faultless,
                crowd: plan.crowd,
                fleet: fleet.clone(),
                notices: Arc::default(),
            };
            processes.push(Process::new(format!("client {number}"), card, shared, plan.rng.fork()));
        }
        let world = Self {
            sim,
            history,
            down: vec![false; masters.len()],
            saved: vec![Table::new(plan.has_queues); masters.len()],
            masters,
            processes,
            calm,
            plan,
            jumps: Vec::new(),
            loaded: None,
            excused: 0,
            unused: None,
        };
        world.links().into_iter().for_each(|link| world.quick(link));
        world
    }

    pub(crate) fn run(mut self) -> Run {
        let violation = self.live().err();
        if let Some(violation) = &violation {
            self.history.add("check", What::Violation(violation.clone()));
        }
        let entries = self.history.entries().clone();
        let violation = violation.or_else(|| first_violation(&entries));
        let violation = violation.or_else(|| self.single().and(sections(&entries, &self.jumps)));
        let table = self.masters[0].table.borrow();
        let violation = violation.or_else(|| successors(&entries, &table));
        let reached = reached(&entries, &table, self.excused);
        Run { history: self.history.to_string(), violation, reached }
    }

    fn live(&mut self) -> Result<(), String> {
        let all_belong =
            |world: &Self| world.masters.iter().all(|master| master.table.borrow().is_member());
        self.pass(START, "a new quorum did not start", all_belong)?;
        // Wait until all messages from the start of the quorum have arrived. If a master lost its
        // data and then received such a message, it would grant locks too early.
        self.pass_all(SETTLE)?;
        (0..self.masters.len()).for_each(|master| self.save(master));
        let faults = draw_faults(&mut self.plan);
        for process in &mut self.processes {
            process.copies = self.plan.has_copies.then(|| self.plan.rng.fork());
        }
        let began = self.history.steps.count();
        for (at, fault) in faults {
            while self.history.steps.count() < began + at {
                self.step()?;
            }
            self.strike(fault);
        }
        if self.plan.is_faultless {
            self.pass_all(self.plan.trouble)?;
        }
        self.heal();
        // A killed holder blocks the lock for a TTL. A master that has restarted grants nothing for
        // the longest TTL in use. That TTL may be `LONG`, which each process uses for its last
        // request. After these delays, the processes still need time to take the lock in turn.
        let bound = self.plan.ttl * 10 + LONG + Duration::from_secs(5);
        let all_ended = |world: &Self| world.processes.iter().all(Process::has_ended);
        let late = "a process does not get the lock, though the faults have ended";
        self.pass(bound, late, all_ended)?;
        self.pass_all(SETTLE)?;
        for master in &self.masters {
            let now = master.clock.get().read(duration(self.history.steps.count()));
            // Looks only for the processes' last requests, which have a long TTL. A late message
            // may have acquired a short lease, which expires soon.
            let ttl = self.plan.ttl * 2;
            if let Some(left) = master.table.borrow().remaining(now, ttl).next() {
                let left = self.history.name_of(left);
                return Err(format!("{left} was left behind on {}", master.name));
            }
        }
        Ok(())
    }

    /// Runs steps until `is_so` returns true. If that takes longer than `limit`, returns the error
    /// `otherwise`.
    fn pass(
        &mut self,
        limit: Duration,
        otherwise: &str,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let began = self.history.steps.count();
        while !is_so(self) {
            if duration(self.history.steps.count() - began) > limit {
                return Err(format!("{otherwise}, within {limit:?}"));
            }
            self.step()?;
        }
        Ok(())
    }

    fn pass_all(&mut self, time: Duration) -> Result<(), String> {
        let began = self.history.steps.count();
        while duration(self.history.steps.count() - began) < time {
            self.step()?;
        }
        Ok(())
    }

    /// Runs one step. Messages that are sent during a step arrive in a later step.
    fn step(&mut self) -> Result<(), String> {
        self.processes.iter_mut().for_each(Process::exchange);
        self.processes.iter_mut().for_each(Process::step);
        let valid: Vec<Valid> = self.processes.iter().flat_map(Process::valid).collect();
        match check_holders(&valid, &self.jumps) {
            Holders::One => {}
            Holders::Excused => self.excused += 1,
            Holders::Two(violation) => return Err(violation),
        }
        if let Some(master) = self.single() {
            valid.iter().try_for_each(|lease| self.compare(lease, master))?;
        }
        if self.plan.is_faultless {
            self.check_use(&valid)?;
        }
        self.sim.step().map_err(|error| format!("the simulation: {error}"))?;
        self.history.steps.add(1);
        Ok(())
    }

    /// Returns the master, if it is the only one.
    fn single(&self) -> Option<&Master> {
        let [master] = &*self.masters else { return None };
        Some(master)
    }

    /// Checks rules 7 and 9 of `history.rs`, which compare a lease with the table of a single master.
    fn compare(&self, lease: &Valid, master: &Master) -> Result<(), String> {
        let Valid { lock, fence, left, began, .. } = lease;
        let table = master.table.borrow();
        if let Some(waiter) = table.overtaken_by(lease) {
            let waiter = self.history.name_of(waiter);
            return Err(format!("the holder of {lock} with {fence} has overtaken {waiter}"));
        }
        // The processes have run this step, and the master has not.
        let end = master.clock.get().read(duration(self.history.steps.count() + 1) + *left);
        let is_backed = table.end_of(lease).is_some_and(|until| until >= end);
        if is_backed || self.loaded >= Some(*began) || self.jumps.iter().any(|jump| jump >= began) {
            return Ok(());
        }
        Err(format!("the master does not keep {lock} with {fence} for another {left:?}"))
    }

    /// Checks that the common lock does not stay held without a holder.
    fn check_use(&mut self, valid: &[Valid]) -> Result<(), String> {
        let step = self.history.steps.count();
        let master = &self.masters[0];
        let now = master.clock.get().read(duration(step));
        let is_used = valid.iter().any(|lease| lease.lock == "a");
        let Some(fence) = master.table.borrow().held_with(now, "a").filter(|_| !is_used) else {
            self.unused = None;
            return Ok(());
        };
        self.unused.take_if(|(earlier, _)| *earlier != fence);
        let (_, since) = *self.unused.get_or_insert((fence, step));
        if duration(step - since) > LONGEST_UNUSED {
            return Err(format!("the master keeps a with {fence}, and no task has that lease"));
        }
        Ok(())
    }

    fn links(&self) -> Vec<Link> {
        let servers = 0..=self.masters.len();
        let of = |process| servers.clone().map(move |server| Link { process, server });
        (0..self.processes.len()).flat_map(of).collect()
    }

    /// Returns the names of a link's ends.
    fn ends(&self, link: Link) -> (&str, &str) {
        let server = self.masters.get(link.server).map_or(Storage::NAME, |master| &master.name);
        (&self.processes[link.process].card.name, server)
    }

    /// Gives a link its usual latency.
    fn quick(&self, link: Link) {
        let (card, server) = self.ends(link);
        let way = self.plan.ways[link.process].get(link.server).copied();
        let (least, more) = way.unwrap_or((STEP, STEP));
        self.sim.set_link_latency(card, server, least);
        self.sim.set_link_max_message_latency(card, server, least + more);
    }

    fn strike(&mut self, fault: Fault) {
        self.history.add("", What::Fault(format!("{fault:?}")));
        match fault {
            Fault::Stop { process } => self.processes[process].stop(),
            Fault::Resume { process } => self.processes[process].resume(),
            Fault::Kill { process } => self.processes[process].kill(),
            Fault::Start { process } => self.processes[process].start(),
            Fault::Skew { process, to } => self.processes[process].set(to),
            Fault::Crash { master } => {
                self.down[master] = true;
                self.sim.crash(self.masters[master].name.as_str());
            }
            Fault::Restart { master, with } => self.restart(master, with),
            Fault::Save { master } => self.save(master),
            Fault::Forward { master, by } => {
                self.jumps.push(self.history.steps.count());
                self.masters[master].set(|offset| offset + by);
            }
            Fault::Back { master, by } => {
                self.masters[master].set(|offset| offset.saturating_sub(by));
            }
            Fault::Hold(link)
            | Fault::Release(link)
            | Fault::Lose(link)
            | Fault::Sever { link, .. }
            | Fault::Mend { link, .. }
            | Fault::Slow { link, .. }
            | Fault::Quick(link)
            | Fault::Shake { link, .. }
            | Fault::Calm(link) => self.strike_link(link, fault),
        }
    }

    fn strike_link(&mut self, link: Link, fault: Fault) {
        let (card, server) = self.ends(link);
        let (card, server) = (card.to_owned(), server.to_owned());
        let (card, server) = (card.as_str(), server.as_str());
        let direction = |to_master| if to_master { (card, server) } else { (server, card) };
        match fault {
            Fault::Hold(_) => self.sim.hold(card, server),
            Fault::Release(_) => self.sim.release(card, server),
            Fault::Lose(_) => {
                self.sim.partition(card, server);
                self.sim.repair(card, server);
            }
            Fault::Sever { to_master, .. } => {
                let (from, to) = direction(to_master);
                self.sim.partition_oneway(from, to);
            }
            Fault::Mend { to_master, .. } => {
                let (from, to) = direction(to_master);
                self.sim.repair_oneway(from, to);
            }
            Fault::Slow { way, .. } => self.sim.set_link_latency(card, server, way.max(STEP)),
            Fault::Shake { rate, .. } => self.sim.set_link_fail_rate(card, server, rate),
            Fault::Calm(_) => {
                self.sim.set_link_fail_rate(card, server, 0.0);
                self.sim.release(card, server);
            }
            _ => self.quick(link),
        }
    }

    /// Returns whether one more master may lose its data. At any time, only a minority of the
    /// masters may be without data.
    fn may_lose_data(&self) -> bool {
        let strangers = self.masters.iter().filter(|master| !master.table.borrow().is_member());
        strangers.count() < self.masters.len() / 2
    }

    /// Saves a snapshot of a master, unless the master is down. A master that has not rejoined the
    /// quorum may have no data, so it keeps its earlier snapshot. If empty snapshots were saved, a
    /// majority of the masters could restart from them and so lose all data. The quorum does not
    /// tolerate such a loss.
    fn save(&mut self, master: usize) {
        let table = self.masters[master].table.borrow();
        if !self.down[master] && table.is_member() {
            self.saved[master] = table.clone();
        }
    }

    fn restart(&mut self, master: usize, with: Data) {
        if !core::mem::take(&mut self.down[master]) {
            return;
        }
        let may_lose_data = self.may_lose_data();
        let mut table = self.masters[master].table.borrow_mut();
        match with {
            Data::Old => {
                let step = self.history.steps.count();
                *table = self.saved[master].clone();
                table.load(self.masters[master].clock.get().read(duration(step)));
                self.loaded = Some(step);
            }
            Data::Nothing if may_lose_data => {
                table.wipe();
                self.history.add(&self.masters[master].name, What::Note("is empty".into()));
            }
            Data::All | Data::Nothing => {}
        }
        table.restart();
        drop(table);
        self.sim.bounce(self.masters[master].name.as_str());
    }

    fn heal(&mut self) {
        self.history.add("", What::Fault("the faults end".into()));
        for link in self.links() {
            self.strike_link(link, Fault::Calm(link));
            self.quick(link);
        }
        (0..self.masters.len()).for_each(|master| self.restart(master, Data::All));
        self.processes.iter_mut().for_each(|process| process.copies = None);
        self.processes.iter_mut().for_each(Process::resume);
        self.processes.iter_mut().for_each(Process::start);
        self.calm.add(1);
    }
}

fn reached(entries: &[Entry], table: &Table, excused: usize) -> Reached {
    let count = |is_so: &dyn Fn(&What) -> bool| {
        entries.iter().filter(|Entry { what, .. }| is_so(what)).count()
    };
    let answered = |asked: &str, answered: &str| {
        count(&|what| {
            let What::Answered { question, answer } = what else { return false };
            question.contains(asked) && answer.contains(answered)
        })
    };
    Reached {
        grants: count(&|what| matches!(what, What::Granted { .. })),
        pushed: answered(": wait", "Granted"),
        losses: count(&|what| matches!(what, What::Lost)),
        given_up: count(&|what| matches!(what, What::GaveUp)),
        raised: answered(": raise", "Yes"),
        strangers: answered("enroll", "In"),
        held_back: answered(": take", "HeldBack"),
        refused: count(&|what| matches!(what, What::Write { accepted: false, .. })),
        excused,
        passed_on: count(
            &|what| matches!(what, What::Granted { lock, fence, .. } if table.has_reserved(lock, *fence)),
        ),
        outdated: answered(": pass", "Outdated"),
        batches: answered("; ", "Each"),
        overtaken: answered(RETAKEN, "Queued"),
    }
}

/// The length of a step, which is also the precision of tokio's timers.
pub(crate) const STEP: Duration = Duration::from_millis(1);

/// A number of steps, which the parts of a simulation share.
///
/// # Notes about memory ordering
///
/// A simulation has one thread, and the number guards no other data. The number is atomic only
/// because the engine needs `Send` types. All orderings are Relaxed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Steps(Arc<AtomicU64>);

impl Steps {
    pub(crate) fn count(&self) -> u64 {
        // Relaxed: see the type.
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, steps: u64) {
        // Relaxed: see the type.
        self.0.fetch_add(steps, Ordering::Relaxed);
    }
}

pub(crate) fn duration(steps: u64) -> Duration {
    STEP * u32::try_from(steps).expect("a simulation is not that long")
}

/// Waits for `time` by the clock of the caller's runtime.
pub(crate) async fn pass(time: Duration) {
    tokio::time::sleep_until(tokio::time::Instant::now() + time).await;
}

/// Returns the time by the clock of the caller's runtime.
pub(crate) fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}
