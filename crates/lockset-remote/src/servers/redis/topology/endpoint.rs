//! A single address. Behind a proxy or a name in the DNS, it may lead to another server after a
//! failover, while open connections stay with the old master.
//!
//! If the old master becomes a replica, it refuses the next script. But it may run on as a master.
//! Then its only sign of the failover is that the promoted replica has left. So while a master lacks
//! a replica that it had, the store checks where a new connection leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::FromRedisValue;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{sleep, timeout};

use super::FOLLOW;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::redis::connection::role::Role;
use crate::servers::redis::connection::{Answer, SendMode, Server};
use crate::servers::redis::protocol::call::Call;
use crate::store::{StoreError, Wake};

/// The shortest time between two checks.
const OFTEN: Duration = Duration::from_millis(50);

/// The time between two checks of a master that has no replicas, but may get some.
const RARELY: Duration = Duration::from_secs(60);

/// A replica that has been missing for this long was not promoted, or the address would have moved.
const FORGOTTEN: Duration = Duration::from_secs(10 * 60);

/// The time limit of each question of a check. Calls wait for the check, and go on if it fails.
const TIME_LIMIT: Duration = Duration::from_millis(500);

/// The most round trips that open a connection: one for TCP, two for TLS 1.2, and the login.
const OPENING: u32 = 4;

pub(crate) struct Endpoint {
    server: Server,
    known: Mutex<Known>,
    /// Held during a check, so that concurrent calls check only once.
    checking: AsyncMutex<()>,
}

impl Endpoint {
    pub(crate) fn new(server: Server) -> Self {
        Self { server, known: Mutex::default(), checking: AsyncMutex::default() }
    }

    /// Runs a script. If a check is due, it shares the script's round trip.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        &self,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        if !self.is_due(now()) {
            return self.server.run(SendMode::Plain, call).await;
        }
        // Boxed, so that it does not enlarge the future of every call.
        Box::pin(async {
            let moves = self.moves();
            let ((), answer) = tokio::join!(self.check(), self.server.run(SendMode::Plain, call));
            if self.moves() == moves {
                return answer;
            }
            match self.server.run(SendMode::Plain, call).await {
                Ok(answer) => Ok(Answer { repeated: true, ..answer }),
                Err(error) => Err(StoreError::interrupted(error)),
            }
        })
        .await
    }

    /// Waits for a waiter's `news`. Rejects a grant by a server to which the address no longer leads.
    pub(crate) async fn wait(
        &self,
        news: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        let moves = self.moves();
        let moved = async {
            while self.moves() == moves {
                sleep(FOLLOW).await;
                Box::pin(self.check()).await;
            }
        };
        let wake = tokio::select! {
            biased;
            wake = news => wake?,
            () = moved => return Ok(Wake::Retry),
        };
        if matches!(wake, Wake::Granted(_)) && self.is_due(now()) {
            Box::pin(self.check()).await;
        }
        Ok(if self.moves() == moves { wake } else { Wake::Retry })
    }

    fn moves(&self) -> u64 {
        self.known.lock().moves
    }

    fn is_due(&self, at: Instant) -> bool {
        // A new connection checks for itself. Without `INFO`, there is nothing to check.
        let Some(role) = self.server.role_at_connect() else { return false };
        let mut known = self.known.lock();
        if known.checked.is_none_or(|checked| checked < role.asked) {
            known.learn(role);
            known.checked = Some(role.asked);
        }
        known.checked.is_some_and(|checked| checked + known.interval() <= at)
    }

    /// Closes the connection if the address leads to another server, or its server is a replica.
    pub(crate) async fn check(&self) {
        // On a slow line, the next check is due as soon as one ends. A call that has waited for a
        // check must not make another one.
        let began = now();
        let _alone = self.checking.lock().await;
        if !self.is_due(began) {
            return;
        }
        let asked = now();
        let has_moved = self.has_moved().await;
        let mut known = self.known.lock();
        known.checked = Some(asked);
        known.moves += u64::from(has_moved);
        drop(known);
        if has_moved {
            self.server.close();
        }
    }

    async fn has_moved(&self) -> bool {
        let Ok(Some(role)) = timeout(TIME_LIMIT, self.server.role()).await else { return false };
        if !role.is_master {
            // The script's refusal tells the caller. Waiters have to be told, too.
            self.server.close();
            return false;
        }
        let lacks_replica = self.known.lock().learn(role);
        let limit = TIME_LIMIT + (now() - role.asked) * OPENING;
        lacks_replica && timeout(limit, self.server.is_elsewhere()).await.unwrap_or(false)
    }
}

#[derive(Default)]
struct Known {
    /// When the latest check began.
    checked: Option<Instant>,
    /// How many replicas the master should have.
    replicas: u32,
    /// Since when it has had fewer.
    lacking_since: Option<Instant>,
    /// How often the address was found to lead to another server.
    moves: u64,
}

impl Known {
    /// Returns whether the master lacks a replica.
    fn learn(&mut self, role: Role) -> bool {
        let is_forgotten = self.lacking_since.is_some_and(|since| since + FORGOTTEN < role.asked);
        if role.replicas >= self.replicas || is_forgotten {
            self.replicas = role.replicas;
            self.lacking_since = None;
        } else {
            self.lacking_since.get_or_insert(role.asked);
        }
        self.lacking_since.is_some()
    }

    /// Returns the time between two checks. While a replica is missing, each check opens a
    /// connection, so the time grows up to a second.
    fn interval(&self) -> Duration {
        match self.lacking_since {
            Some(since) => (now().saturating_duration_since(since) / 20).clamp(OFTEN, FOLLOW),
            None if self.replicas > 0 => OFTEN,
            None => RARELY,
        }
    }
}
