//! Operators set alarms on `ACL LOG`. So a command that locks can do without is denied at most when
//! a connection is opened.

use lockset_api::Deadline;
use lockset_remote::Locks;
use testbed::{Redis, RedisSentinel, eventually};

use super::access::WITHOUT_INFO;
use super::server;
use crate::server::{LONG, granted, locks, release};

#[test]
fn server_logs_none_for_a_call() {
    let server = restricted();
    let url = url_of(&server);
    let mut urls = vec![url.clone(), format!("{url}&keys=plain")];
    urls.extend(cfg!(feature = "redis-connection-manager").then(|| format!("manager+{url}")));
    for url in urls {
        use_many(&locks(&url));
        assert_only_at_connect(&server);
    }
    // Only plain keys need this command.
    server.command(&["ACL", "SETUSER", "app", "-pttl"]).unwrap();
    let lock = locks(&url).semaphore("pool", 12).unwrap().with_ttl(LONG).unwrap();
    [(); 12].map(|()| lock.acquire(1).unwrap()).into_iter().for_each(release);
    assert_only_at_connect(&server);
}

#[test]
fn quorum_logs_none_for_a_call() {
    let servers = [restricted(), restricted(), restricted()];
    use_many(&locks(&servers.each_ref().map(url_of).join(",")));
    servers.iter().for_each(assert_only_at_connect);
}

#[test]
fn sentinel_logs_none_for_a_call() {
    let servers = RedisSentinel::start().unwrap();
    let user = ["ACL", "SETUSER", "app", "on", ">secret", "+sentinel|get-master-addr-by-name"];
    servers.command(&user).unwrap();
    let login = "sentinel_username=app&sentinel_password=secret";
    let url = format!("redis+sentinel://{}/{}?{login}", servers.addr(), servers.master_name());
    let locks = locks(&url);
    let mut admin = redis::Client::open(servers.url()).unwrap().get_connection().unwrap();
    let mut count = |field| {
        number(&redis::cmd("INFO").arg("stats").query::<String>(&mut admin).unwrap(), field)
    };
    let connections = count(CONNECTIONS);
    let mut commands = count("total_commands_processed:") + 20;
    eventually("the sentinel has been asked often", || {
        locks.inspect("job").unwrap();
        // This test's own question does not count.
        commands += 1;
        count("total_commands_processed:") > commands
    });
    let log = servers.command(&["ACL", "LOG"]).unwrap();
    assert!(denials(&log) <= 3 * (count(CONNECTIONS) - connections), "{log}");
}

const CONNECTIONS: &str = "total_connections_received:";

fn restricted() -> Redis {
    let server = server();
    let rules = ["~*", "&lockset:*", "+@all", "-@dangerous", "-hlen", "-hrandfield"];
    server.add_user("app", "secret", &rules).unwrap();
    server.command(&["CONFIG", "RESETSTAT"]).unwrap();
    server
}

fn url_of(server: &Redis) -> String {
    format!("redis://app:secret@{}{WITHOUT_INFO}", server.addr())
}

/// Uses so many locks at once that they form batches.
fn use_many(locks: &Locks) {
    let lock = |n| locks.mutex(&format!("job{n}")).unwrap().with_ttl(LONG).unwrap();
    release(lock(0).lock().unwrap());
    let requests: Vec<_> = (0..20).map(|n| lock(n).request(Deadline::NEVER)).collect();
    for lease in requests.into_iter().map(granted) {
        lease.renew().unwrap();
        release(lease);
    }
    assert!(locks.list("").all(|listed| listed.is_ok()));
}

/// A new connection calls `INFO` twice, outside of any script.
fn assert_only_at_connect(server: &Redis) {
    let log = server.command(&["ACL", "LOG"]).unwrap();
    assert!(!log.lines().any(|line| line == "lua"), "{log}");
    let connections = number(&server.command(&["INFO", "stats"]).unwrap(), CONNECTIONS);
    assert!(denials(&log) <= 2 * connections, "{log}");
}

fn denials(log: &str) -> u32 {
    log.split("count\r\n").skip(1).map(|entry| number(entry, ":")).sum()
}

/// Returns the number in the first line that begins with `start`.
fn number(text: &str, start: &str) -> u32 {
    text.lines().find_map(|line| line.strip_prefix(start)).unwrap().parse().unwrap()
}
