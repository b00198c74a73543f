//! Servers that answer as the proxies of hosted services do.

use testbed::{Redis, eventually};

use super::server;
use crate::rewriting::{relay, replace};
use crate::server::{LONG, job, locks, named, release, use_every_operation};

#[test]
fn code_of_an_error_may_follow_err() {
    let node = cluster_of_one();
    let addr = relay(node.addr(), |message| {
        replace(message, "-CROSSSLOT", "-ERR CROSSSLOT");
        replace(message, "-NOSCRIPT", "-ERR NOSCRIPT");
    });
    use_every_operation(&locks(&format!("redis://{addr}")));
}

#[test]
fn cluster_may_refuse_scripts_without_keys() {
    let node = cluster_of_one();
    let addr = relay(node.addr(), spoil_scripts_without_keys);
    node.command(&["CONFIG", "SET", "cluster-announce-port", &addr.port().to_string()]).unwrap();
    for query in ["", "?keys=plain", "?prefix={shop}:"] {
        let url = format!("redis+cluster://{addr}{query}");
        release(named(&url, "free", LONG).lock().unwrap());
        let held = ["a", "b"].map(|name| named(&url, name, LONG).lock().unwrap());
        assert_eq!(locks(&url).list("").map(Result::unwrap).count(), 2, "{query}");
        held.into_iter().for_each(release);
    }
}

#[test]
fn quorum_may_refuse_scripts_without_keys() {
    let servers = [server(), server(), server()];
    let url = |node: &Redis| format!("redis://{}", relay(node.addr(), spoil_scripts_without_keys));
    release(job(&servers.each_ref().map(url).join(","), LONG).try_lock().unwrap());
}

pub(super) fn cluster_of_one() -> Redis {
    let node = Redis::start_with(&["--cluster-enabled", "yes"]).unwrap();
    take_all_slots(&node);
    node
}

pub(crate) fn take_all_slots(node: &Redis) {
    node.command(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
    eventually("the cluster is up", || {
        node.command(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
    });
}

/// Makes the server refuse such a script, because its number of keys is no number.
fn spoil_scripts_without_keys(message: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(message).into_owned();
    for hash in text.split("EVALSHA\r\n$40\r\n").skip(1).filter_map(|rest| rest.get(..40)) {
        replace(message, &format!("{hash}\r\n$1\r\n0"), &format!("{hash}\r\n$1\r\nx"));
    }
}
