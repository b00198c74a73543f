//! Classifies etcd's errors. There are four cases: the server has not received the request, the
//! server may have received it, the server refuses it temporarily, or the server refuses it
//! permanently.

use core::error::Error as _;
use core::fmt;

use tonic::{Code, Status};

use super::config::Config;
use crate::servers::credentials::{failed_handshake, is_about_login, rejected_certificate};
use crate::store::{StoreError, with_causes};

/// Converts the error of an exchange on an open connection.
pub(super) fn failed(status: Status) -> StoreError {
    if status.message().contains(FULL) {
        return StoreError::not_now(Full);
    }
    if is_for_now(status.message()) {
        return StoreError::not_now(Failed(status));
    }
    if status.message().ends_with("user name is empty") {
        return StoreError::rejected_login(format!(
            "the server wants a login: write etcd://USER:PASSWORD@HOST ({})",
            status.message()
        ));
    }
    match status.code() {
        _ if is_about_login(status.message()) => StoreError::rejected_login(Failed(status)),
        Code::Unauthenticated => StoreError::rejected_login(Failed(status)),
        // The server returns these codes before it does anything.
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::ResourceExhausted
        | Code::OutOfRange
        | Code::Unimplemented => StoreError::refused(Failed(status)),
        _ => StoreError::interrupted(Failed(status)),
    }
}

/// The status of a failed call. Its text includes the causes, so it has no source.
#[derive(Debug)]
struct Failed(Status);

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "grpc request error: {}", self.0)
    }
}

impl core::error::Error for Failed {}

/// Whether the server has done nothing, and may accept the same request later, on another
/// connection, or after a new login.
///
/// The messages are the same in all versions of etcd, but the status codes of some messages differ
/// between versions.
fn is_for_now(message: &str) -> bool {
    const REASONS: [&str; 9] = [
        // The login has expired.
        "invalid auth token",
        // Users or roles have changed since the login. Only logins by JWT are affected.
        "revision of auth store is old",
        "revision in header is old",
        // Another server may accept the request.
        "rpc not supported for learner",
        "too many requests",
        "not capable",
        "not leader",
        NO_LEADER,
        // The leader is handing over to another server, or has too many unconfirmed writes.
        "raft proposal dropped",
    ];
    REASONS.iter().any(|reason| message.contains(reason))
}

/// Part of the error message that a server sends when its database has reached its size limit. The
/// server then refuses all writes of new data until an administrator has made room.
const FULL: &str = "database space exceeded";

/// The refusal of a server whose database is full.
///
/// The server checks its quota when a write arrives, and again when it applies the write. If only
/// the second check fails, the write takes effect in spite of this error. So the sender of a write
/// that matters has to read what has become of it.
#[derive(Debug)]
struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{FULL}: etcd keeps every change until its history is compacted; run `etcdctl compact \
             REVISION`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`, and start the \
             servers with --auto-compaction-mode=periodic --auto-compaction-retention=5m"
        )
    }
}

impl core::error::Error for Full {}

pub(super) fn is_full(error: &StoreError) -> bool {
    error.source().is_some_and(|source| source.is::<Full>())
}

/// Part of the error message of a server that is electing a leader, or is cut off from the majority.
const NO_LEADER: &str = "no leader";

pub(super) fn has_no_leader(error: &StoreError) -> bool {
    server_error(error).is_some_and(|status| status.message().contains(NO_LEADER))
}

/// Converts the error of an exchange that has followed a write, or an unanswered exchange. A
/// temporary refusal would claim that nothing has changed, so it becomes an interruption.
pub(super) fn after_write(error: StoreError) -> StoreError {
    if error.is_not_now() { StoreError::interrupted(error) } else { error }
}

/// Whether [`after_write`] has made this error of a temporary refusal.
pub(super) fn ends_in_not_now(error: &StoreError) -> bool {
    error.source().and_then(|source| source.downcast_ref()).is_some_and(StoreError::is_not_now)
}

/// Whether the request may succeed on another connection, which goes to another server or has a new
/// login.
pub(super) fn is_about_connection(error: &StoreError) -> bool {
    // If one server is full, so are the others. Renewals and releases still work, so the
    // connection is kept for them.
    !error.is_refusal() && !is_full(error)
}

/// Part of the server's error message for a lease that has ended.
const NOT_FOUND: &str = "lease not found";

/// The refusal of a keep-alive whose session has ended.
#[derive(Debug)]
pub(super) struct SessionGone;

impl fmt::Display for SessionGone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lease keep alive error: {NOT_FOUND}")
    }
}

impl core::error::Error for SessionGone {}

/// Converts the error of a login. If the server rejects the login, the result is a refusal, because
/// the server has been reached.
pub(super) fn login_failed(error: StoreError) -> StoreError {
    if error.may_have_acted() { StoreError::unreachable(error) } else { error }
}

/// Adds the keys that a store needs to a refusal for lack of a permission.
pub(super) fn advised(error: StoreError, config: &Config) -> StoreError {
    let denial = server_error(&error).filter(|status| status.code() == Code::PermissionDenied);
    let Some(said) = denial.map(Status::message) else { return error };
    let root = config.keys().root();
    StoreError::refused(format!(
        "{said}; the user must be allowed to read and write the keys that begin with {root:?}: \
         etcdctl role grant-permission ROLE --prefix=true readwrite {root:?}"
    ))
}

/// Converts the error of an attempt to connect.
pub(super) fn not_connected(error: tonic::transport::Error, config: &Config) -> StoreError {
    let said = with_causes(String::new(), Some(&error));
    if let Some(rejected) = rejected_certificate(&error, "`cacert=FILE`") {
        rejected
    } else if said.contains("fatal alert") {
        turned_away(&said, config)
    } else {
        StoreError::unreachable(error)
    }
}

/// Returns the error for a server that has not accepted a connection with TLS.
pub(super) fn turned_away(why: &str, config: &Config) -> StoreError {
    let advice = match config.certificates.identity {
        Some(_) => "the server may not trust the client certificate: see its --trusted-ca-file",
        None => "if the server wants a client certificate, add `cert=FILE&key=FILE` to the URL",
    };
    failed_handshake(why, advice)
}

/// Whether the exchange failed because its session has ended.
pub(super) fn is_session_gone(error: &StoreError) -> bool {
    let is_not_found =
        |status: &Status| status.code() == Code::NotFound && status.message().contains(NOT_FOUND);
    server_error(error).is_some_and(is_not_found)
        || error.source().is_some_and(|source| source.is::<SessionGone>())
}

fn server_error(error: &StoreError) -> Option<&Status> {
    error.source()?.downcast_ref().map(|Failed(status)| status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_for_now_have_various_codes() {
        let sorted = |code, message| failed(Status::new(code, message));
        // etcd uses the first code since version 3.6. Earlier versions use the second.
        for code in [Code::FailedPrecondition, Code::Unavailable] {
            assert!(sorted(code, "etcdserver: rpc not supported for learner").is_not_now());
        }
        assert!(sorted(Code::ResourceExhausted, "etcdserver: too many requests").is_not_now());
        let too_large = "grpc: received message larger than max (5 vs. 4)";
        assert!(sorted(Code::ResourceExhausted, too_large).is_refusal());
        assert!(sorted(Code::Unavailable, "etcdserver: request timed out").may_have_acted());
    }
}
