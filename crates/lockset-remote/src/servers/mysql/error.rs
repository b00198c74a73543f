//! Classifies errors. There are three cases: the server has not acted on the request, the server
//! may have acted on it, or the server has refused it.

use mysql_async::{DriverError, Error, ServerError};

use crate::store::StoreError;
use crate::transaction::mysql::ENDED;

/// Error codes: the server has ended the statement, but not the session.
const STOPPED: &[u16] = &[1317, 1969, 3024];
/// Error codes: the server has changed nothing, and a later try may succeed. The list has one line
/// for each kind of cause: (1) a full disk or table, (2) a lack of memory or threads, (3) too many
/// connections or transactions, (4) a locked row or a deadlock, (5) a server that is read-only or
/// offline, (6) a cluster or a replication group without a majority.
const NOT_NOW: &[u16] = &[
    1021, 1114, //
    1037, 1041, 1135, //
    1040, 1203, 1226, 1637, //
    1205, 1213, //
    1290, 1792, 1836, 3032, //
    1047, 3100, 3101,
];

/// The codes with which a server refuses a login because the connection has no TLS. MySQL has a
/// code for that, but MariaDB answers as if the password were wrong.
const DENIED: &[u16] = &[1045, 3159];

/// Converts the error of an exchange on an open connection.
pub(super) fn failed(error: Error) -> StoreError {
    match &error {
        Error::Server(answer) if STOPPED.contains(&answer.code) => StoreError::interrupted(error),
        Error::Server(answer) if ENDED.contains(&answer.code) => StoreError::interrupted(error),
        Error::Server(answer) if NOT_NOW.contains(&answer.code) => StoreError::not_now(error),
        // `Other` is the error of `Server::create_table`.
        Error::Server(_) | Error::Other(_) => StoreError::refused(error),
        _ => StoreError::interrupted(error),
    }
}

/// Converts the error of an attempt to connect. If the server rejects the login or speaks another
/// protocol, the error is a refusal, because the server was reached.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(super) fn not_connected(error: Error, has_tls: bool) -> StoreError {
    match &error {
        Error::Server(answer) if ENDED.contains(&answer.code) => StoreError::unreachable(error),
        Error::Server(answer) if NOT_NOW.contains(&answer.code) => StoreError::not_now(error),
        Error::Io(_) | Error::Driver(DriverError::ConnectionClosed) => {
            StoreError::unreachable(error)
        }
        Error::Server(answer) if !has_tls && DENIED.contains(&answer.code) => {
            StoreError::refused(format!(
                "{error}; either the password is wrong, or the server wants TLS; for TLS, add \
                 ?ssl-mode=VERIFY_IDENTITY to the URL"
            ))
        }
        _ => StoreError::refused(error),
    }
}

/// Whether the connection is unusable, and the outcome unknown.
pub(super) fn is_broken(error: &Error) -> bool {
    match error {
        Error::Server(ServerError { code, .. }) => ENDED.contains(code),
        Error::Other(_) => false,
        _ => true,
    }
}

pub(super) fn lacks_table(error: &Error) -> bool {
    const NO_TABLE: u16 = 1146;
    matches!(error, Error::Server(answer) if answer.code == NO_TABLE)
}
