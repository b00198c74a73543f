//! Converts the server's errors to store errors, which say whether the server may have acted.

use core::error::Error as _;

use redis::{ErrorKind, RedisError, ServerErrorKind};

use super::protocol::keys::{Keys, literal};
use crate::servers::credentials::{
    failed_handshake, is_about_login, is_rejection, rejected_certificate,
};
use crate::store::StoreError;

/// Converts the error of an exchange on an open connection.
pub(super) fn failed(error: RedisError, keys: &Keys) -> StoreError {
    match () {
        () if has_code(&error, &["NOINFO"]) => missing_info(),
        () if lacks_command(&error) => missing_command(&error),
        () if lacks_permission(&error) => missing_permission(&error, keys),
        () if has_code(&error, &["WRONGTYPE"]) => StoreError::refused(format!(
            "another program uses the key of this lock; give the lock another name ({error})"
        )),
        () => classified(error),
    }
}

/// Like [`failed`], without advice about locks.
pub(crate) fn classified(error: RedisError) -> StoreError {
    match error.kind() {
        ErrorKind::Io if error.is_timeout() => StoreError::interrupted(error).timed_out(),
        // A client of the caller connects by itself.
        ErrorKind::Io if error.is_connection_refusal() => StoreError::unreachable(error),
        ErrorKind::Io if is_rejection(&error.to_string()) => {
            StoreError::rejected_certificate(error)
        }
        // An answer that cannot be parsed counts as a missing answer: the server may have acted.
        ErrorKind::Io | ErrorKind::Parse => StoreError::interrupted(error),
        _ if is_not_now(&error) => StoreError::not_now(error),
        _ if is_of_login(&error) => StoreError::rejected_login(error),
        _ => StoreError::refused(error),
    }
}

/// Converts the error of an attempt to connect. The server may reject the login or this version of
/// the protocol, or it may not be a Redis server. In these cases the server has been reached, so
/// the error is a refusal.
pub(super) fn not_connected(error: RedisError) -> StoreError {
    // If the connection breaks in the middle of an answer, that is also a parse error.
    let is_cut_off = error.detail().is_some_and(|detail| detail.contains("end of input"));
    match error.kind() {
        ErrorKind::Io if error.is_timeout() => StoreError::unreachable(error).timed_out(),
        ErrorKind::Io => rejected_certificate(&error, "`sslrootcert=FILE`")
            .unwrap_or_else(|| StoreError::unreachable(error)),
        ErrorKind::Parse if is_cut_off => StoreError::unreachable(error),
        _ if is_not_now(&error) => StoreError::not_now(error),
        _ if lacks_command(&error) => missing_command(&error),
        _ if has_code(&error, &["NOAUTH"]) => StoreError::rejected_login(format!(
            "the server wants a password: write redis://:PASSWORD@HOST ({error})"
        )),
        _ if is_of_login(&error) => StoreError::rejected_login(error),
        _ => StoreError::refused(error),
    }
}

/// Like [`not_connected`], for the first commands of a connection: the login and `SELECT`.
///
/// A proxy that has no server says so without a code of Redis, as in Envoy's "no upstream host". An
/// unknown `ERR` stays final, because it may reject the login.
pub(super) fn not_logged_in(error: RedisError) -> StoreError {
    let is_known = is_of_login(&error)
        || lacks_command(&error)
        || has_code(&error, &["DENIED", "NOPERM"])
        || error.to_string().contains("refused to switch database");
    match error.kind() {
        ErrorKind::Extension if !is_known => StoreError::not_now(error),
        _ => not_connected(error),
    }
}

/// Like [`not_logged_in`], for a connection without TLS. A server that expects TLS just closes such
/// a connection.
pub(super) fn not_connected_without_tls(error: RedisError) -> StoreError {
    if error.is_connection_dropped() && !error.is_connection_refusal() {
        let advice = "if the server wants TLS, write rediss:// in the URL";
        return StoreError::unreachable(format!("{error}; {advice}"));
    }
    not_logged_in(error)
}

/// Like [`not_logged_in`], for a connection with TLS. A server that misses the client's certificate
/// says so only after the handshake, and may reset the connection before that message is read.
pub(super) fn not_connected_with_tls(error: RedisError) -> StoreError {
    let said = error.to_string();
    let is_dropped = error.is_connection_dropped() && !error.is_connection_refusal();
    if said.contains("invalid peer certificate") || !said.contains("fatal alert") && !is_dropped {
        return not_logged_in(error);
    }
    failed_handshake(
        &said,
        "if the server wants a client certificate, add ?sslcert=FILE&sslkey=FILE to the URL, with a \
         certificate that the server trusts",
    )
}

