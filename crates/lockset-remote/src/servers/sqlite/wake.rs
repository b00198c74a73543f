//! Wakes a waiter's process, so that the process reads the database again. Also detects processes
//! that have ended.
//!
//! Each SQLite store listens on a datagram socket in Linux's abstract namespace, under a random
//! name. Such a socket has four advantages over a file that the waiters watch. The socket
//! disappears with its process, no matter how the process ends. Any user can send a datagram,
//! called a *signal* here, to the socket. A signal wakes only the socket's process. And
//! *connecting* to a socket whose process has ended is refused, which detects a dead holder or
//! waiter without sending anything. The socket can queue only a few signals. That is enough: if the
//! queue is full, the process is about to wake anyway.
//!
//! A signal carries no data, because the woken process reads the current state from the database.
//! So an unneeded signal costs one read, a missing signal delays a waiter by at most one [`POLL`],
//! and a forged signal does no harm.
//!
//! Each network namespace has an abstract namespace of its own, and a container may have its own
//! network namespace. A socket in another namespace cannot be reached, but its process may still
//! live.
//!
//! Only Linux has an abstract namespace. On Windows, `wake/windows.rs` uses a named event instead.
//! On other systems, no process can signal another.

use std::collections::HashMap;
use std::io;
#[cfg(unix)]
pub(super) use std::os::unix::net::UnixDatagram as Socket;
use std::sync::Arc;
use std::time::Duration;

#[cfg(windows)]
pub(super) use system::Socket;

/// How often a store that has waiters checks the database without a signal.
pub(super) const POLL: Duration = system::POLL;

/// The socket on which a store waits for work, from its own process and from others.
#[derive(Debug)]
pub(super) struct Listener {
    /// Keeps the address reachable until it is dropped.
    pub(super) socket: Arc<Socket>,
    /// The socket's address. The database stores it in the rows of this store's holders and
    /// waiters.
    pub(super) address: String,
    /// The socket's current timeout. `listen` sets it only when it changes, to save a system call.
    #[cfg(unix)]
    time_limit: Option<Duration>,
}

/// Wakes one listener.
#[derive(Debug)]
pub(super) struct Signal(Socket);

/// Whether a listener can be woken.
#[derive(Debug)]
pub(super) enum Reach {
    /// The listener can be woken with this signal.
    #[cfg_attr(target_vendor = "apple", allow(dead_code, reason = "see the module `system`"))]
    Signal(Signal),
    /// Its process has ended.
    #[cfg_attr(target_vendor = "apple", allow(dead_code, reason = "see the module `system`"))]
    Gone,
    /// Its process may live, but notices changes only by polling.
    Unknown,
}

impl Listener {
    /// Creates a listener, and the signal with which this process wakes it.
    pub(super) fn create() -> io::Result<(Self, Signal)> {
        let (socket, signal, address) = system::create()?;
        #[cfg(unix)]
        signal.set_nonblocking(true)?;
        let listener = Self {
            socket: Arc::new(socket),
            address,
            #[cfg(unix)]
            time_limit: None,
        };
        Ok((listener, Signal(signal)))
    }

    /// Sleeps until a signal arrives, for at most `time_limit`.
    #[cfg(unix)]
    pub(super) fn listen(&mut self, time_limit: Duration) {
        let time_limit = Some(time_limit);
        if self.time_limit != time_limit && self.socket.set_read_timeout(time_limit).is_ok() {
            self.time_limit = time_limit;
        }
        // Woken, timed out or interrupted: in each case the caller checks for work.
        let _ = self.socket.recv(&mut [0]);
    }

    #[cfg(windows)]
    pub(super) fn listen(&mut self, time_limit: Duration) {
        self.socket.wait(Some(time_limit));
    }
}

/// The processes that the current transaction has checked, and those that it has to wake. A
/// transaction checks each address only once.
#[derive(Debug, Default)]
pub(super) struct Signals {
    checked: HashMap<String, Checked>,
    /// The signal for the latest address. Only one is kept, because each is a file descriptor.
    latest: Option<(String, Signal)>,
}

#[derive(Debug)]
struct Checked {
    is_gone: bool,
    can_be_woken: bool,
    /// Whether a waiter at the address has been granted a lock.
    is_due: bool,
}

impl Signals {
    /// Prepares for a new transaction.
    pub(super) fn reset(&mut self) {
        self.checked = HashMap::new();
    }

    /// Whether the process at this address lives, or may live.
    pub(super) fn may_live(&mut self, address: &str) -> bool {
        if let Some(checked) = self.checked.get(address) {
            return !checked.is_gone;
        }
        let reach = reach(address, &mut self.latest);
        let is_gone = matches!(reach, Reach::Gone);
        let can_be_woken = matches!(reach, Reach::Signal(_));
        self.checked.insert(address.to_owned(), Checked { is_gone, can_be_woken, is_due: false });
        if let Reach::Signal(signal) = reach {
            self.latest = Some((address.to_owned(), signal));
        }
        !is_gone
    }

    /// Records a grant to a waiter at this address, which must have been checked.
    pub(super) fn add(&mut self, address: &str) {
        if let Some(checked) = self.checked.get_mut(address) {
            checked.is_due = true;
        }
    }

    /// Whether any waiter has been granted a lock.
    pub(super) fn has_any_due(&self) -> bool {
        self.checked.values().any(|checked| checked.is_due)
    }

    /// Whether a waiter at this address has been granted a lock, but gets no signal.
    pub(super) fn is_left_to_poll(&self, address: &str) -> bool {
        self.checked.get(address).is_some_and(|checked| checked.is_due && !checked.can_be_woken)
    }

