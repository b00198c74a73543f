//! What happens to a lock when its holder's process ends or forks, and when the machine restarts.
//! Many leases here have a TTL of an hour, so a test fails if it has to wait for a lease to expire.

use std::mem;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::backend::{Attempt, Renewed};
use lockset_remote::{LeaseStore as _, Locks, RemoteLock, sqlite::Sqlite};
use rusqlite::Connection;
use testbed::eventually;

use super::child::Child;
use super::queue::APART;
use super::{File, admin, job, open};
#[cfg(unix)]
use crate::common::process::in_a_child;
use crate::common::process::{ended_program_leaves_nothing, program, run};
use crate::common::queue::{self, in_line, release, waiters};
use crate::common::store::{granted, request, runtime};
use crate::common::{LONG, Store};

#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn killed_holder_frees_lock_at_once() {
    let file = File::new();
    let lock = hour(&file);
    let mut held = holder(&file);
    assert!(lock.try_lock().optional().unwrap().is_none());
    held.kill();
    assert_eq!(file.locks().inspect("job").unwrap().holders, []);
    release(lock.try_lock().expect("the lock is free"));
}

/// This process grants the lock to a waiting child process. The child is then killed.
#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn waiter_follows_killed_holder() {
    let file = File::new();
    let (lock, locks) = (hour(&file), file.locks());
    let first = lock.lock().unwrap();
    let mut killed = Child::start(&file.path());
    killed.tell("lock job 3600000");
    eventually("the child is queued", || waiters(&locks, "job") == 1);
    release(first);
    let fence = killed.granted();
    let next = in_line(&locks, "job", 0, || lock.request(Deadline::after(LONG)));
    killed.kill();
    let next = queue::granted(next);
    assert_eq!(next.fence().value(), fence + 1);
    release(next);
}

/// A reader that is killed frees its part of the lock, and the other readers keep their leases.
#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn killed_reader_leaves_others() {
    let file = File::new();
    let book = file.locks().rw_lock("job").unwrap();
    let ours = book.read().unwrap();
    let mut killed = Child::start(&file.path());
    killed.tell("read job 3600000");
    killed.granted();
    killed.kill();
    assert!(book.try_lock().optional().unwrap().is_none());
    release(ours);
    assert!(book.try_lock().optional().unwrap().is_some());
}

/// A socket in another network namespace cannot be reached. That does not mean that its process has
/// ended.
// Not on Windows: it needs a network namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn holder_in_other_network_keeps_lock() {
    let file = File::new();
    let mut apart = Child::start_by(&APART, &file.path());
    assert_eq!(apart.ask("lock job 3600000"), "held 1");
    assert!(hour(&file).try_lock().optional().unwrap().is_none());
    assert_eq!(apart.ask("release"), "released");
}

#[test]
fn ticket_outlives_its_process() {
    let file = File::new();
    let lock = hour(&file);
    let mut first = holder(&file);
    let ticket = first.ask("ticket");
    first.kill();
    assert!(lock.try_lock().optional().unwrap().is_none(), "the ticket must keep the lock");
    let mut second = Child::start(&file.path());
    assert_eq!(second.ask(&format!("resume {ticket}")), "held 1");
    assert!(lock.try_lock().optional().unwrap().is_none());
    // The lease belongs to the second process now.
    second.kill();
    // macOS does not show that a process has ended.
    #[cfg(not(target_vendor = "apple"))]
    assert!(lock.try_lock().optional().unwrap().is_some(), "killing the holder must free the lock");
}

/// Making a ticket detaches a lease from its process, so that another process can take the lease
/// over. A renewal that arrives after the lease was detached must not tie the lease to the first
/// process again.
#[test]
fn late_renewal_does_not_recall_ticket() {
    let file = File::new();
    let (store, runtime) = (Sqlite::open(file.path()).unwrap(), runtime());
    let request = request(LONG);
    granted(runtime.block_on(store.attempt(&request, Duration::ZERO)).unwrap());
    store.detach(&request);
    assert_eq!(runtime.block_on(store.renew(&request)).unwrap(), Renewed::Yes);
    let process = "SELECT process FROM lockset_lease";
    let process: Option<String> = admin(&file).query_row(process, [], |row| row.get(0)).unwrap();
    assert_eq!(process, None);
}

