//! Runs the examples of the guides that need files, or more checks than a page should show.
//!
//! A page quotes the start of each module, with its imports, so that a reader can paste it.
//! `pages.rs` checks that the quotes match. An example with a `main` runs as a process of its own.

use std::fmt::Debug;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

const IS_CHILD: &str = "LOCKSET_GUIDE_CHILD";

/// Calls `main` only if `start` has started this process. Under `cargo test -- --ignored`, an
/// example would create its files in the checkout, and wait for input.
fn only_in_child<E: Debug>(main: fn() -> Result<(), E>) {
    if std::env::var_os(IS_CHILD).is_some() {
        main().unwrap();
    }
}

/// Starts the `main` of `module` as a process in `folder`.
fn start(module: &str, folder: &Path) -> Child {
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.args(["--ignored", "--no-capture", "--exact", &format!("{module}::entry_point")]);
    program.current_dir(folder).env(IS_CHILD, "1").env_remove("LOCK_SERVER");
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Runs the `main` of `module` to its end, without any input.
fn run(module: &str, folder: &Path) -> Output {
    start(module, folder).wait_with_output().unwrap()
}

/// Waits until `program` prints `words`.
fn wait_for(words: &str, program: &mut Child) {
    let mut lines = BufReader::new(program.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains(words)), "the program never printed {words:?}");
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

mod one_instance {
    use lockset_file::{FileLock, Optional};
    use std::{io, process};

    fn main() -> io::Result<()> {
        let lock = FileLock::open("backup.lock")?;
        let Some(_guard) = lock.try_lock().optional()? else {
            eprintln!("another backup is running");
            process::exit(1);
        };
        println!("backing up; press Enter to finish");
        io::stdin().read_line(&mut String::new())?;
        Ok(())
    }

    #[test]
    #[ignore = "the entry point of a child process"]
    fn entry_point() {
        crate::only_in_child(main);
    }

    #[test]
    fn a_second_instance_fails_until_the_first_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = crate::start("one_instance", dir.path());
        crate::wait_for("backing up", &mut first);

        let second = crate::run("one_instance", dir.path());
        assert_eq!(second.status.code(), Some(1));
        assert!(crate::text(&second.stderr).contains("another backup is running"));

        assert!(first.wait().unwrap().success());
        assert!(crate::run("one_instance", dir.path()).status.success());
    }
}

mod pid_file {
    use lockset_file::{FileLock, Optional};
    use std::{fs, io, process};

    fn main() -> io::Result<()> {
        let path = "server.pid";
        let lock = FileLock::open(path)?;
        let Some(_guard) = lock.try_lock().optional()? else {
            eprintln!("already running as process {}", fs::read_to_string(path)?.trim());
            process::exit(1);
        };
        fs::write(path, format!("{}\n", process::id()))?;

        println!("serving; press Enter to stop");
        io::stdin().read_line(&mut String::new())?;
        fs::write(path, "") // Empty the file while the guard still lives.
    }

    #[test]
    #[ignore = "the entry point of a child process"]
    fn entry_point() {
        crate::only_in_child(main);
    }

    #[test]
    fn names_the_running_process_and_needs_no_cleanup_after_a_kill() {
        let dir = tempfile::tempdir().unwrap();
        let content = || fs::read_to_string(dir.path().join("server.pid")).unwrap();
        let mut first = crate::start("pid_file", dir.path());
        crate::wait_for("serving", &mut first);

        let second = crate::run("pid_file", dir.path());
        assert_eq!(second.status.code(), Some(1));
        assert!(crate::text(&second.stderr).contains(&format!("as process {}", first.id())));
        assert_eq!(content(), format!("{}\n", first.id()));

        first.kill().unwrap();
        first.wait().unwrap();
        assert!(crate::run("pid_file", dir.path()).status.success());
        assert_eq!(content(), "");
    }
}

mod deadline {
    use lockset_file::FileLock;
    use std::path::Path;
    use std::time::Duration;

