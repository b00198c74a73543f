//! Finds out why the client gets no connection.
//!
//! A server that is electing a leader, has no majority or has too many connections just closes the
//! connection. The client library then tries again, and reports no reason. But a caller should wait
//! for such a server, and should not wait for a wrong address.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::mutex::Mutex;

/// The time limit for a connection, and the least time that a server gets for an answer.
const STEP: Duration = Duration::from_millis(300);

/// How long a finding counts. That is as long as an attempt may take.
const VALID: Duration = Duration::from_secs(5);

/// Asks the servers for their state, on at most one thread and one connection at a time.
///
/// It uses a thread because a runtime of the caller need not have I/O enabled for ZooKeeper.
#[derive(Default)]
pub(super) struct Probe(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_running: bool,
    finding: Option<(Finding, Instant)>,
    /// Whether a server has let the latest probe time out.
    has_timed_out: bool,
    /// The addresses that have not answered, unless the URL has nothing else.
    unreached: Vec<SocketAddr>,
}

/// What a server does that is alive.
#[derive(Clone, Copy)]
pub(super) enum Finding {
    ClosesAtOnce,
    DoesNotServe,
    /// The server claims to serve, and answers without TLS.
    Serves,
}

impl Finding {
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::ClosesAtOnce => {
                "a server closes new connections at once: it may have too many connections from \
                 this address (maxClientCnxns, 60 by default), or a proxy has no server"
            }
            Self::DoesNotServe => {
                "a server is not serving requests: it is starting, is electing a leader, or has no \
                 majority"
            }
            Self::Serves => {
                "a server is running, but no session is confirmed in time: the ensemble may have \
                 lost its majority, or another of its servers hangs"
            }
        }
    }
}

impl Probe {
    /// Starts to ask `hosts` (`HOST:PORT,HOST:PORT`), unless a probe is running.
    ///
    /// The hosts share `time_left` equally. So a busy server may answer late, and a server that
    /// hangs leaves time to ask the others.
    pub(super) fn start(&self, hosts: &str, time_left: Duration) {
        let mut state = self.0.lock();
        if state.is_running {
            return;
        }
        state.unreached.clear();
        let shared = Arc::clone(&self.0);
        let count = hosts.split(',').count().try_into().unwrap_or(u32::MAX);
        let limit = STEP.max(time_left / count);
        let hosts = hosts.to_owned();
        let ask_all = move || {
            let mut has_timed_out = false;
            let mut addresses = hosts.split(',').flat_map(str::to_socket_addrs).flatten();
            let finding = addresses.find_map(|address| {
                let asked = ask(address, limit);
                has_timed_out |= asked.as_ref().is_err_and(|error| !is_end(error));
                if asked.as_ref().is_err_and(is_unreached) && address.to_string() != hosts {
                    shared.lock().unreached.push(address);
                }
                asked.ok()
            });
            let mut state = shared.lock();
            state.is_running = false;
            state.finding = finding.map(|finding| (finding, Instant::now()));
            state.has_timed_out = has_timed_out;
        };
        state.is_running =
            thread::Builder::new().name("lockset-probe".into()).spawn(ask_all).is_ok();
    }

    /// Returns what a recent probe has found, or `None` if it has found no living server.
    pub(super) fn finding(&self) -> Option<Finding> {
        let (finding, found) = self.0.lock().finding?;
        (found.elapsed() < VALID).then_some(finding)
    }

    /// Returns `why`, with the addresses that have not answered the latest probe.
    pub(super) fn explain(&self, why: &str) -> String {
        let unreached: Vec<_> = self.0.lock().unreached.iter().map(ToString::to_string).collect();
        if unreached.is_empty() {
            return why.to_owned();
        }
        format!("no answer from {}; {why}", unreached.join(", "))
    }

    /// Returns whether a server is silent. A server that refuses the connection is not.
    pub(super) fn has_met_silence(&self) -> bool {
        let state = self.0.lock();
        state.is_running || state.has_timed_out
    }
}

fn ask(address: SocketAddr, limit: Duration) -> io::Result<Finding> {
    let mut stream = match connect(address, limit) {
        Err(error) if is_reset(&error) => return Ok(Finding::ClosesAtOnce),
        connected => connected?,
    };
    let mut start = [0; 14];
    // Servers allow this command by default.
    let answer = stream.write_all(b"srvr").and_then(|()| stream.read_exact(&mut start));
    match (answer, &start) {
        // "This ZooKeeper instance is not currently serving requests"
        (Ok(()), b"This ZooKeeper") => Ok(Finding::DoesNotServe),
        (Ok(()), b"Zookeeper vers") => Ok(Finding::Serves),
        (Ok(()), _) => Err(ErrorKind::InvalidData.into()),
        (Err(error), _) if is_end(&error) => {
            drop(stream);
            // A port for TLS also closes the connection, but only after a request.
            let closes_unasked = match connect(address, limit) {
                Ok(mut stream) => stream.read_exact(&mut [0]).is_err_and(|error| is_end(&error)),
                Err(error) => is_reset(&error),
            };
            if closes_unasked { Ok(Finding::ClosesAtOnce) } else { Err(error) }
        }
        (Err(error), _) => Err(error),
    }
}

/// Returns a connection on which each read may take `limit`.
fn connect(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, STEP)?;
    stream.set_read_timeout(Some(limit)).map(|()| stream)
}

fn is_unreached(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    !is_end(error)
        || matches!(error.kind(), ConnectionRefused | HostUnreachable | NetworkUnreachable)
}

/// Whether a server has accepted the connection, and has already reset it.
fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

/// Whether the other side has refused or closed the connection, instead of being silent.
fn is_end(error: &io::Error) -> bool {
    !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    // The ZooKeeper client enables the feature `net` of rustix.
    use rustix::net::sockopt::set_socket_linger;

    use super::*;

    /// Only some of the resets arrive before `connect` has returned, so the test asks many times.
    #[test]
    fn reset_is_recognised_whenever_it_arrives() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for stream in listener.incoming() {
                set_socket_linger(stream.unwrap(), Some(Duration::ZERO)).unwrap();
            }
        });
        for round in 0..2000 {
            let finding = ask(address, Duration::from_secs(60));
            assert!(matches!(finding, Ok(Finding::ClosesAtOnce)), "round {round}");
        }
    }
}
