//! A connection that any thread can write and read, with many calls in flight.
//!
//! Calls reach the server in the order of their first polls. A call on an idle pipe is written at
//! once. Otherwise it is gathered with the calls of the other tasks that are ready, and all are
//! written together. Attempts and releases then form batches (`batch.rs`).
//!
//! The first call of each write is its *leader*. The leader makes the write, and sees to it that the
//! answers are read. The other calls only wait for their answers. While the server is near, a leader
//! polls the socket for a moment ([`Polling`]).
//!
//! | leader | between two polls | afterwards |
//! |---|---|---|
//! | a thread that blocks | spins | blocks on the socket, for at most [`BLOCKING`] |
//! | a task of the user | lets the other tasks run; if its call stays alone, only once | leaves the reading to the *keeper* |
//! | a task of the driver | does not poll | leaves the reading to the keeper |
//!
//! The keeper is a task of the driver. So a pipe uses neither the I/O nor the timers of a caller's
//! runtime, which may have none. And no call depends on a leader: if a leader is dropped, or a
//! [`TICK`] passes without an answer, the keeper writes and reads in its place.

use core::future::pending;
use core::mem;
use core::pin::pin;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use redis::{Cmd, RedisResult, ServerErrorKind, Value};
use tokio::io::Interest;
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::batch::{self, Batch, Format};
use super::polling::Polling;
use super::resp::{self, Garbage};
use super::step::Step;
use crate::mutex::Mutex;
use crate::process::is_driver;

/// How long a thread blocks for an answer. After this time it waits without blocking, so that its
/// deadline and the limits of the exchange apply.
const BLOCKING: Duration = Duration::from_millis(10);

/// How often the keeper checks that calls are answered. Each check wakes the driver's thread.
const TICK: Duration = Duration::from_millis(2);

/// How many calls are written at once after a leader has gathered for a whole tick. Its executor is
/// slow to come back to it, and a write for each call costs much less than such waits.
const HURRIED: u32 = 128;

/// The most bytes of one read. The answers to two batches fit.
const CHUNK: usize = 4096;

pub(super) struct Pipe {
    /// Does not block.
    socket: TcpStream,
    format: Option<Format>,
    state: Mutex<State>,
    /// Notified when the keeper has more to do.
    keeper: Notify,
    /// Whether the keeper runs on the driver's own thread, and not on a runtime of the user.
    is_kept_apart: bool,
}

/// How a caller waits for its answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Blocking,
    Pending,
}

/// Whether a pipe sends batches.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Batching {
    /// Not before a [probe](Format::probe) has succeeded.
    #[default]
    Untried,
    On,
    Off,
}

impl Pipe {
    /// Creates a pipe that writes nothing until it is [opened](Self::open). Called by the keeper.
    pub(super) fn new(socket: TcpStream, format: Option<Format>) -> Self {
        let state = Mutex::default();
        Self { socket, format, state, keeper: Notify::new(), is_kept_apart: is_driver() }
    }

    pub(super) fn open(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Held {
            state.phase = Phase::Open;
            self.flush(state);
        }
    }

