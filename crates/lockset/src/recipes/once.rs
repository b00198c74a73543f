//! Runs a scheduled job on only one machine of a fleet in each time slot, and records which slots
//! have been run.

use core::future::ready;
use core::time::Duration;
use std::collections::BTreeSet;
use std::path::Path;

use lockset_api::{Deadline, Error, ErrorKind, Fence, TryError, block_on_lock, until};
use lockset_file::FencedFile;
use lockset_remote::{RemoteLease, RemoteLock, SlotState};

use super::Slot;

/// A job that is scheduled on many machines, but must run on only one machine in each time slot.
///
/// A lock alone is not enough. A machine with a slow clock arrives when the job is done and the
/// lock is free, and would run the job again. So each slot is recorded before the job starts, in a
/// [`SlotRecord`] that never records a slot twice. Then no slot is run twice, even if clocks are
/// wrong or a machine was paused. But a machine whose clock is wrong may run the wrong slot.
///
/// The lock keeps two *different* slots from running at the same time, as long as its lease lasts.
/// The lease also gives each run a [`Fence`], a number that is higher than the fences of all
/// earlier runs.
///
/// A run that fails half-way is not repeated: each slot is run at most once, not exactly once.
///
/// [`in_store`](Self::in_store) keeps the record on the lock's server. This example keeps it in a
/// file:
///
/// ```
/// use std::time::{Duration, SystemTime};
/// use lockset::Deadline;
/// use lockset::recipes::{OncePerSlot, Slot, SlotFile, Turn};
/// # let dir = tempfile::tempdir().unwrap();
/// # let locks = lockset::Locks::in_memory();
/// # let path = dir.path().join("nightly.slots");
///
/// let nightly = OncePerSlot::new(locks.mutex("nightly")?, SlotFile::open(&path)?);
/// // One slot for each day in UTC. If the job runs at a local time, see `Slot::at`.
/// let slot = Slot::at(SystemTime::now(), Duration::from_secs(24 * 60 * 60))?;
///
/// let turn = nightly.begin(slot, Deadline::NEVER)?;
/// let Turn::Ours(lease) = turn else { panic!("the slot is new") };
/// // Do the job here, and send the lease's fence with each write.
/// lease.release()?;
/// assert!(matches!(nightly.begin(slot, Deadline::NEVER)?, Turn::Taken));
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct OncePerSlot<R> {
    lock: RemoteLock,
    record: R,
}

impl OncePerSlot<SlotStore> {
    /// Creates a job whose runs exclude each other with `lock`, and are recorded on the server of
    /// that lock: see [`SlotStore`].
    ///
    /// ```
    /// use lockset::recipes::{OncePerSlot, Slot, Turn};
    /// use lockset::{Deadline, Locks};
    ///
    /// # lockset::block_on(async {
    /// let lock = Locks::in_memory().mutex("nightly")?;
    /// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
    /// let nightly = OncePerSlot::in_store(lock);
    /// let slot = Slot::new(20270328);
    /// if let Turn::Ours(lease) = nightly.begin_async(slot, Deadline::NEVER).await? {
    ///     lease.run(async { /* the job */ }).await?;
    /// }
    /// assert!(matches!(nightly.begin_async(slot, Deadline::NEVER).await?, Turn::Taken));
    /// # Ok::<(), lockset::Error>(())
    /// # }).unwrap();
    /// ```
    #[must_use]
    pub fn in_store(lock: RemoteLock) -> Self {
        Self { record: SlotStore::of(&lock), lock }
    }
}

impl<R> OncePerSlot<R> {
    /// Creates a job whose runs exclude each other with `lock` and are recorded in `record`.
    pub const fn new(lock: RemoteLock, record: R) -> Self {
        Self { lock, record }
    }

