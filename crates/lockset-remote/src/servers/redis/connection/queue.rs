//! The queue in front of a connection, which sends scripts in their order and forms batches.
//!
//! One task, the *writer*, takes the calls that are waiting and sends them as one pipeline. On a busy
//! connection, it first lets the tasks that are ready add theirs. Neighbouring attempts and releases
//! become a [`Batch`].
//!
//! The writer repeats nothing. If the server refuses a batch or lacks a script, each caller repeats
//! its own call. So a call that was given up is not sent after the release that undoes it.

use core::task::{Context, Waker};
use std::io;
use std::sync::Arc;

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{Cmd, FromRedisValue, Pipeline, RedisError, RedisResult, Value};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet, unconstrained, yield_now};

use super::role::{Role, on_master};
use crate::mutex::Mutex;
use crate::servers::net::Silence;
use crate::servers::redis::error::{is_not_now, is_unknown_script};
use crate::servers::redis::protocol::batch::Batch;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::script::WITHOUT_INFO;
use crate::servers::redis::protocol::step::Step;

/// The most calls of a pipeline. Larger batches save little more, and the server could not work on
/// one batch while the client prepares the next.
const MOST_CALLS: usize = 32;

/// The most pipelines that await their answers. This bounds the work for a slow server of a quorum,
/// for which no request waits. The `redis` crate accepts 50 messages at once, and so in their order.
/// A pipeline needs up to two.
const MOST_PIPELINES: usize = 24;

/// How often a call loads its script. The server may lose it again at once, and a proxy may send the
/// call to another server than the script.
const MOST_LOADS: u32 = 3;

pub(super) struct Queue {
    calls: mpsc::UnboundedSender<(Message, Reply)>,
    wire: Arc<Wire>,
    writer: AbortHandle,
}

/// How a call is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendMode {
    Plain,
    /// The call follows the command `ASKING`, and goes to a cluster node that is importing the
    /// keys' hash slot. Without `ASKING`, the node would redirect the call.
    Asking,
}

impl Queue {
    /// Starts the writer. `role` is `None` if the user may not call `INFO`.
    pub(super) fn start(
        client: MultiplexedConnection,
        role: Option<Role>,
        silence: Arc<Silence>,
    ) -> Self {
        let batching = Mutex::new(Batching::Unloaded);
        let wire = Arc::new(Wire { client, may_call_info: role.is_some(), silence, batching });
        let (calls, waiting) = mpsc::unbounded_channel();
        let writer = tokio::spawn(Arc::clone(&wire).write(waiting)).abort_handle();
        Self { calls, wire, writer }
    }

    /// Runs a script. Loads it if the server does not know it, which takes two more round trips.
    pub(super) async fn run<T: FromRedisValue>(
        &self,
        call: &Call<'_>,
        mode: SendMode,
    ) -> RedisResult<T> {
        let alone = || Message::Command(call.command().into_owned().into(), mode);
        let step = call.step().filter(|step| mode == SendMode::Plain && step.fits_batch());
        let mut message = step.cloned().map_or_else(alone, Message::Step);
        let mut loads = 0;
        loop {
            let (reply, answer) = oneshot::channel();
            self.calls.send((message, reply)).map_err(|_| broken())?;
            message = match answer.await.map_err(|_| broken())? {
                Outcome::BatchRefused => alone(),
                Outcome::Answer(Err(error)) if is_unknown_script(&error) && loads < MOST_LOADS => {
                    loads += 1;
                    // Boxed, because it is rare and would enlarge the future of every call.
                    Message::Command(Box::pin(self.wire.load(call)).await?.into(), mode)
                }
                Outcome::Answer(value) => return Ok(T::from_redis_value(value?)?),
            };
        }
    }
}

impl Drop for Queue {
    /// Closes the connection, even if answers are outstanding.
    fn drop(&mut self) {
        self.writer.abort();
    }
}

enum Message {
    /// May become an entry of a batch.
    Step(Arc<Step>),
    Command(Box<Cmd>, SendMode),
}

enum Outcome {
    Answer(RedisResult<Value>),
    /// The server has not run the step.
    BatchRefused,
}

type Reply = oneshot::Sender<Outcome>;

/// Whether the server runs batches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Batching {
    /// The script has to be loaded first.
    Unloaded,
    On,
    /// The server has refused a batch for good. For example, the user may use only some keys.
    Off,
}

/// The connection, as the writer and its pipelines use it.
struct Wire {
    client: MultiplexedConnection,
    may_call_info: bool,
    silence: Arc<Silence>,
    batching: Mutex<Batching>,
}