    fn migrate(path: &Path, patience: Duration) -> std::io::Result<()> {
        let lock = FileLock::open(path)?;
        let _guard = lock.lock_within(patience)?;
        println!("migrating");
        Ok(())
    }

    #[test]
    fn fails_only_if_the_lock_is_held() -> std::io::Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.lock");
        migrate(&path, Duration::ZERO)?;
        let _other = FileLock::open(&path)?.lock()?;
        let error = migrate(&path, Duration::from_millis(10)).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
        Ok(())
    }
}

mod readers {
    use lockset_file::FileLock;
    use std::path::Path;
    use std::{fs, io};

    fn load(folder: &Path) -> io::Result<String> {
        let _guard = FileLock::open(folder.join("settings.lock"))?.read()?;
        fs::read_to_string(folder.join("settings.toml"))
    }

    fn save(folder: &Path, settings: &str) -> io::Result<()> {
        let _guard = FileLock::open(folder.join("settings.lock"))?.lock()?;
        fs::write(folder.join("settings.toml"), settings)
    }

    #[test]
    fn share_the_lock() -> io::Result<()> {
        let dir = tempfile::tempdir().unwrap();
        save(dir.path(), "port = 80")?;
        let _other = FileLock::open(dir.path().join("settings.lock"))?.read()?;
        assert_eq!(load(dir.path())?, "port = 80");
        Ok(())
    }
}

mod file_record {
    use lockset_file::{FileLock, Options};
    use std::path::Path;

    fn show(path: &Path) -> std::io::Result<String> {
        let _guard = Options::new().record("the nightly backup").open(path)?.lock()?;

        // In another program. The text is, for example:
        // "held by 4123 (backup.sh) for 192.0s: the nightly backup, 1 waiting (4170)"
        Ok(FileLock::open(path)?.status()?.to_string())
    }

    #[test]
    fn names_the_purpose() {
        let dir = tempfile::tempdir().unwrap();
        let status = show(&dir.path().join("job.lock")).unwrap();
        assert!(status.contains("held by"), "{status}");
        assert!(status.contains("the nightly backup"), "{status}");
    }
}

mod lease {
    use std::env;

    fn main() -> Result<(), lockset::Error> {
        // For example LOCK_SERVER=redis://locks.example. SQLite needs no server.
        let url = env::var("LOCK_SERVER").unwrap_or("sqlite:locks.db".into());
        let locks = lockset::open_server(&url)?;

        let report = locks.mutex("report")?; // This only names the lock.
        let lease = report.lock()?; // This waits until no other machine holds it.
        println!("writing the report");

        lease.release() // This fails if the lease was lost meanwhile.
    }

    #[test]
    #[ignore = "the entry point of a child process"]
    fn entry_point() {
        crate::only_in_child(main);
    }

    #[test]
    fn runs_without_a_server() {
        let dir = tempfile::tempdir().unwrap();
        let done = crate::run("lease", dir.path());
        assert!(done.status.success(), "{}", crate::text(&done.stderr));
        assert!(crate::text(&done.stdout).contains("writing the report"));
    }
}

mod stop_a_task {
    use lockset::{Error, Locks};

    async fn report(locks: &Locks, count_rows: impl Future<Output = u32>) -> Result<u32, Error> {
        let lease = locks.mutex("report")?.lock_async().await?;
        let rows = lease.run(count_rows).await?;
        Ok(rows)
    }

    #[tokio::test(start_paused = true)]
    async fn returns_the_result_or_the_loss() -> Result<(), Error> {
        let locks = Locks::in_memory();
        assert_eq!(report(&locks, async { 42 }).await?, 42);
        let endless = async {
            let holder = locks.inspect_async("report").await.unwrap().holders[0].id;
            locks.revoke_async("report", holder).await.unwrap();
            std::future::pending().await
        };
        assert_eq!(report(&locks, endless).await.unwrap_err().kind(), lockset::ErrorKind::Lost);
        Ok(())
    }
}

mod stop_a_thread {
    use lockset::{Error, Locks};