    /// Waits for the lock, unless `is_recorded` finds first that another caller has begun the slot.
    async fn lease_unless<F: Future<Output = Result<bool, Error>>>(
        &self,
        deadline: Deadline,
        is_recorded: impl Fn() -> F,
    ) -> Result<Option<RemoteLease>, Error> {
        let mut request = self.lock.request(deadline);
        let mut pause = FIRST_PAUSE;
        loop {
            let timeout = match until(pause.into(), &mut request).await {
                Ok(lease) => return Ok(Some(lease)),
                Err(TryError::Failed(TryError::Failed(error))) => return Err(error),
                Err(TryError::Failed(timeout)) => Some(timeout),
                // Only the pause is over. The request keeps its place in the queue.
                Err(TryError::Busy(_)) => None,
            };
            // A record that cannot be read does not end the wait, which outlasts outages.
            if is_recorded().await.unwrap_or(false) {
                return Ok(None);
            }
            if let Some(timeout) = timeout {
                return Err(timeout.into());
            }
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }

    fn too_old(&self, slot: Slot) -> Error {
        let why = format!(
            "{slot} is too old to know whether it has run, because the record keeps only later \
             slots; if the job's slots have become longer, give its lock and its record a new name"
        );
        Error::new(ErrorKind::Config, why).with_lock(self.lock.name())
    }
}

/// The first and the longest pause after which a waiter looks at the record. The machines of a
/// fleet start together, so the first look usually finds the slot. Each pause doubles the previous
/// one.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

impl<R: SlotRecord> OncePerSlot<R> {
    /// Asks to run `slot`. While the run of another slot is in progress, waits until it ends. If
    /// another caller begins `slot`, returns [`Turn::Taken`] without waiting for the end of that
    /// run.
    ///
    /// # Errors
    ///
    /// - [`TimedOut`](ErrorKind::TimedOut) if `deadline` passes while the slot is still to be run.
    ///   The call reads the record first, so a slow record delays this error.
    /// - [`Config`](ErrorKind::Config) if the slot is [too old](SlotRecord::is_too_old) for the
    ///   record to know whether it has run. That happens if an hourly job becomes a daily one,
    ///   whose slots have lower numbers.
    /// - The errors of the lock and of the record. If the slot was recorded but the answer was
    ///   lost, no other machine will run it either.
    pub fn begin(&self, slot: Slot, deadline: Deadline) -> Result<Turn, Error> {
        let is_recorded = || ready(self.record.is_recorded(slot));
        let Some(lease) = block_on_lock(self.lease_unless(deadline, is_recorded))? else {
            return Ok(Turn::Taken);
        };
        if self.record.record(slot, lease.fence())? == Recorded::Now {
            return Ok(Turn::Ours(lease));
        }
        // Unlike a drop, `release` waits until the lock is free, so that the caller can begin the
        // next slot at once. An error is ignored, because this call runs nothing in any case.
        let _ = lease.release();
        if self.record.is_too_old(slot)? { Err(self.too_old(slot)) } else { Ok(Turn::Taken) }
    }
}

impl<R: AsyncSlotRecord> OncePerSlot<R> {
    /// Like [`begin`](Self::begin), for async code.
    ///
    /// Dropping the future releases the lock. If the future is dropped while it waits for the lock,
    /// the slot is left to others. If it is dropped later, the slot may be recorded and never run.
    /// So limit the wait with `deadline`, not with a timeout around the future.
    ///
    /// # Errors
    ///
    /// As [`begin`](Self::begin).
    pub async fn begin_async(&self, slot: Slot, deadline: Deadline) -> Result<Turn, Error> {
        let is_recorded = || self.record.is_recorded_async(slot);
        let Some(lease) = self.lease_unless(deadline, is_recorded).await? else {
            return Ok(Turn::Taken);
        };
        if self.record.record_async(slot, lease.fence()).await? == Recorded::Now {
            return Ok(Turn::Ours(lease));
        }
        // As in `begin`, the release is awaited and its error is ignored.
        let _ = lease.release_async().await;
        if self.record.is_too_old_async(slot).await? {
            Err(self.too_old(slot))
        } else {
            Ok(Turn::Taken)
        }
    }
}

/// The answer to [`OncePerSlot::begin`].
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "run the job only for `Turn::Ours`"]
pub enum Turn {
    /// The caller runs the slot, and no other caller ever will. The next slot can begin when the
    /// lease is released or lost.
    Ours(RemoteLease),
    /// The slot was begun before. Its run may still be in progress.
    Taken,
}

/// Records the slots for which a job has been started, for example in a table with the slot as its
/// key.
///
/// The record guarantees that no slot is run twice. So the record must survive when a lease
/// expires, and when a server or a machine crashes. It has to check and write in one atomic step:
/// with an `INSERT` that a unique key can refuse, and not with a `SELECT` before the `INSERT`.
pub trait SlotRecord {
    /// Records that the holder of `fence` runs `slot`, unless the slot has been recorded before.
    ///
    /// # Errors
    ///
    /// If recording the slot failed, or if the outcome is unknown. The caller must not run the slot
    /// then. If the slot was recorded after all, no other machine will run it either.
    fn record(&self, slot: Slot, fence: Fence) -> Result<Recorded, Error>;

