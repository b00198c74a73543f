//! Classifies the client's errors. There are three cases: the server has not received the request,
//! the server may have received it, or the server has refused it.

use core::error::Error as StdError;
use core::{fmt, iter};
use std::io;

use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};

use super::password;
use crate::servers::credentials::{
    failed_handshake, is_about_login, is_client_rejected, rejected_certificate,
};
use crate::store::{StoreError, with_causes};

/// Converts the error of an exchange in an open session.
pub(super) fn failed(error: Error) -> StoreError {
    let Some(state) = error.code() else { return StoreError::interrupted(error) };
    // The cancel request of an earlier statement may arrive late and end this statement. So a
    // cancelled statement does not count as a refusal.
    if is_end_of_session(state) || *state == SqlState::QUERY_CANCELED {
        return StoreError::interrupted(error);
    }
    if *state == SqlState::READ_ONLY_SQL_TRANSACTION {
        return StoreError::not_now(ReadOnly);
    }
    if *state == SqlState::LOCK_NOT_AVAILABLE {
        return StoreError::not_now(MAINTENANCE);
    }
    if is_passing(state) {
        return StoreError::not_now(error);
    }
    refused(error)
}

/// Converts the error of an attempt to open a session. At that point, no request has been sent.
pub(super) fn not_connected(error: Error) -> StoreError {
    if let Some(answer) = error.as_db_error() {
        return turned_away(&answer.clone(), error);
    }
    let said = with_causes(String::new(), Some(&error));
    if has_found_read_only(&error) {
        StoreError::not_now(ReadOnly)
    } else if let Some(rejected) = rejected_certificate(&error, "`sslrootcert=FILE`") {
        rejected.reworded(|text| {
            format!(
                "{text}; besides the URL, PGSSLMODE, PGSSLROOTCERT and ~/.postgresql/root.crt \
                 decide what is checked; {WITHOUT_TLS}"
            )
        })
    } else if is_client_rejected(&said) {
        failed_handshake(&said, CERTIFICATE)
    } else if is_handshake(&error) && causes(&error).any(is_invalid_data) {
        failed_handshake(&said, WITHOUT_TLS)
    } else if error.is_closed() || is_connection_error(&error) {
        StoreError::unreachable(error)
    } else {
        refused(error)
    }
}

/// Converts the answer with which a server or a pooler has refused a session.
///
/// Only known refusals are final. A pooler has one code for nearly everything, PgBouncer 08P01 and
/// Supavisor XX000, and most of what it refuses passes: it is full, or waits for its server.
fn turned_away(answer: &DbError, error: Error) -> StoreError {
    /// A missing feature, an invalid value, a login, a missing database, a missing permission or an
    /// unknown setting, and a setting that cannot be changed.
    const FINAL_STATES: &[&str] = &["0A", "22", "28", "3D", "42", "55P02"];
    const FINAL_TEXTS: &[&str] = &[
        "no such database",
        "does not exist",
        "unsupported startup parameter",
        "Endpoint ID is not specified",
    ];
    /// `SSL off` is what PostgreSQL 13 and earlier say for `no encryption`.
    const WANTS_TLS: &[&str] = &[
        "no encryption",
        "SSL off",
        "SSL required",
        "SSL is required",
        "SSL connection is required",
        "requires TLS",
        "connection is insecure",
    ];
    let state = answer.code().code();
    let message = answer.message();
    let says = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
    if says(&["client certificate"]) {
        StoreError::refused(format!("{}; {CERTIFICATE}", described(&error))).of_certificate()
    } else if says(WANTS_TLS) {
        StoreError::refused(format!(
            "{}; if the server wants TLS, add ?sslmode=verify-full to the URL, or ?sslmode=require \
             to trust any certificate",
            described(&error)
        ))
    } else if state.starts_with("28") || is_about_login(message) {
        StoreError::rejected_login(error)
    } else if FINAL_STATES.iter().any(|it| state.starts_with(it)) || says(FINAL_TEXTS) {
        refused(error)
    } else {
        StoreError::not_now(error)
    }
}

const WITHOUT_TLS: &str = "`sslmode=disable` sends everything in plain text";

/// Whether TLS could not be set up. The error has no code of its own.
pub(super) fn is_handshake(error: &Error) -> bool {
    error.to_string().starts_with("error performing TLS handshake")
}

/// The server accepts no writes. Another server may have taken over from it.
#[derive(Debug)]
pub(super) struct ReadOnly;

impl ReadOnly {
    pub(super) fn is_cause_of(error: &StoreError) -> bool {
        error.source().is_some_and(<dyn StdError>::is::<Self>)
    }
}

impl fmt::Display for ReadOnly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "it is a standby or read-only, so its locks are independent of the primary's; connect \
             to the primary, or wait for the end of the failover",
        )
    }
}

impl StdError for ReadOnly {}

/// The user lacks a permission. The store appends the statements that grant it.
#[derive(Debug)]
pub(super) enum Forbidden {
    Leases(String),
    Slots(String),
}

impl fmt::Display for Forbidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Leases(why) | Self::Slots(why)) = self;
        f.write_str(why)
    }
}

impl StdError for Forbidden {}

/// A table or a function has been removed. The text is the server's.
#[derive(Debug)]
pub(super) struct Missing(String);

