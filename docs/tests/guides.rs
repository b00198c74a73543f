//! Runs the examples of the guides that need files, or more checks than a page should show.
//!
//! A page quotes the start of each module, with its imports, so that a reader can paste it.
//! `pages.rs` checks that the quotes match.

mod one_instance {
    use lockset::FileLock;
    use std::path::Path;

    fn back_up(path: &Path) -> Result<(), lockset::Error> {
        let lock = FileLock::open(path)?; // For example "/run/lock/backup.lock".
        let Some(_running) = lock.try_lock()? else {
            eprintln!("another backup is running");
            return Ok(());
        };
        // Work. The kernel frees the lock when the process ends, however it ends.
        Ok(())
    }

    #[test]
    fn returns_whether_the_lock_is_free_or_held() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        back_up(&path)?;
        let other = FileLock::open(&path)?;
        let _running = other.lock()?;
        back_up(&path)
    }
}

mod one_machine {
    use lockset::{Error, Locks};

    async fn report(locks: &Locks) -> Result<u32, Error> {
        let lease = locks.mutex("report/nightly")?.lock_async().await?;
        let rows = lease.run(async { 42 }).await?;
        Ok(rows)
    }

    #[test]
    fn returns_the_result_of_the_job() -> Result<(), lockset::Error> {
        assert_eq!(lockset::block_on(report(&Locks::in_memory()))?, 42);
        Ok(())
    }
}

mod payments {
    use lockset::{Error, Locks};

    fn pay(locks: &Locks, id: u64) -> Result<bool, Error> {
        let lock = locks.mutex(&format!("payment/{id}"))?;
        let Some(lease) = lock.try_lock()? else { return Ok(false) };
        // Unless the payment is recorded as paid, charge it and record that.
        drop(lease);
        Ok(true)
    }

    async fn pay_async(locks: &Locks, id: u64) -> Result<bool, Error> {
        let lock = locks.mutex(&format!("payment/{id}"))?;
        let Some(lease) = lock.try_lock_async().await? else { return Ok(false) };
        lease.run(async { /* The same work. */ }).await?;
        Ok(true)
    }

    #[test]
    fn only_a_payment_in_progress_is_refused() -> Result<(), lockset::Error> {
        let locks = Locks::in_memory();
        let _other = locks.mutex("payment/1")?.lock()?;
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for (id, is_free) in [(1, false), (2, true)] {
            assert_eq!(pay(&locks, id)?, is_free);
            let locks = locks.clone();
            let task = runtime.spawn(async move { pay_async(&locks, id).await });
            assert_eq!(runtime.block_on(task).unwrap()?, is_free);
        }
        Ok(())
    }
}

mod claims {
    use lockset::Error;
    use lockset::recipes::{Claims, JobState};

    trait Outbox {
        fn state(&self, job: &str) -> Result<JobState, Error>;
        fn send(&self, job: &str);
        async fn state_async(&self, job: &str) -> Result<JobState, Error>;
        async fn send_async(&self, job: &str);
    }

    fn work(claims: &Claims, db: &impl Outbox, ids: &[String]) -> Result<(), Error> {
        let mut jobs = ids.iter();
        while let Some(claim) = claims.claim(&mut jobs, |job| db.state(job))? {
            db.send(claim.job());
            claim.release()?;
        }
        Ok(())
    }

    async fn work_async(claims: &Claims, db: &impl Outbox, ids: &[String]) -> Result<(), Error> {
        let state = |job: String| async move { db.state_async(&job).await };
        let mut jobs = ids.iter();
        while let Some(claim) = claims.claim_async(&mut jobs, state).await? {
            claim.lease().run(db.send_async(claim.job())).await?;
            claim.release_async().await?;
        }
        Ok(())
    }

    #[derive(Default)]
    struct Sent(std::sync::Mutex<Vec<String>>);

    impl Outbox for Sent {
        fn state(&self, job: &str) -> Result<JobState, Error> {
            let is_sent = self.0.lock().unwrap().iter().any(|sent| sent == job);
            assert!(!is_sent, "a finished job was locked again");
            Ok(JobState::Open)
        }
        fn send(&self, job: &str) {
            self.0.lock().unwrap().push(job.into())
        }
        async fn state_async(&self, job: &str) -> Result<JobState, Error> {
            self.state(job)
        }
        async fn send_async(&self, job: &str) {
            self.send(job)
        }
    }

