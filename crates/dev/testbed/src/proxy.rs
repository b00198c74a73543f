//! A TCP proxy between a client and its server. The proxy can cut or delay the connection.
//!
//! After a cut, a client does not know whether the server has received its request. To cover every
//! case, a test can cut a connection after a certain byte, and repeat an exchange with a later cut
//! each time: see [`Proxy::cut_once_after`].
//!
//! A proxy can also delay the data, so that round trips dominate the times that a benchmark
//! measures.
//!
//! One thread forwards all connections. With two threads for each connection, the proxy would take
//! processor time from the benchmarks that run through it.

mod link;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

use link::{Cut, Fate, Life, Link, Mishap};

/// A TCP proxy on a free loopback port. Its connections and its thread end when it is dropped.
///
/// # Examples
///
/// A client whose request arrived, but whose reply was lost:
///
/// ```no_run
/// use std::io::{Read, Write};
/// use std::net::TcpStream;
/// use testbed::{Direction, Proxy, Redis};
///
/// let redis = Redis::start()?;
/// let proxy = Proxy::start(redis.addr())?;
/// proxy.cut_after(0, Direction::Replies);
///
/// let mut client = TcpStream::connect(proxy.addr())?;
/// client.write_all(b"SET key value\r\n")?;
/// let mut reply = String::new();
/// client.read_to_string(&mut reply).ok();
/// assert_eq!(reply, "");
/// assert_eq!(proxy.traffic()[0].requests, 15);
/// # Ok::<(), testbed::Error>(())
/// ```
#[derive(Debug)]
pub struct Proxy {
    addr: SocketAddr,
    wire: Arc<Mutex<Wire>>,
    forwarder: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy that forwards every connection to `upstream`.
    ///
    /// # Errors
    ///
    /// If the system cannot provide a port, a timer or a thread.
    pub fn start(upstream: SocketAddr) -> io::Result<Self> {
        Self::with_delay(upstream, Duration::ZERO)
    }

    /// Like [`start`](Self::start), with a delay: everything arrives `one_way` after it was sent,
    /// in both directions and in order, however much is in transit.
    ///
    /// A round trip through the proxy takes twice `one_way` plus about 0.1 ms. Opening a connection
    /// is not delayed.
    ///
    /// # Errors
    ///
    /// If the system cannot provide a port, a timer or a thread.
    pub fn with_delay(upstream: SocketAddr, one_way: Duration) -> io::Result<Self> {
        Self::on(crate::port::listen(Ipv4Addr::LOCALHOST.into())?, upstream, one_way)
    }

    /// Like [`start`](Self::start), at the address `::1`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start), and if the system has no IPv6.
    pub fn start_on_ipv6(upstream: SocketAddr) -> io::Result<Self> {
        Self::on(crate::port::listen(Ipv6Addr::LOCALHOST.into())?, upstream, Duration::ZERO)
    }

    /// Like [`start`](Self::start), at a given address.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start), and if the address is in use.
    pub fn start_at(addr: SocketAddr, upstream: SocketAddr) -> io::Result<Self> {
        Self::on(TcpListener::bind(addr)?, upstream, Duration::ZERO)
    }

    fn on(listener: TcpListener, upstream: SocketAddr, one_way: Duration) -> io::Result<Self> {
        let addr = listener.local_addr()?;
        let wire = Arc::new(Mutex::new(Wire { delay: one_way, ..Wire::default() }));
        let forwarder = Forwarder::new(listener, upstream, Arc::clone(&wire))?;
        let forwarder = thread::Builder::new().name("proxy".into()).spawn(move || forwarder.run());
        Ok(Self { addr, wire, forwarder: Some(forwarder?) })
    }

    /// Changes the delay of everything that is sent from now on. The order within a connection is
    /// kept.
    pub fn delay(&self, one_way: Duration) {
        lock(&self.wire).delay = one_way;
    }

    /// Returns the address to which clients connect.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Closes all current connections. New ones work.
    ///
    /// A connection that the proxy has not accepted yet stays open. To be sure that a connection is
    /// closed, first let its client receive something from the server.
    pub fn cut(&self) {
        lock(&self.wire).cut_all();
    }

    /// Closes both ends of a connection right after its `bytes`-th byte in this direction. This
    /// applies to each connection that the proxy accepts between this call and the next
    /// [`Proxy::heal`].
    ///
    /// Nothing that is sent later arrives, in either direction. With 0 bytes, the first byte closes
    /// the connection and is not forwarded.
    pub fn cut_after(&self, bytes: u64, direction: Direction) {
        lock(&self.wire).cut = Some(Cut::after(bytes, direction));
    }

    /// Closes the connection that forwards the `bytes`-th byte in this direction, right after that
    /// byte. The bytes of all connections are counted together, from now on.
    ///
    /// Use this for clients that keep a connection open and should reconnect after the cut: new
    /// connections are not cut. With 0 bytes, the next byte closes its connection and is not
    /// forwarded. [`Proxy::heal`] cancels a cut that is still to come.
    pub fn cut_once_after(&self, bytes: u64, direction: Direction) {
        lock(&self.wire).once = Some(Cut::after(bytes, direction));
    }

