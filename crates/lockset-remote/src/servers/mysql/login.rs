//! Logs in, and explains the login methods that the client cannot use.

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use mysql_async::{Conn, DriverError, Error, Opts, OptsBuilder};

use super::config::Config;
use super::error::not_connected;
use super::session::Session;
use super::tls;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::credentials::failed_login;
use crate::store::StoreError;

/// The first byte of a packet that asks for another method. The method's name follows.
const AUTH_SWITCH: u8 = 0xfe;

/// The error code for a refused login.
const DENIED: u16 = 1045;

/// The error code for a refused login whose method takes no password.
const DENIED_WITHOUT_PASSWORD: u16 = 1698;

/// The most bytes that the server's usual key of 2048 bits can encrypt.
const LONGEST_RSA_PASSWORD: usize = 213;

const USE_ANOTHER: &str =
    "give the user MySQL's method `caching_sha2_password`, or MariaDB's `ed25519`";

/// An expression that is true if the server has a login method with a random nonce.
pub(super) const HAS_RANDOM_NONCES: &str = "0 /*M! OR EXISTS (SELECT 1 FROM \
    information_schema.plugins WHERE plugin_name IN ('ed25519', 'parsec')) */";

/// The longest time for which a denial stands in for further logins.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// For how long a host that has offered no TLS is not asked for it again. Asking costs a connection
/// that ends before its login, and a server may block a machine after many of these in a row.
const PLAIN_FOR: Duration = Duration::from_secs(60);

/// What a store has learnt from its logins on one host. A server may block an account after a few
/// denials, so the store causes as few as it can.
#[derive(Default)]
pub(super) struct Logins(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// `None` until a login has succeeded.
    nonces: Option<Nonces>,
    denial: Option<Denial>,
    plain_until: Option<Instant>,
}

/// Whether the server has the method `ed25519` or `parsec`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nonces {
    MayBeRandom,
    Text,
}

struct Denial {
    password: Option<String>,
    at: Instant,
    error: StoreError,
}

impl Logins {
    /// Opens a session. `time_limit` is how long the caller waits for its exchange.
    ///
    /// If a password that has worked is denied, holders and waiters would try it again and again. So
    /// for a quarter of `time_limit`, they get the same error without a login. A changed password
    /// is tried at once.
    pub(super) async fn open(
        &self,
        opts: Opts,
        config: &Config,
        time_limit: Duration,
    ) -> Result<Session, StoreError> {
        let password = opts.pass().map(str::to_owned);
        let nonces = {
            let known = self.0.lock();
            if let Some(denial) = &known.denial
                && denial.password == password
                && now() < denial.at + LONGEST_PAUSE.min(time_limit / 4)
            {
                return Err(denial.error.copy());
            }
            known.nonces.unwrap_or(Nonces::MayBeRandom)
        };
        match self.open_as_offered(opts, nonces, config).await {
            Ok(session) => {
                let mut known = self.0.lock();
                known.nonces = Some(session.nonces);
                known.denial = None;
                Ok(session)
            }
            Err(error) => {
                let is_denied = is_denied(&error);
                let error = failed_login(error, password.as_ref(), |it| not_connected(it, config));
                let mut known = self.0.lock();
                if is_denied && known.nonces.is_some() {
                    known.denial = Some(Denial { password, at: now(), error: error.copy() });
                }
                Err(error)
            }
        }
    }

    /// Opens a session. Does without TLS only if the URL allows that and the server offers none, so
    /// not after a failed handshake.
    async fn open_as_offered(
        &self,
        mut opts: Opts,
        nonces: Nonces,
        config: &Config,
    ) -> Result<Session, Error> {
        loop {
            if self.0.lock().plain_until.is_some_and(|until| now() < until) {
                opts = OptsBuilder::from_opts(opts).ssl_opts(None).into();
            }
            match Session::open(opts.clone(), nonces, config.replicas).await {
                Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
                    if config.tls.is_optional() =>
                {
                    self.0.lock().plain_until = Some(now() + PLAIN_FOR);
                }
                opened => return opened,
            }
        }
    }
}

