//! What outlives a [ballot](super::ballot): its request, and which nodes have not answered yet.

use std::sync::Arc;

use tokio::sync::{Notify, oneshot};

use super::node::Released;
use crate::mutex::Mutex;
use crate::request::Request;

/// The request of one try to win a majority. The bid also records whether the request has been
/// released, and which nodes have not answered yet.
pub(super) struct Bid {
    pub(super) request: Arc<Request>,
    state: Mutex<Progress>,
    /// Notified when the bid is over.
    ended: Notify,
}

impl Bid {
    pub(super) fn new(request: Request, nodes: usize) -> Self {
        let attempts = (0..nodes).map(|_| Attempted::Answered).collect();
        let state = Mutex::new(Progress { is_over: false, attempts });
        Self { request: Arc::new(request), state, ended: Notify::new() }
    }

    pub(super) fn ask(&self, node: usize) {
        self.state.lock().attempts[node] = Attempted::Asked;
    }

    /// Whether an attempt on `node` has not been answered.
    pub(super) fn awaits(&self, node: usize) -> bool {
        !matches!(self.state.lock().attempts[node], Attempted::Answered)
    }

    /// Records that the answer of `node` has arrived. If the bid is over, returns a channel. The
    /// caller then has to release what the node granted, and report the result on this channel.
    pub(super) fn answered(&self, node: usize) -> Option<oneshot::Sender<Released>> {
        let mut state = self.state.lock();
        match core::mem::replace(&mut state.attempts[node], Attempted::Answered) {
            Attempted::Late(told) => Some(told),
            // If the attempt was sent after the bid ended, its vote has to be released too, but no
            // task waits for the result.
            _ => state.is_over.then(|| oneshot::channel().0),
        }
    }

    /// Ends the bid. The caller then has to release the grants of all nodes that have answered. For
    /// each node that has not answered, returns a channel that will report the release on that
    /// node.
    pub(super) fn end(&self) -> Vec<Option<oneshot::Receiver<Released>>> {
        let mut state = self.state.lock();
        state.is_over = true;
        let late = |attempt: &mut Attempted| {
            if matches!(attempt, Attempted::Answered) {
                return None;
            }
            let (tell, told) = oneshot::channel();
            *attempt = Attempted::Late(tell);
            Some(told)
        };
        let late = state.attempts.iter_mut().map(late).collect();
        drop(state);
        self.ended.notify_waiters();
        late
    }

    pub(super) async fn over(&self) {
        // This future is created before the check, so that it cannot miss the end of the bid.
        let ended = self.ended.notified();
        if !self.state.lock().is_over {
            ended.await;
        }
    }
}

struct Progress {
    /// Whether the bid has been released: it failed, or the lock is no longer needed.
    is_over: bool,
    attempts: Vec<Attempted>,
}

/// The state of an attempt on one node.
enum Attempted {
    /// There is no unanswered attempt.
    Answered,
    /// An attempt is unanswered, and a task waits for the answer.
    Asked,
    /// As `Asked`, but the bid is over. The channel reports what the node has released.
    Late(oneshot::Sender<Released>),
}
