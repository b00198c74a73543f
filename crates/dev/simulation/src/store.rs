//! The store through which the engine of a simulated process reaches a *master*, a server that keeps
//! locks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{
    Attempt, Enrolled, Grant, HoldBack, HoldBackCause, Limits, LossNotice, Memory, Op, Raised,
    Relay, Relayed, Renewed, Request, StoreError, Wake,
};
use lockset_remote::holder::hash;
use lockset_remote::{LeaseStore, Party, Status, Withdrawn};

use crate::network::{Answer, Broken, Question, Tray, line, parse};
use crate::process::Shared;
use crate::world::{now, pass};

/// The connection from one process to one master. It implements [`LeaseStore`], the trait through
/// which the lease engine uses a server.
pub(crate) struct Store {
    host: String,
    tray: Tray,
    shared: Shared,
    /// Numbers the attempts, and selects the calls that have a fault of their own.
    serial: AtomicU64,
}

/// Of the renewals in batches, one in this many fails by itself, while faults happen.
const FAILING: u64 = 7;
/// The same for the answers that keep a lease, which the store holds back. The network rarely does
/// that, since such a call takes only a few steps.
const DELAYED: u64 = 4;

impl Store {
    pub(crate) fn new(host: String, tray: Tray, shared: Shared) -> Self {
        Self { host, tray, shared, serial: AtomicU64::new(1) }
    }

    fn next_serial(&self) -> u64 {
        // Relaxed: a simulation has one thread.
        self.serial.fetch_add(1, Ordering::Relaxed)
    }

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

fn renewal(request: &Request) -> Question {
    let (id, lock) = parts(request);
    Question::Renew { id, lock, ttl: request.ttl }
}

fn invalid<T>(answer: Answer) -> Result<T, StoreError> {
    Err(StoreError::refused(format!("{answer:?} is not a valid answer")))
}

impl LeaseStore for Store {
    fn label(&self) -> &str {
        &self.host
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(async move {
            let floor = request.floor.map_or(0, Fence::value);
            let (id, lock) = parts(request);
            let serial = self.next_serial();
            let question =
                Question::Attempt { id, lock, ttl: request.ttl, floor, time_left, serial };
            Ok(match self.ask(question).await? {
                Answer::Granted { fence } => Attempt::Granted(Fence::new(fence)),
                Answer::Busy { held } => Attempt::Busy { held },
                Answer::Queued { held } => Attempt::Queued { held },
                Answer::VotedFor { id, held } => Attempt::VotedFor { rival: hash(&id), held },
                Answer::HeldBack(left) => {
                    Attempt::HeldBack(HoldBack::new(left, HoldBackCause::Restarted))
                }
                Answer::Stranger => Attempt::Stranger,
                answer => return invalid(answer),
            })
        })
    }

    fn wait<'a>(&'a self, request: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            if !self.shared.has_queues {
                pass(held).await;
                return Ok(Wake::Retry);
            }
            let (id, lock) = parts(request);
            let asked = now();
            let news = self.ask(Question::Wait { id, lock });
            let Ok(news) = tokio::time::timeout(held, news).await else { return Ok(Wake::Retry) };
            match news? {
                // A single master has renewed the lease as it answered.
                Answer::Granted { fence } if self.shared.masters.len() == 1 => {
                    Ok(Wake::Granted(Grant::new(Fence::new(fence), asked)))
                }
                Answer::Granted { fence } => {
                    let fence = Fence::new(fence);
                    // The lease may have begun long ago, even before this wait. So renew it, and
                    // count its time from the renewal.
                    let renewed = now();
                    let answer = self.ask(renewal(request));
                    let answer = tokio::time::timeout(request.ttl / 5, answer).await;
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
        Box::pin(self.choose(renewal(request), Renewed::Yes, Renewed::Gone))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(async move {
            if requests.len() > self.renewals_per_call() {
                self.shared.violate(&self.host, format!("a batch has {} leases", requests.len()));
            }
            let fails = || self.shared.has_faults() && self.next_serial().is_multiple_of(FAILING);
            let renewals = requests.iter().map(|request| (!fails()).then(|| renewal(request)));
            let answers = match self.ask(Question::RenewMany(renewals.collect())).await? {
                Answer::Each(answers) => answers,
                answer => return invalid(answer),
            };
            let read = |answer| match answer {
                Some(Answer::Yes) => Ok(Renewed::Yes),
                Some(Answer::No) => Ok(Renewed::Gone),
                Some(answer) => invalid(answer),
                None => Err(StoreError::not_now("it cannot renew this lease")),
            };
            Ok(answers.into_iter().map(read).collect())
        })
    }

    fn renewals_per_call(&self) -> usize {
        self.shared.crowd.map_or(1, |crowd| crowd.renewals_per_call)
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        let (_, lock) = parts(request);
        self.shared.notices().insert(lock, notice);
    }

    fn limits(&self) -> Option<&dyn Limits> {
        Some(self)
    }

    fn relay(&self) -> Option<&dyn Relay> {
        self.shared.crowd?.has_relay.then_some(self)
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        let (id, lock) = parts(request);
        let question = Question::Release { id, lock };
        Box::pin(self.choose(question, Withdrawn::Freed, Withdrawn::NotHeld))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(async move {
            let mut status = Status::default();
            let answer = self.ask(Question::Inspect { lock: name.to_string() }).await?;
            if let Answer::VotedFor { id, held } = answer {
                let id = id.parse().map_err(StoreError::refused)?;
                status.holders.push(Party::new(id, String::new(), 1, Duration::ZERO, held));
            }
            Ok(status)
        })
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

impl Limits for Store {
    fn pipelines_waiters(&self) -> bool {
        self.shared.crowd.is_some_and(|crowd| crowd.pipelines_waiters)
    }
}

impl Relay for Store {
    fn pass_on<'a>(
        &'a self,
        request: &'a Request,
        latest: Fence,
        successors: u32,
    ) -> Op<'a, Relayed> {
        Box::pin(async move {
            let (id, lock) = parts(request);
            let latest = latest.value();
            let question = Question::PassOn { id, lock, ttl: request.ttl, latest, successors };
            Ok(match self.ask(question).await? {
                Answer::Kept { top } => {
                    let serial = self.next_serial();
                    if self.shared.has_faults() && serial.is_multiple_of(DELAYED) {
                        // The lease is then still fresh, too old to be passed on, or expired.
                        let percent = [5, 15, 35, 60, 110][(serial % 5) as usize];
                        pass(request.ttl * percent / 100).await;
                    }
                    Relayed::Kept(Fence::new(top))
                }
                Answer::Released { was_held, waiters } => {
                    let withdrawn = if was_held { Withdrawn::Freed } else { Withdrawn::NotHeld };
                    Relayed::Released { withdrawn, waiters }
                }
                Answer::Outdated => Relayed::Outdated,
                answer => return invalid(answer),
            })
        })
    }
}
