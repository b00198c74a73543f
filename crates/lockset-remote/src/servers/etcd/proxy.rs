//! Keeps a session alive through etcd's gRPC proxy.
//!
//! The proxy does not forward keep-alives. While a stream asks for them, it sends its own: the first
//! within half a second, and then three in a TTL. It answers the stream with the server's next
//! answer, which may belong to a keep-alive from before the request. So that answer proves nothing.
//!
//! Instead, a short-lived stream *prompts* the proxy, and the store asks the server for the
//! session's remaining time. The proxy does forward that question.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::client::Client;
use super::error::SessionGone;
use super::messages::term;
use crate::clock::now;
use crate::store::StoreError;

/// The seconds that a session behind the proxy lasts longer than its holders rely on. The server
/// rounds the remaining time down, which costs one. With the other, a renewal rarely has to wait for
/// the proxy's next keep-alive.
pub(super) const MARGIN_SECS: u64 = 2;

/// How long a prompt waits for the proxy's keep-alive. If an earlier stream was still open for the
/// proxy, that keep-alive comes only after a third of the TTL, so a new prompt is faster.
const LONGEST_PROMPT: Duration = Duration::from_millis(700);

/// The pause after a prompt, in which the proxy notices the end of the stream.
const PAUSE: Duration = Duration::from_millis(50);

/// A remaining time of this many seconds or more means that the server does not count it, because
/// it no longer leads.
const UNCOUNTED_SECS: u64 = i64::MAX.cast_unsigned() / 1_000_000_000 - 1;

/// The prompt of one session, if one is running.
#[derive(Default)]
pub(super) struct Prompt(JoinSet<()>);

impl Prompt {
    /// Returns once a server has said that the session `id` lasts at least `ttl` from `needed` on.
    /// The result is the latest instant for which its answer shows that, which can serve other
    /// callers too, and the Raft term of that answer.
    pub(super) async fn keep(
        &mut self,
        client: &Client,
        id: i64,
        ttl: Duration,
        needed: Instant,
    ) -> Result<(Instant, u64), StoreError> {
        loop {
            self.0.try_join_next();
            if self.0.is_empty() {
                self.0.spawn(prompt(client.clone(), id));
            }
            let asked = now();
            let answer = client.time_to_live(id).await?;
            let left = u64::try_from(answer.ttl).map_err(|_| StoreError::refused(SessionGone))?;
            let since = asked.checked_sub(ttl.saturating_sub(Duration::from_secs(left)));
            if let Some(since) = since.filter(|since| left < UNCOUNTED_SECS && *since >= needed) {
                return Ok((since, term(answer.header)));
            }
            self.0.join_next().await;
        }
    }
}

/// Fails if the proxy cannot renew sessions. A holder would otherwise begin its work, and then lose
/// its lease.
///
/// The proxy's keep-alives have no login, and it does not report that they are refused. But a server
/// that wants a login for them also wants one for the question about a remaining time.
pub(super) async fn check_renewal(client: &Client) -> Result<(), StoreError> {
    let Some(as_the_proxy) = client.without_login() else { return Ok(()) };
    match as_the_proxy.time_to_live(0).await {
        Err(error) if error.is_of_login() => Err(StoreError::refused(
            "its gRPC proxy cannot renew a lease, because the servers want a login for each \
             keep-alive, and the proxy sends none; name the servers in the URL, or use `etcd gateway`",
        )),
        answer => answer.map(drop),
    }
}

/// The stream must end: as long as it is open, the proxy renews even the session of a paused process.
async fn prompt(client: Client, id: i64) {
    // The stream opens with its first answer.
    drop(timeout(LONGEST_PROMPT, client.keep_alive(id)).await);
    sleep(PAUSE).await;
}
