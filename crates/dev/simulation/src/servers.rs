//! The simulated servers: the *masters*, which keep the locks, and the storage that the locks
//! protect. Each master has a table of leases, and a clock.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use lockset_api::{Fence, Fenced};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::Notify;
use tokio::time::timeout;
use turmoil::net::{TcpListener, TcpStream};

use crate::history::{History, What};
use crate::network::{Answer, PORT, Question, TIME_LIMIT, line, parse};
use crate::process::Valid;
use crate::world::{Steps, pass};

type Stream = BufReader<TcpStream>;

/// A master: a table, a clock, and a server.
pub(crate) struct Master {
    pub(crate) name: String,
    pub(crate) table: RefCell<Table>,
    pub(crate) clock: Cell<Clock>,
    /// Notified when a lock may have been granted to a waiter, or the clock was set.
    changed: Notify,
    history: History,
}

impl Master {
    pub(crate) fn new(name: String, clock: Clock, table: Table, history: History) -> Rc<Self> {
        let (table, clock) = (RefCell::new(table), Cell::new(clock));
        Rc::new(Self { name, table, clock, changed: Notify::new(), history })
    }

    /// Sets the clock. The closure `set` receives the clock's offset, and returns the new offset.
    pub(crate) fn set(&self, set: impl FnOnce(Duration) -> Duration) {
        let clock = self.clock.get();
        self.clock.set(Clock { offset: set(clock.offset), ..clock });
        self.changed.notify_waiters();
    }

    /// Accepts connections and answers them, until the master crashes.
    pub(crate) async fn serve(self: Rc<Self>) -> turmoil::Result {
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            // An error on one connection does not affect the others.
            tokio::task::spawn_local(Rc::clone(&self).converse(stream));
        }
    }

    fn now(&self) -> Duration {
        self.clock.get().read(turmoil::sim_elapsed().unwrap_or_default())
    }

    async fn converse(self: Rc<Self>, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut text = String::new();
            timeout(TIME_LIMIT, stream.read_line(&mut text)).await.ok()?.ok()?;
            let answer = self.answer(&mut stream, &parse(&text)?).await?;
            stream.write_all(line(&answer).as_bytes()).await.ok()?;
        }
    }

    /// Returns the answer to a question, or `None` if the client has gone.
    async fn answer(&self, stream: &mut Stream, question: &Question) -> Option<Answer> {
        let answer = match question {
            Question::Wait { id, lock } => self.wait(stream, lock, id).await,
            _ => Some(self.table.borrow_mut().answer(self.now(), question)),
        };
        self.changed.notify_waiters();
        let said = answer.as_ref().map_or("the client has gone".into(), |said| format!("{said:?}"));
        let question = question.describe(&|id| self.history.name_of(id));
        self.history.add(&self.name, What::Answered { question, answer: said });
        answer
    }

    /// Waits until the waiter `id` has been granted the lock or has to try again. Returns `None` if
    /// the waiter has disconnected.
    async fn wait(&self, stream: &mut Stream, lock: &str, id: &str) -> Option<Answer> {
        loop {
            let changed = self.changed.notified();
            let now = self.now();
            let news = self.table.borrow_mut().news(now, lock, id);
            if news.is_some() {
                return news;
            }
            let ends = self.table.borrow().ends(lock).unwrap_or(now + TIME_LIMIT);
            let ended = self.clock.get().until(ends.saturating_sub(now));
            let mut gone = String::new();
            tokio::select! {
                biased;
                _ = stream.read_line(&mut gone) => {
                    self.table.borrow_mut().disconnect(self.now(), lock, id);
                    return None;
                }
                () = changed => {}
                () = pass(ended) => {}
            }
        }
    }
}

/// The longest time that a waiter should wait before its next attempt.
const RETRY: Duration = Duration::from_millis(500);
/// After this time without a connection, a waiter counts as gone.
const SILENCE: Duration = Duration::from_millis(100);

/// The lease table of a master, which follows the rules of `LeaseStore`. All times are measured by
/// the master's own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    locks: BTreeMap<String, Lock>,
    known: Option<Known>,
    /// Whether the master has joined the quorum since its last restart.
    is_member: bool,
    /// When the master began to abstain from granting locks.
    since: Option<Duration>,
    /// When the master last went back to older data. It holds each lock back for a TTL from then.
    forgot: Option<Duration>,
    has_queues: bool,
    /// `None` in a quorum.
    single: Option<Single>,
    steps: Steps,
}

