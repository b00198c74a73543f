//! Leases in rows, on the server itself and behind a pooler in transaction mode.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use lockset_api::{Deadline, ErrorKind, Name, Optional};
use lockset_remote::backend::{Attempt, Mode, Page, Renewed, Request};
use lockset_remote::in_memory::InMemory;
use lockset_remote::postgres::Postgres;
use lockset_remote::{LeaseStore, Locks, SlotNotes, SlotState};
use testbed::Direction::Requests;
use testbed::{PgBouncer, Proxy, eventually};

use super::{Server, server};
use crate::common::{list, many_names, queue, store};
use crate::failovers::survives;
use crate::server::{
    HOUR, LONG, Server as Kind, behind, drain, granted, held_and_waiting, job, locks, named,
    refused, release, run, runtime, soon, unique, warm,
};

/// A server whose clients keep their leases in rows. With `IS_POOLED`, they reach it through a pooler
/// in transaction mode, which has four connections.
pub(crate) struct InRows<const IS_POOLED: bool> {
    server: Server,
    pooler: Option<PgBouncer>,
}

pub(crate) type Rows = InRows<false>;
pub(crate) type PooledRows = InRows<true>;

impl<const IS_POOLED: bool> Kind for InRows<IS_POOLED> {
    fn own() -> Self {
        let server = server();
        let settings = ["default_pool_size=4", "max_client_conn=1000", "server_login_retry=0"];
        let pooler = IS_POOLED.then(|| PgBouncer::start_with(&server, "transaction", &settings));
        Self { pooler: pooler.transpose().unwrap_or_else(|error| panic!("{error}")), server }
    }

    fn shared() -> &'static Self {
        static DIRECT: LazyLock<Rows> = LazyLock::new(warm);
        static POOLED: LazyLock<PooledRows> = LazyLock::new(warm);
        let shared: &'static dyn std::any::Any = if IS_POOLED { &*POOLED } else { &*DIRECT };
        shared.downcast_ref().expect("it is of this kind")
    }

    fn addrs(&self) -> Vec<SocketAddr> {
        vec![self.pooler.as_ref().map_or(self.server.addr(), PgBouncer::addr)]
    }

    fn url_at(addrs: &[SocketAddr]) -> String {
        format!("postgres://postgres@{}/postgres?leases=rows", addrs[0])
    }

    fn pause(&self) -> io::Result<()> {
        self.server.pause()
    }

    fn resume(&self) -> io::Result<()> {
        self.server.resume()
    }

    fn restart(&mut self) -> Result<(), testbed::Error> {
        self.server.restart()
    }
}

impl<const IS_POOLED: bool> InRows<IS_POOLED> {
    fn url(&self) -> String {
        Self::url_at(&self.addrs())
    }

    fn count(&self, of: &str) -> u64 {
        self.server.query(&format!("SELECT count(*) FROM {of}")).unwrap()[0][0].parse().unwrap()
    }
}

/// Returns a URL of a shared server with tables that no other test uses.
fn apart<S: Kind>() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Relaxed: the numbers only have to be unique.
    format!("{}&prefix=test{}_", S::shared_url(), NEXT.fetch_add(1, Ordering::Relaxed))
}

mod direct {
    use super::*;

    queue::tests!(apart::<Rows>(), |url: &String| locks(url));
    store::tests!((Postgres::new(&apart::<Rows>()).unwrap(), ()));
}

mod pooled {
    use super::*;

    queue::tests!(apart::<PooledRows>(), |url: &String| locks(url));
}

