//! Classifies errors. There are three cases: the server has not acted on the request, the server
//! may have acted on it, or the server has refused it.

use std::io;

use mysql_async::{DriverError, Error, IoError, ServerError};

use super::config::Config;
use super::login;
use super::tables::Tables;
use crate::servers::credentials::{failed_handshake, is_client_rejected, rejected_certificate};
use crate::store::StoreError;
use crate::transaction::mysql::ENDED;

/// Error codes: the server has ended the statement, but not the session.
const STOPPED: &[u16] = &[1317, 1969, 3024];
/// Error codes: the server has changed nothing, and a later try may succeed. The list has one line
/// for each kind of cause: (1) a full disk or table, (2) a lack of memory or threads, (3) too many
/// connections or transactions, (4) a table that has just been altered, (5) a server that is offline,
/// (6) a cluster or a replication group without a majority.
const NOT_NOW: &[u16] = &[
    1021, 1114, //
    1037, 1041, 1135, 1206, //
    1040, 1203, 1226, 1637, //
    1412, //
    3032, //
    1047, 3100, 3101,
];
/// Error codes: the server, its storage engine or the session is read-only.
const READ_ONLY: &[u16] = &[1036, 1290, 1792, 1836, 1874];
/// Error codes: the statement has changed nothing, because another session has changed or added the
/// same row, or because of a deadlock.
const CONFLICT: &[u16] = &[1020, 1062, 1213];
/// The error code for a table or a row that stays locked.
const LOCKED: u16 = 1205;

/// The error code for a rejected login. MariaDB also sends it if the connection lacks TLS.
const DENIED: u16 = 1045;
/// MySQL's error code for a connection that lacks TLS.
const INSECURE: u16 = 3159;
/// Error codes: the user may not log in from this host, the password has expired, or the account is
/// locked.
const BARRED: &[u16] = &[1130, 1820, 1862, 3118, 3955, 4150, 4151];

/// The classes of SQLSTATE that refuse a session for good: a missing feature, a login, and a missing
/// database, a missing permission or a statement that the server does not understand.
const FINAL_STATES: &[&str] = &["0A", "28", "3D", "42"];
/// Error codes outside these classes that do so: a bad handshake, a blocked host, an unknown variable,
/// an unsupported or missing login method, and a proxy's failure of TLS.
const FINAL: &[u16] = &[1043, 1129, 1193, 1251, 1524, 2026];

/// Error codes: the user lacks a privilege for a database, a table or a column.
const NOT_GRANTED: &[u16] = &[1044, 1142, 1143];

/// Converts the error of an exchange on an open connection.
pub(super) fn failed(error: Error, tables: &Tables) -> StoreError {
    match &error {
        Error::Server(answer) if STOPPED.contains(&answer.code) => StoreError::interrupted(error),
        Error::Server(answer) if ENDED.contains(&answer.code) => StoreError::interrupted(error),
        _ if is_read_only(&error) => StoreError::not_now(format!(
            "the server is read-only or a replica, as during a failover ({error}); name the primary \
             in the URL, or all hosts that may become it; for a primary that also replicates from \
             another server, add ?allow_replica=true"
        )),
        Error::Server(answer) if answer.code == LOCKED => StoreError::not_now(format!(
            "Lockset's table is locked, for example by a dump or by ALTER TABLE ({error}); make \
             dumps with --single-transaction"
        )),
        _ if is_passing(&error) => StoreError::not_now(error),
        _ if has_code(&error, NOT_GRANTED) => not_granted(&error, tables),
        // `Other` is an error of this crate, such as that of `create_table`.
        Error::Server(_) | Error::Other(_) => StoreError::refused(error),
        _ => StoreError::interrupted(error),
    }
}

