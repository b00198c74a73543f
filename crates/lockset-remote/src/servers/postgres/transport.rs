//! Makes connections, with or without TLS, and sends statements on them.

use std::future::{poll_fn, ready};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use lockset_api::Error;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::{JoinHandle, unconstrained};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{AsyncMessage, Client, Config, Connection, NoTls, Row, Socket};

use super::config::TlsSettings;
use super::error::{POOLED, failed, not_connected};
use crate::process::Closing;
use crate::servers::credentials::failed_login;
use crate::store::StoreError;

/// Makes all connections to a server.
#[derive(Clone)]
pub(super) enum Transport {
    Plain,
    #[cfg(feature = "postgres-tls")]
    Tls(tokio_postgres_rustls::MakeRustlsConnect, Fallback),
    /// TLS was requested, but cannot be used, for example because the system has no root
    /// certificates. Each attempt to connect fails with this reason.
    #[cfg(feature = "postgres-tls")]
    NoRoots(String),
}

/// What follows if a connection with `sslmode=prefer` fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fallback {
    None,
    /// A connection without TLS, as in `libpq`. This is for a URL that says nothing about TLS.
    Plain,
}

impl Transport {
    #[cfg(feature = "postgres-tls")]
    pub(super) fn new(tls: &TlsSettings, fallback: Fallback) -> Result<Self, Error> {
        use super::config::{Roots, TlsMode};

        if tls.mode == TlsMode::Disable {
            return Ok(Self::Plain);
        }
        tls.certificates.identity.as_ref().map(crate::servers::tls::identity).transpose()?;
        match (super::tls::connector(tls), &tls.roots) {
            (Ok(connector), _) => Ok(Self::Tls(connector, fallback)),
            (Err(error), Roots::Given) => Err(error),
            (Err(error), Roots::Unspecified | Roots::System) => {
                Ok(Self::NoRoots(format!("{error:?}")))
            }
        }
    }

    /// Returns a transport without TLS. A URL that needs TLS has been refused before this call.
    #[cfg(not(feature = "postgres-tls"))]
    pub(super) fn new(_: &TlsSettings, _: Fallback) -> Result<Self, Error> {
        Ok(Self::Plain)
    }

    pub(super) async fn connect(&self, config: &Config) -> Result<Link, StoreError> {
        let connected = match self {
            Self::Plain => connect_by(NoTls, config).await,
            #[cfg(feature = "postgres-tls")]
            Self::Tls(tls, fallback) => match connect_by(tls.clone(), config).await {
                Err(error) if *fallback == Fallback::Plain => {
                    Box::pin(fall_back(config, error)).await
                }
                connected => connected,
            },
            #[cfg(feature = "postgres-tls")]
            Self::NoRoots(why) => return Err(StoreError::refused(why.clone())),
        };
        connected.map_err(|error| failed_login(error, config.get_password(), not_connected))
    }
}

/// A connection. Dropping it closes the connection, even during a statement. An idle connection
/// says goodbye, if `client` is dropped before `wire`.
pub(super) struct Link {
    pub(super) client: Client,
    /// Drives the connection, and ends when the connection closes.
    pub(super) wire: Task,
    /// The payloads of the notifications. The channel closes with the connection.
    pub(super) notifications: UnboundedReceiver<String>,
}

/// A task that is aborted when this value is dropped. The process then waits for the task's end
/// before it exits, so that the task's connections can say goodbye.
pub(super) struct Task {
    handle: JoinHandle<()>,
    closing: Closing,
}

impl Task {
    pub(super) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        let closing = Closing::new();
        let until_end = closing.clone();
        let handle = tokio::spawn(async move {
            work.await;
            drop(until_end);
        });
        Self { handle, closing }
    }

    pub(super) async fn ended(&mut self) {
        drop((&mut self.handle).await);
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.closing.begin();
        self.handle.abort();
    }
}

