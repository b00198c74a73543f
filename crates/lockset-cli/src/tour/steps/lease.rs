//! Process A is paused for longer than its lease lasts, and process B gets the lease meanwhile.
//! Then A writes to a store. This step of the tour runs once without a fence check in the store,
//! and once with the check.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use lockset::{ErrorKind, Fence, RemoteLease, RemoteLock, Renewal};
use lockset_trace::{Actor, Event, History, Recorder, Stamp, Violation};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use super::{Seen, Side, Task as AnyTask};
use crate::error::{Context, Result};
use crate::tour::ledger::OPENING_CENTS;
use crate::tour::report::Figures;
use crate::tour::worker::{News, TourLink, Worker};
use crate::tour::{Tour, open_lock};

pub(super) const STORY: (&str, &str) = (
    "A holder that is paused for too long",
    "A server cannot tell a dead holder from a slow one, so a lease expires after a set time. \
     Process A takes the lease, reads a balance, and checks that the lease is not lost. Right \
     before A writes, the operating system stops it (SIGSTOP). The lease expires, and process B \
     gets it, books its payment and ends. Then A continues, and writes what it had computed \
     before. No check in A can prevent this, but the store that keeps the balance can. Each grant \
     of the lease has a number, the fence, which is greater than all before it. So A's fence is \
     lower than B's. If the store refuses every write whose fence is lower than that of an \
     earlier write, it refuses A's write. A then takes the lease again and books its payment \
     properly.",
);

/// How long a lease lasts. The time is short, so that the tour continues soon. The lease is never
/// renewed. Renewal would not prevent the loss, because a paused process cannot renew its lease.
const TTL: Duration = Duration::from_millis(400);

/// Stands for the time that a real program needs to compute a balance. It makes each hold long
/// enough to be seen in the picture.
const WORK: Duration = Duration::from_millis(80);

/// Process A stays stopped for at least this time, which is longer than its lease lasts. If process
/// B needs more time, A stays stopped until B has finished.
const PAUSE: Duration = Duration::from_millis(600);

const LOCK: &str = "account";

/// The task of one process: to pay into the account.
#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    name: String,
    cents: i64,
    store: PathBuf,
    check: FenceCheck,
    url: String,
    moment: Moment,
}

impl Task {
    /// Runs the task in the worker process: tries the payment until the store accepts it.
    pub(super) fn work(self, link: &mut TourLink) -> Result<Deposited> {
        let store = Store::open(&self.store)?;
        let lock = open_lock(&self.url)?.with_ttl(TTL)?.with_renewal(Renewal::Never);
        let recorder = Recorder::new();
        let mut actor = recorder.actor(self.name.as_str(), LOCK);
        link.ready()?;
        let mut moment = self.moment;
        while self.deposit(&lock, &store, &mut actor, link, &mut moment)? == Answer::Refused {}
        link.tell(&News::Booked(1));
        drop(actor);
        Ok(Deposited { events: recorder.finish().events().to_vec() })
    }

    /// Acquires the lease, reads the balance and writes a new balance. The lease may be lost before
    /// the write.
    fn deposit(
        &self,
        lock: &RemoteLock,
        store: &Store,
        actor: &mut Actor,
        link: &mut TourLink,
        moment: &mut Moment,
    ) -> Result<Answer> {
        actor.want();
        let lease = lock.lock()?;
        let fence = lease.fence();
        actor.got_fenced(fence.value());
        let runs_out = Stamp::now() + lease.remaining();

        // If this fence is stale already, the write below is refused too.
        store.raise(fence)?;
        let balance = store.read()? + self.cents;
        thread::sleep(WORK);
        let lost = lease.lost();
        if lost.is_lost() {
            // On a slow machine, the lease may expire during the work. Nothing has been written
            // yet, so the caller can simply try again.
            actor.expired_at(runs_out);
            actor.released();
            release_if_held(lease)?;
            return Ok(Answer::Refused);
        }
        if *moment == Moment::BeforeWriting {
            *moment = Moment::None;
            link.ready()?;
        }
        // The process does not know what has happened since it checked the lease.
        let sent = Stamp::now();
        let answer = store.write(balance, fence, self.check)?;

        if lost.is_lost() {
            actor.expired_at(runs_out);
        }
        match answer {
            Answer::Accepted => actor.wrote(sent, Some(fence.value())),
            Answer::Refused => actor.refused(Some(fence.value())),
        }
        actor.released();
        release_if_held(lease)?;
        Ok(answer)
    }
}

/// Whether the process waits right before its first write, so that the tour can pause it there.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Moment {
    BeforeWriting,
    None,
}

/// The result of one process: what it did with the lock and the store, and when.
#[derive(Serialize, Deserialize)]
pub(crate) struct Deposited {
    events: Vec<Event>,
}