/// Makes random requests and releases, both in rows and in memory. After each of them, all requests
/// attempt again in their order, and the same ones must hold their locks.
#[test]
fn random_requests_fare_as_in_memory() {
    let rows = Postgres::new(&apart::<Rows>()).unwrap();
    let model = InMemory::new();
    let mut random = fastrand::Rng::with_seed(35);
    let mut requests = Vec::<Request>::new();
    run(async {
        for step in 0..300 {
            if random.usize(..8) < requests.len() {
                let request = requests.remove(random.usize(..requests.len()));
                assert_eq!(rows.release(&request).await?, model.release(&request).await?, "{step}");
            } else {
                let mut names = ["a", "b", "c"].map(|name| Name::new(name).unwrap());
                random.shuffle(&mut names);
                let permits = Mode::Permits { n: random.u32(1..=3), of: 3 };
                let mode = random.choice([Mode::Exclusive, Mode::Shared, permits]).unwrap();
                let count = random.choice([1, 1, 2, 3]).unwrap();
                requests.push(Request::of(names[..count].into(), mode, HOUR).unwrap());
            }
            for request in &requests {
                let holds = |attempt| matches!(attempt, Attempt::Granted(_));
                let expected = holds(model.attempt(request, HOUR).await?);
                assert_eq!(holds(rows.attempt(request, HOUR).await?), expected, "{step}");
            }
        }
        Ok(())
    });
}

