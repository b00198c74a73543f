//! `lockset-remote`: the engine on SQLite, on a user's own store, and on a quorum.

use std::collections::HashMap;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lockset_api::{
    AsyncLock, Deadline, DynLeaseLock, Error, ErrorKind, Fence, Lease, Lock, Loss, Name, Released,
    block_on,
};
use lockset_remote::redlock::{Redlock, Surroundings};
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{
    Acquire, Attempt, Enrolled, Grant, LeaseStore, Locks, LossNotice, Memory, Mode, Observer, Op,
    Party, Raised, RemoteLease, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal, Renewed,
    Request, RequestId, Status, StoreError, Ticket, Wake, Withdrawn,
};

use crate::Result;
use crate::api::{
    dynamic, exclusive, exclusive_async, leases, permits, permits_async, shared, shared_async,
};

pub fn run() -> Result {
    let dir = tempfile::tempdir()?;
    let locks = Locks::new(Sqlite::open(dir.path().join("locks.db"))?);
    all_verbs(&locks)?;
    settings(&locks)?;
    lease(&locks)?;
    told(&locks)?;

    let own = Locks::from(Arc::new(Own::default()) as Arc<dyn LeaseStore>);
    leases(&own.lock("nightly")?)?;
    told(&own)?;
    seam()?;

    let runtime = tokio::runtime::Runtime::new()?;
    let disks = ["a", "b", "c"].map(|disk| Sqlite::open(dir.path().join(disk)));
    let disks = disks.into_iter().map(|disk| Ok(Arc::new(disk?) as Arc<dyn LeaseStore>));
    let quorum = Redlock::new(disks.collect::<Result<_>>()?)?.within(Seeded(Mutex::new(1)));
    leases(&Locks::on(runtime.handle(), quorum).lock("nightly")?)?;
    Ok(())
}

/// Calls every method of a store that supports all modes.
pub fn all_verbs(locks: &Locks) -> Result {
    let lock: RemoteLock = locks.lock("billing/nightly")?;
    exclusive(&lock)?;
    leases(&lock)?;
    dynamic(&lock, &lock)?;
    let chosen: Box<dyn DynLeaseLock> = Box::new(lock.clone());
    leases(&chosen)?;
    block_on(exclusive_async(&lock))?;
    let readers: RemoteRwLock = locks.rw_lock("catalogue")?;
    assert_eq!(readers.name().as_str(), "catalogue");
    shared(&readers)?;
    block_on(shared_async(&readers))?;
    let gateway: RemoteSemaphore = locks.semaphore("gateway", 3)?;
    assert_eq!((gateway.name().as_str(), gateway.permits()), ("gateway", 3));
    permits(&gateway)?;
    block_on(permits_async(&gateway))?;
    drop(block_on(gateway.acquire_by(2, Deadline::NEVER)?)?);
    drop(block_on(readers.acquire_shared(Deadline::NEVER))?);
    drop(block_on(readers.acquire(Deadline::NEVER))?);
    Ok(())
}

fn settings(locks: &Locks) -> Result {
    let both = locks.lock_all(&["accounts/anna", "accounts/ben"])?;
    assert_eq!((both.name(), both.names().len()), (&Name::new("accounts/anna")?, 2));
    let lock = both.with_ttl(Duration::from_secs(6))?.with_margin(Duration::from_secs(1))?;
    let lock = lock.with_renewal(Renewal::UpTo(Duration::from_secs(60))).with_note("a transfer");
    let lease = lock.lock()?;
    assert!(lease.remaining() < Duration::from_secs(5));
    let waits: Acquire = locks.lock("accounts/ben")?.acquire(Deadline::NEVER);
    assert_eq!(lease.release()?, Released::InTime);
    assert!(block_on(waits)?.is_some());

    let lock = locks.lock("brief")?.with_renewal(Renewal::Never);
    let lock = lock.with_ttl(Duration::from_millis(60))?;
    let (tells, told) = channel();
    let lease = lock.lock()?;
    lease.on_lost(move |loss| tells.send(loss).expect("somebody listens"));
    assert_eq!(told.recv()?, Loss::Expired);
    assert_eq!(lease.release()?, Released::AlreadyLost(Loss::Expired));
    let refused = lock.with_ttl(Duration::ZERO).expect_err("it is no time");
    assert_eq!(refused.kind(), ErrorKind::Config);
    Ok(())
}

