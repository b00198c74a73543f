//! Access to a ZooKeeper server: users, permissions, certificates, and the longest TTL that the
//! server allows.

use std::time::Duration;

use lockset_api::ErrorKind;
use testbed::eventually;
use zookeeper_client::{Acl, AuthId, Permission};

use super::{administer, nodes, space};
use crate::server::{LONG, job, refused, release};

#[test]
fn locks_belong_to_their_user() {
    let server = space();
    let me = server.url_of("me:hunter2");
    let lock = job(&me, LONG);
    let lease = lock.lock().unwrap();
    let other = server.url_of("other:word");
    for url in [&server.url(), &other] {
        refused(job(url, LONG).lock(), ErrorKind::Denied, "");
    }
    release(lease);
    // The same password, with an escaped character.
    let again = server.url_of("me:%68unter2");
    release(job(&again, LONG).lock().unwrap());
}

/// A release removes the lease's node from the server. The server refuses the removal while the
/// client lacks the permission to delete. The client retries the removal in the background.
#[test]
fn refused_removal_is_repeated() {
    let server = space();
    let allow = |what: Permission| {
        let acl = [Acl::new(what, AuthId::anyone())];
        administer(&server, async |client| {
            let line = format!("{}/lockset/job", server.chroot);
            client.set_acl(&line, &acl, None).await.unwrap();
        });
    };
    let lease = job(&server.url(), LONG).lock().unwrap();
    allow(Permission::CREATE | Permission::READ | Permission::ADMIN);
    assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Denied);
    assert_eq!(nodes(&server), 1);
    allow(Permission::ALL);
    eventually("the node is removed", || nodes(&server) == 0);
}

#[test]
fn too_long_ttl_is_refused_with_advice() {
    let server = space();
    let long = job(&server.url(), Duration::from_secs(600));
    let told = refused(long.lock(), ErrorKind::Denied, "maxSessionTimeout");
    assert!(told.contains("use a TTL of"), "{told}");
}

#[cfg(feature = "zookeeper-tls")]
mod tls {
    use std::fs;

    use lockset_remote::{Locks, zookeeper::ZooKeeper};
    use testbed::ZooKeeperTls;

    use super::*;
    use crate::server::{locks, use_every_operation};

    #[test]
    fn only_given_roots_are_trusted() {
        let [server, stranger] = [tls(), tls()];
        let url = server.url().replace("zks://", "zks://me:hunter2@");
        use_every_operation(&trusting(&url, &server));
        unreachable(&trusting(&url, &stranger), "trusted certificate");
        // The system's root certificates do not include the test server's root certificate.
        unreachable(&locks(&url), "trusted certificate");
        // The server does not use TLS on this port.
        let plain = format!("zks://me:hunter2@{}", server.server().addr());
        unreachable(&trusting(&plain, &server), "trusted certificate");
        unreachable(&locks(&url.replace("zks://", "zk://")), "write zks://");
    }

    #[test]
    fn bad_roots_and_names_are_refused() {
        let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (url, roots) in [("zk://h", damaged), ("zks://h", ""), ("zks://[::1]", damaged)] {
            let store = ZooKeeper::new(url).unwrap().with_root_certificates(roots.as_bytes());
            assert_eq!(store.unwrap_err().kind(), ErrorKind::Config, "{url}");
        }
        refused(ZooKeeper::new("zks://me:hunter2@h1,no(name"), ErrorKind::Config, "");
    }

    fn tls() -> ZooKeeperTls {
        ZooKeeperTls::start().unwrap_or_else(|error| panic!("{error}"))
    }

    fn trusting(url: &str, of: &ZooKeeperTls) -> Locks {
        let roots = fs::read(of.authority()).unwrap();
        Locks::new(ZooKeeper::new(url).unwrap().with_root_certificates(&roots).unwrap())
    }

    fn unreachable(locks: &Locks, part: &str) {
        // The client tries again for three quarters of the TTL.
        let lock = locks.mutex("job").unwrap().with_ttl(Duration::from_secs(2)).unwrap();
        refused(lock.lock(), ErrorKind::Unavailable, part);
    }
}
