//! One connection through the proxy: its two sockets, the data in transit between them, and the
//! number of bytes after which the connection is cut.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use super::{Direction, Traffic};

#[derive(Debug)]
pub(crate) struct Link {
    client: TcpStream,
    server: TcpStream,
    lanes: [Lane; 2],
    cut: Option<Cut>,
    /// Whether everything that is sent on this connection is dropped.
    pub(crate) is_silent: bool,
    /// Whether the client has sent something since the last answer.
    is_asked: bool,
}

impl Link {
    pub(crate) fn new(client: TcpStream, server: TcpStream, cut: Option<Cut>) -> io::Result<Self> {
        for end in [&client, &server] {
            end.set_nodelay(true)?;
            end.set_nonblocking(true)?;
        }
        let lanes = Direction::BOTH.map(Lane::new);
        Ok(Self { client, server, lanes, cut, is_silent: false, is_asked: false })
    }

    pub(crate) fn ends(&self) -> [&TcpStream; 2] {
        [&self.client, &self.server]
    }

    /// Returns the time at which the next data is due, that is, at which its delay ends.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.lanes.iter().filter_map(Lane::due).min()
    }

    pub(crate) fn close(&self) {
        for end in self.ends() {
            // This fails if the connection has already ended, which is fine.
            let _ = end.shutdown(Shutdown::Both);
        }
    }

    /// Stops holding data back. Returns whether the link did that.
    pub(crate) fn let_go(&mut self) -> bool {
        self.lanes.iter_mut().any(|lane| std::mem::take(&mut lane.is_held))
    }

    /// Reads what both ends have sent.
    pub(crate) fn receive(
        &mut self,
        delay: Duration,
        mishap: &mut Option<Mishap>,
        traffic: &mut Traffic,
    ) {
        for lane in &mut self.lanes {
            let source = match lane.direction {
                Direction::Requests => &self.client,
                Direction::Replies => &self.server,
            };
            let received_any = lane.receive(source, delay);
            if received_any && let Some(fate) = Mishap::strikes(mishap, lane.direction) {
                match fate {
                    Fate::Held => lane.is_held = true,
                    Fate::Lost => self.cut = Some(Cut::after(0, lane.direction)),
                }
            }
            if received_any && lane.direction == Direction::Requests {
                traffic.round_trips += u64::from(!self.is_asked);
                self.is_asked = true;
            }
        }
    }

    /// Forwards the data that is due. Stops at a cut, the point at which the connection must be
    /// closed. That is either the link's own cut, or the cut `once`, which counts the bytes of all
    /// the proxy's connections together.
    pub(crate) fn forward(&mut self, once: &mut Option<Cut>, traffic: &mut Traffic) -> Life {
        let now = Instant::now();
        for lane in &mut self.lanes {
            if self.is_silent {
                lane.drop_data();
            }
            let direction = lane.direction;
            let sink = match direction {
                Direction::Requests => &self.server,
                Direction::Replies => &self.client,
            };
            loop {
                let cuts = [self.cut.as_mut(), once.as_mut()];
                let allowed = |bytes| {
                    cuts.iter().flatten().fold(bytes, |left, cut| cut.allows(direction, left))
                };
                let Sent::Bytes(sent) = lane.forward(sink, now, allowed) else { break };
                traffic.count(direction, sent);
                self.is_asked &= direction == Direction::Requests;
                let [own, any] = cuts.map(|cut| cut.is_some_and(|cut| cut.record(direction, sent)));
                if any {
                    *once = None;
                }
                if own || any {
                    return Life::Over;
                }
            }
        }
        if self.lanes.iter().all(Lane::is_over) { Life::Over } else { Life::Lives }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    Lives,
    /// Nothing more is forwarded in either direction, or the link was cut.
    Over,
}

/// Closes a connection once `left` more bytes have been forwarded in one direction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cut {
    direction: Direction,
    left: u64,
}

impl Cut {
    pub(crate) fn after(bytes: u64, direction: Direction) -> Self {
        Self { direction, left: bytes }
    }

    /// Returns how many of `bytes` may still be forwarded in this direction.
    fn allows(&self, direction: Direction, bytes: usize) -> usize {
        if direction != self.direction {
            return bytes;
        }
        usize::try_from(self.left).map_or(bytes, |left| left.min(bytes))
    }

    /// Records forwarded bytes. Returns whether the connection must be closed now.
    fn record(&mut self, direction: Direction, bytes: usize) -> bool {
        if direction == self.direction {
            self.left -= bytes as u64;
        }
        direction == self.direction && self.left == 0
    }
}

/// Something that happens to one message, after `skipped` others in its direction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mishap {
    pub(crate) skipped: u64,
    pub(crate) direction: Direction,
    pub(crate) fate: Fate,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Fate {
    Held,
    Lost,
}