/// The holder and the waiters cannot have survived the machine's restart. So all that remains is
/// the lock's fence, which is the number of its latest grant.
#[test]
fn machine_restart_ends_leases() {
    let (store, database) = open();
    let (runtime, first) = (runtime(), request(LONG));
    let held = granted(runtime.block_on(store.attempt(&first, Duration::ZERO)).unwrap());
    let waiting = runtime.block_on(store.attempt(&request(LONG), LONG)).unwrap();
    assert!(matches!(waiting, Attempt::Queued { .. }), "{waiting:?}");
    restart(&database);
    let store = Sqlite::open(database.path()).unwrap();
    let status = runtime.block_on(store.inspect(&first.names[0])).unwrap();
    assert_eq!((status.holders, status.waiters), (vec![], vec![]));
    let after = granted(runtime.block_on(store.attempt(&request(LONG), Duration::ZERO)).unwrap());
    // Only Linux reserves fences.
    let reserved = if cfg!(target_os = "linux") { 999 } else { 0 };
    assert!(after > held + reserved, "{after}: a new fence must exceed all reserved fences");
}

/// Each container may have a boot id of its own, although all containers run on one kernel. So the
/// start of a container may look like a restart of the machine.
// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn containers_with_own_boot_ids_exclude_each_other() {
    let database = File::new();
    let held = job(&database).with_ttl(LONG).unwrap().lock().unwrap();
    let mut containers = ["11", "22"].map(|boot| container(&database, boot));
    for container in &mut containers {
        assert_eq!(container.ask("try job"), "busy");
        held.renew().unwrap();
    }
    // A waiter keeps its place as well.
    containers[0].tell("lock job 60000");
    let locks = database.locks();
    eventually("the waiter is queued", || waiters(&locks, "job") == 1);
    assert_eq!(container(&database, "33").ask("try job"), "busy");
    assert_eq!(waiters(&locks, "job"), 1);
    let fence = held.fence().value();
    release(held);
    assert!(containers[0].granted() > fence);
    assert_eq!(containers[1].ask("try job"), "busy");
}

/// Leases that version 0.1.0 has written record neither their TTL nor their holder's process.
// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn containers_keep_leases_of_earlier_version() {
    let database = File::new();
    let held = job(&database).lock().unwrap();
    admin(&database).execute("UPDATE lockset_lease SET ttl = NULL, process = NULL", []).unwrap();
    assert_eq!(container(&database, "11").ask("try job"), "busy");
    release(held);
}

// Not on Windows: it needs a time namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn time_namespaces_exclude_each_other() {
    let file = File::new();
    let lock = job(&file).with_ttl(LONG).unwrap();
    let held = lock.lock().unwrap();
    let mut ahead = shifted(&file, "3600");
    assert_eq!(ahead.ask("try job"), "busy");
    release(held);
    assert_eq!(ahead.ask("lock job 60000"), "held 2");
    assert!(lock.try_lock().optional().unwrap().is_none());
    assert!(file.locks().inspect("job").unwrap().holders[0].remaining <= LONG);
}

/// Starts a child whose monotonic clock is ahead by this many seconds.
#[cfg(target_os = "linux")]
fn shifted(file: &File, seconds: &str) -> Child {
    let offset = format!("--monotonic={seconds}");
    let by = ["unshare", "--map-root-user", "--time", "--fork", "--kill-child", &offset];
    Child::start_by(&by, &file.path())
}

/// This is not a real test, but the program that other tests start as a child process.
#[test]
#[ignore = "the entry point of a child process"]
fn entry_point() {
    program(<File as Store>::locks, |order, path, name| match order {
        "drop-blocked" => drop_blocked(path, name),
        #[cfg(unix)]
        "fork" => fork(path, name),
        _ => panic!("unknown order {order:?}"),
    });
}

