//! A second connection to a server, on which a caller that blocks talks to the server itself.
//!
//! The driver's thread reads the shared connection. So an exchange there costs two thread switches,
//! which is more than a round trip to a server on the same machine. A store whose blocking callers
//! make many exchanges therefore opens this connection, and lends it to one caller at a time. It
//! has no channel: grants to waiters still arrive on the shared connection.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use redis::aio::ConnectionLike;
use redis::{
    Cmd, ConnectionAddr, ConnectionInfo, Pipeline, RedisFuture, RedisResult, Value,
    parse_redis_value,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::connection::CONNECT_TIMEOUT;
use crate::mutex::Mutex;

/// How long a caller blocks for an answer. After this time it waits without blocking, so that its
/// deadline and the limits of the exchange apply.
const BLOCKING: Duration = Duration::from_millis(10);

/// A caller whose deadline is nearer than this uses the shared connection. The system rounds
/// [`BLOCKING`] up to its clock's ticks.
pub(super) const NEAREST_DEADLINE: Duration = Duration::from_millis(50);

/// How many exchanges in quick succession make a second connection worth its cost for the server.
const BUSY_AFTER: u32 = 32;

/// After a pause of this length, the connection is closed. The server or a router may close an idle
/// connection at any time, and after a pause, the saved microseconds do not matter.
const PAUSE: Duration = Duration::from_millis(500);

/// The longest command that certainly fits into the buffer of an idle socket.
const LONGEST_COMMAND: usize = 4096;

/// The longest answer that is accepted. The scripts answer with a few numbers, or with an error.
const LONGEST_ANSWER: usize = 64 * 1024;

/// Opens and lends the second connection.
pub(super) struct Lender {
    server: ConnectionInfo,
    /// The channel of the shared connection.
    channel: Arc<str>,
    state: Mutex<State>,
}

struct State {
    /// `None` while the connection is lent, or is not open.
    idle: Option<TcpStream>,
    /// Whether the task that keeps the connection runs.
    is_kept: bool,
    /// Whether the connection was open, and has been closed.
    is_closed: bool,
    /// How many callers have come since the latest pause.
    callers: u32,
    /// When the latest caller came.
    latest: Instant,
    /// When a caller last used the shared connection.
    shared: Instant,
}

impl Lender {
    /// Returns `None` for a server that is not reached by plain TCP or a Unix socket.
    ///
    /// Also returns `None` on Windows, where a socket must be closed once a read has timed out.
    pub(super) fn new(server: &ConnectionInfo, channel: &Arc<str>) -> Option<Arc<Self>> {
        let is_plain = matches!(server.addr(), ConnectionAddr::Tcp(..) | ConnectionAddr::Unix(_));
        let (server, channel, now) = (server.clone(), Arc::clone(channel), Instant::now());
        let state = State {
            idle: None,
            is_kept: false,
            is_closed: false,
            callers: 0,
            latest: now,
            shared: now,
        };
        (is_plain && !cfg!(windows))
            .then(|| Arc::new(Self { server, channel, state: Mutex::new(state) }))
    }

    /// Returns the connection if it is open and idle. Opens it in the background if it is worth it.
    pub(super) fn lend(self: &Arc<Self>) -> Option<Lent> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if now - state.latest > PAUSE {
            (state.idle, state.is_closed, state.callers) = (None, state.is_kept, 0);
        }
        state.latest = now;
        state.callers = state.callers.saturating_add(1);
        if state.callers >= BUSY_AFTER && !state.is_kept {
            state.is_kept = true;
            tokio::spawn(keep(Arc::downgrade(self)));
        }
        // Waiters depend on the shared connection. Only an exchange there shows if it is silent.
        if state.idle.is_none() || now - state.shared > PAUSE {
            state.shared = now;
            return None;
        }
        Some(Lent { lender: Arc::clone(self), socket: state.idle.take(), may_block: true })
    }
}

/// Opens the connection, and closes it after a pause or a failure. If the server refuses the
/// connection, the next try comes only after a pause.
async fn keep(lender: Weak<Lender>) {
    let Some(opening) = lender.upgrade() else { return };
    let socket = timeout(CONNECT_TIMEOUT, connect(&opening.server, &opening.channel)).await;
    opening.state.lock().idle = socket.ok().and_then(Result::ok);
    drop(opening);
    loop {
        sleep(PAUSE).await;
        let Some(lender) = lender.upgrade() else { return };
        let mut state = lender.state.lock();
        if state.latest.elapsed() > PAUSE || state.is_closed {
            (state.idle, state.is_kept, state.is_closed, state.callers) = (None, false, false, 0);
            return;
        }
    }
}