/// What a master keeps if it is the only one. A quorum copes with late copies of an attempt, but
/// the engine expects a single server to recognise them.
#[derive(Clone, Debug, Default)]
struct Single {
    /// The serial number of each id's latest attempt, or `u64::MAX` once the id has been released.
    serials: BTreeMap<String, u64>,
    /// The fences that were reserved for successors, each with its lock.
    reserved: BTreeSet<(String, u64)>,
}

/// What a master remembers of its quorum.
#[derive(Clone, Copy, Debug)]
struct Known {
    /// The master grants only fences that are greater than this number.
    base: u64,
    /// The greatest fence of all locks.
    top: u64,
    /// The longest TTL of all leases.
    longest: Duration,
}

#[derive(Clone, Debug, Default)]
struct Lock {
    fence: u64,
    holder: Option<Holder>,
    queue: Vec<Waiter>,
}

#[derive(Clone, Debug)]
struct Holder {
    id: String,
    ttl: Duration,
    until: Duration,
    /// The fence of the grant. Successors have greater fences, up to the fence of the lock.
    first_fence: u64,
}

#[derive(Clone, Debug)]
struct Waiter {
    id: String,
    ttl: Duration,
    floor: u64,
    /// The deadline of the wait.
    until: Duration,
    /// Whether the waiter has a connection on which it waits for the grant.
    listens: bool,
    /// The time of the waiter's last attempt to get the lock, or the time when its connection
    /// closed, whichever is later.
    heard: Duration,
    /// The step in which the waiter joined the queue.
    arrived: u64,
}