    /// Returns whether `slot` has been recorded. A waiter asks this without the lock, so that it
    /// need not wait for the end of the slot's run. The default is `false`, with which it does
    /// wait.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    fn is_recorded(&self, slot: Slot) -> Result<bool, Error> {
        let _ = slot;
        Ok(false)
    }

    /// Returns whether `slot` is too old for the record to know whether it has run. The default is
    /// `false`, which suits a record that keeps all slots.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    fn is_too_old(&self, slot: Slot) -> Result<bool, Error> {
        let _ = slot;
        Ok(false)
    }
}

/// [`SlotRecord`] for async code, with the same guarantee.
pub trait AsyncSlotRecord: Sync {
    /// Like [`SlotRecord::record`]. If the future is dropped, the slot may still be recorded.
    ///
    /// # Errors
    ///
    /// As [`SlotRecord::record`].
    fn record_async(
        &self,
        slot: Slot,
        fence: Fence,
    ) -> impl Future<Output = Result<Recorded, Error>> + Send;

    /// Like [`SlotRecord::is_recorded`], with the same default.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    fn is_recorded_async(&self, slot: Slot) -> impl Future<Output = Result<bool, Error>> + Send {
        let _ = slot;
        async { Ok(false) }
    }

    /// Like [`SlotRecord::is_too_old`], with the same default.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    fn is_too_old_async(&self, slot: Slot) -> impl Future<Output = Result<bool, Error>> + Send {
        let _ = slot;
        async { Ok(false) }
    }
}

/// The answer of a [`SlotRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[allow(clippy::exhaustive_enums, reason = "there is no third answer")]
pub enum Recorded {
    /// This call has recorded the slot.
    Now,
    /// The slot had been recorded before, or is [too old](SlotRecord::is_too_old) to be recorded.
    Before,
}

/// A record of slots on the server of a lock, under the lock's first name. It works with every kind
/// of server, through [`record_slot`](lockset_remote::Locks::record_slot).
///
/// The server keeps the thousand highest slots, whose numbers are at most `i64::MAX`. If Redis has
/// lost writes since a slot began, and has no record of it, recording the slot fails with the reason
/// [`Forgotten`](lockset_api::ErrorReason::Forgotten). If a server loses its data unnoticed, a slot
/// can run again.
///
/// `lockset once` keeps the same record. To share a job with it, number the slots as it
/// does: by their start, in seconds since 1970.
#[derive(Clone, Debug)]
pub struct SlotStore(RemoteLock);

impl SlotStore {
    /// Returns the record that belongs to `lock`. Nothing is sent yet.
    #[must_use]
    pub fn of(lock: &RemoteLock) -> Self {
        Self(lock.clone())
    }
}

/// The fence is not checked, because the server refuses a recorded slot to every holder.
impl SlotRecord for SlotStore {
    fn record(&self, slot: Slot, _: Fence) -> Result<Recorded, Error> {
        self.0
            .locks()
            .record_slot_since(self.0.name().as_str(), slot.number(), slot.start())
            .map(recorded)
    }

    fn is_recorded(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self.0.locks().slots(self.0.name().as_str())?.recorded.contains(&slot.number()))
    }

    fn is_too_old(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self.0.locks().slots(self.0.name().as_str())?.is_too_old(slot.number()))
    }
}

impl AsyncSlotRecord for SlotStore {
    async fn record_async(&self, slot: Slot, _: Fence) -> Result<Recorded, Error> {
        self.0
            .locks()
            .record_slot_since_async(self.0.name().as_str(), slot.number(), slot.start())
            .await
            .map(recorded)
    }

    async fn is_recorded_async(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self
            .0
            .locks()
            .slots_async(self.0.name().as_str())
            .await?
            .recorded
            .contains(&slot.number()))
    }

    async fn is_too_old_async(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self.0.locks().slots_async(self.0.name().as_str()).await?.is_too_old(slot.number()))
    }
}

const fn recorded(state: SlotState) -> Recorded {
    match state {
        SlotState::New => Recorded::Now,
        SlotState::Old => Recorded::Before,
    }
}

/// A [`SlotRecord`] for the processes of one machine: a [`FencedFile`] with a line for each slot.
///
/// It stores the thousand latest slots that were run. Once the file is full, every slot before the
/// oldest stored slot is [too old](SlotRecord::is_too_old).
///
/// ```
/// use lockset::Fence;
/// use lockset::recipes::{Recorded, Slot, SlotFile, SlotRecord};
/// # let dir = tempfile::tempdir().unwrap();
/// # let path = dir.path().join("nightly.slots");
///
/// let record = SlotFile::open(&path)?;
/// assert_eq!(record.record(Slot::new(7), Fence::new(1))?, Recorded::Now);
/// assert_eq!(record.record(Slot::new(7), Fence::new(2))?, Recorded::Before);
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct SlotFile(FencedFile);

