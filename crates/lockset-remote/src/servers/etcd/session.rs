//! Sessions, which etcd calls leases, and the keep-alives that prove how long a session lasts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;

use super::client::Duplex;
use super::connection::{Flag, Link};
use super::error::{SessionGone, after_write, failed, is_session_gone};
use super::messages::{Id, LeaseResponse, term};
use super::proxy::{MARGIN_SECS, Prompt, check_renewal};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::session_ttls::whole_seconds;
use crate::store::{Op, StoreError};

/// A lease of etcd. The lease and its keys exist as long as this process keeps the lease alive.
///
/// Only the leader answers a keep-alive, from its memory. A leader that was replaced without
/// noticing may answer as well (etcd before 3.4.31 and 3.5.13, issue 15247), but its answer means
/// nothing. So with each keep-alive, the client sends a read that a majority has to confirm. Both
/// answers contain the term of their leader (`raft_term`). If the keep-alive's term is at least as
/// high as the read's term, the current leader has answered. The holders then count the TTL from a
/// point in time before both requests were sent.
///
/// The server counts the TTL from a later point in time. If the leader that answered is still the
/// leader, it started the TTL anew when it answered. If that leader has been replaced since, the
/// new leader started the TTL anew when it took over.
pub(super) struct Session {
    /// The id of etcd's lease.
    pub(super) id: i64,
    /// The TTL that holders rely on. The server gets this TTL rounded up to whole seconds.
    pub(super) ttl: Duration,
    /// Set when the session has ended on the server, or was given up.
    pub(super) lost: Flag,
    state: Mutex<State>,
    /// Only one keep-alive is sent at a time. A caller that waits for this mutex can often use the
    /// answer that the previous caller received.
    sender: AsyncMutex<Sender>,
}

struct State {
    /// The latest keep-alive that was answered.
    kept: KeepAlive,
    /// A point in time before the session was created, or before its latest valid keep-alive was
    /// sent. The server started to count the TTL later than that.
    proven: Instant,
    /// The number of times that the session's unanswered attempts were cancelled (*recalled*), as
    /// far as this process knows: see `acquire.rs`.
    recalls: i64,
}

#[derive(Clone, Copy)]
struct KeepAlive {
    /// An instant before the server was asked. The server keeps the session for a TTL from then.
    asked: Instant,
    /// The Raft term of the leader that answered it.
    term: u64,
}

/// Sends a session's keep-alives: on a stream to a server, or by prompting etcd's gRPC proxy.
#[derive(Default)]
struct Sender {
    stream: Option<Stream>,
    prompt: Prompt,
}

impl Sender {
    /// Sends a keep-alive to a server, and returns the Raft term of the leader that has answered it.
    async fn send(&mut self, link: &Arc<Link>, id: i64) -> Result<u64, StoreError> {
        // Take the stream out until the answer has arrived, so that dropping this call drops the
        // stream, too. Otherwise, the next call would mistake the late answer for its own.
        if let Some(mut stream) = self.stream.take().filter(|open| Arc::ptr_eq(&open.link, link)) {
            match stream.keep_alive(id).await {
                Ok(term) => {
                    self.stream = Some(stream);
                    return Ok(term);
                }
                Err(error) if is_session_gone(&error) => return Err(error),
                // A stream keeps the login with which it was opened, and newer servers check that
                // login at each keep-alive. Any other cause also fails the new stream.
                Err(_) => {}
            }
        }
        let (stream, term) = Stream::open(link, id).await?;
        self.stream = Some(stream);
        Ok(term)
    }
}

/// A stream of keep-alives and their answers, in the same order.
struct Stream {
    link: Arc<Link>,
    duplex: Duplex<Id, LeaseResponse>,
}

impl Stream {
    /// Opens a stream. Also returns the Raft term of the leader that has answered the keep-alive
    /// that opens it.
    async fn open(link: &Arc<Link>, id: i64) -> Result<(Self, u64), StoreError> {
        let mut stream = Self { link: Arc::clone(link), duplex: link.client.keep_alive(id).await? };
        let term = stream.answer().await?;
        Ok((stream, term))
    }

    /// Sends a keep-alive, and returns the Raft term of the leader that has answered it.
    async fn keep_alive(&mut self, id: i64) -> Result<u64, StoreError> {
        self.duplex.requests.send(Id { id }).await.map_err(|_| Self::ended())?;
        self.answer().await
    }

    async fn answer(&mut self) -> Result<u64, StoreError> {
        let answer = self.duplex.answers.message().await.map_err(failed)?;
        let answer = answer.ok_or_else(Self::ended)?;
        if answer.ttl <= 0 {
            return Err(StoreError::refused(SessionGone));
        }
        Ok(term(answer.header))
    }

    fn ended() -> StoreError {
        StoreError::interrupted("etcd ended the keep-alives")
    }
}