    /// Wakes the processes of the waiters that were granted a lock. Call this after the commit.
    pub(super) fn send(&mut self) {
        for (address, _) in self.checked.iter().filter(|(_, it)| it.is_due && it.can_be_woken) {
            if let Some((_, signal)) = self.latest.as_ref().filter(|(latest, _)| latest == address)
            {
                if signal.try_send().is_ok() {
                    continue;
                }
                // The socket's buffer may be full of signals that stopped processes have not read.
                self.latest = None;
            }
            if let Reach::Signal(signal) = system::reach(address) {
                signal.send();
            }
        }
    }
}

/// Checks an address. On Linux, this uses the socket of the `latest` address again, because a new
/// socket would add a tenth to the time of a hand-over.
fn reach(address: &str, latest: &mut Option<(String, Signal)>) -> Reach {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some((previous, signal)) = latest.take() {
        return system::reach_after(&previous, signal, address);
    }
    *latest = None;
    system::reach(address)
}

impl Signal {
    pub(super) fn send(&self) {
        // An error does no harm: either the queue is full, and the listener is about to wake, or
        // the listener has gone.
        let _ = self.try_send();
    }

    fn try_send(&self) -> io::Result<()> {
        #[cfg(unix)]
        self.0.send(&[0])?;
        #[cfg(windows)]
        self.0.set();
        Ok(())
    }
}

/// The prefix of the sockets' names. A random number follows the prefix. Lockset 0.1.6 lets a lease
/// end with its process only if the address has this prefix.
const PREFIX: &str = "lockset-holder-";

/// The end of the sockets' names. Lockset 0.1.6 skips the waiters of a frozen process only if the
/// address has this end.
const CONFIRMS: &str = "-confirms";

fn random_name() -> io::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(format!("{PREFIX}{:032x}{CONFIRMS}", u128::from_ne_bytes(bytes)))
}

/// Sockets in the abstract namespace.
#[cfg(any(target_os = "linux", target_os = "android"))]
mod system {
    use std::fs;
    use std::io::{self, ErrorKind};
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    use std::time::Duration;

    use super::{Reach, Signal, random_name};

    /// The interval is long, because polling is rarely needed. It is needed only if a holder dies,
    /// if the releasing process is killed just before it sends the signal, or if the waiter is in
    /// another network namespace.
    pub(super) const POLL: Duration = Duration::from_millis(100);

    /// Returns the network namespace of this thread, as the kernel prints it, or an empty text if
    /// it is unknown. Other threads of the process may be in other namespaces.
    fn namespace() -> String {
        let link = fs::read_link("/proc/thread-self/ns/net").unwrap_or_default();
        link.to_string_lossy().into_owned()
    }

    /// Returns a socket to listen on, a second socket that signals the first, and the address of
    /// the first socket.
    pub(super) fn create() -> io::Result<(UnixDatagram, UnixDatagram, String)> {
        let name = random_name()?;
        let address = SocketAddr::from_abstract_name(&name)?;
        let socket = UnixDatagram::bind_addr(&address)?;
        let signal = UnixDatagram::unbound()?;
        signal.connect_addr(&address)?;
        Ok((socket, signal, format!("{}/{name}", namespace())))
    }

    pub(super) fn reach(address: &str) -> Reach {
        let Some((there, name)) = address.split_once('/') else { return Reach::Unknown };
        // If either namespace is unknown, the process may live.
        if there.is_empty() || there != namespace() {
            return Reach::Unknown;
        }
        match UnixDatagram::unbound() {
            Ok(socket) if socket.set_nonblocking(true).is_ok() => connect(socket, name),
            _ => Reach::Unknown,
        }
    }

    /// Like [`reach`], with the signal for the address `previous`. A socket stays in the namespace
    /// in which it was created, whichever thread uses it.
    pub(super) fn reach_after(previous: &str, Signal(socket): Signal, address: &str) -> Reach {
        match (previous.split_once('/'), address.split_once('/')) {
            (Some((here, _)), Some((there, name))) if here == there => connect(socket, name),
            _ => reach(address),
        }
    }

    fn connect(socket: UnixDatagram, name: &str) -> Reach {
        match SocketAddr::from_abstract_name(name).and_then(|it| socket.connect_addr(&it)) {
            Ok(()) => Reach::Signal(Signal(socket)),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Reach::Gone,
            Err(_) => Reach::Unknown,
        }
    }
}

#[cfg(windows)]
#[allow(unsafe_code, reason = "std has no events, and cannot inspect other processes")]
#[path = "wake/windows.rs"]
mod system;

/// Without an abstract namespace, signals work only within the process, and waiters in other
/// processes poll.
#[cfg(not(any(target_os = "linux", target_os = "android", windows)))]
mod system {
    use std::io;
    use std::os::unix::net::UnixDatagram;
    use std::time::Duration;

    use super::{Reach, random_name};

    /// The interval is short, because signals never come from other processes. Frequent polls do no
    /// harm, because a poll blocks no other process.
    pub(super) const POLL: Duration = Duration::from_millis(10);

    /// Returns a socket to listen on, a second socket that signals the first, and an address.
    pub(super) fn create() -> io::Result<(UnixDatagram, UnixDatagram, String)> {
        let (socket, signal) = UnixDatagram::pair()?;
        // No process can reach this address, but it distinguishes the stores in the database.
        Ok((socket, signal, format!("none/{}", random_name()?)))
    }

    /// The owner of an address cannot be checked.
    pub(super) fn reach(_: &str) -> Reach {
        Reach::Unknown
    }
}