#[test]
fn pair_is_two_round_trips() {
    let delay = Duration::from_millis(30);
    let proxy = Proxy::with_delay(PooledRows::shared().addrs()[0], delay).unwrap();
    let round_trips = || proxy.traffic().iter().map(|link| link.round_trips).sum::<u64>();
    let lock = named(&PooledRows::url_at(&[proxy.addr()]), &unique(), LONG);
    release(lock.lock().unwrap());
    for _ in 0..5 {
        let before = round_trips();
        let lease = lock.lock().unwrap();
        assert_eq!(round_trips() - before, 1, "an acquire");
        release(lease);
        assert_eq!(round_trips() - before, 2, "a release");
    }
    assert_eq!(proxy.traffic().len(), 1, "the client opened another connection");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn thousand_leases_last_on_four_connections() {
    const TTL: Duration = Duration::from_secs(10);
    let _turn = crate::server::full_load();
    let pooled = PooledRows::own();
    let locks = locks(&pooled.url());
    let lock = |n| locks.mutex(&format!("held/{n}")).unwrap().with_ttl(TTL).unwrap();
    let requests: Vec<_> = (0..1000).map(|n| lock(n).request(soon())).collect();
    let leases: Vec<_> = requests.into_iter().map(granted).collect();
    let end = Deadline::after(TTL * 3);
    assert!(leases.iter().all(|lease| lease.lost().wait(end).is_none()), "a lease was lost");
    assert_eq!(locks.list("held/").count(), 1000);
    let sessions =
        "pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    assert!(pooled.count(sessions) <= 4);
    leases.into_iter().for_each(release);
    assert_eq!(pooled.count("lockset.leases"), 0);
}

/// Each transaction waits for the disk, so single renewals would limit the number of leases.
#[test]
fn renewals_share_transactions() {
    let wire =
        Proxy::with_delay(PooledRows::shared().addrs()[0], Duration::from_millis(2)).unwrap();
    let store = Postgres::new(&PooledRows::url_at(&[wire.addr()])).unwrap();
    let requests = [(); 100].map(|()| Request::new(unique().parse().unwrap(), HOUR).unwrap());
    assert!(store.renewals_per_call() >= requests.len());
    let round_trips = || wire.traffic().iter().map(|link| link.round_trips).sum::<u64>();
    runtime().block_on(async {
        for request in &requests {
            store.attempt(request, Duration::ZERO).await.unwrap();
        }
        store.release(&requests[7]).await.unwrap();
        let before = round_trips();
        let answers = store.renew_many(&requests.each_ref()).await.unwrap();
        let lost = (0..100).filter(|nth| !matches!(answers[*nth], Ok(Renewed::Yes)));
        assert_eq!(lost.collect::<Vec<_>>(), [7]);
        assert!(round_trips() - before < 10, "{} round trips", round_trips() - before);
    });
}

#[test]
fn batch_renews_what_is_held() {
    let store = Postgres::new(&apart::<Rows>()).unwrap();
    crate::common::crowd::batch_renews_what_is_held(&store);
    crate::common::crowd::batch_renews_no_expired_lease(&store);
}

/// A session that listens would stay in the pool, and disturb the pooler's other clients.
#[test]
fn waiter_behind_pooler_backs_off_and_does_not_listen() {
    let pooled = PooledRows::own();
    pooled.server.query("ALTER SYSTEM SET log_statement = 'all'").unwrap();
    pooled.server.query("SELECT pg_reload_conf()").unwrap();
    let (held, waiting) = held_and_waiting(&pooled.url(), &job(&pooled.url(), LONG));
    let polls = || super::queue::said(&pooled.server, "UNION SELECT request FROM");
    eventually("the pauses have grown", || polls() > 10);
    let before = polls();
    let since = Instant::now();
    eventually("the waiter polls", || polls() > before + 5);
    assert!(since.elapsed() > Duration::from_millis(400), "{:?}", since.elapsed());
    drain(held, [waiting]);
    assert_eq!(super::queue::said(&pooled.server, "LISTEN"), 0);
}

/// Bug to avoid: a waiter would learn of its grant only at its next attempt, or at the check that a
/// listening store makes every 2 s.
#[test]
fn waiters_are_called_at_once() {
    for url in [apart::<Rows>(), apart::<PooledRows>()] {
        let [holder, waiter] = [(); 2].map(|()| Postgres::new(&url).unwrap());
        let turns = async {
            for _ in 0..30 {
                let [first, second] = [LONG; 2].map(store::request);
                store::granted(holder.attempt(&first, Duration::ZERO).await?);
                waiter.attempt(&second, LONG).await?;
                tokio::try_join!(waiter.wait(&second, 1, HOUR), holder.release(&first))?;
                store::granted(waiter.attempt(&second, LONG).await?);
                waiter.release(&second).await?;
            }
            Ok(())
        };
        run(async { tokio::time::timeout(LONG / 2, turns).await.expect("no call came") });
    }
}

#[test]
fn dead_waiter_keeps_lock_only_briefly() {
    let url = apart::<Rows>();
    let held = job(&url, LONG).lock().unwrap();
    let dead = Postgres::new(&url).unwrap();
    let queued = runtime().block_on(dead.attempt(&store::request(HOUR), Duration::MAX)).unwrap();
    assert!(matches!(queued, Attempt::Queued { .. }), "{queued:?}");
    release(held);
    let holders = locks(&url).inspect("job").unwrap().holders;
    assert!(holders[0].remaining <= Duration::from_secs(5), "{holders:?}");
}

#[test]
fn late_copy_of_attempt_leaves_nothing() {
    let rows = Rows::shared();
    let (wire, url) = behind(rows);
    let name = unique();
    let lock = named(&url, &name, LONG);
    let other = named(&rows.url(), &name, LONG);
    release(lock.lock().unwrap());
    // The second copy of the first attempt is granted and released. That of the other is refused.
    for is_free in [true, false] {
        let held = (!is_free).then(|| other.lock().unwrap());
        wire.hold_message(0, Requests);
        lock.try_lock().optional().unwrap().into_iter().chain(held).for_each(release);
        assert!(wire.let_go());
        release(other.try_lock().expect("the late copy holds the lock"));
    }
}

#[test]
fn text_of_users_stays_text() {
    let rows = Rows::own();
    rows.server.query("ALTER SYSTEM SET standard_conforming_strings = off").unwrap();
    rows.server.query("SELECT pg_reload_conf()").unwrap();
    let signs = ["'", "\\", "\"", "$$", "$1", ";", "--", "lockset.leases", "{stem}", "ü"];
    let texts: Vec<_> = signs.iter().flat_map(|one| signs.map(|it| [one, it].concat())).collect();
    let locks = locks(&rows.url());
    for text in &texts {
        let lock = locks.clone().with_holder(text).mutex(text).unwrap().with_note(text);
        let lease = lock.lock().unwrap();
        let [listed] = &list::listed(&locks, text)[..] else { panic!("{text}") };
        let holder = &listed.status.holders[0];
        assert_eq!([listed.name.as_str(), &holder.holder], [text, text]);
        assert_eq!(holder.note.as_ref(), Some(text));
        release(lease);
    }
}

/// The database has defaults under which a careless transaction would not see the latest holder.
#[test]
fn defaults_of_database_make_no_second_holder() {
    let rows = Rows::own();
    for setting in [
        "default_transaction_isolation = 'repeatable read'",
        "synchronous_commit = off",
        "lock_timeout = 1",
        // Must come last, as it forbids further changes.
        "default_transaction_read_only = on",
    ] {
        rows.server.query(&format!("ALTER DATABASE postgres SET {setting}")).unwrap();
    }
    let inside = AtomicU32::new(0);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let locks = locks(&rows.url());
                for _ in 0..30 {
                    let lease = locks.mutex("job").unwrap().lock().unwrap();
                    // SeqCst: the count must not rely on the lock that it checks.
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
                    lease.renew().unwrap();
                    inside.fetch_sub(1, Ordering::SeqCst);
                    release(lease);
                }
            });
        }
    });
    assert_eq!(locks(&rows.url()).record_slot("job", 1).unwrap(), SlotState::New);
}

