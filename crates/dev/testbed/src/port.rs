//! Finds free loopback ports for servers and proxies.
//!
//! A process uses no port twice. The clients of a finished test may try to release their locks for
//! minutes, and must not reach the server or proxy of a later test.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use crate::Error;

/// How many times to try to start a server. If another program takes one of the server's ports
/// first, the next try uses other ports.
const ATTEMPTS: u32 = 5;

/// The ports for servers and proxies. The system chooses ports for connections only from 32768 on.
/// So no connection takes the port of a server while that server is down for a restart.
const PORTS: Range<u16> = 10_000..20_000;

/// A process reserves this many of [`PORTS`] at once.
const BLOCK: u16 = 50;

/// A loopback port that refuses connections while this value lives. No server can bind the port
/// meanwhile.
///
/// The port is the client's end of an open connection. So it is in use, but nothing listens on it.
#[derive(Debug)]
pub struct ClosedPort {
    client: TcpStream,
    _listener: TcpListener,
}

impl ClosedPort {
    /// Reserves a port.
    ///
    /// # Errors
    ///
    /// If the system has no free port.
    pub fn take() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        Ok(Self { client: TcpStream::connect(listener.local_addr()?)?, _listener: listener })
    }

    /// Returns the port's address.
    ///
    /// # Errors
    ///
    /// If the system does not report the address.
    pub fn addr(&self) -> io::Result<SocketAddr> {
        self.client.local_addr()
    }
}

/// Starts a server on free loopback ports. If another program takes one of the ports first, tries
/// again with other ports.
///
/// Each port has a *companion*, whose number is higher by 10,000, and which is free as well. A node
/// of a Redis cluster needs its companion to talk to the other nodes.
pub(crate) fn on_free_ports<const N: usize, S>(
    mut start: impl FnMut([SocketAddr; N]) -> Result<S, Error>,
) -> Result<S, Error> {
    retried(|| {
        let mut addrs = [SocketAddr::from((Ipv4Addr::LOCALHOST, 0)); N];
        for addr in &mut addrs {
            addr.set_port(free_port()?);
        }
        start(addrs)
    })
}

/// Listens on a port that no other test gets while this process runs.
pub(crate) fn listen(ip: IpAddr) -> io::Result<TcpListener> {
    // If the system lacks the address, the search would use up all ports.
    drop(TcpListener::bind((ip, 0))?);
    next_port(|port| TcpListener::bind((ip, port)).ok())
}

/// Returns a free port that no other test gets while this process runs.
fn free_port() -> io::Result<u16> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    next_port(|port| (is_free(port) && is_free(port + 10_000)).then_some(port))
}

/// Offers ports that this process has not used yet to `take`, until it returns a value.
///
/// To reserve a block of TCP ports, a process binds the UDP port with the block's first number. The
/// system releases that port when the process ends.
fn next_port<T>(take: impl Fn(u16) -> Option<T>) -> io::Result<T> {
    static RESERVED: Mutex<(Range<u16>, Vec<UdpSocket>)> = Mutex::new((0..0, Vec::new()));
    let (unused, reservations) = &mut *RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let reserve = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
    loop {
        if let Some(taken) = unused.find_map(&take) {
            return Ok(taken);
        }
        let block = PORTS.step_by(BLOCK.into()).find_map(reserve);
        let (first, reservation) = block.ok_or(io::ErrorKind::AddrInUse)?;
        reservations.push(reservation);
        *unused = first..first + BLOCK;
    }
}

fn retried<S>(mut attempt: impl FnMut() -> Result<S, Error>) -> Result<S, Error> {
    let mut attempts = 1;
    loop {
        match attempt() {
            Err(Error::NotReady { log, .. })
                if attempts < ATTEMPTS && log.to_lowercase().contains("address already in use") =>
            {
                attempts += 1;
            }
            result => return result,
        }
    }
}
