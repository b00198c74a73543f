//! Elects one leader among many candidates, and reports which candidate leads.

use core::time::Duration;

use lockset_api::{Deadline, Error, Fence, Lost, TryError};
use lockset_remote::{Observer, RemoteLease, RemoteLock, Status};

/// An election: the holder of a lock is the leader.
///
/// If the server keeps a queue of waiters, candidates usually lead in the order in which they have
/// campaigned. If the leader resigns, the next candidate leads at once. If the leader dies, the
/// next candidate has to wait until the leader's lease ends. With SQLite on Linux and Windows, the
/// lease ends with the leader's process. With other servers, the lease lasts until it expires.
/// Candidates that die together with the leader can prolong the gap: a server may hand the lock to
/// one of them, for one more TTL.
///
/// A leader has to stop *before* its lease can end. Otherwise there are two leaders for a moment.
/// So the [`Leadership`] ends earlier than the lease, by the *margin*: a fifth of the TTL, which is
/// 2 s by default. If the leader needs longer to stop its work, give the lock a longer TTL or
/// [another margin](RemoteLock::with_margin).
///
/// ```
/// use lockset::recipes::Election;
/// # let locks = lockset::Locks::in_memory();
///
/// let lock = locks.mutex("scheduler")?.with_note("on host a");
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let election = Election::new(lock);
///
/// let leadership = election.campaign()?;
/// while leadership.is_current() {
///     // One piece of work that takes less than the margin.
/// #   break;
/// }
/// assert_eq!(election.leader()?.unwrap().term, leadership.term());
/// leadership.resign()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    lock: RemoteLock,
}

impl Election {
    /// Creates an election for `lock`, with its TTL, margin and note. If the lock has no margin, it
    /// gets a fifth of its TTL. Nothing is sent yet.
    #[must_use]
    pub fn new(lock: RemoteLock) -> Self {
        Self { lock: lock.with_default_margin() }
    }

    /// Waits until this candidate leads. Once the candidate has reached the server, it outlasts any
    /// outage of that server.
    ///
    /// # Errors
    ///
    /// Those of [the lock](RemoteLock::request).
    pub fn campaign(&self) -> Result<Leadership, Error> {
        self.lock.lock().map(Leadership)
    }

    /// Like [`campaign`](Self::campaign), for async code. Cancel-safe: a candidate whose future is
    /// dropped leaves the queue, and resigns if it was elected meanwhile.
    ///
    /// # Errors
    ///
    /// Those of the lock.
    pub async fn campaign_async(&self) -> Result<Leadership, Error> {
        self.lock.lock_async().await.map(Leadership)
    }

    /// Like [`campaign`](Self::campaign), but waits until `deadline` at most. If `deadline` has
    /// already passed, succeeds only if there is no leader now.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise those of the lock.
    pub fn campaign_until(&self, deadline: Deadline) -> Result<Leadership, TryError> {
        self.lock.lock_until(deadline).map(Leadership)
    }

    /// Like [`campaign_until`](Self::campaign_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`campaign_until`](Self::campaign_until).
    pub fn try_campaign_for(&self, timeout: Duration) -> Result<Leadership, TryError> {
        self.campaign_until(Deadline::after(timeout))
    }

    /// Like [`campaign_until`](Self::campaign_until), for async code. Cancel-safe, as
    /// [`campaign_async`](Self::campaign_async).
    ///
    /// # Errors
    ///
    /// As [`campaign_until`](Self::campaign_until).
    pub async fn campaign_until_async(&self, deadline: Deadline) -> Result<Leadership, TryError> {
        self.lock.lock_until_async(deadline).await.map(Leadership)
    }

    /// Like [`campaign_until_async`](Self::campaign_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`campaign_until_async`](Self::campaign_until_async).
    pub async fn try_campaign_for_async(&self, timeout: Duration) -> Result<Leadership, TryError> {
        self.campaign_until_async(Deadline::after(timeout)).await
    }

    /// Returns the current leader, if there is one.
    ///
    /// # Errors
    ///
    /// Those of [`inspect`](lockset_remote::Locks::inspect).
    pub fn leader(&self) -> Result<Option<Leader>, Error> {
        self.observe(Duration::ZERO).changed()
    }

    /// Like [`leader`](Self::leader), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`leader`](Self::leader).
    pub async fn leader_async(&self) -> Result<Option<Leader>, Error> {
        self.observe(Duration::ZERO).changed_async().await
    }