#[test]
fn lease_and_place_survive_crash() {
    let mut rows = Rows::own();
    rows.server.query("ALTER SYSTEM SET synchronous_commit = off").unwrap();
    rows.server.query("ALTER SYSTEM SET wal_writer_delay = '10s'").unwrap();
    rows.restart().unwrap();
    let (held, waiting) = held_and_waiting(&rows.url(), &job(&rows.url(), LONG));
    rows.restart().unwrap();
    assert!(job(&rows.url(), LONG).try_lock().optional().unwrap().is_none());
    held.renew().unwrap();
    drain(held, [waiting]);
}

#[test]
fn lease_survives_failover() {
    let (old, new, url) = pair();
    let lease = job(&url, LONG).lock().unwrap();
    new.catch_up(&old).unwrap();
    old.make_read_only().unwrap();
    new.promote().unwrap();
    refused(job(&url, LONG).try_lock().optional(), ErrorKind::Unavailable, "promoted");
    let hasty = job(&super::without_hold_back(&url), LONG);
    assert!(hasty.try_lock().optional().unwrap().is_none());
    lease.renew().unwrap();
    drain(lease, [hasty.request(soon())]);
}

/// The server's synchronous standby is missing, so a commit that waits for it does not return.
#[test]
fn grant_waits_for_the_standby_whatever_the_default() {
    let rows = Rows::own();
    release(job(&rows.url(), LONG).lock().unwrap());
    drop(waits_for_the_standby(&rows.server, || job(&rows.url(), LONG).request(soon())));
}

#[test]
fn slot_waits_for_the_standby_whatever_the_default() {
    let rows = Rows::own();
    let locks = locks(&rows.url());
    locks.record_slot("job", 1).unwrap();
    waits_for_the_standby(&rows.server, || std::thread::spawn(move || locks.record_slot("job", 2)));
}

/// If a session ends while its commit waits for the standby, only the primary has that commit.
/// This standby never answers, so no call may succeed.
#[test]
fn repeated_slot_and_note_wait_for_the_standby() {
    let rows = Rows::own();
    let server = &rows.server;
    let other = locks(&rows.url());
    let locks = locks(&rows.url());
    locks.record_slot("job", 1).unwrap();
    other.record_slot("job", 1).unwrap();
    let waits = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let end_any_waiting_session = || {
        server.query(&format!("SELECT pg_terminate_backend(pid) FROM ({waits}) AS w")).unwrap();
    };
    let recorder = locks.clone();
    let call =
        waits_for_the_standby(server, || thread::spawn(move || recorder.record_slot("job", 2)));
    while !call.is_finished() {
        end_any_waiting_session();
    }
    call.join().unwrap().unwrap_err();

    let note = |locks: Locks| {
        thread::spawn(move || locks.note_slots("job", &SlotNotes::new("a note", &[]).unwrap()))
    };
    let first = note(locks);
    eventually("a commit waits for the standby", || !server.query(waits).unwrap().is_empty());
    let second = note(other);
    let is_blocked = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'";
    eventually("the repetition waits", || !server.query(is_blocked).unwrap().is_empty());
    while !first.is_finished() || !second.is_finished() {
        end_any_waiting_session();
    }
    first.join().unwrap().unwrap_err();
    second.join().unwrap().unwrap_err();
}