    fn send_all(locks: &Locks, mails: &[&str], mut send: impl FnMut(&str)) -> Result<bool, Error> {
        let lease = locks.mutex("newsletter")?.lock()?;
        for mail in mails {
            if lease.lost().is_lost() {
                return Ok(false); // Another machine may have the lock by now.
            }
            send(mail);
        }
        Ok(true)
    }

    #[test]
    fn sends_nothing_after_the_loss() -> Result<(), Error> {
        let locks = Locks::in_memory();
        let mut sent = Vec::new();
        let is_complete = send_all(&locks, &["ada", "ben"], |mail| {
            sent.push(mail.to_owned());
            for holder in locks.inspect("newsletter").unwrap().holders {
                locks.revoke("newsletter", holder.id).unwrap();
            }
        })?;
        assert!(!is_complete);
        assert_eq!(sent, ["ada"]);
        Ok(())
    }
}

mod slots {
    use lockset::recipes::{OncePerSlot, Slot, Turn};
    use lockset::{Deadline, Error, Locks};
    use std::env;
    use std::time::{Duration, SystemTime};

    fn main() -> Result<(), Error> {
        let url = env::var("LOCK_SERVER").unwrap_or("sqlite:locks.db".into());
        let locks = lockset::open_server(&url)?;
        let today = Slot::at(SystemTime::now(), Duration::from_secs(24 * 60 * 60))?;
        if !nightly(&locks, today, || println!("cleaning up"))? {
            println!("today's job is another machine's, or has run already");
        }
        Ok(())
    }

    /// Returns whether this call has run the job.
    fn nightly(locks: &Locks, today: Slot, maintain: impl FnOnce()) -> Result<bool, Error> {
        let job = OncePerSlot::in_store(locks.mutex("nightly")?);
        let Turn::Ours(lease) = job.begin(today, Deadline::NEVER)? else { return Ok(false) };
        maintain();
        lease.release()?;
        Ok(true)
    }

    #[test]
    #[ignore = "the entry point of a child process"]
    fn entry_point() {
        crate::only_in_child(main);
    }

    #[test]
    fn the_first_process_runs_the_job() {
        let dir = tempfile::tempdir().unwrap();
        assert!(crate::text(&crate::run("slots", dir.path()).stdout).contains("cleaning up"));
    }

    #[test]
    fn a_slot_runs_once_behind_an_earlier_run() -> Result<(), Error> {
        let today = Slot::new(7);
        let locks = Locks::in_memory();
        let lock = locks.mutex("nightly")?.with_ttl(Duration::from_millis(500))?;
        let _earlier = lock.with_renewal(lockset::Renewal::Never).lock()?;
        // The others return while today's run goes on, and after it.
        let mut other = None;
        let second = || other = Some(nightly(&locks, today, || panic!("a second run")));
        assert!(nightly(&locks, today, second)?);
        assert!(!other.expect("the slot was left out")?);
        assert!(!nightly(&locks, today, || panic!("a late run"))?);
        Ok(())
    }

    #[test]
    fn an_hourly_job_that_becomes_daily_fails() -> Result<(), Error> {
        let locks = Locks::in_memory();
        for hour in 500_000..501_000 {
            locks.record_slot("nightly", hour)?;
        }
        let error = nightly(&locks, Slot::new(501_000 / 24), || panic!("a run")).unwrap_err();
        assert!(error.to_string().contains("a new name"), "{error}");
        assert!(!nightly(&locks, Slot::new(500_000), || panic!("a second run"))?);
        Ok(())
    }
}

mod payments {
    use lockset::{Locks, Optional};

    type Error = Box<dyn std::error::Error + Send + Sync>;

    /// `work` charges the payment and records that, unless it is recorded as paid already.
    fn pay(
        locks: &Locks,
        id: u64,
        work: impl FnOnce() -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let lock = locks.mutex(&format!("payment/{id}"))?;
        let Some(_lease) = lock.try_lock().optional()? else { return Ok(false) };
        work()?;
        Ok(true)
    }