    #[test]
    fn a_claimed_job_is_skipped() -> Result<(), Error> {
        let locks = lockset::Locks::in_memory();
        let claims = Claims::new(&locks, "mails");
        let _other = locks.mutex("mails/b")?.lock()?;
        let listed = ["a", "b", "c"].map(String::from);
        let outbox = Sent::default();
        work(&claims, &outbox, &listed)?;
        assert_eq!(std::mem::take(&mut *outbox.0.lock().unwrap()), ["a", "c"]);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime
            .block_on(runtime.spawn(async move {
                work_async(&claims, &outbox, &listed).await.unwrap();
                assert_eq!(*outbox.0.lock().unwrap(), ["a", "c"]);
            }))
            .unwrap();
        Ok(())
    }
}

mod slots {
    use lockset::recipes::{OncePerSlot, Slot, Turn};
    use lockset::{Deadline, Error, Locks};
    use std::time::{Duration, SystemTime};

    fn nightly(locks: &Locks, today: Slot, maintain: impl FnOnce()) -> Result<(), Error> {
        let duty = locks.mutex(&format!("nightly/{}", today.number()))?;
        let Some(_duty) = duty.try_lock()? else { return Ok(()) };
        let job = OncePerSlot::in_store(locks.mutex("nightly")?);
        if let Turn::Ours(_lease) = job.begin(today, Deadline::NEVER)? {
            maintain();
        }
        Ok(())
    }

    async fn nightly_async(
        locks: &Locks,
        today: Slot,
        maintain: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let duty = locks.mutex(&format!("nightly/{}", today.number()))?;
        let Some(_duty) = duty.try_lock_async().await? else { return Ok(()) };
        let job = OncePerSlot::in_store(locks.mutex("nightly")?);
        if let Turn::Ours(lease) = job.begin_async(today, Deadline::NEVER).await? {
            lease.run(maintain).await?;
        }
        Ok(())
    }

    fn today() -> Result<Slot, Error> {
        Slot::at(SystemTime::now(), Duration::from_secs(24 * 60 * 60))
    }

    #[test]
    fn a_slot_runs_once_behind_an_earlier_run() -> Result<(), lockset::Error> {
        let today = today()?;
        // An earlier run still has the lock.
        // The others return while today's run goes on, and after it.
        let overrun = || {
            let locks = Locks::in_memory();
            let lock = locks.mutex("nightly")?.with_ttl(Duration::from_millis(500))?;
            lock.with_renewal(lockset::Renewal::Never).lock().map(|lease| (locks, lease))
        };
        let (locks, _earlier) = overrun()?;
        let mut other = None;
        nightly(&locks, today, || other = Some(nightly(&locks, today, || panic!("a second run"))))?;
        other.expect("the slot was left out")?;
        nightly(&locks, today, || panic!("a late run"))?;
        let (locks, _earlier) = overrun()?;
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime
            .block_on(runtime.spawn(async move {
                let mut other = None;
                let second = nightly_async(&locks, today, async { panic!("a second run") });
                nightly_async(&locks, today, async { other = Some(second.await) }).await?;
                other.expect("the slot was left out")?;
                nightly_async(&locks, today, async { panic!("a late run") }).await
            }))
            .unwrap()?;
        Ok(())
    }
}

mod deadline {
    use lockset::{Deadline, FileLock};
    use std::path::Path;
    use std::time::Duration;

    fn work(path: &Path) -> Result<(), lockset::Error> {
        let lock = FileLock::open(path)?;
        match lock.lock_until(Deadline::after(Duration::from_secs(1)))? {
            Some(_guard) => println!("working"),
            None => println!("still locked after a second"),
        }
        Ok(())
    }

    #[test]
    fn takes_a_free_lock() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        work(&path)
    }
}

mod readers {
    use lockset::FileLock;
    use std::path::Path;

    fn read(path: &Path, url: &str) -> Result<(), lockset::Error> {
        let file = FileLock::open(path)?;
        let _readers = (file.read()?, file.read()?);
        assert!(file.try_lock()?.is_none(), "a writer waits");

        // The same between machines, if the URL names a server:
        let ledger = lockset::open_server(url)?.rw_lock("ledger")?;
        let _reader = ledger.read()?;
        Ok(())
    }

    #[test]
    fn share_a_file_and_a_lease() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        read(&path, &url)
    }
}

mod several_names {
    fn transfer(locks: &lockset::Locks) -> Result<(), lockset::Error> {
        let both = locks.mutex_of_all(&["account/7", "account/9"])?;
        let _lease = both.lock()?;
        Ok(())
    }

