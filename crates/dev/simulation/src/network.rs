//! The simulated network: each process's network card, and the messages that processes exchange.
//!
//! On each connection, questions and answers alternate. Each question or answer is one line.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use turmoil::net::TcpStream;

use crate::world::pass;

/// The network card and the kernel that serve a process. Both keep running while the process is
/// stopped.
///
/// The network simulator turmoil cannot stop its machines, which it calls hosts. So a process does
/// not run on a host, but in a runtime of its own. A host only sends and receives messages for the
/// process. `Card` is the host's side, and [`Tray`] is the side of the process. The two sides
/// exchange their messages between two steps of the process.
pub(crate) struct Card {
    pub(crate) name: String,
    pub(crate) orders: mpsc::UnboundedSender<Order>,
    pub(crate) replies: Replies,
}

/// The replies that the process has not received yet, each with the number of its *exchange*. An
/// exchange is one question and its answer.
type Replies = Rc<RefCell<Vec<(u64, Reply)>>>;

impl Card {
    /// Creates the card, and the task for its host.
    pub(crate) fn new(name: String) -> (Self, impl Future<Output = turmoil::Result>) {
        let (orders, inbox) = mpsc::unbounded_channel();
        let replies = Replies::default();
        let work = work(inbox, Rc::clone(&replies));
        (Self { name, orders, replies }, work)
    }
}

async fn work(mut orders: mpsc::UnboundedReceiver<Order>, replies: Replies) -> turmoil::Result {
    let mut open: BTreeMap<u64, AbortHandle> = BTreeMap::new();
    let idle = Idle::default();
    while let Some(order) = orders.recv().await {
        match order {
            Order::Ask { exchange, host, text } => {
                let (replies, idle) = (Rc::clone(&replies), Rc::clone(&idle));
                let task = tokio::task::spawn_local(async move {
                    let reply = converse(&idle, host, text).await;
                    replies.borrow_mut().push((exchange, reply));
                });
                open.retain(|_, task| !task.is_finished());
                open.insert(exchange, task.abort_handle());
            }
            Order::Copy { host, text, after } => {
                let idle = Rc::clone(&idle);
                tokio::task::spawn_local(async move {
                    pass(after).await;
                    drop(converse(&idle, host, text).await);
                });
            }
            Order::HangUp { exchange } => {
                open.remove(&exchange).inspect(AbortHandle::abort);
            }
        }
    }
    Ok(())
}

/// The idle connections to each server. A connection is idle if no question on it awaits an answer.
type Idle = Rc<RefCell<BTreeMap<String, Vec<BufReader<TcpStream>>>>>;

/// Sends a question and returns the answer. Uses an idle connection if there is one. The question
/// may arrive long after the sender has hung up, because a message in transit cannot be recalled.
async fn converse(idle: &Idle, host: String, text: String) -> Reply {
    let open = idle.borrow_mut().get_mut(&host).and_then(Vec::pop);
    let mut stream = match open {
        Some(stream) => stream,
        None => {
            let stream = TcpStream::connect((host.as_str(), PORT)).await;
            BufReader::new(stream.map_err(|_| Broken::Unreachable)?)
        }
    };
    let interrupted = |_| Broken::Interrupted;
    stream.write_all(text.as_bytes()).await.map_err(interrupted)?;
    let mut answer = String::new();
    stream.read_line(&mut answer).await.map_err(interrupted)?;
    if !answer.ends_with('\n') {
        return Err(Broken::Interrupted);
    }
    idle.borrow_mut().entry(host).or_default().push(stream);
    Ok(answer)
}

/// An order from a process to its card.
pub(crate) enum Order {
    Ask { exchange: u64, host: String, text: String },
    // A question is sent a second time, and its answer is ignored.
    Copy { host: String, text: String, after: Duration },
    HangUp { exchange: u64 },
}

/// The result of an exchange.
pub(crate) type Reply = Result<String, Broken>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Broken {
    /// No connection could be made.
    Unreachable,
    /// There was no answer.
    Interrupted,
}

/// The process's side of its network card.
#[derive(Clone, Default)]
pub(crate) struct Tray(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next: u64,
    orders: Vec<Order>,
    waiting: BTreeMap<u64, oneshot::Sender<Reply>>,
}

impl Tray {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a line, and returns the answer. Hangs up if the future is dropped.
    pub(crate) async fn ask(&self, host: String, text: String) -> Reply {
        let (exchange, reply) = self.order(host, text);
        let _line = OpenLine { tray: self, exchange };
        reply.await.unwrap_or(Err(Broken::Interrupted))
    }

    fn order(&self, host: String, text: String) -> (u64, oneshot::Receiver<Reply>) {
        let (sender, reply) = oneshot::channel();
        let mut state = self.state();
        state.next += 1;
        let exchange = state.next;
        state.waiting.insert(exchange, sender);
        state.orders.push(Order::Ask { exchange, host, text });
        (exchange, reply)
    }

    pub(crate) fn orders(&self) -> Vec<Order> {
        core::mem::take(&mut self.state().orders)
    }

