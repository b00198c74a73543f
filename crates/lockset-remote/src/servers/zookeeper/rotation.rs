//! Gives a session the current password and certificates.
//!
//! The client reconnects by itself, so a task has to give it the new ones.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;
use zookeeper_client::{Client, Connector, SessionState};

use super::connection::Transport;
use crate::mutex::Mutex;
use crate::servers::credentials::Password;

/// How often the files are read while a session has no connection.
const INTERVAL: Duration = Duration::from_millis(250);

/// The logins of one session.
///
/// The servers check no password. Nodes belong to a user and a password together, and a session can
/// have several such logins. So it adds a new password to the store's first one, and keeps its nodes.
#[derive(Clone)]
pub(super) struct Logins {
    user: String,
    password: Password,
    shown: Arc<Mutex<Vec<String>>>,
}

impl Logins {
    pub(super) fn new((user, password): (&str, &Password)) -> Self {
        let mut shown = vec![password.first(), password.current()];
        shown.dedup();
        let shown = Arc::new(Mutex::new(shown));
        Self { user: user.to_owned(), password: password.clone(), shown }
    }

    pub(super) fn add_to(&self, connector: Connector) -> Connector {
        let add = |to: Connector, password: &String| to.with_auth("digest", &self.text(password));
        self.shown.lock().iter().fold(connector, add)
    }

    /// Reads the password's file. The client's later requests have the login that it finds there.
    pub(super) fn refresh(&self, client: &Client) {
        let password = self.password.current();
        let mut shown = self.shown.lock();
        if !shown.contains(&password) {
            // The call queues the login, and the client repeats it on each later connection.
            drop(client.auth("digest", &self.text(&password)));
            shown.push(password);
        }
    }

    fn text(&self, password: &str) -> Vec<u8> {
        format!("{}:{password}", self.user).into_bytes()
    }
}

/// Follows the files until the session ends, or the returned value is dropped.
pub(super) fn follow(client: Client, transport: Transport, logins: Option<Logins>) -> JoinSet<()> {
    let mut states = client.state_watcher();
    let mut task = JoinSet::new();
    task.spawn(async move {
        while !client.state().is_terminated() {
            if client.state() == SessionState::Disconnected {
                drop(timeout(INTERVAL, states.changed()).await);
            } else {
                states.changed().await;
            }
            transport.refresh();
            if let Some(logins) = &logins {
                logins.refresh(&client);
            }
        }
    });
    task
}