/// Like [`not_connected`], for the subscription to a connection's channel.
pub(super) fn not_subscribed(error: RedisError, keys: &Keys) -> StoreError {
    if lacks_permission(&error) { missing_permission(&error, keys) } else { not_connected(error) }
}

/// Like [`not_logged_in`], for a sentinel.
pub(super) fn not_connected_to_sentinel(error: RedisError) -> StoreError {
    match error.code() {
        Some("NOAUTH" | "WRONGPASS") => StoreError::rejected_login(format!(
            "a sentinel wants a password of its own: add ?sentinel_password=PASSWORD to the URL \
             ({error})"
        )),
        _ if error.to_string().contains("fatal alert") => not_connected_with_tls(error),
        _ => not_logged_in(error),
    }
}

/// Returns the refusal of a server that cannot be checked.
pub(super) fn missing_info() -> StoreError {
    StoreError::refused(
        "its user may not call INFO, so Lockset sees neither eviction nor a restart: grant the \
         permission +info, or accept that a lock may have two holders, with \
         ?eviction=allow&hold_back=off in the URL or with Redis::allow_eviction and \
         Redis::without_hold_back",
    )
}

/// Whether the server has rejected the login, or wants one.
fn is_of_login(error: &RedisError) -> bool {
    error.kind() == ErrorKind::AuthenticationFailed
        || has_code(error, &["NOAUTH", "WRONGPASS"])
        || error.detail().is_some_and(is_about_login)
}

fn lacks_command(error: &RedisError) -> bool {
    is_unknown_command(error)
        || error.kind() == ErrorKind::RESP3NotSupported
        || has_code(error, &["NOPROTO"])
}

/// Explains that the server lacks a command. Leaves out the arguments that the server quotes. They
/// may include the password, or so little of it that it would not be recognised.
fn missing_command(error: &RedisError) -> StoreError {
    let detail = error.detail().unwrap_or_default();
    let said = detail.split_once(", with args").map_or(detail, |(command, _)| command);
    if !is_unknown_command(error) || said.to_lowercase().contains("hello") {
        return StoreError::refused(
            "it does not speak RESP3 (HELLO 3): locks need Redis 6.2 or later, and a proxy has to \
             pass RESP3 on",
        );
    }
    let advice = match said.to_lowercase().contains("evalsha") {
        true => "; if it is a sentinel, write redis+sentinel://HOST:PORT/MASTER",
        false => "",
    };
    StoreError::refused(format!("it lacks a command that locks need: {said}{advice}"))
}

/// Whether an access control list has refused a command. Within a script, that error has no code.
pub(super) fn lacks_permission(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default();
    let phrases = ["The user executing the script can't", "ACL failure in script"];
    has_code(error, &["NOPERM"]) || phrases.iter().any(|phrase| detail.contains(phrase))
}

/// Says which permissions are needed. Before Redis 7.2, the server names neither the key, nor the
/// channel, nor the command of a script that it has refused.
fn missing_permission(error: &RedisError, keys: &Keys) -> StoreError {
    if error.detail().is_some_and(|detail| detail.contains(" run ")) {
        let more = if keys.are_plain { " +get +set +del +pttl" } else { "" };
        return StoreError::refused(format!(
            "its user lacks the permission for a command: locks need {COMMANDS}{more}, a listing \
             +scan, a quorum +hmget +hsetnx, and a cluster +cluster|slots ({error})"
        ));
    }
    let prefix = literal(keys.prefix());
    let plain = match keys.are_plain {
        true => format!(" and ~{prefix}NAME for each lock,"),
        false => String::new(),
    };
    StoreError::refused(format!(
        "its user needs the permission for the keys ~{prefix}lockset:*{plain} and for the channels \
         &{prefix}lockset:push:*; if the user has a prefix of its own, write that into the URL, \
         as in ?prefix=app: ({error})"
    ))
}

/// The commands that all locks need. `manual.md` lists them, too.
const COMMANDS: &str = "+evalsha +script|load +subscribe +info +time +hgetall +hget +hset +hdel \
    +pexpire +exists +zrange +zrevrange +zrank +zadd +zrem +pubsub|numsub +publish";