/// A promoted standby learns from such a record how long the old primary's leases may last.
#[test]
fn longer_ttl_of_an_advisory_lock_waits_for_the_standby_whatever_the_default() {
    let server = Rows::own().server;
    release(job(&server.url(), LONG).lock().unwrap());
    drop(waits_for_the_standby(&server, || job(&server.url(), LONG * 10).request(soon())));
}

fn waits_for_the_standby<T>(server: &Server, start: impl FnOnce() -> T) -> T {
    server.query("ALTER SYSTEM SET synchronous_commit = local").unwrap();
    server.query("ALTER SYSTEM SET synchronous_standby_names = 'missing'").unwrap();
    server.query("SELECT pg_reload_conf()").unwrap();
    eventually("it applies", || server.query("SHOW synchronous_commit").unwrap() == [["local"]]);
    // The checkpointer has to read the new setting before any commit waits.
    server.query("CHECKPOINT").unwrap();
    let started = start();
    let waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    eventually("a commit waits for the standby", || !server.query(waits).unwrap().is_empty());
    started
}

/// Each grant is on the standby before its holder learns of it.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn failovers_with_synchronous_standby_make_no_second_holder() {
    let (mut primary, mut standby, url) = pair();
    let set_standbys = |server: &Server, names: &str| {
        server.query(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'")).unwrap();
        server.query("SELECT pg_reload_conf()").unwrap();
    };
    let seen = survives(&url, Duration::from_secs(3), 6, |number| {
        set_standbys(&primary, "*");
        let standbys = "SELECT sync_state FROM pg_stat_replication";
        eventually("it is synchronous", || primary.query(standbys).unwrap() == [["sync"]]);
        standby.catch_up(&primary).unwrap();
        match number / 2 {
            0 => primary.shut_down(),
            1 => primary.pause(),
            _ => primary.kill(),
        }
        .unwrap();
        set_standbys(&standby, "");
        standby.promote().unwrap();
        mem::swap(&mut primary, &mut standby);
        standby.follow(&primary).unwrap();
    });
    println!("{seen:?}");
}

/// A fleet that changes over keeps its fences and its slots.
#[test]
fn fences_and_slots_continue_those_of_sessions() {
    let rows = apart::<PooledRows>();
    let own_tables = rows.rsplit_once('&').unwrap().1;
    let sessions = format!("{}?{own_tables}", PooledRows::shared().server.url());
    let before = job(&sessions, LONG).lock().unwrap().fence();
    assert!(job(&rows, LONG).lock().unwrap().fence() > before);
    assert_eq!(locks(&sessions).record_slot("job", 1).unwrap(), SlotState::New);
    assert_eq!(locks(&rows).record_slot("job", 1).unwrap(), SlotState::Old);
    assert_eq!(locks(&rows).record_slot("job", 2).unwrap(), SlotState::New);
}

#[test]
fn ticket_is_resumed_by_another_store() {
    let url = apart::<PooledRows>();
    let ticket = job(&url, LONG).lock().unwrap().into_ticket();
    release(locks(&url).resume(ticket).unwrap());
}

