//! Runs scripts through the user's connection manager, which opens and replaces its connection by
//! itself. It passes no pushes on to the store, so the store's waiters have no channel, and poll.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redis::aio::ConnectionManager;
use redis::{FromRedisValue, RedisError};

use super::acquire::{Call, Manner};
use super::connection::{Answer, check_policy};
use super::error::{failed, server_error};
use crate::clock::now;
use crate::servers::net::Tries;
use crate::store::StoreError;

/// # Notes about memory ordering
///
/// `is_checked` guards no other data, so all its accesses are relaxed.
pub(super) struct Managed {
    manager: ConnectionManager,
    allows_eviction: bool,
    /// Whether the server's eviction policy was accepted, and the connection has not broken since.
    is_checked: AtomicBool,
}

impl Managed {
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(super) fn new(manager: ConnectionManager, allows_eviction: bool) -> Self {
        Self { manager, allows_eviction, is_checked: AtomicBool::new(false) }
    }

    /// Runs a script. A manager may notice a broken connection only when a command fails, and does
    /// not repeat that command. So the script is then run once more, on the manager's new
    /// connection.
    pub(super) async fn run<'s, T: FromRedisValue>(
        &self,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let call = call(&Arc::default());
        let mut tries = Tries::default();
        match self.run_once(&call).await {
            Err(error) if server_error(&error).is_some_and(is_broken) => tries.failed(error),
            answer => return answer,
        }
        self.is_checked.store(false, Ordering::Relaxed);
        match self.run_once(&call).await {
            Ok(answer) => Ok(Answer { repeated: tries.may_have_run(), ..answer }),
            Err(error) => Err(tries.error(error)),
        }
    }

    async fn run_once<T: FromRedisValue>(&self, call: &Call<'_>) -> Result<Answer<T>, StoreError> {
        if !self.is_checked.load(Ordering::Relaxed) {
            check_policy(self.manager.clone(), self.allows_eviction).await?;
            self.is_checked.store(true, Ordering::Relaxed);
        }
        let asked = now();
        let mut manager = self.manager.clone();
        let value = call.run(&mut manager, Manner::Plain, || ()).await.map_err(failed)?;
        Ok(Answer { value, repeated: false, asked })
    }
}

/// Whether the manager opens a new connection after this error. After a timeout, it keeps the old
/// one, and the server would run a repeated script right after the first.
fn is_broken(error: &RedisError) -> bool {
    error.is_unrecoverable_error() || error.is_io_error() && !error.is_timeout()
}
