//! Runs scripts through the user's connection manager, which opens and replaces its connection by
//! itself. It passes no pushes on to the store, so the store's waiters have no channel, and poll.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::aio::ConnectionManager;
use redis::{FromRedisValue, RedisError};
use tokio::sync::Mutex as AsyncMutex;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::net::Tries;
use crate::servers::redis::config::parameters::Options;
use crate::servers::redis::connection::role::{Role, on_master};
use crate::servers::redis::connection::{Answer, check_policy};
use crate::servers::redis::error::{failed, is_demoted, is_unknown_script, server_error};
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::script::WITHOUT_INFO;
use crate::store::StoreError;

/// The shortest time between two tries to get the manager away from a replica.
const LEAVING_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Managed {
    manager: ConnectionManager,
    options: Options,
    /// `None` until the server's eviction policy is accepted, and after the connection has broken.
    checked: Mutex<Option<Checked>>,
    /// When the store last closed the manager's connection. Locked while it does that, so that a
    /// concurrent call is repeated on the new connection, too.
    left: AsyncMutex<Option<Instant>>,
}

#[derive(Clone, Copy)]
struct Checked {
    may_call_info: bool,
}

impl Managed {
    pub(crate) fn new(manager: ConnectionManager, options: &Options) -> Self {
        let options = options.clone();
        Self { manager, options, checked: Mutex::default(), left: AsyncMutex::default() }
    }

    /// Runs a script. A manager may notice a broken connection only when a command fails, and does
    /// not repeat that command. So the script is then run once more, on the manager's new
    /// connection. The same happens if the server has become a replica, or if the manager has moved
    /// to another server right after it has loaded the script.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        &self,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let call = call(&Arc::default());
        let mut tries = Tries::default();
        match self.run_once(&call).await {
            Err(error) if server_error(&error).is_some_and(is_broken) => tries.failed(error),
            Err(error) if is_demoted(&error) => self.leave().await,
            Err(error) if server_error(&error).is_some_and(is_unknown_script) => {}
            answer => return answer,
        }
        *self.checked.lock() = None;
        match self.run_once(&call).await {
            Ok(answer) => Ok(Answer { repeated: tries.may_have_run(), ..answer }),
            Err(error) => Err(tries.error(error)),
        }
    }

    async fn run_once<T: FromRedisValue>(&self, call: &Call<'_>) -> Result<Answer<T>, StoreError> {
        let checked = self.check().await?;
        let asked = now();
        let mut manager = self.manager.clone();
        let exchange = async {
            let mut command = call.command();
            if !checked.may_call_info {
                command.to_mut().arg(WITHOUT_INFO);
            }
            match command.query_async(&mut manager).await {
                Err(error) if is_unknown_script(&error) => {
                    call.script.load(&mut manager, &command).await?.query_async(&mut manager).await
                }
                answer => answer,
            }
        };
        let value = match checked.may_call_info {
            true => exchange.await,
            false => on_master(self.manager.clone(), exchange).await,
        };
        let value = value.map_err(|error| failed(error, &self.options.keys))?;
        Ok(Answer { value, repeated: false, asked })
    }

    async fn check(&self) -> Result<Checked, StoreError> {
        if let Some(checked) = *self.checked.lock() {
            return Ok(checked);
        }
        let policy = check_policy(self.manager.clone(), &self.options);
        let ((), role) = tokio::try_join!(policy, Role::ask(self.manager.clone()))?;
        Ok(*self.checked.lock().insert(Checked { may_call_info: role.is_some() }))
    }

    /// Makes the manager open a new connection, which may lead to the new master. By itself, a
    /// manager stays with a server that has become a replica.
    async fn leave(&self) {
        let mut left = self.left.lock().await;
        if left.is_some_and(|left| now() < left + LEAVING_PAUSE) {
            return;
        }
        *left = Some(now());
        let mut manager = self.manager.clone();
        // The manager notices the end of its connection only when the next command fails.
        for command in ["QUIT", "PING"] {
            drop(redis::cmd(command).exec_async(&mut manager).await);
        }
    }
}

/// Whether the manager opens a new connection after this error. After a timeout, it keeps the old
/// one, and the server would run a repeated script right after the first.
fn is_broken(error: &RedisError) -> bool {
    error.is_unrecoverable_error() || error.is_io_error() && !error.is_timeout()
}