impl Wire {
    async fn write(self: Arc<Self>, mut waiting: mpsc::UnboundedReceiver<(Message, Reply)>) {
        let mut under_way = JoinSet::new();
        let mut calls = Vec::new();
        let mut was_alone = true;
        while waiting.recv_many(&mut calls, MOST_CALLS).await > 0 {
            while under_way.try_join_next().is_some() {}
            if !was_alone || !under_way.is_empty() {
                gather(&mut waiting, &mut calls).await;
            }
            was_alone = calls.len() == 1;
            let outgoing = self.pack(&mut calls).await;
            let mut exchange = Box::pin(unconstrained(Arc::clone(&self).exchange(outgoing)));
            // The first poll sends the pipeline. A runtime may begin its tasks in any order.
            if exchange.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                under_way.spawn(exchange);
            }
            if under_way.len() == MOST_PIPELINES {
                under_way.join_next().await;
            }
        }
    }

    /// Turns calls into commands. Leaves out the calls that were given up.
    async fn pack(&self, calls: &mut Vec<(Message, Reply)>) -> Outgoing {
        calls.retain(|(_, reply)| !reply.is_closed());
        let mut calls = calls.drain(..).peekable();
        let mut outgoing = Outgoing::default();
        while let Some((message, reply)) = calls.next() {
            let mut batch = match message {
                Message::Step(step) => Batch::new(step),
                Message::Command(command, mode) => {
                    if mode == SendMode::Asking {
                        outgoing.add(redis::cmd("ASKING"), Vec::new());
                    }
                    outgoing.add(self.completed(*command), vec![reply]);
                    continue;
                }
            };
            let mut replies = vec![reply];
            let batching = *self.batching.lock();
            while batching != Batching::Off
                && let Some((Message::Step(step), reply)) = calls
                    .next_if(|(next, _)| matches!(next, Message::Step(step) if batch.accepts(step)))
            {
                batch.push(step);
                replies.push(reply);
            }
            let command = match batch.steps() {
                [alone] => alone.command(),
                _ if batching == Batching::On => batch.call().into_command(),
                _ => {
                    let call = batch.call();
                    *self.batching.lock() = Batching::On;
                    // If this fails, so does the batch.
                    self.load(&call).await.unwrap_or_else(|_| call.into_command())
                }
            };
            outgoing.add(self.completed(command), replies);
        }
        outgoing
    }

    /// Adds to the call of a script what only the connection knows.
    fn completed(&self, mut call: Cmd) -> Cmd {
        call.arg((!self.may_call_info).then_some(WITHOUT_INFO));
        call
    }

    /// Sends a pipeline, and hands out its answers.
    async fn exchange(self: Arc<Self>, Outgoing { commands, replies }: Outgoing) {
        if replies.is_empty() {
            return;
        }
        let mut client = self.client.clone();
        let answers = client.req_packed_commands(&commands, 0, replies.len());
        let answers = match self.may_call_info {
            true => answers.await,
            false => Box::pin(on_master(self.client.clone(), answers)).await,
        };
        self.silence.end();
        match answers {
            Ok(answers) => answers
                .into_iter()
                .zip(replies)
                .for_each(|(answer, replies)| self.deliver(answer, replies)),
            Err(error) => {
                for reply in replies.into_iter().flatten() {
                    drop(reply.send(Outcome::Answer(Err(error.clone()))));
                }
            }
        }
    }

    /// Gives the answer of one command to its callers.
    fn deliver(&self, answer: Value, replies: Vec<Reply>) {
        let values = match answer {
            alone if replies.len() <= 1 => vec![alone],
            Value::Array(values) if values.len() == replies.len() => values,
            // The script reports the errors of its entries in the array, so it has not begun.
            Value::ServerError(error) => {
                let error = RedisError::from(error);
                if is_unknown_script(&error) {
                    *self.batching.lock() = Batching::Unloaded;
                } else if !is_not_now(&error) && error.redirect_node().is_none() {
                    *self.batching.lock() = Batching::Off;
                }
                return replies
                    .into_iter()
                    .for_each(|reply| drop(reply.send(Outcome::BatchRefused)));
            }
            // The answer is nonsense. Without a reply, the callers take the connection for broken.
            _ => return,
        };
        for (reply, value) in replies.into_iter().zip(values) {
            drop(reply.send(Outcome::Answer(value.extract_error())));
        }
    }

    /// Loads the script of a call, and returns the command to send.
    async fn load(&self, call: &Call<'_>) -> RedisResult<Cmd> {
        let command = call.script.load(&mut self.client.clone(), &call.command()).await;
        self.silence.end();
        command
    }
}

/// A pipeline, and the callers of each of its commands. A command with several callers is a batch.
#[derive(Default)]
struct Outgoing {
    commands: Pipeline,
    replies: Vec<Vec<Reply>>,
}

impl Outgoing {
    fn add(&mut self, command: Cmd, replies: Vec<Reply>) {
        self.commands.add_command(command);
        self.replies.push(replies);
    }
}

/// Lets the other tasks run for as long as they add calls, until a pipeline is full.
async fn gather<T>(waiting: &mut mpsc::UnboundedReceiver<T>, calls: &mut Vec<T>) {
    while calls.len() < MOST_CALLS {
        yield_now().await;
        if waiting.is_empty() {
            return;
        }
        waiting.recv_many(calls, MOST_CALLS - calls.len()).await;
    }
}

fn broken() -> RedisError {
    io::Error::new(io::ErrorKind::BrokenPipe, "the connection broke").into()
}
