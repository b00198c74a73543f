//! A time slot of a scheduled job.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

use lockset_api::{Error, ErrorKind};

/// One time slot of a schedule, by its number. Slots with the same number are equal.
///
/// ```
/// use std::time::{Duration, UNIX_EPOCH};
/// use lockset::recipes::Slot;
///
/// const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// assert_eq!(Slot::at(UNIX_EPOCH + DAY * 3 / 2, DAY)?, Slot::new(1));
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Slot {
    number: u64,
    #[cfg_attr(feature = "serde", serde(skip))]
    start: Option<SystemTime>,
}

impl Slot {
    /// Creates the slot with this number, for your own numbering.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self { number, start: None }
    }

    /// Sets the time at which the slot began. [`at`](Self::at) does that itself.
    ///
    /// After Redis has lost writes, it cannot tell whether a slot that began earlier has run, so
    /// [`begin`](super::OncePerSlot::begin) fails for it. Without this time, `begin` fails for the
    /// job's first slot after each loss, unless the loss is more than 31 days ago.
    #[must_use]
    pub const fn with_start(self, start: SystemTime) -> Self {
        Self { start: Some(start), ..self }
    }

    /// Returns the slot that contains `time`. Each slot lasts for `every`, and the first slot
    /// begins at the start of 1970 (UTC).
    ///
    /// So the slots of a daily job begin at midnight UTC. **If the job runs at a local time, number
    /// its slots by the local date instead**: `Slot::new(20270328)`. Otherwise, when the clocks go
    /// forward for summer time, two nights may fall into one slot, and the job skips the second
    /// night.
    ///
    /// Longer slots have lower numbers. So if you change `every`, give the job a new name.
    /// Otherwise [`begin`](super::OncePerSlot::begin) may fail, because the new slots are too old
    /// for the record.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if `time` is before 1970, if `every` is zero, or if `every` is
    /// so short that the slot's number does not fit into a `u64`.
    pub fn at(time: SystemTime, every: Duration) -> Result<Self, Error> {
        let refuse = |why: &str| Error::new(ErrorKind::Config, why);
        let since = time.duration_since(UNIX_EPOCH);
        let since = since.map_err(|_| refuse("slots are counted from 1970 on; check the clock"))?;
        let number = since.as_nanos().checked_div(every.as_nanos());
        let number = number.ok_or_else(|| refuse("a slot cannot have a length of zero"))?;
        let slot = number.try_into().map(Self::new);
        let slot = slot.map_err(|_| refuse("the slots are too short to be numbered"))?;
        let age = u64::try_from(since.as_nanos() % every.as_nanos());
        Ok(slot.with_start(age.map_or(UNIX_EPOCH, |age| time - Duration::from_nanos(age))))
    }

    /// Returns the slot's number.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }

    pub(super) const fn start(self) -> Option<SystemTime> {
        self.start
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slot {}", self.number)
    }
}

impl PartialEq for Slot {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Slot {}

impl PartialOrd for Slot {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Slot {
    fn cmp(&self, other: &Self) -> Ordering {
        self.number.cmp(&other.number)
    }
}

impl Hash for Slot {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}
