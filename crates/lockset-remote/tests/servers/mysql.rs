//! Leases kept by MySQL or MariaDB, tested on MariaDB. A lease is recorded in a row of a table, so
//! it outlives the database session that acquired it.

mod access;
mod failover;
mod fenced;
mod growth;
mod hold_back;
mod library;
mod list;
mod logins;
mod prefix;
mod queue;
mod repeats;
#[cfg(feature = "sqlx-mysql")]
mod sqlx;
mod transactions;
pub(crate) mod whole_seconds;

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, Loss, Name, Optional};
use lockset_remote::{Renewal, SlotNotes, SlotState, Slots, mysql::Mysql};
use mysql_async::{Conn, Opts, Row, prelude::Queryable};
use testbed::{MariaDb, Proxy, eventually};

use crate::common::{loss_of, store};
use crate::server::{
    HOUR, LONG, Server, behind, drain, granted, locks, named, release, runtime, soon, wired,
};

/// The server that most tests share. Each of these tests uses its own locks and tables, and changes
/// no settings.
static SERVER: LazyLock<&MariaDb> = LazyLock::new(Server::shared);

#[test]
fn request_owns_only_its_grant() {
    let mysql = Mysql::new(&SERVER.url()).unwrap();
    store::request_owns_only_its_grant(&mysql);
    store::expired_lease_is_not_renewed(&mysql);
}

#[test]
fn refusal_points_to_blank_after_password() {
    let lock = named(&SERVER.url_of("lockset:secret%20"), "job", LONG);
    crate::server::refused(lock.lock(), lockset_api::ErrorKind::Denied, "blank");
}

/// If a holder's session breaks, the holder renews its lease in another session. Waiters queue for
/// one of the server's named locks (`GET_LOCK`), which the broken session held. So the next waiter
/// gets the named lock, but must still wait for the lease.
#[test]
fn lease_survives_broken_session() {
    let (server, proxy, url) = wired::<MariaDb>();
    let ttl = Duration::from_secs(5);
    let held = named(&url, "job", ttl).lock().unwrap();
    let waiting = named(&server.url(), "job", LONG).request(Deadline::NEVER);
    crate::server::until_waiting(&locks(&server.url()), "job", 1);
    proxy.cut();
    until_next(&server);
    // The renewals use a session that cannot get the named lock, because the waiter has it.
    assert_eq!(held.lost().wait(Deadline::after(ttl * 3 / 2)), None);
    drain(held, [waiting]);

    // The waiter must notice the release of such a lease, and not wait until the lease expires.
    let held = named(&url, "other", HOUR).lock().unwrap();
    let waiting = named(&server.url(), "other", HOUR).request(Deadline::after(LONG));
    crate::server::until_waiting(&locks(&server.url()), "other", 1);
    proxy.cut();
    until_next(&server);
    eventually("the holder has a new session", || held.renew().is_ok());
    let soon = soon();
    drain(held, [waiting]);
    assert!(!soon.has_passed(), "the waiter did not notice the release");
}

/// A holder vanishes without closing its connection. The server keeps the lock for the TTL, rounded
/// up to whole seconds. It may need up to one more second to notice that the session is idle.
#[test]
fn vanished_holder_keeps_lock_for_whole_seconds() {
    let (proxy, url) = behind(*SERVER);
    let ttl = Duration::from_millis(3200);
    let lock = named(&url, "sessions/vanished", ttl).with_renewal(Renewal::Never);
    let asked = Instant::now();
    let vanished = lock.lock().unwrap();
    proxy.silence();
    let next = named(&SERVER.url(), "sessions/vanished", LONG).lock().unwrap();
    let kept = asked.elapsed();
    assert_eq!(vanished.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Expired)));
    assert!(next.fence() > vanished.fence());
    // The server keeps the lock for at most 5 s. The upper limit here is higher, to allow for a
    // busy machine.
    assert!((ttl..LONG / 2).contains(&kept), "{kept:?}");
}

/// After its connection is cut, the holder renews its lease in a new session, and then vanishes.
/// The server must end the new session after a TTL, just as it would have ended the first session.
#[test]
fn reconnected_holder_keeps_lock_no_longer() {
    let (proxy, url) = behind(*SERVER);
    let ttl = Duration::from_secs(4);
    let lock = named(&url, "sessions/back", ttl).with_renewal(Renewal::Never);
    let lease = lock.lock().unwrap();
    proxy.cut();
    eventually("the lease is renewed", || lease.renew().is_ok());
    let renewed = Instant::now();
    proxy.silence();
    drop(named(&SERVER.url(), "sessions/back", LONG).lock().unwrap());
    // If the renewal did not limit the new session's idle time, the server would end the session
    // only after a minute.
    assert!(renewed.elapsed() < LONG / 2, "{:?}", renewed.elapsed());
}