    async fn pay_async<W>(locks: &Locks, id: u64, work: W) -> Result<bool, Error>
    where
        W: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let lock = locks.mutex(&format!("payment/{id}"))?;
        let Some(lease) = lock.try_lock_async().await.optional()? else { return Ok(false) };
        // The task keeps the lease and finishes the work, even if the caller is dropped.
        let task = tokio::spawn(async move { lease.run(work).await? });
        task.await??;
        Ok(true)
    }

    #[test]
    fn only_a_payment_in_progress_is_refused() -> Result<(), Error> {
        let locks = Locks::in_memory();
        let _other = locks.mutex("payment/1")?.lock()?;
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        for (id, is_free) in [(1, false), (2, true)] {
            assert_eq!(pay(&locks, id, || Ok(()))?, is_free);
            let locks = locks.clone();
            let task = runtime.spawn(async move { pay_async(&locks, id, async { Ok(()) }).await });
            assert_eq!(runtime.block_on(task)??, is_free);
        }
        Ok(())
    }

    #[test]
    fn a_payment_outlives_its_dropped_handler() -> Result<(), Error> {
        use tokio::sync::oneshot::channel;

        let locks = Locks::in_memory();
        let (charged, is_charged) = channel();
        let (answer, answered) = channel();
        let (recorded, is_recorded) = channel();
        let work = async move {
            charged.send(()).unwrap();
            answered.await?;
            recorded.send(()).unwrap();
            Ok(())
        };
        tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
            let own = locks.clone();
            let handler = tokio::spawn(async move { pay_async(&own, 1, work).await });
            is_charged.await?;
            handler.abort();
            assert!(handler.await.unwrap_err().is_cancelled());
            assert!(!pay_async(&locks, 1, async { Err("a second charge".into()) }).await?);
            answer.send(()).unwrap();
            Ok(is_recorded.await?)
        })
    }
}

mod check_at_start {
    use lockset::{Error, Locks, Optional};

    fn connect(url: &str) -> Result<Locks, Error> {
        let locks = lockset::open_server(url)?;
        // A busy lock passes, too: another machine makes the same check.
        let _lease = locks.mutex("check-at-start")?.try_lock().optional()?;
        Ok(locks)
    }

    #[test]
    fn only_a_server_that_grants_locks_passes() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let sqlite = format!("sqlite:{}", dir.path().join("locks.db").display());
        let _other = connect(&sqlite)?.mutex("check-at-start")?.lock()?;
        connect(&sqlite)?;
        // This server closes each connection.
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let url = format!("redis://{}", listener.local_addr()?);
        std::thread::spawn(move || listener.incoming().for_each(drop));
        lockset::open_server(&url)?;
        assert!(connect(&url).is_err());
        Ok(())
    }
}

mod claims {
    use lockset::recipes::{Claims, JobState};
    use lockset::{Fence, Locks};

    /// Any type will do that implements `From<lockset::Error>`.
    type Error = Box<dyn std::error::Error>;

    /// Stands for your database.
    trait Outbox {
        /// Stores `fence` with the mail, and returns `JobState::Open` if the mail is still unsent.
        fn state(&self, mail: &str, fence: Fence) -> Result<JobState, Error>;
        /// Sends the mail and marks it as sent, unless it has a higher fence.
        fn send(&self, mail: &str, fence: Fence) -> Result<(), Error>;
    }

    fn work(locks: &Locks, outbox: &impl Outbox, unsent: &[String]) -> Result<(), Error> {
        let claims = Claims::new(locks, "mails");
        let mut mails = unsent.iter();
        while let Some(claim) = claims.claim(&mut mails, |mail, fence| outbox.state(mail, fence))? {
            outbox.send(claim.job(), claim.lease().fence())?;
            claim.release()?;
        }
        Ok(())
    }

    #[derive(Default)]
    struct Sent(std::cell::RefCell<Vec<String>>);

    impl Outbox for Sent {
        fn state(&self, mail: &str, _: Fence) -> Result<JobState, Error> {
            let is_sent = self.0.borrow().iter().any(|sent| sent == mail);
            assert!(!is_sent, "a finished job was locked again");
            Ok(JobState::Open)
        }
        fn send(&self, mail: &str, _: Fence) -> Result<(), Error> {
            self.0.borrow_mut().push(mail.into());
            Ok(())
        }
    }

