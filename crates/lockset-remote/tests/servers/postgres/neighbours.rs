//! Lockset beside other programs in one database: tables of its own, and their advisory locks.

use lockset_api::{Deadline, ErrorKind, Name, Optional};
use lockset_remote::SlotState;
use lockset_remote::postgres::{Postgres, key};

use super::{Server, client, server};
use crate::common::list;
use crate::server::{
    LONG, Server as _, granted, job, locks, refused, release, runtime, until_waiting,
    use_every_operation,
};

#[test]
fn prefixes_and_schemas_have_locks_of_their_own() {
    let server = server();
    let theirs = "CREATE ROLE shop LOGIN; CREATE SCHEMA \"Shop-1\" AUTHORIZATION shop;
        CREATE TABLE \"Shop-1\".slots (); CREATE TABLE \"Shop-1\".leases ()";
    server.query(theirs).unwrap();
    for leases in ["sessions", "rows"] {
        let url = format!("{}?leases={leases}", server.url());
        let shop = url.replace("postgres@", "shop@");
        let places = [
            url.clone(),
            format!("{url}&prefix=lease"),
            format!("{shop}&lockset_schema=Shop-1"),
            format!("{shop}&lockset_schema=Shop-1&prefix={}", "x".repeat(30)),
        ];
        let held = places.each_ref().map(|url| {
            let locks = locks(url);
            use_every_operation(&locks);
            assert_eq!(locks.record_slot(leases, 1).unwrap(), SlotState::New, "{url}");
            let lease = locks.mutex("job").unwrap().try_lock().expect(url);
            assert_eq!(list::names(&locks, ""), ["job"], "{url}");
            lease
        });
        held.into_iter().for_each(release);
    }
}

#[test]
fn documented_name_stands_for_lock_in_other_tables() {
    let url = format!("{}?lockset_schema=app&prefix=shop_", Server::shared_url());
    let lease = job(&url, LONG).lock().unwrap();
    let key = key(&Name::new("app.shop_:job").unwrap());
    let is_free = Server::shared().query(&format!("SELECT pg_try_advisory_lock({key})")).unwrap();
    assert_eq!(is_free, [["f"]]);
    release(lease);
}

#[test]
fn advisory_lock_is_named_by_its_number() {
    let server = server();
    let locks = locks(&format!("{}?keys=number", server.url()));
    let runtime = runtime();
    let other = runtime.block_on(client(&server.url()));
    let ask = |sql: &str| runtime.block_on(other.batch_execute(sql)).unwrap();
    for number in ["12345", "-5", "0", "9223372036854775807"] {
        let lock = locks.mutex(number).unwrap();
        ask(&format!("SELECT pg_advisory_lock({number})"));
        assert!(lock.try_lock().optional().unwrap().is_none(), "{number}");
        let waiting = lock.request(Deadline::NEVER);
        until_waiting(&locks, number, 1);
        assert_eq!(list::names(&locks, ""), [number]);
        ask("SELECT pg_advisory_unlock_all()");
        let lease = granted(waiting);
        let is_free = server.query(&format!("SELECT pg_try_advisory_lock({number})")).unwrap();
        assert_eq!(is_free, [["f"]], "{number}");
        release(lease);
    }
    for name in ["job", "007", "+7", "1,2", "9223372036854775808", "-9223372036854775807"] {
        refused(locks.mutex(name), ErrorKind::InvalidName, "keys=number");
    }
}

/// Such a transaction holds its locks without a session.
#[test]
fn prepared_transaction_is_shown_as_a_holder() {
    let server = Server::start_with(&["max_prepared_transactions=1"]).unwrap();
    let locks = locks(&format!("{}?keys=number", server.url()));
    server.query("BEGIN; SELECT pg_advisory_xact_lock(42); PREPARE TRANSACTION 'x'").unwrap();
    assert_eq!(locks.inspect("42").unwrap().holders[0].holder, "a prepared transaction");
    assert_eq!(list::names(&locks, ""), ["42"]);
}

#[test]
fn locks_are_listed() {
    let url = format!("{}?connection_limit=30&prefix=listed_", Server::shared_url());
    list::held_locks_are_listed(&locks(&url), &locks(&url));
    let holder = locks(&url);
    let held = holder.mutex("job").unwrap().lock().unwrap();
    let waiting = job(&url, LONG).request(Deadline::NEVER);
    until_waiting(&holder, "job", 1);
    assert_eq!(list::listed(&holder, "job")[0].status.waiters.len(), 1);
    drop((waiting, held));
}

#[test]
fn unclear_parameters_are_refused() {
    for (query, part) in [
        ("leases=row", "`sessions` or `rows`"),
        ("leases=rows&leases=sessions", "two different values"),
        ("keys=plain", "`number`"),
        ("keys=number&leases=rows", "do not exclude"),
        ("prefix=", "leave it out"),
        ("prefix=shop:", "as in `shop_`"),
        ("lockset_schema=a%22b", "name of a schema"),
        ("table=locks", "`table` is unknown"),
    ] {
        refused(Postgres::new(&format!("postgres://db/app?{query}")), ErrorKind::Config, part);
    }
}
