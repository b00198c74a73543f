//! A value in Redis that refuses a stale fence.

use core::fmt;
use std::time::Duration;

use ::redis::{ConnectionLike, RedisError, Script, ScriptInvocation, aio};
use lockset_api::{Error, Fence, StaleFence};

use crate::servers::redis::error::classified;

/// A value in Redis that keeps the highest fence that it has seen, and refuses reads and writes
/// with a lower fence.
///
/// Value and fence are two fields of one hash. So they are in one slot of a cluster, and are
/// evicted, expired and removed together.
///
/// | field | |
/// |---|---|
/// | `value` | the last value written |
/// | `fence` | the fence of the last read, write or removal, in decimal |
///
/// You provide the connection: any kind that the crate `redis` has, blocking or async. Each call
/// runs one script. That takes one round trip, or three if the server does not know the script yet.
/// A holder reads with [`get`](Self::get). A program that does not hold the lock has no fence, and
/// reads with `HGET KEY value`.
///
/// ```no_run
/// use lockset::remote::fenced::FencedHash;
/// use lockset::{ErrorKind, Fence};
///
/// let mut connection = redis::Client::open("redis://127.0.0.1")?.get_connection()?;
/// let report = FencedHash::new("report");
/// let mut text = report.get(&mut connection, Fence::new(34))?.unwrap_or_default();
/// // The previous holder was paused, and writes too late.
/// let refused = report.set(&mut connection, Fence::new(33), "too late").unwrap_err();
/// assert_eq!(refused.kind(), ErrorKind::Lost);
///
/// text.extend(b"by the newer holder");
/// report.set(&mut connection, Fence::new(34), text)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # What it relies on
///
/// - **The key lasts as long as an earlier holder may still write.** So it has no expiry, unless
///   [`kept_for`](Self::kept_for) sets one. Remove a value with [`clear`](Self::clear), which keeps
///   the fence; `DEL` removes both the value and the fence.
/// - **The server remembers.** After a restart without its data, or a failover to a replica that
///   lagged behind, the server may know only an older fence, or none. It may also evict the key if
///   `maxmemory-policy` begins with `allkeys`. If the policy begins with `volatile`, it may evict
///   the key only if the key has an expiry.
/// - **Every writer uses this type.** A plain `HSET` does not check the fence.
pub struct FencedHash {
    key: String,
    keep: Option<Duration>,
    script: Script,
}

/// What the script returns: the newer fence if it refuses, and the value if it has read one.
type Answer = (Option<u64>, Option<Vec<u8>>);

/// The longest expiry in milliseconds: 285,000 years. Larger numbers are not exact in Lua.
const LONGEST: u128 = 1 << 53;

impl FencedHash {
    /// Creates a fenced value at this key.
    pub fn new(key: impl Into<String>) -> Self {
        Self { key: key.into(), keep: None, script: Script::new(include_str!("hash.lua")) }
    }

    /// Lets value and fence expire together after this time without a holder's read or write.
    /// **After that, a late write of an earlier holder is not refused.** Choose days, not minutes:
    /// when a suspended machine resumes, its processes continue, and an earlier holder may write.
    #[must_use]
    pub fn kept_for(mut self, length: Duration) -> Self {
        self.keep = Some(length);
        self
    }

    /// Returns the key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Stores `fence`, and returns the value; `None` if there is none. From then on, no earlier
    /// holder can change the value.
    ///
    /// Like a write, this creates the key if necessary, and sets its expiry as
    /// [`kept_for`](Self::kept_for) says.
    ///
    /// # Errors
    ///
    /// As [`set`](Self::set).
    pub fn get(
        &self,
        connection: &mut dyn ConnectionLike,
        fence: Fence,
    ) -> Result<Option<Vec<u8>>, Error> {
        self.judge(fence, self.call(fence, "get").invoke(connection))
    }

    /// Writes `value`, as the holder of `fence`.
    ///
    /// # Errors
    ///
    /// - [`Lost`](lockset_api::ErrorKind::Lost) if a newer holder has read or written. The value is
    ///   then unchanged, and the error's source is the [`StaleFence`].
    /// - [`Unavailable`](lockset_api::ErrorKind::Unavailable) if the connection was refused, or if
    ///   the server refuses for now, for example because it is full.
    /// - [`Unknown`](lockset_api::ErrorKind::Unknown) if the server did not answer. You can then
    ///   safely repeat the write: it is refused if a newer holder has stored its fence meanwhile.
    /// - [`Denied`](lockset_api::ErrorKind::Denied) if the server refuses the write, for example
    ///   because the key is not a hash.
    pub fn set(
        &self,
        connection: &mut dyn ConnectionLike,
        fence: Fence,
        value: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        self.judge(fence, self.call(fence, "set").arg(value.as_ref()).invoke(connection)).map(drop)
    }

    /// Removes the value, as the holder of `fence`, and keeps the fence.
    ///
    /// # Errors
    ///
    /// As [`set`](Self::set).
    pub fn clear(&self, connection: &mut dyn ConnectionLike, fence: Fence) -> Result<(), Error> {
        self.judge(fence, self.call(fence, "clear").invoke(connection)).map(drop)
    }

    /// Like [`get`](Self::get), for async code. If the future is dropped early, the fence may or
    /// may not have been stored.
    ///
    /// # Errors
    ///
    /// As [`set`](Self::set).
    pub async fn get_async(
        &self,
        connection: &mut impl aio::ConnectionLike,
        fence: Fence,
    ) -> Result<Option<Vec<u8>>, Error> {
        self.judge(fence, self.call(fence, "get").invoke_async(connection).await)
    }

    /// Like [`set`](Self::set), for async code. If the future is dropped early, the value may or
    /// may not have been written.
    ///
    /// # Errors
    ///
    /// As [`set`](Self::set).
    pub async fn set_async(
        &self,
        connection: &mut impl aio::ConnectionLike,
        fence: Fence,
        value: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        let mut call = self.call(fence, "set");
        call.arg(value.as_ref());
        self.judge(fence, call.invoke_async(connection).await).map(drop)
    }

    /// Like [`clear`](Self::clear), for async code. If the future is dropped early, the value may
    /// or may not have been removed.
    ///
    /// # Errors
    ///
    /// As [`set`](Self::set).
    pub async fn clear_async(
        &self,
        connection: &mut impl aio::ConnectionLike,
        fence: Fence,
    ) -> Result<(), Error> {
        self.judge(fence, self.call(fence, "clear").invoke_async(connection).await).map(drop)
    }

    fn call(&self, fence: Fence, action: &str) -> ScriptInvocation<'_> {
        let keep = self.keep.map_or(0, |keep| keep.as_millis().clamp(1, LONGEST));
        let mut call = self.script.prepare_invoke();
        call.key(&self.key).arg(fence.value()).arg(keep.to_string()).arg(action);
        call
    }

    fn judge(
        &self,
        fence: Fence,
        answer: Result<Answer, RedisError>,
    ) -> Result<Option<Vec<u8>>, Error> {
        match answer {
            Ok((None, found)) => Ok(found),
            Ok((Some(newest), _)) => Err(StaleFence::new(fence, Fence::new(newest)).into()),
            Err(error) => {
                Err(classified(error).explain_as("Redis", &format!("write {:?}", self.key)))
            }
        }
    }
}

impl fmt::Debug for FencedHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hash = f.debug_struct("FencedHash");
        hash.field("key", &self.key).field("keep", &self.keep).finish_non_exhaustive()
    }
}