impl Mishap {
    /// Counts a message. Returns its fate, if the mishap happens to this message.
    fn strikes(planned: &mut Option<Self>, direction: Direction) -> Option<Fate> {
        let mishap = planned.as_mut().filter(|mishap| mishap.direction == direction)?;
        if mishap.skipped > 0 {
            mishap.skipped -= 1;
            return None;
        }
        planned.take().map(|mishap| mishap.fate)
    }
}

/// How many bytes to read at once: more than a remote lock usually sends or receives in one
/// exchange.
const CHUNK: usize = 16 * 1024;

/// One direction of a connection.
///
/// A lane accepts everything from its source without back-pressure. If the receiver does not read,
/// the data fills this process's memory.
#[derive(Debug)]
struct Lane {
    direction: Direction,
    queue: VecDeque<(Instant, Parcel)>,
    state: State,
    /// Whether the receiver accepts no more data for now. The proxy tries again at the link's next
    /// event.
    is_blocked: bool,
    /// Whether the queue is held back until the test lets it go.
    is_held: bool,
}

impl Lane {
    fn new(direction: Direction) -> Self {
        Self {
            direction,
            queue: VecDeque::new(),
            state: State::Open,
            is_blocked: false,
            is_held: false,
        }
    }

    fn is_over(&self) -> bool {
        self.state == State::Over
    }

    /// Returns the time at which the next data is due, or `None` if no data is queued or the
    /// receiver accepts no more for now.
    fn due(&self) -> Option<Instant> {
        self.queue.front().filter(|_| !self.is_blocked && !self.is_held).map(|(due, _)| *due)
    }

    /// Reads everything that `source` has sent, to be forwarded after `delay`. Returns whether
    /// there was any data.
    fn receive(&mut self, mut source: &TcpStream, delay: Duration) -> bool {
        let mut chunk = [0; CHUNK];
        let mut received_any = false;
        while self.state == State::Open {
            let read = source.read(&mut chunk);
            let due = Instant::now() + delay;
            match read {
                Ok(bytes @ 1..) => {
                    let bytes = chunk[..bytes].iter().copied().collect();
                    self.queue.push_back((due, Parcel::Bytes(bytes)));
                    received_any = true;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => {
                    self.queue.push_back((due, Parcel::End));
                    self.state = State::Ending;
                }
            }
        }
        received_any
    }

    /// Drops the queued data, but keeps the notice that the source has closed its end.
    fn drop_data(&mut self) {
        self.queue.retain(|(_, parcel)| matches!(parcel, Parcel::End));
    }

    /// Forwards the next item to `sink` if the item is due by `now`. Sends only as many bytes as
    /// `allows` permits and the receiver accepts.
    fn forward(
        &mut self,
        mut sink: &TcpStream,
        now: Instant,
        allows: impl FnOnce(usize) -> usize,
    ) -> Sent {
        self.is_blocked = false;
        let Some((_, parcel)) =
            self.queue.front_mut().filter(|(due, _)| *due <= now && !self.is_held)
        else {
            return Sent::Nothing;
        };
        let Parcel::Bytes(bytes) = parcel else {
            let _ = sink.shutdown(Shutdown::Write);
            self.end();
            return Sent::Nothing;
        };
        let allowed = allows(bytes.len());
        let (front, _) = bytes.as_slices();
        match sink.write(&front[..allowed.min(front.len())]) {
            Ok(sent) => {
                bytes.drain(..sent);
                if bytes.is_empty() {
                    self.queue.pop_front();
                }
                Sent::Bytes(sent)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Sent::Bytes(0),
            Err(error) => self.refused(&error),
        }
    }

    fn refused(&mut self, error: &io::Error) -> Sent {
        self.is_blocked = error.kind() == ErrorKind::WouldBlock;
        if !self.is_blocked {
            // The receiver's connection broke. The other lane still forwards what the receiver sent
            // before that, and then tells the source that the connection has ended.
            self.end();
        }
        Sent::Nothing
    }

    fn end(&mut self) {
        self.queue.clear();
        self.state = State::Over;
    }
}

#[derive(Debug)]
enum Parcel {
    Bytes(VecDeque<u8>),
    /// The source has closed its end. This notice reaches the receiver with the same delay as data.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The source may send more.
    Open,
    /// The source has closed its end, and the receiver does not know yet.
    Ending,
    /// Nothing more is forwarded in this direction.
    Over,
}

/// The result of [`Lane::forward`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sent {
    /// No data: none is due, this direction has ended, or the receiver accepts nothing for now.
    Nothing,
    /// This many bytes were sent, and there may be more.
    Bytes(usize),
}