    /// Whether the cut of [`cut_once_after`](Self::cut_once_after) is still to come.
    ///
    /// A test can repeat an exchange with a later cut each time. If this returns `true` after an
    /// exchange, the exchange ended before its cut, and the test is done.
    #[must_use]
    pub fn is_cut_pending(&self) -> bool {
        lock(&self.wire).once.is_some()
    }

    /// Holds back a message in this direction, and all that follows it on its connection, until
    /// [`let_go`](Self::let_go) is called. The message arrives even if its sender has closed the
    /// connection by then, as in TCP.
    ///
    /// A message is what the proxy reads at once. `skipped` messages of any connection pass first.
    pub fn hold_message(&self, skipped: u64, direction: Direction) {
        lock(&self.wire).mishap = Some(Mishap { skipped, direction, fate: Fate::Held });
    }

    /// Like [`hold_message`](Self::hold_message), but closes the connection in place of the message.
    pub fn lose_message(&self, skipped: u64, direction: Direction) {
        lock(&self.wire).mishap = Some(Mishap { skipped, direction, fate: Fate::Lost });
    }

    /// Forwards the message that was held back, and waits until the server has answered or closed
    /// the connection, for a second at most. Returns false if no message has been held back or lost.
    #[must_use]
    pub fn let_go(&self) -> bool {
        let mut wire = lock(&self.wire);
        let has_happened = wire.mishap.take().is_none();
        let held = wire.links.iter_mut().find_map(|(place, link)| link.let_go().then_some(*place));
        let Some(place) = held else { return has_happened };
        let replies = wire.traffic[place].replies;
        wire.forward(place);
        drop(wire);
        crate::wait::poll_for(Duration::from_secs(1), || {
            let wire = lock(&self.wire);
            !wire.links.contains_key(&place) || wire.traffic[place].replies > replies
        });
        true
    }

    /// Returns what each connection has forwarded so far, in the order in which the connections
    /// were made. Closed connections are included.
    ///
    /// Everything that a client has received is counted.
    #[must_use]
    pub fn traffic(&self) -> Vec<Traffic> {
        lock(&self.wire).traffic.clone()
    }

    /// Closes all current connections. Until [`Proxy::heal`] is called, the proxy also closes each
    /// new connection at once.
    pub fn sever(&self) {
        self.change(Mode::Severed);
    }

    /// Drops everything that is sent on the current connections, but leaves them open. A router
    /// that has forgotten a connection has the same effect. New connections work.
    pub fn silence(&self) {
        lock(&self.wire).silence_all();
    }

    /// Forwards new connections again, without cuts, and cancels a pending
    /// [`cut_once_after`](Self::cut_once_after).
    pub fn heal(&self) {
        let mut wire = lock(&self.wire);
        wire.mode = Mode::Whole;
        wire.cut = None;
        wire.once = None;
    }

    fn change(&self, mode: Mode) {
        let mut wire = lock(&self.wire);
        wire.mode = mode;
        wire.cut_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.change(Mode::Closing);
        // The forwarder waits for events, and a new connection wakes it. If connecting fails,
        // joining would block for ever, so the thread is left running.
        if TcpStream::connect(self.addr).is_ok()
            && let Some(forwarder) = self.forwarder.take()
        {
            let _ = forwarder.join();
        }
    }
}

/// A direction of a connection, named by what it carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "a connection has these two")]
pub enum Direction {
    /// From the client to the server.
    Requests,
    /// From the server to the client.
    Replies,
}

impl Direction {
    pub(crate) const BOTH: [Self; 2] = [Self::Requests, Self::Replies];
}

/// The traffic of a connection.
///
/// Bytes that were dropped, cut off, or are still delayed do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Bytes from the client to the server.
    pub requests: u64,
    /// Bytes from the server to the client.
    pub replies: u64,
    /// How many round trips the client has begun. A round trip begins when the client sends
    /// something for the first time, or for the first time after an answer.
    ///
    /// The count is exact only if the proxy has a delay. A client may write twice without waiting
    /// for an answer, and without a delay, the first answer may pass between the two writes. The
    /// second write then counts as another round trip.
    pub round_trips: u64,
}

impl Traffic {
    pub(crate) fn count(&mut self, direction: Direction, bytes: usize) {
        let counter = match direction {
            Direction::Requests => &mut self.requests,
            Direction::Replies => &mut self.replies,
        };
        *counter += bytes as u64;
    }
}

/// The connections of a proxy, and its settings.
#[derive(Debug, Default)]
struct Wire {
    mode: Mode,
    delay: Duration,
    /// The cut for each future connection.
    cut: Option<Cut>,
    /// The cut that happens once, on any connection.
    once: Option<Cut>,
    /// The message that is still to be held back or lost.
    mishap: Option<Mishap>,
    /// The open connections, by their index in `traffic`.
    links: BTreeMap<usize, Link>,
    /// The traffic of every connection so far, in the order of acceptance.
    traffic: Vec<Traffic>,
}

impl Wire {
    fn cut_all(&mut self) {
        for link in std::mem::take(&mut self.links).values() {
            link.close();
        }
    }