impl Table {
    /// Creates an empty table. Its master is not a member of the quorum until a client enrolls it.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn new(has_queues: bool) -> Self {
        Self { has_queues, ..Self::default() }
    }

    /// Creates the table of a master that is the only one.
    pub(crate) fn single(steps: Steps) -> Self {
        let known = Some(Known { base: 0, top: 0, longest: Duration::ZERO });
        Self { known, is_member: true, single: Some(Single::default()), steps, ..Self::new(true) }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.is_member
    }

    /// Drops all waiters, because their connections have broken. A master in a quorum cannot know
    /// whether its stored data is complete, so it is not a member until a client enrolls it again.
    pub(crate) fn restart(&mut self) {
        self.is_member = self.single.is_some();
        self.since = None;
        self.locks.values_mut().for_each(|lock| lock.queue.clear());
    }

    /// Records that the table has been loaded from a snapshot. Like Redis, a single master takes its
    /// next fences from its clock.
    pub(crate) fn load(&mut self, now: Duration) {
        self.forgot = Some(now);
        if let Some(known) = self.known.as_mut().filter(|_| self.single.is_some()) {
            known.base = u64::try_from(now.as_micros()).expect("a simulation is not that long");
        }
    }

    /// Returns for how long a request with this TTL is held back.
    fn held_back(&self, now: Duration, ttl: Duration) -> Duration {
        self.forgot.map_or(Duration::ZERO, |forgot| (forgot + ttl).saturating_sub(now))
    }

    pub(crate) fn wipe(&mut self) {
        *self = Self::new(self.has_queues);
    }

    /// Returns the ids of the holders whose leases have more than `ttl` left, and of the waiters
    /// that have asked for a TTL longer than `ttl`.
    pub(crate) fn remaining(&self, now: Duration, ttl: Duration) -> impl Iterator<Item = &str> {
        let holds = move |holder: &&Holder| holder.until > now + ttl;
        let waits = move |waiter: &&Waiter| waiter.ttl > ttl;
        self.locks.values().flat_map(move |lock| {
            let holders = lock.holder.iter().filter(holds).map(|holder| &*holder.id);
            holders.chain(lock.queue.iter().filter(waits).map(|waiter| &*waiter.id))
        })
    }

    /// Returns the time at which the grant expires that `lease` comes from, if the lock still has it.
    pub(crate) fn end_of(&self, lease: &Valid) -> Option<Duration> {
        let lock = self.locks.get(&lease.lock)?;
        let holder = lock.holder.as_ref()?;
        (holder.first_fence..=lock.fence).contains(&lease.fence).then_some(holder.until)
    }

    /// Returns the fence of a lock, if the lock is held at `now`.
    pub(crate) fn held_with(&self, now: Duration, lock: &str) -> Option<u64> {
        self.ends(lock).filter(|ends| *ends > now).and(self.locks.get(lock).map(|lock| lock.fence))
    }

    /// Returns a waiter that has been in the queue since before `lease` was requested.
    pub(crate) fn overtaken_by(&self, lease: &Valid) -> Option<&str> {
        let first = self.locks.get(&lease.lock)?.queue.first()?;
        (first.arrived < lease.began).then_some(&first.id)
    }

    /// Returns whether this fence was reserved for a successor.
    pub(crate) fn has_reserved(&self, lock: &str, fence: u64) -> bool {
        self.single.as_ref().is_some_and(|single| single.reserved.contains(&(lock.into(), fence)))
    }

    /// Returns the time at which the lease of a lock expires.
    fn ends(&self, lock: &str) -> Option<Duration> {
        self.locks.get(lock)?.holder.as_ref().map(|holder| holder.until)
    }

    /// Returns `Granted` if `id` was granted the lock, `Retry` if it is not in the queue, and
    /// `None` while it waits. A single master also renews the lease that it reports.
    fn news(&mut self, now: Duration, name: &str, id: &str) -> Option<Answer> {
        if !self.is_member {
            return Some(Answer::Retry);
        }
        self.serve(now, name);
        let Some(lock) = self.locks.get_mut(name) else { return Some(Answer::Retry) };
        if let Some(holder) = lock.holder.as_mut().filter(|holder| holder.id == id) {
            if self.single.is_some() {
                holder.until = now + holder.ttl;
            }
            return Some(Answer::Granted { fence: lock.fence });
        }
        match lock.queue.iter_mut().find(|waiter| waiter.id == id) {
            Some(waiter) => {
                waiter.listens = true;
                None
            }
            None => Some(Answer::Retry),
        }
    }

    /// Records that a waiter's connection has closed.
    fn disconnect(&mut self, now: Duration, name: &str, id: &str) {
        let queue = self.locks.get_mut(name).map(|lock| &mut lock.queue);
        if let Some(waiter) = queue.into_iter().flatten().find(|waiter| waiter.id == id) {
            (waiter.listens, waiter.heard) = (false, now);
        }
    }

    fn answer(&mut self, now: Duration, question: &Question) -> Answer {
        match question {
            Question::Attempt { id, lock, ttl, floor, time_left, serial } => {
                if !self.is_latest(id, *serial) {
                    return Answer::Busy { held: Duration::ZERO };
                }
                self.attempt(now, lock, *time_left, id, *ttl, *floor)
            }
            Question::Renew { id, lock, ttl } => {
                let Some(lock) = self.held(now, lock, id) else { return Answer::No };
                lock.extend(now + *ttl);
                Answer::Yes
            }
            Question::RenewMany(renewals) => {
                let renew = |renewal: &Option<_>| Some(self.answer(now, renewal.as_ref()?));
                Answer::Each(renewals.iter().map(renew).collect())
            }
            Question::Release { id, lock } => {
                if self.release(now, lock, id) {
                    Answer::Yes
                } else {
                    Answer::No
                }
            }
            Question::PassOn { id, lock, ttl, latest, successors } => {
                self.pass_on(now, lock, id, *ttl, *latest, *successors)
            }
            Question::Raise { id, lock, fence } => self.raise(now, lock, id, *fence),
            Question::Inspect { lock } => {
                self.locks.get(lock).and_then(|lock| lock.vote(now)).unwrap_or(Answer::No)
            }
            Question::Recall => match self.known {
                Some(Known { top, longest, .. }) => {
                    Answer::Memory { top, longest, is_outdated: !self.is_member }
                }
                None => Answer::Stranger,
            },
            Question::Enroll { abstinence, top, longest } => {
                self.enroll(now, *abstinence, *top, *longest)
            }
            Question::Wait { .. } | Question::Write { .. } => Answer::No,
        }
    }

    /// Records the serial number of an attempt. Returns false if the master has to ignore it.
    fn is_latest(&mut self, id: &str, serial: u64) -> bool {
        let Some(single) = &mut self.single else { return true };
        let latest = single.serials.entry(id.into()).or_default();
        let is_latest = serial > *latest;
        *latest = serial.max(*latest);
        is_latest
    }

    /// Returns whether `id` held the lock.
    fn release(&mut self, now: Duration, name: &str, id: &str) -> bool {
        if let Some(single) = &mut self.single {
            single.serials.insert(id.into(), u64::MAX);
        }
        let freed = self.held(now, name, id).and_then(|lock| lock.holder.take());
        if let Some(lock) = self.locks.get_mut(name) {
            lock.queue.retain(|waiter| waiter.id != id);
        }
        self.serve(now, name);
        freed.is_some()
    }

    fn pass_on(
        &mut self,
        now: Duration,
        name: &str,
        id: &str,
        ttl: Duration,
        latest: u64,
        successors: u32,
    ) -> Answer {
        let successors = u64::from(successors);
        let may_keep = successors > 0 && self.held_back(now, ttl).is_zero();
        match self.held(now, name, id) {
            Some(lock) if lock.fence != latest => Answer::Outdated,
            Some(lock) if lock.queue.is_empty() && may_keep => {
                // A server may raise the fence further than it has to.
                lock.fence += successors + latest % 2;
                lock.extend(now + ttl);
                let top = lock.fence;
                let fences = (0..successors).map(|below| (name.into(), top - below));
                if let Some(single) = &mut self.single {
                    single.reserved.extend(fences);
                }
                Answer::Kept { top }
            }
            _ => {
                let waiters = self.locks.get(name).map_or(0, |lock| lock.queue.len());
                Answer::Released { was_held: self.release(now, name, id), waiters }
            }
        }
    }

    fn attempt(
        &mut self,
        now: Duration,
        name: &str,
        time_left: Duration,
        id: &str,
        ttl: Duration,
        floor: u64,
    ) -> Answer {
        let Some(Known { base, .. }) = self.known.filter(|_| self.is_member) else {
            return Answer::Stranger;
        };
        let floor = floor.max(base + 1);
        let lock = self.locks.entry(name.into()).or_default();
        lock.expire(now);
        if lock.is_held_by(id) {
            lock.extend(now + ttl);
            return Answer::Granted { fence: lock.fence };
        }
        let until = now.saturating_add(time_left);
        match lock.queue.iter_mut().find(|waiter| waiter.id == id) {
            Some(waiter) => (waiter.heard, waiter.until) = (now, until),
            None => lock.queue.push(Waiter {
                id: id.into(),
                ttl,
                floor,
                until,
                listens: false,
                heard: now,
                arrived: self.steps.count(),
            }),
        }
        self.serve(now, name);
        let left = self.held_back(now, ttl);
        let lock = self.locks.get_mut(name).expect("it was inserted above");
        if lock.is_held_by(id) {
            return Answer::Granted { fence: lock.fence };
        }
        let held = lock.holder.as_ref().map_or(Duration::ZERO, |holder| holder.until - now);
        let stays = self.has_queues && !time_left.is_zero();
        if !stays {
            lock.queue.retain(|waiter| waiter.id != id);
        }
        if lock.holder.is_none() && !left.is_zero() {
            return Answer::HeldBack(left);
        }
        if !stays {
            let names_rival = self.single.is_none() && lock.queue.is_empty();
            return lock.vote(now).filter(|_| names_rival).unwrap_or(Answer::Busy { held });
        }
        Answer::Queued { held: held.min(RETRY) }
    }

    /// Grants a free lock to the first waiter that is still there.
    fn serve(&mut self, now: Duration, name: &str) {
        let waiters = self.locks.get(name).map_or(&[][..], |lock| &lock.queue);
        let is_held_back = waiters.iter().any(|waiter| !self.held_back(now, waiter.ttl).is_zero());
        let (Some(lock), Some(known)) = (self.locks.get_mut(name), &mut self.known) else {
            return;
        };
        lock.expire(now);
        if lock.holder.is_some() || lock.queue.is_empty() || is_held_back {
            return;
        }
        lock.queue.retain(|waiter| waiter.listens || waiter.heard + SILENCE > now);
        if lock.queue.is_empty() {
            return;
        }
        let next = lock.queue.remove(0);
        lock.fence = next.floor.max(lock.fence + 1);
        let until = now + next.ttl;
        lock.holder = Some(Holder { id: next.id, ttl: next.ttl, until, first_fence: lock.fence });
        known.top = known.top.max(lock.fence);
        known.longest = known.longest.max(next.ttl);
    }

    /// Returns the lock if `id` holds it.
    fn held(&mut self, now: Duration, name: &str, id: &str) -> Option<&mut Lock> {
        let lock = self.locks.get_mut(name)?;
        lock.expire(now);
        lock.is_held_by(id).then_some(lock)
    }

    fn raise(&mut self, now: Duration, name: &str, id: &str, fence: u64) -> Answer {
        if !self.is_member {
            return Answer::No;
        }
        let Some(lock) = self.held(now, name, id).filter(|lock| lock.fence <= fence) else {
            return Answer::No;
        };
        lock.fence = fence;
        if let Some(known) = &mut self.known {
            known.top = known.top.max(fence);
        }
        Answer::Yes
    }

    fn enroll(
        &mut self,
        now: Duration,
        abstinence: Duration,
        top: u64,
        longest: Duration,
    ) -> Answer {
        if self.is_member {
            return Answer::Yes;
        }
        if let Some(known) = &mut self.known {
            // Store what the other masters remember, even while this master still abstains. The
            // other masters may be down by the time this master's wait ends.
            (known.top, known.longest) = (known.top.max(top), known.longest.max(longest));
        }
        let since = *self.since.get_or_insert(now);
        let left = (since + abstinence).saturating_sub(now);
        if !left.is_zero() {
            return Answer::In(left);
        }
        let known = self.known.get_or_insert(Known { base: 0, top, longest });
        known.base = known.top;
        self.is_member = true;
        Answer::Yes
    }
}