#[test]
fn ticket_moves_lease() {
    let ttl = Duration::from_secs(5);
    let ticket = named(&SERVER.url(), "sessions/ticket", ttl).lock().unwrap().into_ticket();
    let resumed = locks(&SERVER.url()).resume(ticket).unwrap();
    let next = named(&SERVER.url(), "sessions/ticket", LONG);
    assert!(next.try_lock().optional().unwrap().is_none());
    assert_eq!(resumed.lost().wait(Deadline::after(ttl * 3 / 2)), None);
    let fence = resumed.fence();
    release(resumed);
    // The session that acquired the lease may keep the named lock until the server ends that
    // session, about a TTL after its last use.
    let next = next.lock_until(soon()).expect("free in time");
    assert!(next.fence() > fence);
}

/// An administrator deletes the row of a held lock. The next waiter creates the row again. After
/// that waiter's release, no session may keep the named lock.
#[test]
fn deleted_row_is_recreated() {
    let name = "sessions/deleted";
    let lock = named(&SERVER.url(), name, LONG);
    let held = lock.lock().unwrap();
    let waiter = lock.request(Deadline::NEVER);
    until_waiting(name, 1);
    ask(&SERVER, &format!("DELETE FROM lockset_lease WHERE name = '{name}'"));
    assert_eq!(loss_of(held.release()), Loss::Revoked);
    release(granted(waiter));
    assert!(lock.try_lock().optional().unwrap().is_some());
}

/// A fence is a number that rises with each grant. It comes from the server's clock. If the clock
/// is behind the last fence, the next fence is the last fence plus one.
#[test]
fn fences_rise_after_clock_goes_back() {
    let lock = named(&SERVER.url(), "sessions/clock", LONG);
    release(lock.lock().unwrap());
    // As if the clock had been a century ahead at the last grant.
    let ahead = 4_900_000_000_000_000_u64;
    let set = format!("UPDATE lockset.lockset_lease SET fence = {ahead}");
    ask(&SERVER, &format!("{set} WHERE name = 'sessions/clock'"));
    for next in 1..=3 {
        let lease = lock.lock().unwrap();
        assert_eq!(lease.fence().value(), ahead + next);
        release(lease);
    }
}

/// The server ends a holder's idle session after about a TTL. After a failed `try_lock`, the server
/// must keep the session for longer, so that the client can reuse the session.
#[test]
fn session_is_reused_after_failed_try() {
    let (proxy, url) = counted();
    let held = named(&SERVER.url(), "sessions/vain", LONG).lock().unwrap();
    let short = named(&url, "sessions/vain", Duration::from_secs(3));
    assert!(short.try_lock().optional().unwrap().is_none());
    // The server would end a holder's idle session before this wait is over.
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_secs(6))), None);
    assert!(short.try_lock().optional().unwrap().is_none());
    assert_eq!(proxy.traffic().len(), 1, "the client must reuse its connection");
    release(held);
}

#[test]
fn released_session_is_reused() {
    let (proxy, url) = counted();
    let lock = named(&url, "sessions/kept", LONG);
    for _ in 0..20 {
        release(lock.lock().unwrap());
    }
    assert_eq!(proxy.traffic().len(), 1);
    // If an idle session has broken since its last use, it is replaced without an error.
    proxy.cut();
    release(lock.lock().unwrap());
    assert_eq!(proxy.traffic().len(), 2);
    // A client can hold several locks at once. Each needs a session, and the sessions are reused.
    let names = ["sessions/1", "sessions/2", "sessions/3"];
    let several = locks(&url);
    let mut connections = Vec::new();
    for _ in 0..3 {
        let named: Vec<_> = names.iter().map(|name| several.mutex(name).unwrap()).collect();
        let leases: Vec<_> = named.iter().map(|lock| lock.lock().unwrap()).collect();
        assert!(named.iter().all(|lock| lock.try_lock().optional().unwrap().is_none()));
        leases.into_iter().for_each(release);
        connections.push(proxy.traffic().len());
    }
    assert_eq!(connections[0], connections[2], "later rounds must not open connections");
}

/// Bug to avoid: after a router has forgotten an idle connection, the next call would wait for an
/// answer on that connection, and finally fail.
#[test]
fn forgotten_connection_is_replaced() {
    let (proxy, url) = behind(*SERVER);
    let locks = locks(&url);
    let lock = locks.mutex("sessions/forgotten").unwrap().with_ttl(LONG).unwrap();
    release(lock.lock().unwrap());
    proxy.silence();
    release(lock.lock_until(soon()).expect("it is free"));
    proxy.silence();
    let lease = lock.try_lock().expect("it is free");
    proxy.silence();
    lease.renew().unwrap();
    release(lease);
}