impl Session {
    pub(super) async fn begin(link: Arc<Link>, ttl: Duration) -> Result<Self, StoreError> {
        let mut margin = 0;
        if link.client.is_proxy().await? {
            check_renewal(&link.client).await?;
            margin = MARGIN_SECS;
        }
        let asked = now();
        // etcd counts in whole seconds.
        let seconds = i64::try_from(whole_seconds(ttl) + margin).map_err(StoreError::refused)?;
        let granted = link.client.grant(seconds).await?;
        if granted.ttl < seconds {
            let why = format!("it refused a TTL of {seconds} s, and offered {} s", granted.ttl);
            return Err(StoreError::refused(why));
        }
        // The creation of the session counts as a valid keep-alive under any leader, because a
        // majority has confirmed the creation.
        let kept = KeepAlive { asked, term: u64::MAX };
        let state = Mutex::new(State { kept, proven: asked, recalls: 0 });
        let sender = AsyncMutex::default();
        Ok(Self { id: granted.id, ttl, lost: Flag::default(), state, sender })
    }

    /// Ends a session that was given up, which deletes all its keys.
    pub(super) async fn end(&self, link: &Link) -> Result<(), StoreError> {
        match link.client.revoke(self.id).await {
            Err(error) if !is_session_gone(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether new requests can use this session.
    pub(super) fn is_good(&self) -> bool {
        !self.lost.is_set() && self.proven() + self.ttl > now()
    }

    /// Gives the session up and returns true if its TTL is over, as far as this process knows.
    ///
    /// All its holders have lost their leases by then, and no later keep-alive is accepted. So the
    /// session can be ended on the server without harm.
    pub(super) fn give_up(&self) -> bool {
        let state = self.state.lock();
        let is_over = state.proven + self.ttl <= now();
        if is_over {
            // Set while the state is locked, so that no keep-alive is accepted in between.
            self.lost.set();
        }
        is_over
    }

    /// Marks the session as lost if `error` says that the session is gone. Returns whether the
    /// session is lost.
    pub(super) fn is_lost_after(&self, error: &StoreError) -> bool {
        if is_session_gone(error) {
            self.lost.set();
        }
        self.lost.is_set()
    }

    /// Returns an instant that is certainly before the server last started to count the TTL.
    pub(super) fn proven(&self) -> Instant {
        self.state.lock().proven
    }

    pub(super) fn recalls(&self) -> i64 {
        self.state.lock().recalls
    }

    pub(super) fn were_recalled(&self, recalls: i64) {
        self.state.lock().recalls = recalls;
    }

    /// Runs an exchange together with a keep-alive. `exchange` returns its value and the Raft term
    /// of the leader that answered the exchange. This function returns the value and an instant:
    /// the server keeps the session for at least its TTL from that instant on.
    pub(super) fn with_keep_alive<'a, T: Send + 'a>(
        &'a self,
        link: Arc<Link>,
        exchange: impl Future<Output = Result<(T, u64), StoreError>> + Send + 'a,
    ) -> Op<'a, (T, Instant)> {
        Box::pin(async move { self.run_with_keep_alive(&link, exchange).await })
    }

    async fn run_with_keep_alive<T>(
        &self,
        link: &Arc<Link>,
        exchange: impl Future<Output = Result<(T, u64), StoreError>>,
    ) -> Result<(T, Instant), StoreError> {
        let asked = now();
        // The exchange may write even if the keep-alive is refused, so wait for its answer.
        let keep_alive = async { Ok(self.keep_alive(link, asked).await) };
        let ((value, term), kept) = tokio::try_join!(exchange, keep_alive)?;
        let mut kept = kept.map_err(after_write)?;
        if kept.term < term {
            // The leader that answered the keep-alive has been replaced, perhaps before the
            // keep-alive was sent. This server knows the new leader by now, so ask again.
            kept = self.keep_alive(link, now()).await.map_err(after_write)?;
        }
        if kept.term < term {
            return Err(StoreError::interrupted("the leader was replaced meanwhile"));
        }
        let mut state = self.state.lock();
        if self.lost.is_set() {
            // The error is a refusal, because the connection is not at fault.
            return Err(StoreError::refused("the session was given up meanwhile"));
        }
        state.proven = state.proven.max(asked);
        Ok((value, asked))
    }

    /// Returns a keep-alive that was sent at `asked` or later, and sends one if needed.
    async fn keep_alive(&self, link: &Arc<Link>, asked: Instant) -> Result<KeepAlive, StoreError> {
        if let Some(kept) = self.keep_alive_since(asked) {
            return Ok(kept);
        }
        let mut sender = self.sender.lock().await;
        if let Some(kept) = self.keep_alive_since(asked) {
            return Ok(kept);
        }
        let kept = if link.client.is_proxy().await? {
            let (asked, term) = sender.prompt.keep(&link.client, self.id, self.ttl, asked).await?;
            KeepAlive { asked, term }
        } else {
            let sent = now();
            KeepAlive { asked: sent, term: sender.send(link, self.id).await? }
        };
        self.state.lock().kept = kept;
        Ok(kept)
    }

    fn keep_alive_since(&self, asked: Instant) -> Option<KeepAlive> {
        Some(self.state.lock().kept).filter(|kept| kept.asked >= asked)
    }
}