    /// Fails all calls, including later ones.
    pub(super) fn close(&self) {
        self.break_off(self.state.lock());
    }

    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().is_idle()
    }

    /// Returns the format of the batches, if it has to be probed.
    pub(super) fn untried(&self) -> Option<&Format> {
        self.format.as_ref().filter(|_| self.state.lock().batching == Batching::Untried)
    }

    pub(super) fn set_batching(&self, batching: Batching) {
        self.state.lock().batching = batching;
    }

    /// Sends a command, and returns its answer.
    pub(super) async fn command(&self, command: &Cmd, wait: Wait) -> RedisResult<Value> {
        let (reply, answer) = oneshot::channel();
        let call = {
            let mut state = self.state.lock();
            let part = state.next_part(wait)?;
            self.end_batch(&mut state);
            command.write_packed_command(&mut state.output);
            state.sent.push_back(Sent::Alone(reply));
            self.admit(state, part)
        };
        let answer = self.wait(call, answer, wait).await?;
        answer.ok_or_else(|| broken().into())
    }

    /// Sends a step in a batch, and returns its answer. Returns `None` if the step has to be sent
    /// alone. The server has not run it then.
    pub(super) async fn step(&self, step: &Step<'_>) -> RedisResult<Option<Value>> {
        let (call, answer) = {
            let mut state = self.state.lock();
            let part = state.next_part(Wait::Pending)?;
            // A batch of one entry costs more than a single call, except in a quorum.
            let is_cheaper_alone = step.request.floor.is_none();
            if state.batching != Batching::On || is_cheaper_alone && part == Part::Writes {
                return Ok(None);
            }
            if !state.batch.accepts(step) {
                self.end_batch(&mut state);
            }
            state.alone = (state.members.is_empty() && is_cheaper_alone).then(|| step.command());
            state.batch.add(step);
            let (reply, answer) = oneshot::channel();
            state.members.push(reply);
            (self.admit(state, part), answer)
        };
        Ok(self.wait(call, answer, Wait::Pending).await?)
    }

    /// Writes, reads and watches in place of the leaders. Returns when the pipe has broken.
    pub(super) async fn keep(&self) {
        // Only while the keeper reads. Otherwise each answer would wake the driver for nothing.
        let mut registered = None;
        let mut tick = pin!(sleep(TICK));
        loop {
            let (reads, ticks) = match &*self.state.lock() {
                State { phase: Phase::Broken, .. } => return,
                state => (state.reader == Reader::Keeper, state.is_watched),
            };
            if !reads {
                registered = None;
            } else if registered.is_none() {
                // If this fails, the ticks read.
                registered = self.socket.try_clone().and_then(tokio::net::TcpStream::from_std).ok();
            }
            tokio::select! {
                biased;
                () = &mut tick, if ticks => {
                    self.check();
                    tick.set(sleep(TICK));
                }
                () = self.keeper.notified() => {}
                has_read = self.read_when_ready(registered.as_ref()) => {
                    registered = registered.filter(|_| has_read);
                }
            }
        }
    }

    /// Counts a call that has been queued, and writes if it is time.
    fn admit(&self, mut state: MutexGuard<'_, State>, part: Part) -> Queued {
        state.gathered += 1;
        state.calls += 1;
        state.hurried = state.hurried.saturating_sub(1);
        let number = state.calls;
        state.leaders += usize::from(part != Part::Follows);
        if !mem::replace(&mut state.is_watched, true) {
            // The first check may come at once.
            state.has_progress = true;
            self.keeper.notify_one();
        }
        if part == Part::Writes || state.gathered >= batch::MOST {
            self.flush(state);
        }
        Queued { part, number }
    }

    async fn wait(
        &self,
        call: Queued,
        mut answer: Answer,
        wait: Wait,
    ) -> io::Result<Option<Value>> {
        let Queued { part, number } = call;
        if part != Part::Follows {
            let _leader = Leader(self);
            let lead = async {
                if part == Part::Gathers {
                    self.gather(number).await;
                }
                match wait {
                    Wait::Blocking => self.block_for(number),
                    Wait::Pending if self.is_kept_apart => self.poll_for(number).await,
                    Wait::Pending => {}
                }
            };
            tokio::select! {
                biased;
                () = lead => {}
                // tokio gives no turn back to a task that blocks on this future.
                answer = &mut answer => return answer.map_err(|_| broken()),
            }
        }
        answer.await.map_err(|_| broken())
    }

    /// Lets the other tasks run for as long as they add calls, and then writes.
    async fn gather(&self, number: u64) {
        let mut seen = number;
        loop {
            yield_now().await;
            let state = self.state.lock();
            if state.written() >= number {
                return;
            }
            if mem::replace(&mut seen, state.calls) == state.calls {
                return self.flush(state);
            }
        }
    }

    /// Reads for all calls until this one is answered, unless another thread reads.
    fn block_for(&self, number: u64) {
        let mut state = self.state.lock();
        if state.reader != Reader::Leaders {
            return;
        }
        let polls_until = state.begin_polling();
        state.reader = Reader::Thread;
        let until = Instant::now() + BLOCKING;
        let mut is_readable = true;
        let mut polls = polls_until.is_some();
        // The count decides, because another thread may have read the answer and not sent it yet.
        while is_readable && state.phase == Phase::Open && state.answered < number {
            drop(state);
            polls = polls_until.is_some_and(|until| Instant::now() < until);
            is_readable = polls || block_until_readable(&self.socket, until);
            self.read(Reader::Thread);
            state = self.state.lock();
        }
        match polls_until {
            Some(_) if polls => state.polling.succeeded(),
            Some(_) => state.polling.missed(),
            None => {}
        }
        state.reader = Reader::Leaders;
    }

    /// Reads now and then until this call is answered, unless that is likely to take long.
    async fn poll_for(&self, number: u64) {
        // The driver reads as the keeper, and has no thread switch to save.
        if is_driver() {
            return;
        }
        let Some(until) = self.state.lock().begin_polling() else { return };
        let mut yields = true;
        loop {
            if yields {
                yield_now().await;
            }
            if is_driver() {
                return;
            }
            let now = Instant::now();
            self.read(Reader::Leaders);
            let mut state = self.state.lock();
            if state.answered >= number && now < until + TICK / 2 {
                return state.polling.succeeded();
            }
            if now >= until {
                return state.polling.missed();
            }
            // The other tasks have had their turn, and have made no call. On a runtime with several
            // threads, each further yield would wake one of them.
            yields = state.calls - state.answered > 1;
        }
    }

    /// Returns whether the socket was read. If not, its readiness has been lost.
    async fn read_when_ready(&self, registered: Option<&tokio::net::TcpStream>) -> bool {
        let Some(registered) = registered else { return pending().await };
        if registered.readable().await.is_err() {
            self.close();
        }
        let mut has_read = false;
        // `read` leaves the socket empty, and this error tells tokio so.
        drop(registered.try_io(Interest::READABLE, || {
            has_read = self.read(Reader::Keeper);
            Err::<(), _>(ErrorKind::WouldBlock.into())
        }));
        has_read
    }

    /// Takes over from the leaders if no answer has arrived since the previous check.
    fn check(&self) {
        let mut state = self.state.lock();
        let calls = state.calls;
        if mem::replace(&mut state.checked, calls) > state.written() {
            state.hurried = HURRIED;
        }
        if mem::take(&mut state.has_progress) {
            return;
        }
        state.is_watched = !state.is_idle();
        if state.is_watched {
            self.leave_to_keeper(&mut state);
            self.flush(state);
            self.read(Reader::Keeper);
        }
    }

    fn leave_to_keeper(&self, state: &mut State) {
        if state.reader == Reader::Leaders && !state.is_idle() {
            state.reader = Reader::Keeper;
            self.keeper.notify_one();
        }
    }

    fn end_batch(&self, state: &mut State) {
        let (Some(format), false) = (&self.format, state.members.is_empty()) else { return };
        let mut members = mem::take(&mut state.members);
        match state.alone.take() {
            Some(command) => {
                command.write_packed_command(&mut state.output);
                state.batch.clear();
                state.sent.extend(members.pop().map(Sent::Step));
            }
            None => {
                state.batch.finish(format, &mut state.output);
                state.sent.push_back(Sent::Batch(members));
            }
        }
    }

    /// Writes the calls that have been gathered.
    fn flush(&self, mut state: MutexGuard<'_, State>) {
        if state.gathered > 0 {
            state.is_crowded = mem::take(&mut state.gathered) > 1;
            self.end_batch(&mut state);
        }
        if self.write(&mut state).is_err() {
            self.break_off(state);
        }
    }

    /// Writes as much as the socket takes. The rest follows after the next read or check.
    fn write(&self, state: &mut State) -> io::Result<()> {
        if state.phase == Phase::Open && !state.output.is_empty() {
            let written = unless_blocked((&self.socket).write(&state.output))?;
            state.output.drain(..written.unwrap_or(0));
        }
        Ok(())
    }

    /// Reads what has arrived, and hands out the answers. Returns `false` instead if another thread
    /// blocks on the socket, because that thread would miss its answer.
    fn read(&self, reader: Reader) -> bool {
        let mut state = self.state.lock();
        if state.reader == Reader::Thread && reader != Reader::Thread {
            return false;
        }
        let mut answers = Vec::new();
        let received = self.receive(&mut state, &mut answers);
        if state.reader == Reader::Keeper && state.is_idle() {
            state.reader = Reader::Leaders;
        }
        // Wakers are foreign code, so they are called without the mutex.
        if received.is_ok() {
            drop(state)
        } else {
            self.break_off(state)
        }
        for (reply, value) in answers {
            drop(reply.send(value));
        }
        true
    }

    fn receive(&self, state: &mut State, answers: &mut Answers) -> io::Result<()> {
        let mut chunk = [0; CHUNK];
        let mut length = CHUNK;
        let mut result = Ok(());
        while length == CHUNK {
            length = match unless_blocked((&self.socket).read(&mut chunk)) {
                Ok(Some(length @ 1..)) => length,
                Ok(None) => 0,
                Ok(Some(0)) | Err(_) => {
                    result = Err(broken());
                    0
                }
            };
            state.input.extend(&chunk[..length]);
        }
        state.take_answers(answers).map_err(|Garbage| broken())?;
        result.and_then(|()| self.write(state))
    }

    fn break_off(&self, mut state: MutexGuard<'_, State>) {
        state.phase = Phase::Broken;
        state.answered = state.calls;
        let calls = (mem::take(&mut state.sent), mem::take(&mut state.members));
        // Dropping the calls wakes their callers, which needs the mutex to be unlocked.
        drop(state);
        drop(calls);
        self.keeper.notify_one();
    }
}

