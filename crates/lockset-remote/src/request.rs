//! One request for a lock, with an id that is chosen before anything is sent.

use core::fmt;
use core::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Fence, Name};

use crate::holder;
use crate::process::ProcessState;

/// A request for a lock, as a [`LeaseStore`](crate::LeaseStore) sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Request {
    /// The id that owns whatever this request acquires.
    pub id: RequestId,
    /// The lock, or several locks to be taken together. There is at least one name, and no name
    /// occurs twice.
    pub names: Arc<[Name]>,
    /// How much of each lock the request asks for.
    pub mode: Mode,
    /// How long a grant or a renewal lasts, by the server's clock. At least 20 ms.
    pub ttl: Duration,
    /// Who makes the request: program, process and machine, in one line. A store keeps the whole
    /// text, and gives it to [`Party::new`](crate::Party::new).
    pub holder: Arc<str>,
    /// The purpose of the request, if the requester gave one.
    pub note: Option<Arc<str>>,
    /// The lowest fence that the request may get. A fence is a number that rises with each grant.
    /// The floor is `None` except in a quorum (several servers that grant a lock by majority). With
    /// a floor, a server grants the floor or the lock's last fence plus one, whichever is greater.
    /// The server does not take the fence from its clock, so servers with the same last fence grant
    /// the same new fence.
    pub floor: Option<Fence>,
}

impl Request {
    /// Creates a request of this process, with a new id. This is for tests of a store: outside
    /// tests, this crate creates the requests itself.
    ///
    /// # Errors
    ///
    /// If the system gives no random numbers.
    pub fn new(name: Name, ttl: Duration) -> Result<Self, Error> {
        Self::of(Arc::new([name]), Mode::Exclusive, ttl)
    }

    /// Like [`new`](Self::new), for several names and any mode.
    ///
    /// # Errors
    ///
    /// If the system gives no random numbers.
    pub fn of(names: Arc<[Name]>, mode: Mode, ttl: Duration) -> Result<Self, Error> {
        let id = RequestId::random()?;
        let holder = ProcessState::current().holder(holder::of_this_program);
        Ok(Self { id, names, mode, ttl, holder, note: None, floor: None })
    }

    pub(crate) fn display_names(&self) -> DisplayNames<'_> {
        DisplayNames(&self.names)
    }
}

/// The unique id of a request: 128 random bits.
///
/// The id is chosen before the first byte is sent. So a release with this id undoes the request
/// even if the reply was lost or the future was dropped. A release never affects a later holder of
/// the same lock, because that holder has another id.
///
/// As text, an id is 32 hexadecimal digits. Keep it secret: anyone who knows it can release the
/// lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(u128);

impl RequestId {
    /// Stands for another program that holds a lock without a request of this crate.
    pub(crate) const FOREIGN: Self = Self(u128::MAX);

    pub(crate) fn random() -> Result<Self, Error> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|error| {
            Error::new(ErrorKind::Other, "the system gives no random numbers").with_source(error)
        })?;
        Ok(Self(u128::from_ne_bytes(bytes)))
    }

    /// Creates an id from these bits, which the caller must have drawn at random.
    #[cfg(feature = "redlock")]
    pub(crate) const fn of_bits(bits: u128) -> Self {
        Self(bits)
    }

    #[cfg(feature = "redlock")]
    pub(crate) const fn bits(self) -> u128 {
        self.0
    }

    /// Returns a number from 0 to 1 that depends on the id alone.
    #[cfg(feature = "redlock")]
    pub(crate) fn fraction(self) -> f64 {
        let [high, low, ..] = self.0.to_ne_bytes();
        f64::from(u16::from_be_bytes([high, low])) / 65536.0
    }
}

#[cfg(feature = "etcd")]
impl RequestId {
    /// Returns an id for the key that another program has created at this revision of etcd.
    pub(crate) fn of_revision(revision: i64) -> Self {
        Self(revision.unsigned_abs().into())
    }

    /// Reverses [`of_revision`](Self::of_revision). A random id is too great to be a revision.
    pub(crate) fn revision(self) -> Option<i64> {
        self.0.try_into().ok()
    }
}

#[cfg(feature = "postgres")]
impl RequestId {
    /// Returns an id for a PostgreSQL backend that uses a lock but has not requested the lock
    /// through this crate.
    pub(crate) fn of_process(process: i32) -> Self {
        Self(process.unsigned_abs().into())
    }
}

#[cfg(feature = "redis")]
impl RequestId {
    /// Returns the id's text as bytes. This avoids the cost of formatting in every exchange.
    pub(crate) fn digits(self) -> [u8; 32] {
        let bytes = self.0.to_be_bytes();
        core::array::from_fn(|i| {
            let nibble = (bytes[i / 2] >> (4 * (1 - i % 2))) & 0xf;
            b"0123456789abcdef"[usize::from(nibble)]
        })
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for RequestId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = digits.then(|| u128::from_str_radix(text, 16).ok()).flatten();
        id.map(Self).ok_or_else(|| {
            let why = format!("{text:?} is not a request id, which has 32 hexadecimal digits");
            Error::new(ErrorKind::Config, why)
        })
    }
}

/// Writes the id as a string of 32 hexadecimal digits.
#[cfg(feature = "serde")]
impl serde::Serialize for RequestId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Refuses the same texts as [`FromStr`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for RequestId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// How much of a lock a request asks for.
///
/// All modes follow one rule. A request has a [`weight`](Self::weight) and a
/// [`limit`](Self::limit), and it is granted if its weight plus the weights of all holders does not
/// exceed its limit. A reader has weight 1, and a writer has the greatest weight. The weight of a
/// request for permits is the number of permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Mode {
    /// The whole lock, for a single holder.
    Exclusive,
    /// The lock, shared with other readers.
    Shared,
    /// Some of a semaphore's permits.
    Permits {
        /// How many permits to take: at least one, and at most `of`.
        n: u32,
        /// How many permits the semaphore has. All its users should give the same number; each
        /// request is checked against the number that it gives.
        of: u32,
    },
}

impl Mode {
    /// The most permits that a lock can have, and the most readers: 2^30.
    pub const MOST: u32 = 1 << 30;

    /// Returns how much of the lock a holder in this mode takes.
    #[must_use]
    pub const fn weight(self) -> u32 {
        match self {
            Self::Exclusive => Self::MOST,
            Self::Shared => 1,
            Self::Permits { n, .. } => n,
        }
    }

    /// Returns the limit for a request in this mode. The request is granted if its weight plus the
    /// weights of all holders is at most this limit.
    #[must_use]
    pub const fn limit(self) -> u32 {
        match self {
            Self::Exclusive | Self::Shared => Self::MOST,
            Self::Permits { of, .. } => of,
        }
    }
}

/// Formats several names as "a and b". Of a long list, shows the first names and counts the rest.
pub(crate) struct DisplayNames<'a>(pub(crate) &'a [Name]);

impl fmt::Display for DisplayNames<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shown, rest) = self.0.split_at(self.0.len().min(8));
        for (i, name) in shown.iter().enumerate() {
            f.write_str(if i == 0 { "" } else { " and " })?;
            name.fmt(f)?;
        }
        if !rest.is_empty() {
            write!(f, " and {} more", rest.len())?;
        }
        Ok(())
    }
}