    #[test]
    fn are_locked_at_once() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        transfer(&lockset::open_server(&url)?)
    }
}

mod holders {
    fn show(locks: &lockset::Locks) -> Result<(), lockset::Error> {
        let _lease = locks.mutex("report/nightly")?.with_note("the nightly report").lock()?;

        let status = locks.inspect("report/nightly")?;
        for party in &status.holders {
            println!("{} for {:?}: {:?}", party.holder, party.since, party.note);
        }
        assert_eq!(status.holders.len(), 1);

        // All held locks whose names begin like this, page by page.
        for lock in locks.list("report/") {
            let lock = lock?;
            println!("{} has {} waiters", lock.name, lock.status.waiters.len());
        }
        Ok(())
    }

    #[test]
    fn are_listed() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        show(&lockset::open_server(&url)?)
    }
}

mod from_std {
    use lockset_file::FileLock;
    use std::path::Path;
    use std::time::Duration;

    fn run_alone(path: &Path) -> std::io::Result<()> {
        let lock = FileLock::open(path)?;
        let _guard = lock.lock_within(Duration::ZERO)?;
        assert!(lock.lock_within(Duration::ZERO).is_err(), "a second instance stops here");
        Ok(())
    }

    #[test]
    fn a_held_lock_is_an_error() -> Result<(), std::io::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        run_alone(&path)
    }
}

mod lease {
    use lockset::Released;
    use std::time::Duration;

    fn report(url: &str) -> Result<(), lockset::Error> {
        let locks = lockset::open_server(url)?; // For example "redis://cache.example".
        let nightly = locks.mutex("report/nightly")?.with_ttl(Duration::from_secs(10))?;

        let lease = nightly.lock()?;
        println!("fence {}, certain for another {:?}", lease.fence(), lease.remaining());
        assert_eq!(lease.release()?, Released::InTime);
        Ok(())
    }

    #[test]
    fn is_released_in_time() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        report(&url)
    }
}

mod any_lock {
    use lockset::{Deadline, Lock};
    use std::time::Duration;

    /// Does the job if the lock can be had within a second.
    fn soon<L: Lock, T>(lock: &L, job: impl FnOnce() -> T) -> Result<Option<T>, L::Error> {
        let deadline = Deadline::after(Duration::from_secs(1));
        let Some(_guard) = lock.lock_until(deadline)? else {
            return Ok(None);
        };
        Ok(Some(job()))
    }

    #[test]
    fn may_be_a_mutex_or_a_file() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        let mutex = lockset::Mutex::new(());
        assert_eq!(soon(&mutex, || 7)?, Some(7));

        let file = lockset::FileLock::open(&path)?;
        assert_eq!(soon(&file, || 7)?, Some(7));
        Ok(())
    }
}

mod chosen_at_run_time {
    /// `url` is "file:/run/nightly.lock", or "sqlite:/var/lib/locks.db#nightly", or ...
    fn nightly(url: &str) -> Result<(), lockset::Error> {
        let lock = lockset::open(url)?;
        let _guard = lock.lock()?;
        assert!(lock.try_lock()?.is_none());
        Ok(())
    }

    #[test]
    fn may_be_a_file() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        nightly(&format!("file:{}", path.display()))
    }
}

mod file {
    fn back_up(path: &std::path::Path) -> Result<(), lockset::Error> {
        let lock = lockset::FileLock::open(path)?;
        let _guard = lock.lock()?;
        // No other process of this machine is here.
        Ok(())
    }

    #[test]
    fn is_locked() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        back_up(&path)
    }
}

mod file_record {
    use lockset::FileLock;
    use lockset::file::{Options, WaitError};
    use std::path::Path;
    use std::time::Duration;

    fn show(path: &Path) -> Result<(), lockset::Error> {
        let lock = Options::new().record("the nightly backup").open(path)?;
        let _guard = lock.lock()?;
        // In another program:
        let other = FileLock::open(path)?;
        if let Err(WaitError::TimedOut(why)) = other.lock_within(Duration::from_millis(20)) {
            // "/run/backup.lock: held by 4123 (backup.sh) for 192.0s: the nightly backup,
            // 1 waiting (4170); gave up after 20.1ms"
            let said = why.to_string();
            assert!(said.contains("the nightly backup"), "{said}");
        }
        Ok(())
    }

    #[test]
    fn names_the_purpose() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        show(&path)
    }
}
