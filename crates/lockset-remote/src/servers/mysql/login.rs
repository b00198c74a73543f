//! Logs in, and explains the login methods that the client cannot use.

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use std::panic::{AssertUnwindSafe, catch_unwind};

use mysql_async::{Conn, DriverError, Error, Opts};

use super::tls;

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

/// Connects and logs in.
///
/// mysql_common 0.37 drops a zero at the end of a nonce. The nonces of `ed25519` and `parsec` are
/// random bytes, so one right login in 256 fails. The error does not tell that from a wrong password,
/// so the login is repeated. It is repeated only once, because a server may lock an account after a
/// few denials. mysql_common 0.38 keeps the zero, and will need no second login.
pub(super) async fn connect(opts: Opts) -> Result<Conn, Error> {
    let has_password = opts.pass().is_some_and(|password| !password.is_empty());
    match connect_once(opts.clone()).await {
        Err(error) if has_password && may_be_due_to_nonce(&error) => connect_once(opts).await,
        connected => connected,
    }
}

/// If a login has failed because of its method, returns a message with the method and a remedy.
pub(super) fn explain(error: &Error) -> Option<String> {
    Some(match error {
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
            format!(
                "one login method has failed, and the client cannot go on to the user's next one, \
                 `{}`; use the password of the first method",
                method(&String::from_utf8_lossy(plugin))
            )
        }
        Error::Server(answer) if answer.code == DENIED_WITHOUT_PASSWORD => format!(
            "{error}; check the user's name; the login methods `unix_socket` and `auth_socket` \
             need ?socket=PATH in the URL, and a process of the system's user with that name"
        ),
        _ => return None,
    })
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
    match error {
        Error::Server(answer) => [DENIED, DENIED_WITHOUT_PASSWORD].contains(&answer.code),
        Error::Other(_) | Error::Driver(DriverError::UnexpectedPacket { .. }) => true,
        _ => false,
    }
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