#[test]
fn tables_follow_locks_in_use() {
    let rows = Rows::own();
    let locks = locks(&rows.url());
    let crashed = Postgres::new(&rows.url()).unwrap();
    runtime().block_on(async {
        for n in 0..50 {
            let names = Arc::new([Name::new(format!("crashed/{n}")).unwrap()]);
            let request = Request::of(names, Mode::Exclusive, store::BRIEF).unwrap();
            crashed.attempt(&request, Duration::ZERO).await.unwrap();
        }
    });
    let held = job(&rows.url(), LONG).lock().unwrap();
    eventually("the rows of crashed holders are gone", || {
        release(locks.mutex(&unique()).unwrap().lock().unwrap());
        rows.count("lockset.leases") == 1
    });
    let names: Vec<_> = (0..10_000).map(|n| format!("once/{n}")).collect();
    let all = locks.mutex_of_all(&Vec::from_iter(names.iter().map(String::as_str))).unwrap();
    release(all.with_ttl(LONG).unwrap().lock().unwrap());
    release(held);
    assert_eq!(rows.count("lockset.leases"), 0);
    assert!(rows.count("lockset.lease_fences") <= 1024);

    // The clock has been set back by a century.
    let ahead = 4_900_000_000_000_000;
    rows.server.query(&format!("UPDATE lockset.lease_fences SET fence = {ahead}")).unwrap();
    assert_eq!(job(&rows.url(), LONG).lock().unwrap().fence().value(), ahead + 1);

    rows.server.query("DROP SCHEMA lockset CASCADE").unwrap();
    release(locks.mutex("job").unwrap().lock().expect("the tables should be created again"));
}

#[test]
fn missing_permissions_are_named() {
    let rows = Rows::own();
    rows.server.query("CREATE ROLE worker LOGIN").unwrap();
    rows.server.query("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC").unwrap();
    let url = rows.url().replace("postgres@", "worker@");
    let said = refused(job(&url, LONG).lock(), ErrorKind::Denied, "lockset.leases");
    let (_, grants) = said.split_once("has to run: ").expect(&said);
    release(job(&rows.url(), LONG).lock().unwrap());
    refused(job(&url, LONG).lock(), ErrorKind::Denied, grants);
    rows.server.query(grants).unwrap();
    let (held, waiting) = held_and_waiting(&url, &job(&url, LONG));
    drain(held, [waiting]);

    let said = refused(locks(&url).record_slot("job", 1), ErrorKind::Denied, "lockset.slots");
    rows.server.query(said.split_once("has to run: ").expect(&said).1).unwrap();
    assert_eq!(locks(&url).record_slot("job", 1).unwrap(), SlotState::New);
}

#[test]
fn pool_in_statement_mode_has_locks_but_no_slots() {
    let pooler = PgBouncer::start(&Rows::shared().server, "statement").unwrap();
    let locks = locks(&Rows::url_at(&[pooler.addr()]));
    release(locks.mutex(&unique()).unwrap().lock().unwrap());
    refused(locks.record_slot("job", 1), ErrorKind::Denied, "transaction mode");
}

#[test]
fn locks_are_listed() {
    let url = apart::<PooledRows>();
    list::held_locks_are_listed(&locks(&url), &locks(&url));
    list::waiters_are_listed(&locks(&url), &locks(&url));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn pages_have_each_lock_once() {
    let url = apart::<Rows>();
    list::pages_have_each_lock_once(&locks(&url), &locks(&url));
}

#[test]
fn listing_reads_each_row_a_few_times() {
    let rows = Rows::own();
    let count = u64::from(many_names(100_000));
    let lister: Locks = locks(&rows.url());
    assert_eq!(lister.list("").count(), 0);
    let schemas = rows.server.query("SELECT 1 FROM pg_namespace WHERE nspname = 'lockset'");
    assert!(schemas.unwrap().is_empty(), "a listing has created the tables");
    release(lister.mutex("first").unwrap().lock().unwrap());
    // The plans are made while the table is empty.
    assert_eq!(lister.list("").count(), 0);
    let fill = format!(
        "INSERT INTO lockset.leases SELECT md5(n::text), 'held/' || n, 1, 0, n, 1, 1, '1 s', 'test',
            NULL, now(), now() + '1 hour', '', false, false FROM generate_series(1, {count}) AS n"
    );
    rows.server.query(&fill).unwrap();
    let since = Instant::now();
    assert_eq!(lister.list("held/").map(Result::unwrap).count() as u64, count);
    println!("{count} locks in {:?}", since.elapsed());
    // A session reports its counts when it ends.
    drop(lister);
    let read = "SELECT seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes AS i
        WHERE i.relid = t.relid) FROM pg_stat_user_tables AS t WHERE relname = 'leases'";
    let read = || rows.server.query(read).unwrap()[0][0].parse::<u64>().unwrap();
    eventually("the counts are reported", || read() >= 2 * count);
    assert!(read() <= 2 * (count + Page::SIZE as u64), "{} rows", read());
}