    #[test]
    fn a_claimed_job_is_skipped() -> Result<(), Error> {
        let locks = Locks::in_memory();
        let _other = locks.mutex("mails/b")?.lock()?;
        let outbox = Sent::default();
        work(&locks, &outbox, &["a", "b", "c"].map(String::from))?;
        assert_eq!(outbox.0.into_inner(), ["a", "c"]);
        Ok(())
    }
}

mod other_leases {
    fn examples(locks: &lockset::Locks) -> Result<(), lockset::Error> {
        // Many readers at a time, or one writer, which calls `write`.
        let _reader = locks.rw_lock("catalog")?.read()?;

        // At most three exports at a time, on all machines together.
        let _export = locks.semaphore("exports", 3)?.acquire(1)?;

        // Both accounts or neither, so two transfers cannot each hold one of them.
        let _both = locks.mutex_of_all(&["account/7", "account/9"])?.lock()?;
        Ok(())
    }

    #[test]
    fn are_granted() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        examples(&lockset::open_server(&url)?)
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

mod any_server {
    use lockset::{Error, Locks};

    /// `locks` is `Locks::in_memory()`, or what `open_server` returns for "sqlite:…" or "redis://…".
    fn bill(locks: &Locks, customer: u64) -> Result<(), Error> {
        let lease = locks.mutex(&format!("customer/{customer}"))?.lock()?;
        println!("billing with the fencing token {}", lease.fence());
        lease.release()
    }

    #[test]
    fn may_be_memory_or_a_file() -> Result<(), Error> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("locks.db").display());
        bill(&Locks::in_memory(), 7)?;
        bill(&lockset::open_server(&url)?, 7)
    }
}

mod any_lock {
    use lockset::{Error, Fence, Fenced, Lock};

    fn deposit<L: Lock>(lock: &L, account: &Fenced<i64>, cents: i64) -> Result<(), Error>
    where
        Error: From<L::Error>,
    {
        let guard = lock.lock()?;
        // The holders of a lock that cannot be lost never overlap, so they can share one token.
        let fence = L::fence(&guard).unwrap_or(Fence::new(0));
        let balance = account.read(fence, |balance| *balance)?;
        account.write(fence, |stored| *stored = balance + cents)?;
        Ok(L::release(guard)?) // Fails if the lock was lost.
    }

    #[test]
    fn may_be_a_mutex_a_file_or_a_lease() -> Result<(), Error> {
        let dir = tempfile::tempdir().unwrap();
        let account = Fenced::new(0);
        let mutex = std::sync::Arc::new(lockset::Mutex::new(()));
        deposit(&*mutex, &account, 1)?;
        deposit(&lockset::ByRef::new(mutex), &account, 2)?;
        deposit(&lockset::FileLock::open(dir.path().join("job.lock"))?, &account, 4)?;
        deposit(&lockset::Locks::in_memory().mutex("account")?, &account, 8)?;
        assert_eq!(account.read_unfenced(|balance| *balance), 15);
        Ok(())
    }
}

mod chosen_at_run_time {
    use std::time::Duration;

    /// `url` is "file:/run/nightly.lock", or "sqlite:/var/lib/locks.db#nightly", or ...
    fn nightly(url: &str) -> Result<(), lockset::Error> {
        let lock = lockset::open(url)?.with_ttl(Duration::from_secs(30))?;
        let guard = lock.lock()?;
        println!("the fencing token is {:?}", guard.fence()); // `None` for a file lock.
        guard.release()
    }

    #[test]
    fn may_be_a_file_or_a_lease() -> Result<(), lockset::Error> {
        let dir = tempfile::tempdir().unwrap();
        nightly(&format!("file:{}", dir.path().join("job.lock").display()))?;
        nightly(&format!("sqlite:{}#nightly", dir.path().join("locks.db").display()))
    }
}