/// Counts as a leader until it is dropped.
struct Leader<'a>(&'a Pipe);

impl Drop for Leader<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.leaders -= 1;
        if state.leaders == 0 {
            self.0.leave_to_keeper(&mut state);
            self.0.flush(state);
        }
    }
}

/// The answer to a call. It is `None` for a step that the server has not run.
type Answer = oneshot::Receiver<Option<Value>>;
type Reply = oneshot::Sender<Option<Value>>;
type Answers = Vec<(Reply, Option<Value>)>;

#[derive(Default)]
struct State {
    phase: Phase,
    batching: Batching,
    /// The steps that are not in `output` yet, and their callers.
    batch: Batch,
    members: Vec<Reply>,
    /// The command that replaces `batch` while that has only one entry.
    alone: Option<Cmd>,
    /// What is still to be written.
    output: Vec<u8>,
    /// The commands that are in `output` or on their way, in their order.
    sent: VecDeque<Sent>,
    /// The beginning of the next answer.
    input: Vec<u8>,
    /// How many calls have come since the latest write.
    gathered: usize,
    /// How many calls have come at all, and how many of them are answered or have failed.
    calls: u64,
    answered: u64,
    /// Whether the latest write had several calls. If so, the next call is unlikely to stay alone.
    is_crowded: bool,
    /// How many leaders are still to write, or read themselves.
    leaders: usize,
    reader: Reader,
    polling: Polling,
    /// Whether the keeper checks at each tick.
    is_watched: bool,
    /// Whether an answer has arrived since the latest check.
    has_progress: bool,
    /// The value of `calls` at the latest check.
    checked: u64,
    /// How many calls are still to be written at once, because a leader has gathered for too long.
    hurried: u32,
}

