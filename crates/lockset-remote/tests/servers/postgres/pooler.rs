//! Waiters do not harm a pooler in session mode, or the application that shares it.

use std::time::Duration;
use std::{fs, thread};

use lockset_api::{Deadline, Optional};
use testbed::{Direction, PgBouncer, Proxy, eventually};
use tokio::time::timeout;

use super::{Server, client, granted_and_awaited, server};
use crate::server::{HOUR, LONG, Server as _, held_and_waiting, job, release, runtime, soon};

/// Two holders and the waiter have all sessions of the pool.
#[test]
fn waiter_gives_up_behind_a_full_pooler() {
    let server = server();
    let pooler = PgBouncer::start_with(&server, "session", &["default_pool_size=3"]).unwrap();
    let lock = job(&pooler.url(), LONG);
    release(lock.lock().unwrap());
    let held = job(&pooler.url(), LONG).lock().unwrap();
    let other = lock.locks().mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    for _ in 0..20 {
        let waiting = lock.request(Deadline::NEVER);
        eventually("the waiter is queued", || granted_and_awaited(&server) == (2, 1));
        drop(waiting);
        assert!(lock.try_lock().optional().unwrap().is_none());
        assert_eq!(granted_and_awaited(&server), (2, 0));
    }
    [held, other].into_iter().for_each(release);
}

/// To the pooler, a closed connection is the same as a killed process.
#[test]
fn killed_waiter_leaves_the_pooler_no_busy_session() {
    let server = server();
    let pooler = PgBouncer::start_with(&server, "session", &["default_pool_size=2"]).unwrap();
    let wire = Proxy::start(pooler.addr()).unwrap();
    let waiter = job(&Server::url_at(&[wire.addr()]), LONG);
    let (held, _waiting) = held_and_waiting(&server.url(), &waiter);
    wire.sever();
    application_is_served(&pooler);
    eventually("the waiter has left the queue", || granted_and_awaited(&server) == (1, 0));
    release(held);
}

/// The pooler would pass a late answer on to its next client. It logs one for which it has none.
#[test]
fn client_that_ends_at_any_moment_leaves_the_pooler_no_answer() {
    let server = server();
    let direct = job(&server.url(), LONG);
    release(direct.lock().unwrap());
    let pooler = PgBouncer::start(&server, "session").unwrap();
    for bytes in (0..).step_by(60) {
        let wire = Proxy::start(pooler.addr()).unwrap();
        wire.cut_once_after(bytes, Direction::Replies);
        // With this TTL, the release has the most statements.
        drop(job(&Server::url_at(&[wire.addr()]), HOUR).lock().map(|lease| lease.release()));
        // The client repeats a release that was cut, and needs its wire for that.
        let next = direct.lock_until(soon());
        release(next.unwrap_or_else(|error| panic!("after a cut at byte {bytes}: {error}")));
        if wire.is_cut_pending() {
            break;
        }
    }
    (0..10).for_each(|_| release(job(&pooler.url(), HOUR).lock().unwrap()));
    let log = fs::read_to_string(pooler.dir().join("log")).unwrap();
    assert_eq!(log.matches("when not linked").count(), 0);
}

/// Some waiters give up at the moment of their grant, while the application waits for a session.
#[test]
fn application_gets_its_own_answers_beside_waiters_that_give_up() {
    let server = server();
    let pooler = PgBouncer::start_with(&server, "session", &["default_pool_size=2"]).unwrap();
    let holder = job(&server.url(), LONG);
    let waiter = job(&pooler.url(), LONG);
    release(waiter.lock().unwrap());
    thread::scope(|scope| {
        let waits = scope.spawn(|| {
            for round in 0..40 {
                let held = holder.lock().unwrap();
                let waiting = waiter.request(Deadline::NEVER);
                eventually("the waiter is queued", || granted_and_awaited(&server) == (1, 1));
                drop(held);
                let moment = Deadline::after(Duration::from_micros(25) * round);
                while !moment.has_passed() {}
                drop(waiting);
                release(waiter.lock().unwrap());
            }
        });
        while !waits.is_finished() {
            thread::scope(|scope| {
                scope.spawn(|| application_is_served(&pooler));
                application_is_served(&pooler);
            });
        }
    });
}

#[test]
fn waiter_gives_up_on_a_server_without_a_free_connection() {
    let server = server();
    server.query("CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app").unwrap();
    let lock = job(&server.url().replace("postgres@", "app@"), LONG);
    release(lock.lock().unwrap());
    let (held, waiting) = held_and_waiting(&server.url(), &lock);
    server.query("ALTER ROLE app CONNECTION LIMIT 1").unwrap();
    drop(waiting);
    assert!(lock.try_lock().optional().unwrap().is_none());
    release(held);
}

fn application_is_served(pooler: &PgBouncer) {
    let row = runtime().block_on(async {
        let ask = async { client(&pooler.url()).await.query_one("SELECT 7", &[]).await };
        timeout(LONG / 2, ask).await.expect("the application hangs")
    });
    assert_eq!(row.unwrap().get::<_, i32>(0), 7);
}
