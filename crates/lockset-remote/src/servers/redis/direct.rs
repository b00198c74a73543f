//! A second connection to a server, on which callers talk to the server themselves.
//!
//! The driver's thread reads the shared connection. So an exchange there costs two thread switches,
//! which is more than a round trip to a server on the same machine. A store that makes many
//! attempts and releases therefore opens a [`Pipe`], which then carries all its scripts. The pipe
//! has no channel: grants to waiters still arrive on the shared connection.
//!
//! No call overtakes another at a change of connections. A new pipe holds its calls back until the
//! shared connection has answered all earlier ones, and a pipe is closed only when it is idle.

use core::mem;
use core::pin::pin;
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{
    Cmd, ConnectionAddr, ConnectionInfo, FromRedisValue, Pipeline, RedisError, RedisFuture,
    RedisResult, Value,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::acquire::{Call, SendMode};
use super::batch::Format;
use super::config::Servers;
use super::connection::CONNECT_TIMEOUT;
use super::error::is_not_now;
use super::pipe::{Batching, Pipe, Wait};
use super::resp::{self, Garbage};
use super::step::Step;
use crate::mutex::Mutex;

/// A caller whose deadline is nearer than this does not block on the socket.
pub(super) const NEAREST_DEADLINE: Duration = Duration::from_millis(50);

/// How many steps in quick succession make a second connection worth its cost for the server.
const BUSY_AFTER: u32 = 32;

/// After a pause of this length, the connection is closed. The server or a router may close an idle
/// connection at any time, and after a pause, the saved microseconds do not matter.
const PAUSE: Duration = Duration::from_millis(500);

/// Opens and lends the second connection.
pub(super) struct Lender {
    server: ConnectionInfo,
    shared: Arc<SharedConnection>,
    state: Mutex<State>,
}

/// What the keeper of a pipe needs of the shared connection.
pub(super) struct SharedConnection {
    pub(super) client: MultiplexedConnection,
    pub(super) channel: Arc<str>,
    /// Gives the connection up, and tells its waiters.
    pub(super) close: Box<dyn Fn() + Send + Sync>,
}

struct State {
    pipe: Option<Arc<Pipe>>,
    /// Whether the task that keeps the connection runs.
    is_kept: bool,
    /// How many steps have come since the latest pause.
    steps: u32,
    /// When the latest step came.
    latest: Instant,
}

impl Lender {
    /// Returns `None` for a server that is not reached by plain TCP or a Unix socket, and on
    /// Windows, where a pipe has no way to block.
    pub(super) fn new(server: &ConnectionInfo, shared: SharedConnection) -> Option<Arc<Self>> {
        let is_plain = matches!(server.addr(), ConnectionAddr::Tcp(..) | ConnectionAddr::Unix(_));
        let state = State { pipe: None, is_kept: false, steps: 0, latest: Instant::now() };
        let lender =
            Self { server: server.clone(), shared: shared.into(), state: Mutex::new(state) };
        (is_plain && cfg!(unix)).then(|| Arc::new(lender))
    }

    /// Returns the connection if it is open. Opens it in the background if it is worth it.
    pub(super) fn lend(self: &Arc<Self>, step: Option<&Step<'_>>) -> Option<Lent> {
        let mut state = self.state.lock();
        // A cluster follows redirections by pipelines, and most of its locks cannot share a call.
        if let Some(step) = step.filter(|it| matches!(it.redis.config.servers, Servers::One(_))) {
            let now = Instant::now();
            let has_paused = now - mem::replace(&mut state.latest, now) > PAUSE;
            state.steps = if has_paused { 1 } else { state.steps.saturating_add(1) };
            if state.steps >= BUSY_AFTER && !mem::replace(&mut state.is_kept, true) {
                tokio::spawn(keep(Arc::downgrade(self), Format::new(step.redis)));
            }
        }
        let pipe = state.pipe.clone()?;
        Some(Lent { pipe, lender: Arc::clone(self), wait: Wait::Pending })
    }

    pub(super) fn has_pipe(&self) -> bool {
        self.state.lock().pipe.is_some()
    }

    /// Ends the use of the second connection if the steps have paused. Returns whether it did.
    fn retire(&self) -> bool {
        let mut state = self.state.lock();
        // The other reference is the keeper's. A third one belongs to a call.
        let is_unused = |pipe: &Arc<Pipe>| Arc::strong_count(pipe) == 2 && pipe.is_idle();
        let retires = state.latest.elapsed() > PAUSE && state.pipe.as_ref().is_none_or(is_unused);
        if retires {
            state.pipe = None;
            state.is_kept = false;
        }
        retires
    }
}

impl Drop for Lender {
    fn drop(&mut self) {
        let pipe = self.state.lock().pipe.take();
        if let Some(pipe) = pipe {
            pipe.close();
        }
    }
}

/// The connection, in the hands of one call.
pub(super) struct Lent {
    pipe: Arc<Pipe>,
    /// Keeps the pipe open, even if the store replaces the shared connection meanwhile.
    lender: Arc<Lender>,
    /// Only the first command may block, because the driver may send the later ones.
    wait: Wait,
}

impl Lent {
    /// Like [`Call::run`], but in a batch if possible.
    pub(super) async fn run<T: FromRedisValue>(
        mut self,
        call: &Call<'_>,
        mode: SendMode,
        progress: impl Fn(),
    ) -> RedisResult<T> {
        if mode == SendMode::Direct {
            self.wait = Wait::Blocking;
        } else if let Some(step) = call.step().filter(|step| step.fits_batch())
            && let Some(value) = self.pipe.step(step).await?
        {
            return Ok(T::from_redis_value(value.extract_error()?)?);
        }
        call.run(&mut self, mode, progress).await
    }
}

impl ConnectionLike for Lent {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(self.pipe.command(command, mem::replace(&mut self.wait, Wait::Pending)))
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        _: &'a Pipeline,
        _: usize,
        _: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        // Only calls that a cluster has redirected are pipelines, and a cluster lends nothing.
        Box::pin(async { Err(io::Error::from(ErrorKind::Unsupported).into()) })
    }

    fn get_db(&self) -> i64 {
        self.lender.server.redis_settings().db()
    }
}

