//! The messages of etcd's API, with only the fields that the store uses.
//!
//! They are written by hand, so that the build needs no `protoc`. The tags and the numbers of enums
//! are those of etcd's `api/etcdserverpb/rpc.proto` and `api/mvccpb/kv.proto`. A member of a `oneof`
//! is an `Option` here, which has the same encoding.

use prost::Message;

#[derive(Clone, Copy, Message)]
pub(super) struct ResponseHeader {
    #[prost(int64, tag = "3")]
    revision: i64,
    #[prost(uint64, tag = "4")]
    raft_term: u64,
}

/// Returns the Raft term of the leader that gave an answer. The term rises with each election.
pub(super) fn term(header: Option<ResponseHeader>) -> u64 {
    header.map_or(0, |header| header.raft_term)
}

/// Returns the store's revision at the time of an answer.
pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// A message without fields, or one whose fields do not matter.
#[derive(Clone, Message)]
pub(super) struct Empty {}

#[derive(Clone, Message)]
pub(super) struct KeyValue {
    #[prost(bytes, tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub(super) create_revision: i64,
    #[prost(int64, tag = "3")]
    pub(super) mod_revision: i64,
    /// How often the key has been written since it was created.
    #[prost(int64, tag = "4")]
    pub(super) version: i64,
    #[prost(bytes, tag = "5")]
    pub(super) value: Vec<u8>,
    /// The id of the key's session, or 0.
    #[prost(int64, tag = "6")]
    pub(super) lease: i64,
}

/// A read of one key or of a range of keys. The answer is sorted by key.
#[derive(Clone, Message)]
pub(super) struct Range {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
    #[prost(bytes, tag = "2")]
    range_end: Vec<u8>,
    #[prost(int64, tag = "3")]
    limit: i64,
    #[prost(int32, tag = "5")]
    sort_order: i32,
    #[prost(int32, tag = "6")]
    sort_target: i32,
    #[prost(bool, tag = "8")]
    keys_only: bool,
    #[prost(bool, tag = "9")]
    count_only: bool,
    #[prost(int64, tag = "13")]
    max_create_revision: i64,
}

impl Range {
    pub(super) fn key(key: impl AsRef<[u8]>) -> Self {
        Self::between(key, "")
    }

    pub(super) fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::between(&prefix, after(prefix.as_ref()))
    }

    /// Reads one key, including its session: see [`keys_only`](Self::keys_only).
    pub(super) fn with_session(key: &str) -> Self {
        Self::key(key)
    }

    /// Reads the keys from `from` up to, but not including, `end`.
    pub(super) fn between(from: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self { key: from.as_ref().into(), range_end: end.as_ref().into(), ..Self::default() }
    }

    pub(super) fn limit(self, limit: usize) -> Self {
        Self { limit: i64::try_from(limit).unwrap_or(i64::MAX), ..self }
    }

    pub(super) fn newest_first(self) -> Self {
        const DESCEND: i32 = 2;
        const BY_CREATE_REVISION: i32 = 2;
        Self { sort_order: DESCEND, sort_target: BY_CREATE_REVISION, ..self }
    }

    /// Leaves out the values. etcd 3.7 also leaves out the sessions, and reports 0 for them.
    pub(super) fn keys_only(self) -> Self {
        Self { keys_only: true, ..self }
    }

    pub(super) fn count_only(self) -> Self {
        Self { count_only: true, ..self }
    }

    pub(super) fn created_before(self, revision: i64) -> Self {
        // The first key of a store has the revision 2, so this is never 0, which means no limit.
        Self { max_create_revision: revision - 1, ..self }
    }
}

#[derive(Clone, Message)]
pub(super) struct RangeResponse {
    #[prost(message, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub(super) kvs: Vec<KeyValue>,
    /// Whether the limit has left keys out.
    #[prost(bool, tag = "3")]
    pub(super) more: bool,
    #[prost(int64, tag = "4")]
    pub(super) count: i64,
}

#[derive(Clone, Message)]
pub(super) struct Put {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
    #[prost(bytes, tag = "2")]
    value: Vec<u8>,
    #[prost(int64, tag = "3")]
    lease: i64,
}