/// The answer to a statement that has been sent.
pub(super) type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Sends a statement now, so that several statements take one round trip together.
///
/// The server answers in order, and an answer that is neither awaited nor dropped can hold up the
/// later ones. Dropping an answer does not undo its statement. Such statements need a transaction
/// around them: see `sessions/pipeline.rs`.
pub(super) fn send<'a, T: Send + 'a>(
    statement: impl Future<Output = T> + Send + 'a,
) -> Pending<'a, T> {
    let mut statement = Box::pin(statement);
    // The first poll sends the statement. The next poll replaces the waker.
    match statement.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Box::pin(ready(answer)),
        Poll::Pending => statement,
    }
}

/// Returns the only row of an answer. A statement that takes a lock returns no row if it runs in
/// the session of another request. Only a pooler can cause that.
pub(super) fn one(rows: Result<Vec<Row>, tokio_postgres::Error>) -> Result<Row, StoreError> {
    rows.map_err(failed)?.into_iter().next().ok_or_else(|| StoreError::refused(POOLED))
}

/// Asks for a number. Returns `None` if there is none, or if the server refuses to tell it: managed
/// servers lack some functions, or forbid them.
pub(super) async fn number(client: &Client, query: &str) -> Result<Option<i64>, StoreError> {
    match client.query_typed(query, &[]).await.map_err(failed) {
        Ok(rows) => Ok(rows.first().and_then(|row| row.try_get(0).ok())),
        Err(error) if error.is_refusal() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Connects without TLS, if TLS is only preferred and either side has refused it with `error`. A
/// server that offers this user TLS gets no password without it, even if the handshake has failed.
#[cfg(feature = "postgres-tls")]
async fn fall_back(
    config: &Config,
    error: tokio_postgres::Error,
) -> Result<Link, tokio_postgres::Error> {
    use tokio_postgres::config::SslMode;
    use tokio_postgres::error::SqlState;

    use super::error::{described, is_handshake};

    // A wrong password for LDAP or PAM has the same code as a refusal before the login.
    let is_before_login = error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
        && ["pg_hba.conf", "client certificate"].iter().any(|it| described(&error).contains(it));
    let is_refused = is_before_login || is_handshake(&error) && config.get_password().is_none();
    if !is_refused || config.get_ssl_mode() != SslMode::Prefer {
        return Err(error);
    }
    let plain = connect_by(NoTls, config.clone().ssl_mode(SslMode::Disable)).await;
    // If the server needs TLS, the first error says what to change.
    plain.map_err(|second| match second.code() {
        None | Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => error,
        Some(_) => second,
    })
}

async fn connect_by<T>(tls: T, config: &Config) -> Result<Link, tokio_postgres::Error>
where
    T: MakeTlsConnect<Socket, TlsConnect: Send, Stream: Send + 'static> + Send,
    <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
{
    let (client, connection) = config.connect(tls).await?;
    let mut wire = Wire(connection);
    let (notify, notifications) = unbounded_channel();
    let wire = Task::spawn(async move {
        while let Some(Ok(message)) = wire.message().await {
            if let AsyncMessage::Notification(notification) = message {
                drop(notify.send(notification.payload().to_owned()));
            }
        }
    });
    Ok(Link { client, wire, notifications })
}

/// The socket of a connection, and the state of its protocol.
struct Wire<S: TlsStream + Unpin>(Connection<Socket, S>);

impl<S: TlsStream + Unpin> Wire<S> {
    async fn message(&mut self) -> Option<Result<AsyncMessage, tokio_postgres::Error>> {
        poll_fn(|context| self.0.poll_message(context)).await
    }
}

impl<S: TlsStream + Unpin> Drop for Wire<S> {
    /// If the client is gone and no answer is due, one poll says goodbye. Without that, the server
    /// counts the session as abandoned, and with TLS logs an error.
    fn drop(&mut self) {
        let goodbye = pin!(unconstrained(self.message()));
        drop(goodbye.poll(&mut Context::from_waker(Waker::noop())));
    }
}