pub(super) fn show(tour: &Tour, side: Side) -> Result<Seen> {
    let check = if side == Side::With { FenceCheck::On } else { FenceCheck::Off };
    let path = tour.out.join("lease.db");
    let (store, url) = (Store::create(&path, OPENING_CENTS)?, tour.url()?);
    // Any two payments will do. Here, both are paid into the same account.
    let [first, second] = [0, 1].map(|nth| tour.ledger.payments[nth].cents);
    tour.progress.expect(2);
    let start = |name: &str, cents, moment| {
        let (store, url) = (path.clone(), url.to_owned());
        let task = Task { name: name.into(), cents, store, check, url, moment };
        Worker::start(name, AnyTask::Deposit(task), &tour.progress)
    };
    let mut a = start("process A", first, Moment::BeforeWriting)?;
    let mut b = start("process B", second, Moment::None)?;
    let recorder = Recorder::new();
    let mut observer = recorder.actor("process A", LOCK);

    a.until_ready()?;
    b.until_ready()?;
    a.go()?;
    // Process A has the lease, has read the balance, and has checked that the lease is not lost.
    a.until_ready()?;
    a.pause()?;
    observer.paused();
    let paused = Instant::now();
    // Process A will read this order when it continues, and then write at once.
    a.go()?;

    b.go()?;
    let end_of_b: Deposited = b.until_done()?;
    // Process B has held the lock, so A's lease has expired. The rest of A's pause serves only to
    // make the picture readable.
    thread::sleep(PAUSE.saturating_sub(paused.elapsed()));

    let paused = paused.elapsed();
    observer.resumed();
    drop(observer);
    a.resume()?;
    let end_of_a: Deposited = a.until_done()?;

    let events = end_of_a.events.into_iter().chain(end_of_b.events);
    let history = recorder.finish().merge(events.collect());
    let missing = (OPENING_CENTS + first + second).abs_diff(store.read()?);
    Ok(Seen { figures: figures(&history, missing, paused), history })
}

fn figures(history: &History, missing: u64, paused: Duration) -> Figures {
    let verdict = history.check(1);
    let is_stale = |violation: &&Violation| matches!(violation, Violation::StaleWrite { .. });
    let accepted = verdict.violations.iter().filter(is_stale).count();
    Figures {
        payments: Some(2),
        payments_lost: Some(usize::from(missing > 0)),
        cents_out_of_balance: Some(missing),
        stale_writes_accepted: Some(accepted),
        stale_writes_refused: Some(verdict.refused),
        ttl_ms: u64::try_from(TTL.as_millis()).ok(),
        paused_ms: u64::try_from(paused.as_millis()).ok(),
        ..Figures::default()
    }
}

/// The longest time that a process waits for the transaction of another process. A transaction ends
/// with a disk sync, which may be slow.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the store refuses a write whose fence is lower than the fence of an earlier write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum FenceCheck {
    Off,
    On,
}

/// The store's answer to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Accepted,
    Refused,
}

/// The store: a SQLite database with one account. Each process opens it separately.
struct Store(Connection);

impl Store {
    /// Creates a new account with this balance, and deletes the account of an earlier tour.
    fn create(path: &Path, cents: i64) -> Result<Self> {
        let store = Self::open(path)?;
        let schema = "
            DROP TABLE IF EXISTS account;
            CREATE TABLE account (name TEXT PRIMARY KEY, cents INTEGER, fence INTEGER);";
        let insert = "INSERT INTO account VALUES ('shared', ?1, 0)";
        let Self(connection) = &store;
        connection
            .execute_batch(schema)
            .and_then(|()| connection.execute(insert, [cents]))
            .context(format!("cannot make an account in {}", path.display()))?;
        Ok(store)
    }

    fn open(path: &Path) -> Result<Self> {
        let cannot = || format!("cannot open the store {}", path.display());
        let connection = Connection::open(path).context(cannot())?;
        connection.busy_timeout(BUSY_TIMEOUT).context(cannot())?;
        Ok(Self(connection))
    }

    /// Stores a holder's fence before it reads, so that no earlier holder can write after the read.
    fn raise(&self, fence: Fence) -> Result<()> {
        let update = "UPDATE account SET fence = ?1 WHERE name = 'shared' AND fence <= ?1";
        let fence = i64::try_from(fence.value()).context("a fence that SQLite cannot hold")?;
        self.0.execute(update, [fence]).map(drop).context("cannot write the account")
    }

    fn read(&self) -> Result<i64> {
        self.0
            .query_row("SELECT cents FROM account WHERE name = 'shared'", [], |row| row.get(0))
            .context("cannot read the account")
    }

    /// Writes a balance that was computed under the lease with this fence.
    ///
    /// The check and the write are one statement. Otherwise another write could come in between.
    fn write(&self, cents: i64, fence: Fence, check: FenceCheck) -> Result<Answer> {
        let update = match check {
            FenceCheck::Off => "UPDATE account SET cents = ?1, fence = ?2 WHERE name = 'shared'",
            FenceCheck::On => {
                "UPDATE account SET cents = ?1, fence = ?2 WHERE name = 'shared' AND fence <= ?2"
            }
        };
        let fence = i64::try_from(fence.value()).context("a fence that SQLite cannot hold")?;
        match self.0.execute(update, [cents, fence]).context("cannot write the account")? {
            0 => Ok(Answer::Refused),
            _ => Ok(Answer::Accepted),
        }
    }
}

/// Releases a lease. A loss is no error here, because this step is about lost leases.
fn release_if_held(lease: RemoteLease) -> Result<()> {
    match lease.release() {
        Err(error) if error.kind() != ErrorKind::Lost => Err(error.into()),
        _ => Ok(()),
    }
}