impl Missing {
    pub(super) fn is_cause_of(error: &StoreError) -> bool {
        error.source().is_some_and(<dyn StdError>::is::<Self>)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; a table of Lockset has been removed; reconnect to create it again", self.0)
    }
}

impl StdError for Missing {}

const MAINTENANCE: &str = "a table of Lockset is locked, by maintenance such as VACUUM FULL or by \
     an open transaction";

/// Whether the client has given up a connection because of `target_session_attrs=read-write`. The
/// error has no code of its own.
fn has_found_read_only(error: &Error) -> bool {
    has_cause(error, "database does not allow writes")
}

/// Whether the server refuses only temporarily: it is starting, stopping or recovering, has ended a
/// deadlock, or has run out of connections, memory or disk space.
fn is_passing(state: &SqlState) -> bool {
    *state == SqlState::CANNOT_CONNECT_NOW
        || *state == SqlState::T_R_DEADLOCK_DETECTED
        || state.code().starts_with("53")
}

fn is_end_of_session(state: &SqlState) -> bool {
    const IDLE_SESSION_TIMEOUT: &str = "57P05";
    // PostgreSQL has this code since version 17.
    const TRANSACTION_TIMEOUT: &str = "25P04";
    *state == SqlState::ADMIN_SHUTDOWN
        || *state == SqlState::CRASH_SHUTDOWN
        || [IDLE_SESSION_TIMEOUT, TRANSACTION_TIMEOUT].contains(&state.code())
        || state.code().starts_with("08")
}

/// Converts a refusal, and adds advice if the cause is a known one.
fn refused(error: Error) -> StoreError {
    let advice = match error.code().map(SqlState::code) {
        Some("42501") if is_about_tables(&error) => {
            return StoreError::refused(Forbidden::Leases(format!(
                "{}; the user needs:",
                described(&error)
            )));
        }
        Some("42P01" | "3F000" | "42883") => {
            return StoreError::refused(Missing(described(&error)));
        }
        // The client looks for a password before it reads which method the server wants.
        None if has_cause(&error, "password missing") => {
            return StoreError::rejected_login(format!(
                "it asks for a password (or for `oauth`, which Lockset does not support); {}",
                password::ADVICE
            ));
        }
        None if has_cause(&error, "unsupported authentication method") => {
            &unsupported("`gss` or `sspi`")
        }
        None if has_cause(&error, "unsupported SASL mechanism") => &unsupported("`oauth`"),
        None if has_cause(&error, "server did not use channel binding") => {
            "channel binding needs the login method `scram-sha-256`, and TLS, as with \
             ?sslmode=verify-full in the URL"
        }
        None if has_cause(&error, "server does not support TLS") => {
            "the server does not support TLS, which the URL or a setting for psql such as PGSSLMODE \
             demands: turn on its `ssl`, or write `sslmode=disable` in the URL"
        }
        // A prepared statement is missing or exists already, so the query has run in a different
        // session than the earlier queries.
        Some("26000" | "42P05") => POOLED,
        _ => return StoreError::refused(error),
    };
    StoreError::refused(format!("{}; {advice}", described(&error)))
}

fn unsupported(method: &str) -> String {
    format!(
        "the server asks for the login method {method}, which Lockset does not support; give the \
         user `scram-sha-256` or `cert` in pg_hba.conf"
    )
}

/// Whether a permission is missing for anything but the login.
fn is_about_tables(error: &Error) -> bool {
    error.as_db_error().is_some_and(|said| said.severity() != "FATAL")
}

const CERTIFICATE: &str =
    "add `sslcert=FILE&sslkey=FILE` to the URL, with a certificate that the server trusts";

/// The error for a connection whose next statement may run in another session.
pub(super) const POOLED: &str = "the connection has no session of its own: a pooler in front of \
     the server (such as PgBouncer) assigns each transaction to any free session, so a lock would \
     be taken in one and released in another; add `leases=rows` to the URL in all programs that \
     use the lock, or connect to the server itself, or to a pool in session mode";

/// Returns the server's own message, which the client's error leaves out when it is displayed.
pub(super) fn described(error: &Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string)
}

pub(super) fn is_connection_error(error: &Error) -> bool {
    causes(error).any(<dyn StdError>::is::<io::Error>)
}

/// Whether the cause is an error of TLS itself, and not of the connection below it.
fn is_invalid_data(cause: &(dyn StdError + 'static)) -> bool {
    cause.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::InvalidData)
}

fn has_cause(error: &Error, text: &str) -> bool {
    causes(error).any(|cause| cause.to_string() == text)
}

fn causes(error: &Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    iter::successors(error.source(), |&error| error.source())
}

/// The error for a connection that was accepted, but whose first query was not answered. A pooler
/// accepts a connection without answering while all of its sessions are in use.
pub(super) const NO_SESSION: &str = "it accepted the connection, but did not answer: if it is a \
     pooler, it has no free connection to the server, and needs a larger pool";

/// Whether the error means that a wait for a lock has timed out or was cancelled.
pub(super) fn is_end_of_wait(error: &Error) -> bool {
    error.code().is_some_and(|state| {
        *state == SqlState::LOCK_NOT_AVAILABLE || *state == SqlState::QUERY_CANCELED
    })
}