/// Connects and logs in.
///
/// mysql_common 0.37 drops a zero at the end of a nonce. The nonces of `ed25519` and `parsec` are
/// random bytes, so one right login in 256 fails. The client tells neither that from a wrong password
/// nor which method it has used. So the login is repeated once, unless the server is known to lack
/// these methods. mysql_common 0.38 keeps the zero, and will need no second login.
pub(super) async fn connect(opts: Opts, nonces: Nonces) -> Result<Conn, Error> {
    let has_password = opts.pass().is_some_and(|password| !password.is_empty());
    let may_repeat = has_password && nonces == Nonces::MayBeRandom;
    match connect_once(opts.clone()).await {
        Err(error) if may_repeat && may_be_due_to_nonce(&error) => connect_once(opts).await,
        connected => connected,
    }
}

/// If a login has failed because of its method, returns a refusal with the method and a remedy.
pub(super) fn explain(error: &Error) -> Option<StoreError> {
    Some(StoreError::refused(match error {
        Error::Driver(DriverError::UnknownAuthPlugin { name }) => unsupported(name),
        Error::Driver(DriverError::MysqlOldPasswordDisabled) => unsupported("mysql_old_password"),
        Error::Driver(DriverError::CleartextPluginDisabled) => {
            "the login method `mysql_clear_password` sends the password as it is; to allow that, \
             add ?enable_cleartext_plugin=true&ssl-mode=VERIFY_IDENTITY to the URL"
                .into()
        }
        // The client changes its method only once.
        Error::Driver(DriverError::UnexpectedPacket { payload }) => {
            let plugin = payload.strip_prefix(&[AUTH_SWITCH])?.split(|byte| *byte == 0).next()?;
            return Some(StoreError::rejected_login(format!(
                "one login method has failed, and the client cannot go on to the user's next one, \
                 `{}`; use the password of the first method",
                method(&String::from_utf8_lossy(plugin))
            )));
        }
        Error::Server(answer) if answer.code == DENIED_WITHOUT_PASSWORD => {
            return Some(StoreError::rejected_login(format!(
                "{error}; check the user's name; the login methods `unix_socket` and `auth_socket` \
                 need ?socket=PATH in the URL, and a process of the system's user with that name"
            )));
        }
        _ => return None,
    }))
}

/// Turns a panic of the client into an error.
///
/// The client panics at two kinds of password. Both are valid for other methods, and the server
/// names its method only during the login. So they cannot be refused in advance.
async fn connect_once(opts: Opts) -> Result<Conn, Error> {
    let why = match opts.pass().map_or(0, str::len) {
        0 => "the login method `parsec` needs a password in the URL",
        1..=LONGEST_RSA_PASSWORD => "the client cannot read the server's answer to its login",
        _ => "for such a long password, the login method `caching_sha2_password` needs TLS",
    };
    let mut connecting = pin!(tls::connect(opts));
    // After a panic, the future is only dropped.
    poll_fn(|context| {
        catch_unwind(AssertUnwindSafe(|| connecting.as_mut().poll(context)))
            .unwrap_or_else(|_| Poll::Ready(Err(Error::Other(why.into()))))
    })
    .await
}

/// With a short nonce, `parsec` panics. `ed25519` is denied, or the server goes on to the user's next
/// method.
fn may_be_due_to_nonce(error: &Error) -> bool {
    is_denied(error)
        || matches!(error, Error::Other(_) | Error::Driver(DriverError::UnexpectedPacket { .. }))
}

fn is_denied(error: &Error) -> bool {
    matches!(error, Error::Server(answer) if [DENIED, DENIED_WITHOUT_PASSWORD].contains(&answer.code))
}

/// For an unknown user, a server may ask for any method.
fn unsupported(plugin: &str) -> String {
    format!(
        "the server asks for the login method `{}`, which Lockset does not support; check the \
         user's name, or {USE_ANOTHER}",
        method(plugin)
    )
}

/// Returns the name that `CREATE USER` has for this plugin of the client.
fn method(plugin: &str) -> &str {
    match plugin {
        "auth_gssapi_client" => "gssapi",
        "client_ed25519" => "ed25519",
        "dialog" => "pam",
        _ => plugin,
    }
}