/// Opens the connection, and keeps it until a pause. If the server refuses the connection, the next
/// try comes only after a pause.
async fn keep(lender: Weak<Lender>, format: Option<Format>) {
    let Some(opening) = lender.upgrade() else { return };
    let shared = Arc::clone(&opening.shared);
    let open = async {
        let pipe = Arc::new(Pipe::new(connect(&opening.server, &shared.channel).await?, format));
        probe(&pipe, &shared).await;
        RedisResult::Ok(pipe)
    };
    let pipe = timeout(CONNECT_TIMEOUT, open).await.ok().and_then(Result::ok).map(Kept);
    opening.state.lock().pipe = pipe.as_ref().map(|kept| Arc::clone(&kept.0));
    drop(opening);
    let is_over = || lender.upgrade().is_none_or(|lender| lender.retire());
    let Some(Kept(pipe)) = &pipe else {
        drop(shared);
        while !is_over() {
            sleep(PAUSE).await;
        }
        return;
    };
    let supervise = async {
        while !is_over() {
            check(&shared).await;
            pipe.open();
            sleep(PAUSE).await;
            probe(pipe, &shared).await;
        }
    };
    tokio::select! {
        biased;
        // Calls may still be on their way, so only a new shared connection may follow.
        () = pipe.keep() => (shared.close)(),
        () = supervise => {}
    }
}

/// Closes a pipe when its keeper ends, also if the keeper's runtime is shut down.
struct Kept(Arc<Pipe>);

impl Drop for Kept {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Finds out whether the server accepts batches, unless that is known.
async fn probe(pipe: &Pipe, shared: &SharedConnection) {
    let Some(format) = pipe.untried() else { return };
    let is_lasting = |error: &RedisError| error.code().is_some() && !is_not_now(error);
    match timeout(CONNECT_TIMEOUT, format.probe(&mut shared.client.clone())).await {
        Ok(Ok(())) => pipe.set_batching(Batching::On),
        Ok(Err(error)) if is_lasting(&error) => pipe.set_batching(Batching::Off),
        Ok(Err(_)) | Err(_) => {}
    }
}

/// Returns when the shared connection has answered all earlier calls. Closes it if it is silent:
/// waiters depend on that connection, and no other call shows whether it works.
async fn check(shared: &SharedConnection) {
    let mut client = shared.client.clone();
    let question = count_listeners(&shared.channel);
    let mut answer = pin!(question.exec_async(&mut client));
    let answer = match timeout(CONNECT_TIMEOUT, &mut answer).await {
        Ok(answer) => answer,
        Err(_) => {
            (shared.close)();
            answer.await
        }
    };
    if answer.is_err_and(|error| error.is_unrecoverable_error()) {
        (shared.close)();
    }
}

fn count_listeners(channel: &str) -> Cmd {
    let mut command = redis::cmd("PUBSUB");
    command.arg("NUMSUB").arg(channel);
    command
}

async fn connect(server: &ConnectionInfo, channel: &str) -> RedisResult<TcpStream> {
    let mut socket = match server.addr() {
        ConnectionAddr::Tcp(host, port) => {
            let socket = tokio::net::TcpStream::connect((host.as_str(), *port)).await?;
            socket.set_nodelay(true)?;
            socket
        }
        // A Unix socket is wrapped as a `TcpStream`, because only reads and writes follow.
        #[cfg(unix)]
        ConnectionAddr::Unix(path) => {
            let socket = tokio::net::UnixStream::connect(path).await?.into_std()?;
            tokio::net::TcpStream::from_std(std::os::fd::OwnedFd::from(socket).into())?
        }
        _ => return Err(io::Error::from(ErrorKind::Unsupported).into()),
    };
    let settings = server.redis_settings();
    let mut hello = redis::cmd("HELLO");
    hello.arg(3);
    if let Some(password) = settings.password() {
        hello.arg("AUTH").arg(settings.username().unwrap_or("default")).arg(password);
    }
    ask(&mut socket, &hello).await?;
    if settings.db() != 0 {
        ask(&mut socket, redis::cmd("SELECT").arg(settings.db())).await?;
    }
    // The host's name may lead to another server by now. Only the server of the shared connection
    // has a listener on that connection's channel.
    match ask(&mut socket, &count_listeners(channel)).await? {
        Value::Array(answer) if answer.last() == Some(&Value::Int(1)) => Ok(socket.into_std()?),
        _ => Err(io::Error::other("it is another server").into()),
    }
}

async fn ask(socket: &mut tokio::net::TcpStream, command: &Cmd) -> RedisResult<Value> {
    socket.write_all(&command.get_packed_command()).await?;
    let mut answer = Vec::new();
    loop {
        match resp::first(&answer) {
            Ok(Some((value, _))) => return value.extract_error(),
            Ok(None) if socket.read_buf(&mut answer).await? > 0 => {}
            Ok(None) | Err(Garbage) => return Err(io::Error::from(ErrorKind::InvalidData).into()),
        }
    }
}