/// The connection, in the hands of one caller. Dropping it gives the connection back, unless an
/// answer is outstanding.
pub(super) struct Lent {
    lender: Arc<Lender>,
    /// `None` during an exchange, and after one that failed or was given up.
    socket: Option<TcpStream>,
    /// Only the first command may block, because the driver may send the later ones.
    may_block: bool,
}

impl Lent {
    async fn exchange(&mut self, command: &[u8]) -> RedisResult<Value> {
        let socket = self.socket.take().ok_or(io::Error::from(ErrorKind::NotConnected))?;
        let (mut unsent, mut answer) = (command, Vec::new());
        if core::mem::take(&mut self.may_block) && command.len() <= LONGEST_COMMAND {
            unsent = &command[unless_late((&socket).write(command))?..];
            if unsent.is_empty() {
                let mut buffer = [0; 256];
                let length = unless_late((&socket).read(&mut buffer))?;
                if let Ok(value) = parse(&buffer[..length]) {
                    self.socket = Some(socket);
                    return Ok(value);
                }
                answer.extend(&buffer[..length]);
            }
        }
        let (socket, value) = Box::pin(finish(socket, unsent, answer)).await?;
        self.socket = Some(socket);
        Ok(value)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut state = self.lender.state.lock();
        state.idle = self.socket.take().filter(|_| state.is_kept);
        state.is_closed = state.is_kept && state.idle.is_none();
    }
}

impl ConnectionLike for Lent {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async move { self.exchange(&command.get_packed_command()).await })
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

/// Parses an answer. Most answers are one integer, for which the client's parser takes as long as
/// all the rest of the exchange.
fn parse(answer: &[u8]) -> RedisResult<Value> {
    let digits = answer.strip_prefix(b":").and_then(|rest| rest.strip_suffix(b"\r\n"));
    match digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()) {
        Some(integer) => Ok(Value::Int(integer)),
        None => parse_redis_value(answer),
    }
}

/// Counts a read or write that has timed out, or was interrupted, as one of no bytes.
fn unless_late(length: io::Result<usize>) -> io::Result<usize> {
    length.or_else(|error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => Ok(0),
        _ => Err(error),
    })
}

/// Sends the rest of a command, and reads the rest of its answer, without blocking the thread.
async fn finish(
    socket: TcpStream,
    unsent: &[u8],
    mut answer: Vec<u8>,
) -> RedisResult<(TcpStream, Value)> {
    socket.set_nonblocking(true)?;
    let mut socket = tokio::net::TcpStream::from_std(socket)?;
    socket.write_all(unsent).await?;
    let value = loop {
        match parse(&answer) {
            // The answer is incomplete.
            Err(error) if error.is_io_error() && answer.len() < LONGEST_ANSWER => {
                if socket.read_buf(&mut answer).await? == 0 {
                    return Err(error);
                }
            }
            value => break value?,
        }
    };
    let socket = socket.into_std()?;
    socket.set_nonblocking(false)?;
    Ok((socket, value))
}

async fn connect(server: &ConnectionInfo, channel: &str) -> RedisResult<TcpStream> {
    let mut socket = match server.addr() {
        ConnectionAddr::Tcp(host, port) => {
            let socket = tokio::net::TcpStream::connect((host.as_str(), *port)).await?;
            socket.set_nodelay(true)?;
            socket.into_std()?
        }
        // A Unix socket is wrapped as a `TcpStream`, because only reads, writes and timeouts follow.
        #[cfg(unix)]
        ConnectionAddr::Unix(path) => {
            let socket = tokio::net::UnixStream::connect(path).await?.into_std()?;
            std::os::fd::OwnedFd::from(socket).into()
        }
        _ => return Err(io::Error::from(ErrorKind::Unsupported).into()),
    };
    socket.set_read_timeout(Some(BLOCKING))?;
    socket.set_write_timeout(Some(BLOCKING))?;
    let settings = server.redis_settings();
    let mut hello = redis::cmd("HELLO");
    hello.arg(3);
    if let Some(password) = settings.password() {
        hello.arg("AUTH").arg(settings.username().unwrap_or("default")).arg(password);
    }
    let mut select = redis::cmd("SELECT");
    select.arg(settings.db());
    for command in [Some(hello), (settings.db() != 0).then_some(select)].iter().flatten() {
        let answer;
        (socket, answer) = finish(socket, &command.get_packed_command(), Vec::new()).await?;
        answer.extract_error()?;
    }
    // The host's name may lead to another server by now. Only the server of the shared connection
    // has a listener on that connection's channel.
    let listeners = redis::cmd("PUBSUB").arg("NUMSUB").arg(channel).get_packed_command();
    match finish(socket, &listeners, Vec::new()).await? {
        (socket, Value::Array(answer)) if answer.last() == Some(&Value::Int(1)) => Ok(socket),
        _ => Err(io::Error::other("it is another server").into()),
    }
}