    /// Returns an observer that reports the current leader at once, and then each change. It polls
    /// the server, and pauses for `every` after each poll.
    pub fn observe(&self, every: Duration) -> Leaders {
        Leaders { observer: self.lock.observe(every) }
    }
}

/// The leadership of one candidate. It ends when the candidate resigns, drops this value, or loses
/// its lease.
#[derive(Debug)]
#[must_use = "dropping the leadership resigns"]
pub struct Leadership(RemoteLease);

impl Leadership {
    /// Returns the number of this leader's term, which is greater than the numbers of all earlier
    /// terms. Send the number with every instruction that the leader gives, so that the receiver
    /// can refuse instructions from earlier leaders.
    #[must_use]
    pub fn term(&self) -> Fence {
        self.0.fence()
    }

    /// Returns whether this candidate still leads. The answer can be outdated when the caller acts
    /// on it, because the process may be paused in between. So send the [term](Self::term) with
    /// every instruction that the leader gives.
    #[must_use]
    pub fn is_current(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Returns how long this candidate is certain to lead without another renewal, or zero if the
    /// leadership has ended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.remaining()
    }

    /// Returns a signal that the leadership has ended. The caller can check it as a flag, block on
    /// it, or await it.
    pub fn lost(&self) -> Lost {
        self.0.lost()
    }

    /// Returns why the renewals fail, as [`RemoteLease::renewal_error`] does.
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        self.0.renewal_error()
    }

    /// Runs `work`. If the leadership ends first, drops the work. Cancel-safe if `work` is
    /// cancel-safe.
    ///
    /// # Errors
    ///
    /// [`Lost`](lockset_api::ErrorKind::Lost) if the leadership ended before the work was done.
    pub async fn lead<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        self.0.run(work).await
    }

    /// Lets the next candidate lead.
    ///
    /// # Errors
    ///
    /// [`Lost`](lockset_api::ErrorKind::Lost) if the leadership had ended before. Otherwise as
    /// [`RemoteLease::release`].
    pub fn resign(self) -> Result<(), Error> {
        self.0.release()
    }

    /// Like [`resign`](Self::resign), for async code. Cancel-safe: the candidate resigns even if
    /// the future is dropped.
    ///
    /// # Errors
    ///
    /// As [`resign`](Self::resign).
    pub async fn resign_async(self) -> Result<(), Error> {
        self.0.release_async().await
    }
}

/// The current leader, according to the server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Leader {
    /// The leader's program, process and machine.
    pub holder: String,
    /// The leader's note, such as an address at which the leader can be reached: see
    /// [`RemoteLock::with_note`].
    pub note: Option<String>,
    /// The number of the leader's term. A message with a lower number comes from an earlier leader.
    pub term: Fence,
    /// How long the leader has led. With etcd and ZooKeeper, this includes the time for which the
    /// leader waited as a candidate.
    pub since: Duration,
}

/// Polls an election and reports when the leader has changed.
///
/// This type is also an iterator that never ends. After an error, the iterator polls again.
#[derive(Debug)]
#[must_use = "it polls only while `changed` or `next` is called"]
pub struct Leaders {
    observer: Observer,
}

impl Leaders {
    /// Waits until a leader is elected, or the current leader stops leading. The first call does
    /// not wait, and returns the current leader.
    ///
    /// If a leader has come and gone between two polls, this may return `None` twice in a row.
    ///
    /// # Errors
    ///
    /// Those of [`inspect`](lockset_remote::Locks::inspect).
    pub fn changed(&mut self) -> Result<Option<Leader>, Error> {
        self.observer.changed().map(leader)
    }

    /// Like [`changed`](Self::changed), for async code. Cancel-safe: if the future is dropped
    /// before it returns a change, the next call reports that change.
    ///
    /// # Errors
    ///
    /// As [`changed`](Self::changed).
    pub async fn changed_async(&mut self) -> Result<Option<Leader>, Error> {
        self.observer.changed_async().await.map(leader)
    }
}

impl Iterator for Leaders {
    type Item = Result<Option<Leader>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.changed())
    }
}

fn leader(status: Status) -> Option<Leader> {
    let party = status.holders.into_iter().next()?;
    let term = status.fence?;
    Some(Leader { holder: party.holder, note: party.note, term, since: party.since })
}