impl Lock {
    fn expire(&mut self, now: Duration) {
        if self.holder.as_ref().is_some_and(|holder| holder.until <= now) {
            self.holder = None;
        }
        // A request that does not want to wait has `until == now`. The condition `heard == now`
        // keeps that request in the queue while its attempt is served.
        self.queue.retain(|waiter| waiter.until > now || waiter.heard == now);
    }

    fn vote(&self, now: Duration) -> Option<Answer> {
        let holder = self.holder.as_ref().filter(|holder| holder.until > now)?;
        Some(Answer::VotedFor { id: holder.id.clone(), held: holder.until - now })
    }

    fn is_held_by(&self, id: &str) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.id == id)
    }

    fn extend(&mut self, until: Duration) {
        if let Some(holder) = &mut self.holder {
            holder.until = until;
        }
    }
}

/// The clock of a master, which may run fast or slow and may be set. At time T after the
/// start of the simulation, it shows `offset` + T x `rate` / 1,000,000.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The speed of the clock, in millionths of the correct speed.
    pub(crate) rate: u32,
    pub(crate) offset: Duration,
}

impl Clock {
    pub(crate) fn read(&self, time: Duration) -> Duration {
        self.offset + time * self.rate / 1_000_000
    }

    /// Returns how long it takes until the clock has advanced by `wait`.
    fn until(&self, wait: Duration) -> Duration {
        wait * 1_000_000 / self.rate
    }
}

