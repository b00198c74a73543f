//! Tests that a prefix gives a store tables and named locks of its own.

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::{LeaseStore as _, Locks, mysql::Mysql};

use super::{SERVER, ask};
use crate::common::list::listed;
use crate::server::{LONG, drain, locks, named, refused, release, until_waiting};

/// The second name is too long for `GET_LOCK`, and so is hashed.
#[test]
fn prefixes_are_separate_locks() {
    let with = |prefix| format!("{}?prefix={prefix}", SERVER.url());
    let urls = [with("one_"), with("two_"), SERVER.url()];
    for name in ["prefixed", &"prefixed".repeat(9)] {
        let take = |url: &String| named(url, name, LONG).try_lock().expect("another lock");
        let [one, two, plain] = urls.each_ref().map(take);
        let waiting = named(&urls[0], name, LONG).request(Deadline::NEVER);
        until_waiting(&locks(&urls[0]), name, 1);
        for other in &urls[1..] {
            assert_eq!(locks(other).inspect(name).unwrap().waiters, []);
            assert_eq!(listed(&locks(other), name)[0].status.waiters, []);
        }

        let store = Mysql::new(&format!("{}&connection_limit=4", urls[1])).unwrap();
        assert!(store.reopen().unwrap().unwrap().label().ends_with("/lockset?prefix=two_"));
        assert!(Locks::new(store).mutex(name).unwrap().try_lock().optional().unwrap().is_none());
        drain(one, [waiting]);
        release(two);
        release(plain);
    }
    assert_eq!(ask(&SERVER, "SELECT COUNT(*) FROM one_lockset_lease WHERE name > ''"), [2]);
}

#[test]
fn no_parameter_is_ignored() {
    for (query, why) in [
        ("prefix=", "a prefix of tables"),
        ("prefix=A", "a to z"),
        ("prefix=a%60b", "a prefix of tables"),
        ("prefix=a&prefix=b", "two different values"),
        ("schema=a", "`schema` is unknown"),
        ("database=a", "`database` is unknown"),
        ("table=a", "`table` is unknown"),
    ] {
        refused(Mysql::new(&format!("mysql://h/db?{query}")), ErrorKind::Config, why);
    }
}