impl State {
    fn is_idle(&self) -> bool {
        self.answered == self.calls
    }

    /// Returns how many calls are not being gathered any more.
    const fn written(&self) -> u64 {
        self.calls - self.gathered as u64
    }

    fn next_part(&self, wait: Wait) -> io::Result<Part> {
        match self.phase {
            Phase::Broken => Err(broken()),
            _ if wait == Wait::Blocking || self.hurried > 0 => Ok(Part::Writes),
            _ if self.is_idle() && !self.is_crowded => Ok(Part::Writes),
            _ if self.gathered == 0 => Ok(Part::Gathers),
            _ => Ok(Part::Follows),
        }
    }

    /// Returns until when a leader may poll, if it should.
    fn begin_polling(&mut self) -> Option<Instant> {
        let time = self.polling.begin(self.calls - self.answered)?;
        if self.reader == Reader::Keeper {
            self.reader = Reader::Leaders;
        }
        Some(Instant::now() + time)
    }

    fn take_answers(&mut self, answers: &mut Answers) -> Result<(), Garbage> {
        let mut taken = 0;
        while let Some((value, length)) = resp::first(&self.input[taken..])? {
            taken += length;
            let before = answers.len();
            match (self.sent.pop_front().ok_or(Garbage)?, value) {
                (Sent::Step(reply), Value::ServerError(error))
                    if error.kind() == Some(ServerErrorKind::NoScript) =>
                {
                    answers.push((reply, None));
                }
                (Sent::Alone(reply) | Sent::Step(reply), value) => {
                    answers.push((reply, Some(value)));
                }
                (Sent::Batch(members), Value::Array(values)) if values.len() == members.len() => {
                    answers.extend(members.into_iter().zip(values.into_iter().map(Some)));
                }
                // The script reports the errors of its entries in the array, so it has not begun.
                (Sent::Batch(members), Value::ServerError(_)) => {
                    self.batching = Batching::Untried;
                    answers.extend(members.into_iter().map(|reply| (reply, None)));
                }
                (batch, _) => {
                    // `break_off` drops it, once the mutex is unlocked.
                    self.sent.push_front(batch);
                    return Err(Garbage);
                }
            }
            self.answered += (answers.len() - before) as u64;
            self.has_progress = true;
        }
        self.input.drain(..taken);
        Ok(())
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// Earlier calls may still be on their way on another connection.
    #[default]
    Held,
    Open,
    Broken,
}

/// A command that awaits its answer.
enum Sent {
    Alone(Reply),
    /// A step for which no other came.
    Step(Reply),
    Batch(Vec<Reply>),
}

struct Queued {
    part: Part,
    /// The call's place among all calls, beginning with 1.
    number: u64,
}

/// What a call does for its write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// It leads, and writes at once.
    Writes,
    /// It leads, and first lets the other tasks add their calls.
    Gathers,
    Follows,
}

/// Who reads the socket.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Reader {
    /// The leaders that poll, if there are any.
    #[default]
    Leaders,
    /// A thread that blocks on the socket. No other thread may read.
    Thread,
    Keeper,
}

fn broken() -> io::Error {
    io::Error::new(ErrorKind::BrokenPipe, "the connection broke")
}

/// Returns `None` for a read or write that would block, or was interrupted.
fn unless_blocked(length: io::Result<usize>) -> io::Result<Option<usize>> {
    length.map(Some).or_else(|error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::Interrupted => Ok(None),
        _ => Err(error),
    })
}

/// Returns `false` if `until` has passed first, or the wait was interrupted.
#[cfg(unix)]
fn block_until_readable(socket: &TcpStream, until: Instant) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let left = until.checked_duration_since(Instant::now());
    let Some(left) = left.and_then(|left| Timespec::try_from(left).ok()) else { return false };
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&left)) == Ok(1)
}

#[cfg(not(unix))]
fn block_until_readable(_: &TcpStream, _: Instant) -> bool {
    false
}