/// The resource that the locks protect. It checks fences with Lockset's real [`Fenced`] type.
pub(crate) struct Storage {
    values: RefCell<BTreeMap<String, Fenced<u64>>>,
    history: History,
}

impl Storage {
    pub(crate) const NAME: &str = "storage";

    pub(crate) fn new(history: History) -> Rc<Self> {
        Rc::new(Self { values: RefCell::default(), history })
    }

    pub(crate) async fn serve(self: Rc<Self>) -> turmoil::Result {
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            // An error on one connection does not affect the others.
            tokio::task::spawn_local(Rc::clone(&self).converse(stream));
        }
    }

    async fn converse(self: Rc<Self>, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut text = String::new();
            stream.read_line(&mut text).await.ok()?;
            let answer = self.answer(parse(&text)?)?;
            stream.write_all(line(&answer).as_bytes()).await.ok()?;
        }
    }

    fn answer(&self, question: Question) -> Option<Answer> {
        let Question::Write { lock, fence } = question else { return None };
        let accepted = {
            let mut values = self.values.borrow_mut();
            let value = values.entry(lock.clone()).or_insert_with(|| Fenced::new(0));
            value.write(Fence::new(fence), |writes| *writes += 1).is_ok()
        };
        self.history.add(Self::NAME, What::Write { lock, fence, accepted });
        Some(if accepted { Answer::Yes } else { Answer::No })
    }
}
