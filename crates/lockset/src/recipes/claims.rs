//! A list of jobs, each of which is done by one worker.

use core::time::Duration;

use lockset_api::{Error, Released};
use lockset_remote::{Locks, RemoteLease, RemoteLock};

/// Lets many workers share the jobs of one list, which can be anywhere: files in a directory, rows
/// of a table, objects in a store. If a worker dies, another one takes its job.
///
/// If the jobs are rows of a database with `SKIP LOCKED`, it is better to claim a job by locking
/// its row in a [transaction](lockset_remote::transaction). The commit then saves the job's result
/// and ends the claim in one step.
///
/// ```
/// use std::cell::RefCell;
/// use lockset::recipes::{Claims, JobState};
/// # let locks = lockset::Locks::in_memory();
///
/// let open = RefCell::new(vec!["cat.png", "dog.png"]);
/// let claims = Claims::new(&locks, "thumbnails");
/// let listed = open.borrow().clone();
/// // All calls share one iterator, so that each job is locked once.
/// let mut jobs = listed.iter();
/// while let Some(claim) = claims.claim(&mut jobs, |job| {
///     let is_open = open.borrow().contains(&job);
///     Ok::<_, lockset::Error>(if is_open { JobState::Open } else { JobState::Closed })
/// })? {
///     // Do the work, remove the job from the list, and only then release the claim.
///     open.borrow_mut().retain(|job| *job != claim.job());
///     claim.release()?;
/// }
/// assert!(open.borrow().is_empty());
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Claims {
    locks: Locks,
    list: String,
    ttl: Option<Duration>,
}

impl Claims {
    /// Creates a `Claims` for the list with the name `list`, without claiming a job. The lock of
    /// job J has the name `LIST/J`.
    pub fn new(locks: &Locks, list: impl Into<String>) -> Self {
        Self { locks: locks.clone(), list: list.into(), ttl: None }
    }

    /// Sets how long the job of a dead worker stays claimed: see [`RemoteLock::with_ttl`].
    #[must_use]
    pub const fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Claims the first of `jobs` that is unclaimed and still has to be done (is *open*). Returns
    /// `None` if there is no such job. Does not wait for jobs that others have claimed.
    ///
    /// After claiming a job, this method calls `state` to see whether the job is still open:
    /// another worker may have done the job since the list was read. Each job that is already
    /// claimed costs one exchange with the server. So with a long list, the workers are faster if
    /// each starts at a different position.
    ///
    /// In a loop, pass the same iterator to each call, as `&mut jobs`. A call that gets the whole
    /// list locks all finished jobs again. A skipped job stays open if its worker dies, so read the
    /// list again later.
    ///
    /// # Errors
    ///
    /// Returns the errors of the lock and of `state`. If `state` fails, the claim is released.
    pub fn claim<J: AsRef<str>, E: From<Error>>(
        &self,
        jobs: impl IntoIterator<Item = J>,
        mut state: impl FnMut(&str) -> Result<JobState, E>,
    ) -> Result<Option<Claim>, E> {
        for job in jobs {
            let job = job.as_ref();
            let Some(lease) = self.lock(job)?.try_lock()? else { continue };
            if state(job)? == JobState::Open {
                return Ok(Some(Claim { job: job.to_owned(), lease }));
            }
            // Nothing was done, so it does not matter whether the claim lasted until now.
            lease.release()?;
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
    /// use lockset::{Error, Locks};
    ///
    /// async fn state(job: String) -> Result<JobState, Error> {
    ///     Ok(JobState::Open) // Ask your database.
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
        mut state: impl FnMut(String) -> F,
    ) -> Result<Option<Claim>, E>
    where
        J: AsRef<str>,
        E: From<Error>,
        F: Future<Output = Result<JobState, E>>,
    {
        for job in jobs {
            let job = job.as_ref();
            let Some(lease) = self.lock(job)?.try_lock_async().await? else { continue };
            if state(job.to_owned()).await? == JobState::Open {
                return Ok(Some(Claim { job: job.to_owned(), lease }));
            }
            lease.release_async().await?;
        }
        Ok(None)
    }

    fn lock(&self, job: &str) -> Result<RemoteLock, Error> {
        let lock = self.locks.mutex(&format!("{}/{job}", self.list))?;
        self.ttl.map_or(Ok(lock.clone()), |ttl| lock.with_ttl(ttl))
    }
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
    /// others. Returns whether the claim lasted until now.
    ///
    /// # Errors
    ///
    /// If the server has not confirmed the release. The claim then ends after its TTL at the
    /// latest.
    pub fn release(self) -> Result<Released, Error> {
        self.lease.release()
    }

    /// Like [`release`](Self::release), for async code. The claim is released even if the future is
    /// dropped.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    pub fn release_async(self) -> impl Future<Output = Result<Released, Error>> + Send + 'static {
        self.lease.release_async()
    }
}