    pub(crate) fn deliver(&self, exchange: u64, reply: Reply) {
        let waiting = self.state().waiting.remove(&exchange);
        // The process may have hung up.
        drop(waiting.map(|waiting| waiting.send(reply)));
    }

    /// Discards the questions that a killed process has not sent, and returns orders to hang up its
    /// exchanges in progress. Without these orders, the restarted process could get answers to the
    /// old questions, because a restarted process numbers its exchanges from the start again.
    pub(crate) fn abandon(&self) -> Vec<Order> {
        let mut state = self.state();
        let open = core::mem::take(&mut state.waiting);
        let mut orders = core::mem::take(&mut state.orders);
        orders.retain(|order| matches!(order, Order::HangUp { .. }));
        orders.extend(open.into_keys().map(|exchange| Order::HangUp { exchange }));
        orders
    }
}

struct OpenLine<'a> {
    tray: &'a Tray,
    exchange: u64,
}

impl Drop for OpenLine<'_> {
    fn drop(&mut self) {
        let mut state = self.tray.state();
        // The entry is still there if no reply was delivered.
        if state.waiting.remove(&self.exchange).is_some() {
            state.orders.push(Order::HangUp { exchange: self.exchange });
        }
    }
}

pub(crate) const PORT: u16 = 1;

/// How long a master (a server that keeps locks) waits for the next question on a connection before
/// it closes the connection. This is also the longest time between two checks of a lock that has
/// waiters but no holder.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Either a question to a master, or a write to the storage that the locks protect. The questions
/// to a master are named after the methods of `LeaseStore`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Question {
    // `serial` rises with each attempt that a process sends to the master.
    Attempt {
        id: String,
        lock: String,
        ttl: Duration,
        floor: u64,
        time_left: Duration,
        serial: u64,
    },
    // The master answers when the lock is granted, or when the request is not in the queue.
    Wait {
        id: String,
        lock: String,
    },
    Renew {
        id: String,
        lock: String,
        ttl: Duration,
    },
    // Each question is a `Renew`. `None` stands for a renewal that the master fails to make.
    RenewMany(Vec<Option<Self>>),
    Release {
        id: String,
        lock: String,
    },
    PassOn {
        id: String,
        lock: String,
        ttl: Duration,
        latest: u64,
        successors: u32,
    },
    Raise {
        id: String,
        lock: String,
        fence: u64,
    },
    Inspect {
        lock: String,
    },
    Recall,
    Enroll {
        abstinence: Duration,
        top: u64,
        longest: Duration,
    },
    // This question goes to the storage, not to a master.
    Write {
        lock: String,
        fence: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
/// The answer to a question. Most answers are named like the results of the `LeaseStore` methods.
pub(crate) enum Answer {
    Granted { fence: u64 },
    Busy { held: Duration },
    Queued { held: Duration },
    VotedFor { id: String, held: Duration },
    HeldBack(Duration),
    Stranger,
    Retry,
    Yes,
    No,
    Memory { top: u64, longest: Duration, is_outdated: bool },
    In(Duration),
    Each(Vec<Option<Self>>),
    Kept { top: u64 },
    Released { was_held: bool, waiters: usize },
    Outdated,
}

impl Question {
    /// Formats the question for the history, with short names for ids.
    pub(crate) fn describe(&self, name: &dyn Fn(&str) -> String) -> String {
        match self {
            Self::Attempt { id, lock, ttl, floor, time_left, .. } => {
                let line = if time_left.is_zero() { "" } else { " or wait" };
                format!("{}: take {lock} for {ttl:?} from {floor}{line}", name(id))
            }
            Self::Wait { id, lock } => format!("{}: wait for {lock}", name(id)),
            Self::Renew { id, lock, ttl } => format!("{}: renew {lock} for {ttl:?}", name(id)),
            Self::RenewMany(renewals) => {
                let describe = |renewal: &Option<Self>| match renewal {
                    Some(renewal) => renewal.describe(name),
                    None => "fails".into(),
                };
                let renewals: Vec<_> = renewals.iter().map(describe).collect();
                format!("batch [{}]", renewals.join("; "))
            }
            Self::PassOn { id, lock, latest, successors, .. } => {
                format!("{}: pass {lock} on from {latest} to {successors}", name(id))
            }
            Self::Release { id, lock } => format!("{}: release {lock}", name(id)),
            Self::Raise { id, lock, fence } => format!("{}: raise {lock} to {fence}", name(id)),
            Self::Inspect { lock } => format!("inspect {lock}"),
            Self::Recall => "recall".into(),
            Self::Enroll { abstinence, top, longest } => {
                format!("enroll after {abstinence:?} with {top}, {longest:?}")
            }
            Self::Write { lock, fence } => format!("write {lock} with {fence}"),
        }
    }
}

/// Encodes a message.
pub(crate) fn line(message: &impl Serialize) -> String {
    let mut line = serde_json::to_string(message).expect("every message can be encoded");
    line.push('\n');
    line
}

/// Decodes a message, if it is complete.
pub(crate) fn parse<'a, T: Deserialize<'a>>(line: &'a str) -> Option<T> {
    serde_json::from_str(line.strip_suffix('\n')?).ok()
}