impl Put {
    pub(super) fn new(key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>) -> Self {
        Self { key: key.as_ref().into(), value: value.into(), ..Self::default() }
    }

    pub(super) fn in_session(self, id: i64) -> Self {
        Self { lease: id, ..self }
    }
}

/// A deletion of one key or of a range of keys.
#[derive(Clone, Message)]
pub(super) struct Delete {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
    #[prost(bytes, tag = "2")]
    range_end: Vec<u8>,
}

impl Delete {
    pub(super) fn key(key: impl AsRef<[u8]>) -> Self {
        Self::between(key, "")
    }

    pub(super) fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::between(&prefix, after(prefix.as_ref()))
    }

    /// Deletes the keys from `from` up to, but not including, `end`.
    pub(super) fn between(from: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self { key: from.as_ref().into(), range_end: end.as_ref().into() }
    }
}

#[derive(Clone, Message)]
pub(super) struct DeleteResponse {
    /// The number of keys.
    #[prost(int64, tag = "2")]
    pub(super) deleted: i64,
}

/// A transaction. It runs `success` if all conditions hold, and `failure` otherwise.
#[derive(Clone, Message)]
pub(super) struct Txn {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<TxnOp>,
    #[prost(message, repeated, tag = "3")]
    failure: Vec<TxnOp>,
}

impl Txn {
    pub(super) fn always(ops: impl Into<Vec<TxnOp>>) -> Self {
        Self::when([], ops)
    }

    pub(super) fn when(conditions: impl Into<Vec<Compare>>, ops: impl Into<Vec<TxnOp>>) -> Self {
        Self { compare: conditions.into(), success: ops.into(), failure: Vec::new() }
    }

    pub(super) fn or_else(self, ops: impl Into<Vec<TxnOp>>) -> Self {
        Self { failure: ops.into(), ..self }
    }
}

/// A condition of a transaction. A missing key has 0 as its version and as both its revisions.
#[derive(Clone, Message)]
pub(super) struct Compare {
    /// The operator. The default is "equal".
    #[prost(int32, tag = "1")]
    result: i32,
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes, tag = "3")]
    key: Vec<u8>,
    #[prost(int64, optional, tag = "4")]
    version: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    create_revision: Option<i64>,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
    #[prost(bytes, tag = "64")]
    range_end: Vec<u8>,
}

impl Compare {
    pub(super) fn has_version(key: impl AsRef<[u8]>, version: i64) -> Self {
        const VERSION: i32 = 0;
        Self { version: Some(version), ..Self::of(key, VERSION) }
    }

    pub(super) fn created_at(key: impl AsRef<[u8]>, revision: i64) -> Self {
        const CREATE: i32 = 1;
        Self { create_revision: Some(revision), ..Self::of(key, CREATE) }
    }

    pub(super) fn modified_at(key: impl AsRef<[u8]>, revision: i64) -> Self {
        const MOD: i32 = 2;
        Self { mod_revision: Some(revision), ..Self::of(key, MOD) }
    }

    /// Holds if all keys with this prefix were created before a revision, also if there is no key.
    pub(super) fn all_created_before(prefix: &str, revision: i64) -> Self {
        const LESS: i32 = 2;
        let range_end = after(prefix.as_bytes());
        Self { result: LESS, range_end, ..Self::created_at(prefix, revision) }
    }

    fn of(key: impl AsRef<[u8]>, target: i32) -> Self {
        Self { target, key: key.as_ref().into(), ..Self::default() }
    }
}

/// One step of a transaction.
#[derive(Clone, Message)]
pub(super) struct TxnOp {
    #[prost(message, tag = "1")]
    range: Option<Range>,
    #[prost(message, tag = "2")]
    put: Option<Put>,
    #[prost(message, tag = "3")]
    delete: Option<Delete>,
}

impl From<Range> for TxnOp {
    fn from(range: Range) -> Self {
        Self { range: Some(range), ..Self::default() }
    }
}

impl From<Put> for TxnOp {
    fn from(put: Put) -> Self {
        Self { put: Some(put), ..Self::default() }
    }
}

