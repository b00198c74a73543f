//! A list of jobs, each of which is done by one worker.

use core::time::Duration;

use lockset_api::{Error, ErrorKind, Fence, Optional};
use lockset_remote::{Locks, RemoteLease, RemoteLock, Renewal};

/// Lets many workers share the jobs of one list, which can be anywhere: files in a directory, rows
/// of a table, objects in a store. If a worker dies, another one takes its job.
///
/// If the jobs are rows of a database with `SKIP LOCKED`, it is better to claim a job by locking
/// its row in a [transaction](lockset_remote::transaction). The commit then saves the job's result
/// and ends the claim in one step.
///
/// ```
/// use lockset::recipes::{Claims, JobState};
/// use lockset::{Error, Fenced};
/// use std::collections::BTreeMap;
/// # let locks = lockset::Locks::in_memory();
///
/// let is_done = BTreeMap::from(["cat.png", "dog.png"].map(|job| (job, Fenced::new(false))));
/// let claims = Claims::new(&locks, "thumbnails");
/// // All calls share one iterator, so that each job is locked once.
/// let mut jobs = is_done.keys();
/// while let Some(claim) = claims.claim(&mut jobs, |job, fence| {
///     // The read stores the fence, so a paused worker cannot finish the job after this answer.
///     let is_done = is_done[job].read(fence, |is_done| *is_done)?;
///     Ok::<_, Error>(if is_done { JobState::Closed } else { JobState::Open })
/// })? {
///     // Do the work, close the job, and only then release the claim.
///     is_done[claim.job()].write(claim.lease().fence(), |is_done| *is_done = true)?;
///     claim.release()?;
/// }
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Claims {
    locks: Locks,
    list: String,
    ttl: Option<Duration>,
    margin: Option<Duration>,
    renewal: Renewal,
    note: Option<String>,
}

impl Claims {
    /// Creates a `Claims` for the list with the name `list`, without claiming a job. The lock of
    /// job J has the name `LIST/J`.
    pub fn new(locks: &Locks, list: impl Into<String>) -> Self {
        Self {
            locks: locks.clone(),
            list: list.into(),
            ttl: None,
            margin: None,
            renewal: Renewal::default(),
            note: None,
        }
    }

    /// Sets how long the job of a dead worker stays claimed: see [`RemoteLock::with_ttl`].
    #[must_use]
    pub const fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sets how much time a worker needs to stop after a loss: see [`RemoteLock::with_margin`].
    #[must_use]
    pub const fn with_margin(mut self, margin: Duration) -> Self {
        self.margin = Some(margin);
        self
    }

    /// Sets for how long a claim is renewed. With [`Renewal::UpTo`], a worker that hangs loses its
    /// job to another worker.
    #[must_use]
    pub const fn with_renewal(mut self, renewal: Renewal) -> Self {
        self.renewal = renewal;
        self
    }

    /// Adds a note to each claim: see [`RemoteLock::with_note`].
    #[must_use]
    pub fn with_note(mut self, note: &str) -> Self {
        self.note = Some(note.to_owned());
        self
    }

    /// Claims the first of `jobs` that is unclaimed and still has to be done (is *open*). Returns
    /// `None` if there is no such job. Does not wait for jobs that others have claimed.
    ///
    /// After claiming a job, this method calls `state` to see whether the job is still open:
    /// another worker may have done the job since the list was read. `state` gets the job and the
    /// claim's fence. If it stores the fence with the job as it reads, a worker that has lost its
    /// claim cannot finish the job afterwards. If the claim is lost during that call, the job is
    /// skipped.
    ///
    /// Each job that is already claimed costs one exchange with the server. So with a long list,
    /// the workers are faster if each starts at a different position.
    ///
    /// In a loop, pass the same iterator to each call, as `&mut jobs`. A call that gets the whole
    /// list locks all finished jobs again. A skipped job stays open if its worker dies, so read the
    /// list again later.
    ///
    /// # Errors
    ///
    /// Returns the errors of the lock, of its settings and of `state`. If `state` fails, the claim
    /// is released.
    pub fn claim<J: AsRef<str>, E: From<Error>>(
        &self,
        jobs: impl IntoIterator<Item = J>,
        mut state: impl FnMut(&str, Fence) -> Result<JobState, E>,
    ) -> Result<Option<Claim>, E> {
        for job in jobs {
            let job = job.as_ref();
            let Some(lease) = self.lock(job)?.try_lock().optional()? else { continue };
            if state(job, lease.fence())? == JobState::Open && !lease.lost().is_lost() {
                return Ok(Some(Claim { job: job.to_owned(), lease }));
            }
            ignore_loss(lease.release())?;
        }
        Ok(None)
    }

