//! Classifies etcd's errors. There are four cases: the server has not received the request, the
//! server may have received it, the server refuses it temporarily, or the server refuses it
//! permanently.

use core::error::Error as _;

use etcd_client::Error;
use tonic::Code;

use crate::store::StoreError;

/// Converts the error of an exchange on an open connection.
pub(super) fn failed(error: Error) -> StoreError {
    match &error {
        Error::GRpcStatus(status) if is_for_now(status.message()) => StoreError::not_now(error),
        Error::GRpcStatus(status) => match status.code() {
            // The server returns these codes before it does anything.
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::ResourceExhausted
            | Code::OutOfRange
            | Code::Unimplemented => StoreError::refused(error),
            _ => StoreError::interrupted(error),
        },
        Error::LeaseKeepAliveError(why) if why.contains(NOT_FOUND) => StoreError::refused(error),
        _ => StoreError::interrupted(error),
    }
}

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
        "no leader",
        FULL,
    ];
    REASONS.iter().any(|reason| message.contains(reason))
}

/// Part of the error message that a server sends when its database has reached its size limit. The
/// server then refuses all writes of new data until an administrator has made room.
const FULL: &str = "database space exceeded";

/// Whether the request may succeed on another connection, which goes to another server or has a new
/// login.
pub(super) fn is_about_connection(error: &StoreError) -> bool {
    // If one server is full, so are the others. Renewals and most releases still work, so the
    // connection is kept for them.
    let is_full = server_error(error).is_some_and(|status| status.message().contains(FULL));
    !error.is_refusal() && !is_full
}

/// Part of the error message for a lease that has ended. Both the server and `etcd_client` use it.
pub(super) const NOT_FOUND: &str = "lease not found";

/// Converts the error of a login. If the server rejects the login, the result is a refusal, because
/// the server has been reached.
pub(super) fn login_failed(error: Error) -> StoreError {
    let error = failed(error);
    if error.is_refusal() { error } else { StoreError::unreachable(error) }
}

/// Whether the exchange failed because its session has ended.
pub(super) fn is_session_gone(error: &StoreError) -> bool {
    match error.source().and_then(|source| source.downcast_ref()) {
        Some(Error::GRpcStatus(status)) => {
            status.code() == Code::NotFound && status.message().contains(NOT_FOUND)
        }
        Some(Error::LeaseKeepAliveError(why)) => why.contains(NOT_FOUND),
        _ => false,
    }
}

fn server_error(error: &StoreError) -> Option<&tonic::Status> {
    match error.source()?.downcast_ref()? {
        Error::GRpcStatus(status) => Some(status),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn refusals_for_now_have_various_codes() {
        let sorted = |code, message| failed(Error::GRpcStatus(Status::new(code, message)));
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