    fn silence_all(&mut self) {
        for link in self.links.values_mut() {
            link.is_silent = true;
        }
    }

    /// Reads what arrived on this connection, unless it was cut meanwhile, and forwards what is
    /// due.
    fn transfer(&mut self, place: usize) {
        let Some(link) = self.links.get_mut(&place) else { return };
        link.receive(self.delay, &mut self.mishap, &mut self.traffic[place]);
        self.forward(place);
    }

    fn forward(&mut self, place: usize) {
        let Some(link) = self.links.get_mut(&place) else { return };
        if link.forward(&mut self.once, &mut self.traffic[place]) == Life::Over {
            link.close();
            self.links.remove(&place);
        }
    }

    /// Forwards what is due on all connections. Returns the time at which the next data is due.
    fn forward_all(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let is_due = |link: &Link| link.due().is_some_and(|due| due <= now);
        let due: Vec<_> =
            self.links.iter().filter(|(_, link)| is_due(link)).map(|(place, _)| *place).collect();
        for place in due {
            self.forward(place);
        }
        self.links.values().filter_map(Link::due).min()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// New connections are forwarded.
    #[default]
    Whole,
    /// New connections are closed at once.
    Severed,
    /// The proxy is being dropped. The next connection ends the forwarder.
    Closing,
}

/// Marks an event of the listener. An event of a connection is marked with the connection's index
/// in `traffic`.
const LISTENER: u64 = u64::MAX;
/// Marks an event of the timer.
const TIMER: u64 = u64::MAX - 1;

/// How many events to take at once.
const EVENTS: usize = 64;

/// The state of the thread that forwards the connections.
#[derive(Debug)]
struct Forwarder {
    listener: TcpListener,
    upstream: SocketAddr,
    wire: Arc<Mutex<Wire>>,
    epoll: OwnedFd,
    /// Wakes the thread when the next delayed data is due. The timeout of `epoll` would be too
    /// coarse, because it counts milliseconds.
    timer: OwnedFd,
}

impl Forwarder {
    fn new(
        listener: TcpListener,
        upstream: SocketAddr,
        wire: Arc<Mutex<Wire>>,
    ) -> io::Result<Self> {
        // A client may disconnect before `accept`, which must not block then.
        listener.set_nonblocking(true)?;
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        epoll::add(&epoll, &listener, EventData::new_u64(LISTENER), EventFlags::IN)?;
        // Edge-triggered, so that each expiry is one event and the timer need not be read.
        let edge = EventFlags::IN | EventFlags::ET;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER), edge)?;
        Ok(Self { listener, upstream, wire, epoll, timer })
    }

    /// Forwards until the proxy is dropped.
    fn run(&self) {
        let mut events = Vec::with_capacity(EVENTS);
        loop {
            events.clear();
            match epoll::wait(&self.epoll, spare_capacity(&mut events), None) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(_) => return,
            }
            for event in &events {
                match event.data.u64() {
                    LISTENER if self.accept() == Mode::Closing => return,
                    LISTENER | TIMER => {}
                    place => lock(&self.wire).transfer(place as usize),
                }
            }
            let next = lock(&self.wire).forward_all();
            if let Some(due) = next {
                self.wake_at(due);
            }
        }
    }

    /// Accepts a connection, and returns the proxy's mode.
    fn accept(&self) -> Mode {
        let client = self.listener.accept();
        // Connect without holding the mutex, so that a slow server does not delay a cut.
        let mode = lock(&self.wire).mode;
        let server = match mode {
            Mode::Whole => TcpStream::connect(self.upstream),
            Mode::Severed | Mode::Closing => return mode,
        };
        let mut wire = lock(&self.wire);
        // If the server refuses, the client's connection is closed.
        if let (Mode::Whole, Ok((client, _)), Ok(server)) = (wire.mode, client, server) {
            let place = wire.traffic.len();
            if let Ok(link) = Link::new(client, server, wire.cut)
                && self.watch(&link, place).is_ok()
            {
                wire.traffic.push(Traffic::default());
                wire.links.insert(place, link);
            }
        }
        wire.mode
    }

    /// Registers both ends of a link, edge-triggered. Data that arrived before the registration
    /// causes an event, too.
    fn watch(&self, link: &Link, place: usize) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        for end in link.ends() {
            epoll::add(&self.epoll, end.as_fd(), EventData::new_u64(place as u64), flags)?;
        }
        Ok(())
    }

    fn wake_at(&self, due: Instant) {
        // A duration of zero would disable the timer.
        let wait = due.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        let once = Timespec { tv_sec: 0, tv_nsec: 0 };
        if let Ok(it_value) = Timespec::try_from(wait) {
            let new = Itimerspec { it_interval: once, it_value };
            // This fails only for an invalid descriptor or time.
            let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &new);
        }
    }
}

/// Locks the state, even if a panic has poisoned the mutex. The state is consistent after every
/// single step, so a panic cannot corrupt it.
fn lock(wire: &Mutex<Wire>) -> MutexGuard<'_, Wire> {
    wire.lock().unwrap_or_else(PoisonError::into_inner)
}