/// The test gives the server unusual default settings. If they applied to Lockset's sessions, they
/// would change the meaning of Lockset's statements, or end a wait or an idle session.
#[test]
fn server_settings_do_not_break_locks() {
    let server = server();
    for setting in [
        "autocommit = 0",
        "sql_mode = 'ANSI_QUOTES,PIPES_AS_CONCAT,NO_BACKSLASH_ESCAPES,TRADITIONAL'",
        "max_statement_time = 0.2",
        "wait_timeout = 1",
        "time_zone = '+09:00'",
        "tx_isolation = 'SERIALIZABLE'",
    ] {
        ask(&server, &format!("SET GLOBAL {setting}"));
    }
    let lock = named(&server.url(), "set", LONG);
    let held = lock.lock().unwrap();
    let waiting = lock.request(Deadline::NEVER);
    // This wait is longer than the time limits in these settings, which are a second at most.
    assert_eq!(held.lost().wait(Deadline::after(Duration::from_millis(1500))), None);
    assert_eq!(locks(&server.url()).inspect("set").unwrap().waiters.len(), 1);
    drain(held, [waiting]);
}

#[test]
fn server_settings_hide_no_slot() {
    for setting in
        ["sql_select_limit = 1", "init_connect = 'SET collation_connection = utf16_general_ci'"]
    {
        let server = server();
        ask(&server, &format!("SET GLOBAL {setting}"));
        let locks = locks(&server.url());
        for slot in [1, 2] {
            assert_eq!(locks.record_slot("job", slot).unwrap(), SlotState::New, "{setting}");
        }
        locks.note_slots("job", &SlotNotes::new("2 has failed", &[]).unwrap()).unwrap();
        let all = Slots::new([1, 2], ["2 has failed".to_owned()]);
        assert_eq!(locks.slots("job").unwrap(), all, "{setting}");
    }
}

#[test]
fn similar_names_are_separate_locks() {
    let long = "n".repeat(Name::MAX_LEN - 1);
    let long = ["x", "X", "y"].map(|end| [&long, end].concat());
    let names = [
        "a", "A", "ä", "Ä", "a ", "a  ", " a", "a\\", "a'", "a\"", "a`", "a%", "a_", "a/*",
        "a*/ ;", "a\u{308}", "ſ", "s", "S", "ß", "ss", "😀", "😁", "@a", "#a", "-- a", "?",
    ];
    let names = names.into_iter().chain(["\u{e4}\u{308}"]);
    let names = names.chain(long.iter().map(String::as_str));
    let locks = locks(&SERVER.url());
    let named: Vec<_> = names.map(|name| locks.mutex(name).unwrap()).collect();
    let leases: Vec<_> = named.iter().map(|lock| lock.try_lock().expect("free")).collect();
    for lock in &named {
        let name = lock.name().as_str();
        assert!(lock.try_lock().optional().unwrap().is_none(), "{name:?} is held twice");
        let status = locks.inspect(name).unwrap();
        assert_eq!(status.holders.len(), 1, "{name:?}");
        assert!(status.holders[0].holder.contains(&format!("pid {}", std::process::id())));
    }
    drop(leases);
}

#[test]
fn notes_are_returned_unchanged() {
    let note = "it's \"50 %\" of `a\\b` */ /* ?; -- 😀";
    let locks = locks(&SERVER.url());
    let lock = locks.mutex("names/note").unwrap().with_note(note);
    let held = lock.lock().unwrap();
    let waiting = lock.request(Deadline::NEVER);
    until_waiting("names/note", 1);
    let status = locks.inspect("names/note").unwrap();
    assert_eq!(status.holders[0].note.as_deref(), Some(note));
    assert_eq!(status.waiters[0].note.as_deref(), Some(note));
    assert_eq!(status.waiters[0].holder, status.holders[0].holder);
    drop((held, waiting));
}

fn server() -> MariaDb {
    Server::own()
}

/// A proxy to the shared server, and a URL whose clients open no connection to ask for TLS.
fn counted() -> (Proxy, String) {
    let (proxy, url) = behind(*SERVER);
    (proxy, url + "?ssl-mode=DISABLED")
}

fn until_waiting(name: &str, count: usize) {
    crate::server::until_waiting(&locks(&SERVER.url()), name, count);
}

/// Waits until a waiter has the named lock while another client still holds the lease. Such a
/// waiter checks the lease's row four times a second, and sleeps in between.
fn until_next(server: &MariaDb) {
    let asleep = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'";
    eventually("it is a waiter's turn", || !ask(server, asleep).is_empty());
}

/// Runs the query `text` as the server's administrator, and returns the numbers in the first
/// column.
pub(crate) fn ask(server: &MariaDb, text: &str) -> Vec<u64> {
    rows(&server.url_of("root"), text).unwrap().into_iter().map(mysql_async::from_row).collect()
}

fn rows(url: &str, text: &str) -> mysql_async::Result<Vec<Row>> {
    runtime().block_on(async {
        let mut conn = Conn::new(Opts::from_url(url)?).await?;
        let rows = conn.query(text).await?;
        conn.disconnect().await?;
        Ok(rows)
    })
}

/// The query for one of the server's status counters.
fn counter(name: &str) -> String {
    let text = "SELECT CAST(variable_value AS UNSIGNED) FROM information_schema.global_status \
                WHERE variable_name = ";
    format!("{text}'{name}'")
}