impl From<Delete> for TxnOp {
    fn from(delete: Delete) -> Self {
        Self { delete: Some(delete), ..Self::default() }
    }
}

#[derive(Clone, Message)]
pub(super) struct TxnResponse {
    #[prost(message, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub(super) succeeded: bool,
    /// One for each step that has run.
    #[prost(message, repeated, tag = "3")]
    pub(super) responses: Vec<OpResponse>,
}

/// The answer to one step of a transaction. For a put, both fields are `None`.
#[derive(Clone, Message)]
pub(super) struct OpResponse {
    #[prost(message, tag = "1")]
    pub(super) range: Option<RangeResponse>,
    #[prost(message, tag = "3")]
    pub(super) delete: Option<DeleteResponse>,
}

#[derive(Clone, Message)]
pub(super) struct WatchRequest {
    #[prost(message, tag = "1")]
    create: Option<WatchCreate>,
    #[prost(message, tag = "2")]
    cancel: Option<Id>,
}

impl WatchRequest {
    pub(super) fn deletion_of(key: &[u8]) -> Self {
        Self::deletions_between(key, Vec::new())
    }

    pub(super) fn deletions_with_prefix(prefix: &[u8]) -> Self {
        Self::deletions_between(prefix, after(prefix))
    }

    /// Gives the new watch an id. The first of a stream must be 0, which is also the default.
    pub(super) fn with_id(self, watch_id: i64) -> Self {
        Self { create: self.create.map(|create| WatchCreate { watch_id, ..create }), ..self }
    }

    pub(super) fn cancel(id: i64) -> Self {
        Self { create: None, cancel: Some(Id { id }) }
    }

    fn deletions_between(from: &[u8], range_end: Vec<u8>) -> Self {
        const NO_PUT: i32 = 0;
        let create =
            WatchCreate { key: from.into(), range_end, filters: vec![NO_PUT], watch_id: 0 };
        Self { create: Some(create), cancel: None }
    }
}

#[derive(Clone, Message)]
struct WatchCreate {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
    #[prost(bytes, tag = "2")]
    range_end: Vec<u8>,
    #[prost(int32, repeated, tag = "5")]
    filters: Vec<i32>,
    #[prost(int64, tag = "7")]
    watch_id: i64,
}

#[derive(Clone, Message)]
pub(super) struct WatchResponse {
    #[prost(message, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    pub(super) watch_id: i64,
    #[prost(bool, tag = "3")]
    pub(super) created: bool,
    #[prost(bool, tag = "4")]
    pub(super) canceled: bool,
    #[prost(message, repeated, tag = "11")]
    pub(super) events: Vec<Event>,
}

#[derive(Clone, Message)]
pub(super) struct Event {
    #[prost(message, tag = "2")]
    pub(super) kv: Option<KeyValue>,
}

/// Names a session or a watch. A keep-alive, a revocation, a question for the remaining time and the
/// cancellation of a watch need nothing else.
#[derive(Clone, Copy, Message)]
pub(super) struct Id {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
}

#[derive(Clone, Message)]
pub(super) struct LeaseGrant {
    /// In seconds.
    #[prost(int64, tag = "1")]
    pub(super) ttl: i64,
}

/// The answer to a grant, to a keep-alive, or to a question for the remaining time.
#[derive(Clone, Message)]
pub(super) struct LeaseResponse {
    #[prost(message, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    pub(super) id: i64,
    /// In seconds.
    #[prost(int64, tag = "3")]
    pub(super) ttl: i64,
}

/// A login. It has no `Debug`, because it contains the password.
#[derive(Clone, Message)]
#[prost(skip_debug)]
pub(super) struct Authenticate {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) password: String,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub(super) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    pub(super) token: String,
}

/// Returns the least key that is greater than all keys with this beginning.
pub(super) fn after(stem: &[u8]) -> Vec<u8> {
    let mut key = stem.to_vec();
    while let Some(last) = key.pop() {
        if let Some(next) = last.checked_add(1) {
            key.push(next);
            break;
        }
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_of_session_asks_for_more_than_keys() {
        assert!(!Range::with_session("key").keys_only);
    }
}