fn lease(locks: &Locks) -> Result {
    let lease: RemoteLease = locks.lock("billing")?.lock()?;
    assert_eq!(lease.name().as_str(), "billing");
    lease.renew()?;
    block_on(lease.renew_async())?;
    assert_eq!(block_on(lease.run(async { 7 })), Ok(7));
    let fence = lease.fence();
    let text = lease.into_ticket().to_string();
    let ticket: Ticket = text.parse()?;
    assert_eq!(ticket.fence(), fence);
    let lease = locks.resume(ticket)?;
    let lease = block_on(locks.resume_async(lease.into_ticket()))?;
    assert_eq!(block_on(lease.release_async())?, Released::InTime);
    Ok(())
}

/// Inspects a lock and watches it change.
fn told(locks: &Locks) -> Result {
    let lock = locks.lock("scheduler")?.with_note("on host a");
    let mut observer: Observer = lock.observe(Duration::from_millis(5));
    assert!(observer.changed()?.holders.is_empty());
    let lease = block_on(lock.lock_async())?;
    let status: Status = block_on(observer.changed_async())?;
    assert_eq!(status.fence, Some(lease.fence()));
    let Party { holder, note, weight, since, remaining, .. } = &status.holders[0];
    assert!(!holder.is_empty() && note.as_deref() == Some("on host a"));
    assert!(*weight == Mode::MOST && since < remaining && status.waiters.is_empty());
    drop(lease);
    let _: RequestId = status.holders[0].id.to_string().parse()?;
    assert!(locks.inspect("nobody's")?.holders.is_empty());
    assert!(block_on(locks.inspect_async("nobody's"))?.waiters.is_empty());
    Ok(())
}

/// A third party's store in memory, with every method of `LeaseStore`. It locks one name at a time.
#[derive(Default)]
struct Own(Mutex<HashMap<Name, Row>>);

#[derive(Default)]
struct Row {
    fence: u64,
    holder: Option<(Request, Instant)>,
}

impl Own {
    fn row<'a, T: Send + 'a>(
        &'a self,
        name: &'a Name,
        exchange: impl FnOnce(&mut Row) -> T + Send + 'a,
    ) -> Op<'a, T> {
        Box::pin(async move {
            let mut rows = self.0.lock().map_err(|_| StoreError::refused("it has panicked"))?;
            let row = rows.entry(name.clone()).or_default();
            row.holder.take_if(|(_, until)| *until <= Instant::now());
            Ok(exchange(row))
        })
    }
}

impl LeaseStore for Own {
    fn label(&self) -> &str {
        "memory"
    }

    fn check(&self, names: &[Name], mode: Mode) -> std::result::Result<(), Error> {
        match (names, mode) {
            ([_], Mode::Exclusive) => Ok(()),
            _ => Err(Error::new(ErrorKind::Unsupported, "one at a time")),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, _: Duration) -> Op<'a, Attempt> {
        self.row(&request.names[0], |row| match &row.holder {
            Some((holder, until)) if holder.id != request.id => {
                Attempt::Busy { held: until.saturating_duration_since(Instant::now()) }
            }
            _ => {
                row.fence = request.floor.map_or(0, Fence::value).max(row.fence + 1);
                row.holder = Some((request.clone(), Instant::now() + request.ttl));
                Attempt::Granted(Fence::new(row.fence))
            }
        })
    }