/// How many slots are stored. They take a few kilobytes. With one slot a minute, the stored slots
/// cover most of a day. The clocks of different machines usually differ by far less than that.
const REMEMBERED: usize = 1000;

/// How many characters of a damaged line an error quotes. A slot has at most 20 digits, but a line
/// may be as long as the file.
const QUOTED: usize = 40;

impl SlotFile {
    /// Opens the record in the file at `path`, which need not exist yet.
    ///
    /// # Errors
    ///
    /// Those of [`FencedFile::open`].
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        FencedFile::open(path).map(Self)
    }

    /// Returns the stored slots, from the lowest to the highest.
    ///
    /// # Errors
    ///
    /// Those of [`FencedFile::read_unfenced`], and [`Config`](ErrorKind::Config) if the file is not
    /// a record of slots.
    pub fn recorded(&self) -> Result<Vec<Slot>, Error> {
        Ok(self.read()?.0.into_iter().map(Slot::new).collect())
    }

    fn read(&self) -> Result<Slots, Error> {
        self.parse(&self.0.read_unfenced()?.map(|content| content.bytes).unwrap_or_default())
    }

    fn parse(&self, bytes: &[u8]) -> Result<Slots, Error> {
        Slots::parse(bytes).map_err(|line| {
            let why = format!("the file is not a record of slots: {line:?} is not a number");
            Error::new(ErrorKind::Config, why).with_lock(self.0.path().display())
        })
    }
}

impl SlotRecord for SlotFile {
    /// # Errors
    ///
    /// Those of [`FencedFile::write`], including [`Lost`](ErrorKind::Lost) if a newer holder has
    /// written. Also [`Config`](ErrorKind::Config) if the file is not a record of slots.
    fn record(&self, slot: Slot, fence: Fence) -> Result<Recorded, Error> {
        let mut recorded = Recorded::Before;
        self.0.update(fence, |old| {
            let mut slots = self.parse(old.unwrap_or_default())?;
            if slots.add(slot.number()) {
                recorded = Recorded::Now;
            }
            Ok(slots.to_text().into_bytes())
        })?;
        Ok(recorded)
    }

    fn is_recorded(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self.read()?.0.contains(&slot.number()))
    }

    fn is_too_old(&self, slot: Slot) -> Result<bool, Error> {
        Ok(self.read()?.is_too_old(slot.number()))
    }
}

/// The slots that were run. When the set is full, all slots before the oldest stored slot count as
/// run.
struct Slots(BTreeSet<u64>);

impl Slots {
    /// Reads a number from each line. An editor may have added spaces and empty lines. If a line is
    /// not a number, the error contains the start of the first such line.
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(bytes);
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        lines
            .map(|line| line.parse::<u64>().map_err(|_| line.chars().take(QUOTED).collect()))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    fn is_too_old(&self, slot: u64) -> bool {
        self.0.len() >= REMEMBERED && self.0.first() > Some(&slot)
    }

    fn add(&mut self, slot: u64) -> bool {
        let is_new = !self.is_too_old(slot) && self.0.insert(slot);
        while self.0.len() > REMEMBERED {
            self.0.pop_first();
        }
        is_new
    }

    fn to_text(&self) -> String {
        self.0.iter().map(|slot| format!("{slot}\n")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_is_forgotten_is_not_run_again() {
        let mut slots = Slots(BTreeSet::new());
        for slot in 0..=1000 {
            assert!(slots.add(slot), "slot {slot} should be new");
        }
        assert_eq!(slots.0.len(), REMEMBERED);
        assert!(!slots.add(0) && !slots.add(1), "slot 0 or 1 would run again");
    }

    #[test]
    fn a_slot_in_the_far_future_blocks_no_other_slot() {
        let mut slots = Slots(BTreeSet::new());
        assert!(slots.add(7) && slots.add(u64::MAX) && slots.add(8) && !slots.add(u64::MAX));
    }

    #[test]
    fn slots_are_read_as_they_were_written() {
        let mut slots = Slots::parse(b"").unwrap();
        assert!(slots.add(12) && slots.add(3));
        let again = Slots::parse(slots.to_text().as_bytes()).unwrap();
        assert_eq!(again.0, slots.0);
        let edited = Slots::parse(b"\r\n3\r\n 12 \r\n\r\n").unwrap();
        assert_eq!(edited.0, slots.0);
        assert_eq!(Slots::parse(b"3\n4 5\n").err().unwrap(), "4 5");
    }
}