const STARTED: &str = "sqlite::processes::entry_point";

#[test]
fn ended_program_holds_nothing() {
    let file = File::new();
    let address = file.path().display().to_string();
    ended_program_leaves_nothing(STARTED, &address, "job", &file.locks());
}

/// If the release is impossible, the program ends nevertheless.
#[test]
fn blocked_release_does_not_stop_program() {
    let file = File::new();
    let began = Instant::now();
    run(STARTED, "drop-blocked", &file.path().display().to_string(), "job");
    // If the program waited for the release, it would retry for twice the TTL.
    assert!(began.elapsed() < LONG, "the program waited for the release");
    let leases = "SELECT count(*) FROM lockset_lease";
    let left: i64 = admin(&file).query_row(leases, [], |row| row.get(0)).unwrap();
    assert_eq!(left, 1, "the release should have been blocked");
}

fn drop_blocked(path: &str, name: &str) {
    let lock = <File as Store>::locks(path).mutex(name).unwrap().with_ttl(LONG).unwrap();
    let lease = lock.lock().unwrap();
    let other = Connection::open(path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    drop(lease);
    // The transaction lasts until the program has ended.
    mem::forget(other);
}

// Not on Windows: it forks.
#[cfg(unix)]
#[test]
fn forked_child_cannot_use_parents_database() {
    let file = File::new();
    run(STARTED, "fork", &file.path().display().to_string(), "job");
}

/// A forked child gets errors if it uses its parent's database, but can use another database. The
/// parent keeps its leases.
#[cfg(unix)]
fn fork(path: &str, name: &str) {
    let locks = <File as Store>::locks(path);
    let lock = locks.mutex(name).unwrap();
    let mut leases = [name, "other"].map(|name| Some(locks.mutex(name).unwrap().lock().unwrap()));
    assert!(in_a_child(|| {
        let [dropped, sent] = leases.each_mut().map(|lease| lease.take().unwrap());
        drop(dropped);
        drop(sent.into_ticket());
        for refused in [lock.try_lock().optional().unwrap_err(), Sqlite::open(path).unwrap_err()] {
            assert_eq!(refused.kind(), ErrorKind::Unsupported);
            assert!(refused.to_string().contains("only after the fork"), "{refused}");
        }
        let own = Locks::new(Sqlite::open(format!("{path}.child")).unwrap());
        own.mutex(name).unwrap().try_lock().optional().unwrap().is_some()
    }));
    for lease in leases.into_iter().flatten() {
        lease.renew().unwrap();
        release(lease);
    }
}

/// Starts a child that holds the lock.
fn holder(file: &File) -> Child {
    let mut holder = Child::start(&file.path());
    holder.tell("lock job 3600000");
    holder.granted();
    holder
}

fn hour(file: &File) -> RemoteLock {
    job(file).with_ttl(Duration::from_secs(3600)).unwrap()
}

/// Starts a child with this boot id.
fn container(database: &File, boot: &str) -> Child {
    let file = database.0.path().join(boot);
    std::fs::write(&file, boot).unwrap();
    let mount = format!("--bind {} /proc/sys/kernel/random/boot_id", file.display());
    Child::start_after_mount(&mount, &database.path())
}

/// Changes the database as if the machine had run for one more hour before a restart. Times count
/// from the machine's start, so the times from before the restart move an hour ahead.
///
/// Also changes the addresses of the old processes, as if they had been in another network
/// namespace. So the store cannot check whether these processes have ended. On a system
/// without boot ids, the times alone show the restart.
fn restart(database: &File) {
    admin(database)
        .execute_batch(
            "UPDATE lockset_lease SET ends = ends + 3600000000000, process = 'elsewhere/' || process;
             UPDATE lockset_waiter SET ends = ends + 3600000000000, bell = 'elsewhere/' || bell;
             UPDATE lockset_schema SET boot = 'an earlier one' WHERE boot <> ''",
        )
        .unwrap();
}