/// Each waiter for several names lets others pass about once a second.
#[test]
fn waiter_behind_others_reads_few_rows_to_let_them_pass() {
    let rows = Rows::own();
    let store = Postgres::new(&rows.url()).unwrap();
    let transfer = |account: usize| {
        let names = [format!("account/{account}"), "bank".to_owned()];
        let names = names.map(|name| Name::new(name).unwrap());
        Request::of(names.into(), Mode::Exclusive, HOUR).unwrap()
    };
    run(async {
        for account in 0..200 {
            store.attempt(&transfer(account), HOUR).await?;
        }
        Ok(())
    });
    // The view counts the rows that this transaction has fetched by an index.
    let read = "SET enable_seqscan = off;
        DO $$ BEGIN
            PERFORM lockset.lease_let_pass(request, ARRAY[name, 'bank'])
            FROM lockset.leases WHERE name = 'account/100';
        END $$;
        SELECT idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'leases'";
    let read: u64 = rows.server.query(read).unwrap()[0][0].parse().unwrap();
    assert!((1..10).contains(&read), "{read} rows");
}

#[test]
fn functions_of_an_earlier_revision_are_replaced() {
    let rows = Rows::own();
    release(job(&rows.url(), LONG).lock().unwrap());
    let outdate = "UPDATE pg_proc SET prosrc = replace(prosrc, 'Includes revision 3.', '')
        WHERE proname = 'lease_enter'";
    rows.server.query(outdate).unwrap();
    let current = "pg_proc WHERE prosrc LIKE '%revision 2.%revision 3.%'";
    assert_eq!(rows.count(current), 0);
    release(job(&rows.url(), LONG).lock().unwrap());
    assert_eq!(rows.count(current), 1);
}

/// Returns a primary, its standby, and a URL that lists both.
fn pair() -> (Server, Server, String) {
    let (primary, standby, url) = super::failover::pair();
    (primary, standby, format!("{url}?leases=rows"))
}

/// Supabase's pooler logs in with an application name of its own.
#[test]
fn pooler_with_a_name_of_its_own_is_left_no_listener() {
    use crate::rewriting::{relay, replace};

    let server = Server::start_with(&["log_statement=all", "logging_collector=on"]).unwrap();
    let pooler = relay(server.addr(), |login| replace(login, "name\0lockset\0", "name\0another\0"));
    let log = || {
        let read = "SELECT pg_read_file(pg_current_logfile())";
        server.query(read).unwrap().swap_remove(0).swap_remove(0)
    };
    let url = Rows::url_at(&[pooler]);
    let (held, waiting) = held_and_waiting(&url, &job(&url, LONG));
    drain(held, [waiting]);
    assert!(!log().contains("LISTEN "));

    // The server itself changes a name that is long, or not ASCII.
    for name in ["a".repeat(70), "b%C3%BCro".to_owned()] {
        let before = log().matches(" LISTEN ").count();
        let url = format!("{}&application_name={name}", Rows::url_at(&[server.addr()]));
        let (held, waiting) = held_and_waiting(&url, &job(&url, LONG));
        eventually("the waiter listens", || log().matches(" LISTEN ").count() > before);
        drain(held, [waiting]);
    }
}
