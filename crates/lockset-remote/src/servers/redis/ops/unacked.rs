//! Attempts that the server may still receive, although this process no longer waits for them.
//!
//! TCP delivers what was sent before a connection was closed. So an attempt may arrive after its
//! repetition or its release, and would then take the lock for a request that has ended.
//!
//! To prevent that, each copy of an attempt has a serial number. If a copy is unanswered, the
//! request's next call tells the server that all lower numbers are void. The server keeps that note
//! for [`LIFETIME`]. A request whose attempts are all answered leaves no note. Nor does a release
//! that follows its attempt on the same connection, as it often does on the slowest server of a
//! quorum.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::RequestId;
use crate::mutex::Mutex;
use crate::servers::redis::protocol::step::Serial;

/// How long a copy may be on its way. Linux stops sending the data of a closed connection after
/// about 100 s. `LINGER` in `keys.lua` is the same time.
const LIFETIME: Duration = Duration::from_secs(600);

/// The requests that have an unanswered attempt.
#[derive(Debug, Default)]
pub(crate) struct Unacked(Mutex<State>);

impl Unacked {
    /// Numbers a copy of an attempt that is about to be sent. `connection` is the channel of the
    /// copy's connection, if that identifies the connection.
    pub(crate) fn send(&self, id: RequestId, connection: Option<&Arc<str>>) -> Serial {
        let mut state = self.0.lock();
        // A request stays here if even its release fails. Removes such requests before the map grows.
        if state.unanswered.len() == state.unanswered.capacity() {
            state.unanswered.retain(|_, copies| copies.sent.elapsed() < LIFETIME);
            let room = state.unanswered.len();
            state.unanswered.reserve(room);
        }
        state.latest += 1;
        let voids_earlier = state.unanswered.contains_key(&id);
        let connection = connection.filter(|_| !voids_earlier).cloned();
        state.unanswered.insert(id, Copies { sent: Instant::now(), connection });
        Serial { number: state.latest, voids_earlier }
    }

    /// Returns a number that voids all copies so far, if a call on `connection` may overtake one.
    pub(crate) fn void(&self, id: RequestId, connection: Option<&Arc<str>>) -> Option<u64> {
        let state = self.0.lock();
        let copies = state.unanswered.get(&id)?;
        let is_in_order = connection.is_some() && connection == copies.connection.as_ref();
        (!is_in_order).then_some(state.latest + 1)
    }

    /// Records that no copy can take effect any more.
    pub(crate) fn settle(&self, id: RequestId) {
        self.0.lock().unanswered.remove(&id);
    }
}

#[derive(Debug, Default)]
struct State {
    /// The latest serial number.
    latest: u64,
    unanswered: HashMap<RequestId, Copies>,
}

/// The unanswered copies of a request's attempt.
#[derive(Debug)]
struct Copies {
    /// When the latest copy was sent.
    sent: Instant,
    /// The copy's connection, if there is only one copy and its connection is known.
    connection: Option<Arc<str>>,
}