    fn wait<'a>(&'a self, _: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            tokio::time::sleep(held.min(Duration::from_millis(5))).await;
            Ok(Wake::Retry)
        })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.row(&request.names[0], |row| match &mut row.holder {
            Some((holder, until)) if holder.id == request.id => {
                *until = Instant::now() + request.ttl;
                Renewed::Yes
            }
            _ => Renewed::Gone,
        })
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.row(&request.names[0], |row| {
            match row.holder.take_if(|(holder, _)| holder.id == request.id) {
                Some(_) => Withdrawn::Freed,
                None => Withdrawn::NotHeld,
            }
        })
    }

    /// The store ends no lease early.
    fn watch(&self, _: &Request, _: LossNotice) {}

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        self.row(name, |row| {
            let mut status = Status::default();
            if let Some((Request { id, mode, holder, note, .. }, until)) = &row.holder {
                let left = until.saturating_duration_since(Instant::now());
                let party =
                    Party::new(*id, holder.to_string(), mode.weight(), Duration::ZERO, left);
                status.holders.push(party.with_note(note.as_deref().map(str::to_owned)));
                status.fence = Some(Fence::new(row.fence));
            }
            status
        })
    }

    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        self.row(&request.names[0], move |row| {
            if row.fence > fence.value() {
                return Raised::No;
            }
            row.fence = fence.value();
            Raised::Yes
        })
    }

    fn recall(&self) -> Op<'_, Option<Memory>> {
        Box::pin(async { Ok(Some(Memory::new(Fence::new(1), Duration::from_secs(10)))) })
    }

    fn enroll(&self, abstinence: Duration, _: Memory) -> Op<'_, Enrolled> {
        let left = !abstinence.is_zero();
        Box::pin(async move { Ok(if left { Enrolled::In(abstinence) } else { Enrolled::Yes }) })
    }
}

/// Constructs and reads every type that a store receives or returns.
fn seam() -> Result {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (store, name) = (Own::default(), Name::new("job")?);
    let mut request = Request::new(name.clone(), Duration::from_secs(60))?;
    request.floor = Some(Fence::new(7));
    let other = Request::of(Arc::new([name]), Mode::Exclusive, Duration::from_secs(60))?;
    runtime.block_on(async {
        assert_eq!(store.attempt(&request, Duration::ZERO).await?, Attempt::Granted(Fence::new(7)));
        assert!(matches!(store.attempt(&other, Duration::ZERO).await?, Attempt::Busy { .. }));
        assert_eq!(store.raise(&request, Fence::new(9)).await?, Raised::Yes);
        assert_eq!(store.wait(&other, 1, Duration::ZERO).await?, Wake::Retry);
        assert_eq!(store.release(&other).await?, Withdrawn::NotHeld);
        assert_eq!(store.release(&request).await?, Withdrawn::Freed);
        let memory = store.recall().await?.expect("it knows");
        assert_eq!((memory.top, memory.longest), (Fence::new(1), Duration::from_secs(10)));
        assert_eq!(store.enroll(Duration::ZERO, memory).await?, Enrolled::Yes);
        Ok::<_, StoreError>(())
    })?;

    let now = Instant::now();
    let grant = Grant::new(Fence::new(1), now).held_as(other.id);
    assert_eq!((grant.fence, grant.since, grant.held_as), (Fence::new(1), now, Some(other.id)));
    let held = Duration::ZERO;
    let _ =
        [Attempt::GrantedAs(grant.fence, other.id), Attempt::Queued { held }, Attempt::Stranger];
    let _ = (Wake::Granted(grant), LossNotice::tell);
    let _ = [StoreError::unreachable("x"), StoreError::interrupted("x"), StoreError::refused("x")];
    assert_eq!((Mode::Shared.weight(), Mode::Shared.limit()), (1, Mode::MOST));
    assert_eq!(Mode::Permits { n: 2, of: 3 }.limit(), 3);
    Ok(())
}

/// Random numbers from a seed.
struct Seeded(Mutex<u128>);

impl Surroundings for Seeded {
    fn random(&self) -> std::result::Result<u128, Error> {
        let mut last =
            self.0.lock().map_err(|_| Error::new(ErrorKind::Other, "it has panicked"))?;
        *last += 1;
        Ok(*last)
    }

    fn time_of_day(&self) -> Duration {
        Duration::from_secs(2_000_000_000)
    }
}