/// The codes with which a server refuses commands that it may accept later.
const NOT_NOW: &[&str] = &[
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOREPLICAS",
    "NOSCRIPT",
    "OOM",
    "READONLY",
    "TRYAGAIN",
    "UNBLOCKED",
];

/// The codes with which only a replica refuses commands.
const OF_REPLICA: &[&str] = &["MASTERDOWN", "READONLY"];

/// Whether the server refuses only temporarily. If so, the server has changed nothing: it refuses a
/// script before the script starts, or at the script's first write.
pub(super) fn is_not_now(error: &RedisError) -> bool {
    // The first of these errors has no code of its own. The client drops the code of the second if
    // it is the answer to `SELECT`. That text begins with the product's name, Redis or Valkey.
    let texts = ["max number of clients", " is busy running a "];
    let detail = error.detail().unwrap_or_default();
    has_code(error, NOT_NOW) || texts.iter().any(|text| detail.contains(text))
}

/// Whether the error has one of these codes. Before Redis 7, a script's error has the code only in
/// the text of its message. Some proxies put `ERR` before the code.
fn has_code(error: &RedisError, codes: &[&str]) -> bool {
    let detail = error.detail().unwrap_or_default();
    let first_words = [error.code(), detail.split(' ').next()];
    codes
        .iter()
        .any(|&code| first_words.contains(&Some(code)) || detail.contains(&format!("-{code} ")))
}

/// Whether the server does not know a command: it is old, the command was renamed, or a proxy does
/// not pass it on.
pub(super) fn is_unknown_command(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default().to_lowercase();
    let phrases = ["unknown command", "unknown subcommand", "unsupported command"];
    phrases.iter().any(|phrase| detail.contains(phrase))
}

pub(super) fn is_unknown_script(error: &RedisError) -> bool {
    has_code(error, &["NOSCRIPT"])
}

/// Returns the `redis` crate's error behind a store error, if there is one.
pub(super) fn server_error(error: &StoreError) -> Option<&RedisError> {
    error.source()?.downcast_ref()
}

/// Whether the server has refused a call because its keys are in different slots.
pub(super) fn is_cross_slot(error: &StoreError) -> bool {
    server_error(error).is_some_and(|error| has_code(error, &["CROSSSLOT"]))
}

/// Whether the error shows that the server is a replica instead of the expected master.
pub(super) fn is_demoted(error: &StoreError) -> bool {
    server_error(error).is_some_and(|error| has_code(error, OF_REPLICA))
}

/// A cluster node's answer to a call that the node cannot run. A cluster divides its keys into
/// slots. Either the call's slot belongs to another node, or that slot is being migrated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Redirection {
    /// The slot has moved permanently to the node with this address.
    Moved(String),
    /// The keys may already be on the node with this address, which is importing the slot.
    Ask(String),
    /// The slot is being migrated, and the answering node does not have all the keys of the call.
    TryAgain,
}

/// Adds advice to an error if the URL names a single server, but that server belongs to a cluster.
pub(super) fn from_single_server(error: StoreError) -> StoreError {
    let cause = error.source().map(ToString::to_string).unwrap_or_default();
    match redirection(&error) {
        Some(Redirection::Moved(_)) => StoreError::refused(format!(
            "{cause}; this is a cluster: write redis+cluster:// in the URL, or rediss+cluster:// \
             for TLS"
        )),
        _ => error,
    }
}

/// Returns the redirection that a node has sent as an error, or `None` for any other error.
pub(super) fn redirection(error: &StoreError) -> Option<Redirection> {
    let error = server_error(error)?;
    let node = || error.redirect_node().map(|(node, _)| node.to_owned());
    match error.kind() {
        ErrorKind::Server(ServerErrorKind::Moved) => node().map(Redirection::Moved),
        ErrorKind::Server(ServerErrorKind::Ask) => node().map(Redirection::Ask),
        ErrorKind::Server(ServerErrorKind::TryAgain) => Some(Redirection::TryAgain),
        // The node checks each command of a script again, and a batch may have deleted a key by then.
        _ if error.detail()?.contains("non local key") => Some(Redirection::TryAgain),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client reports a refused `SELECT` like this, without the server's code.
    #[test]
    fn busy_server_is_recognised_under_any_name() {
        for name in ["Redis", "Valkey"] {
            let said = format!("{name} is busy running a script. You can only call SCRIPT KILL");
            let error = (ServerErrorKind::ResponseError.into(), "refused to switch", said).into();
            assert!(not_connected(error).is_not_now(), "{name}");
        }
    }
}