/// Converts the error of an attempt to connect. If the server rejects the login or speaks another
/// protocol, the error is a refusal, because the server was reached.
///
/// Of the server's answers, only known ones are final. Proxies have codes of their own, such as MySQL
/// Router's 2003 and ProxySQL's 9001, and most of them say that there is no server yet.
pub(super) fn not_connected(error: Error, config: &Config) -> StoreError {
    const TLS: &str = "for TLS, add ?ssl-mode=VERIFY_IDENTITY to the URL";
    const CERTIFICATE: &str = "for a client certificate, add ssl-cert=FILE&ssl-key=FILE to the URL";
    if let Some(refusal) = login::explain(&error) {
        return refusal;
    }
    let has_tls = config.ssl.current().is_some();
    match &error {
        Error::Io(_) if is_client_rejected(&error.to_string()) => failed_handshake(
            &error.to_string(),
            &format!("{CERTIFICATE}, from an authority that the server trusts"),
        ),
        // This is the kind of all errors of rustls.
        Error::Io(IoError::Io(cause))
            if cause.kind() == io::ErrorKind::InvalidData
                && has_tls
                && config.tls.is_optional() =>
        {
            failed_handshake(
                &format!("the server offers TLS, but the handshake has failed ({cause})"),
                "it needs TLS 1.2 and a certificate of X.509 version 3; to do without TLS, add \
                 ?ssl-mode=DISABLED to the URL",
            )
        }
        Error::Io(_) | Error::Driver(DriverError::ConnectionClosed) => {
            rejected_certificate(&error, "ssl-ca=FILE")
                .unwrap_or_else(|| StoreError::unreachable(error))
        }
        Error::Server(ServerError { code: INSECURE, .. }) => {
            StoreError::refused(format!("{error}; the server wants TLS; {TLS}"))
        }
        Error::Server(ServerError { code: DENIED, .. }) if !has_tls => {
            StoreError::rejected_login(format!(
                "{error}; either the password is wrong, or the server wants TLS; {TLS}; {CERTIFICATE}"
            ))
        }
        Error::Server(ServerError { code: DENIED, .. })
            if config.tls.certificates.identity.is_none() =>
        {
            StoreError::rejected_login(format!(
                "{error}; either the password is wrong, or the user must have a certificate; \
                 {CERTIFICATE}"
            ))
        }
        _ if has_code(&error, &[DENIED]) || has_code(&error, BARRED) => {
            StoreError::rejected_login(error)
        }
        _ if has_code(&error, NOT_GRANTED) => not_granted(&error, &config.tables),
        Error::Server(answer) if is_passing(&error) || !is_final(answer) => {
            StoreError::not_now(error)
        }
        _ => StoreError::refused(error),
    }
}

fn is_final(answer: &ServerError) -> bool {
    FINAL.contains(&answer.code) || FINAL_STATES.iter().any(|class| answer.state.starts_with(class))
}

fn not_granted(error: &Error, tables: &Tables) -> StoreError {
    StoreError::refused(format!("{error}; {}", tables.grants()))
}

/// Whether the connection is unusable, and the outcome unknown.
pub(super) fn is_broken(error: &Error) -> bool {
    match error {
        Error::Server(ServerError { code, .. }) => ENDED.contains(code),
        Error::Other(_) => false,
        _ => true,
    }
}

/// Returns the error for a write after which the server was read-only. The write may not have been
/// replicated.
pub(super) fn deposed() -> StoreError {
    StoreError::interrupted("the server has become read-only meanwhile")
}

/// Whether the statement has changed nothing, and a later try may succeed.
pub(super) fn is_passing(error: &Error) -> bool {
    [NOT_NOW, READ_ONLY, CONFLICT, &[LOCKED]].iter().any(|codes| has_code(error, codes))
}

pub(super) fn is_read_only(error: &Error) -> bool {
    has_code(error, READ_ONLY)
}

pub(super) fn is_conflict(error: &Error) -> bool {
    has_code(error, CONFLICT)
}

pub(super) fn lacks_table(error: &Error) -> bool {
    const NO_TABLE: u16 = 1146;
    has_code(error, &[NO_TABLE])
}

pub(super) fn lacks_right(error: &Error) -> bool {
    const COMMAND_DENIED: u16 = 1142;
    has_code(error, &[COMMAND_DENIED])
}

fn has_code(error: &Error, codes: &[u16]) -> bool {
    matches!(error, Error::Server(answer) if codes.contains(&answer.code))
}