    /// Like [`claim`](Self::claim), for async code. `state` gets a copy of the job's name, which
    /// its future can keep.
    ///
    /// Dropping the future releases the job that it has locked. That job stays open, but the
    /// iterator has passed it.
    ///
    /// ```
    /// use lockset::recipes::{Claims, JobState};
    /// use lockset::{Error, Fence, Locks};
    ///
    /// async fn state(job: String, fence: Fence) -> Result<JobState, Error> {
    ///     Ok(JobState::Open) // Store the fence in your database, and read the job's state.
    /// }
    ///
    /// # lockset::block_on(async {
    /// let claims = Claims::new(&Locks::in_memory(), "thumbnails");
    /// # let claims = claims.with_ttl(std::time::Duration::from_secs(600));
    /// let mut jobs = ["cat.png", "dog.png"].into_iter();
    /// while let Some(claim) = claims.claim_async(&mut jobs, state).await? {
    ///     claim.lease().run(async { /* Do the job, and close it. */ }).await?;
    ///     claim.release_async().await?;
    /// }
    /// # Ok::<(), Error>(())
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    ///
    /// As [`claim`](Self::claim).
    pub async fn claim_async<J, E, F>(
        &self,
        jobs: impl IntoIterator<Item = J>,
        mut state: impl FnMut(String, Fence) -> F,
    ) -> Result<Option<Claim>, E>
    where
        J: AsRef<str>,
        E: From<Error>,
        F: Future<Output = Result<JobState, E>>,
    {
        for job in jobs {
            let job = job.as_ref();
            let Some(lease) = self.lock(job)?.try_lock_async().await.optional()? else { continue };
            if state(job.to_owned(), lease.fence()).await? == JobState::Open
                && !lease.lost().is_lost()
            {
                return Ok(Some(Claim { job: job.to_owned(), lease }));
            }
            ignore_loss(lease.release_async().await)?;
        }
        Ok(None)
    }

    fn lock(&self, job: &str) -> Result<RemoteLock, Error> {
        let mut lock =
            self.locks.mutex(&format!("{}/{job}", self.list))?.with_renewal(self.renewal);
        if let Some(ttl) = self.ttl {
            lock = lock.with_ttl(ttl)?;
        }
        if let Some(margin) = self.margin {
            lock = lock.with_margin(margin)?;
        }
        if let Some(note) = &self.note {
            lock = lock.with_note(note);
        }
        Ok(lock)
    }
}

/// Nothing was done for a skipped job, so it does not matter whether its claim has lasted.
fn ignore_loss(released: Result<(), Error>) -> Result<(), Error> {
    released.or_else(|error| if error.kind() == ErrorKind::Lost { Ok(()) } else { Err(error) })
}

/// The current state of a job that was on the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[allow(clippy::exhaustive_enums, reason = "there is no third answer")]
pub enum JobState {
    /// The job has to be done.
    Open,
    /// The job has been done, or does not have to be done.
    Closed,
}

/// A claimed job. No other worker can claim it while the lease lasts.
#[derive(Debug)]
#[must_use = "a claim that is dropped is released at once"]
pub struct Claim {
    job: String,
    lease: RemoteLease,
}

impl Claim {
    /// Returns the claimed job.
    #[must_use]
    pub fn job(&self) -> &str {
        &self.job
    }

    /// Returns the lease of the claim, with its fence and remaining time.
    pub const fn lease(&self) -> &RemoteLease {
        &self.lease
    }

    /// Releases the claim. Call this when the job is done and off the list, or to leave the job to
    /// others.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if the claim was lost before, so that another worker may have had
    /// the job. Otherwise as [`RemoteLease::release`].
    pub fn release(self) -> Result<(), Error> {
        self.lease.release()
    }

    /// Like [`release`](Self::release), for async code. The claim is released even if the future is
    /// dropped.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    pub fn release_async(self) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        self.lease.release_async()
    }
}
