//! Access to a ZooKeeper server: users, permissions, certificates, and the longest TTL that the
//! server allows.

use std::time::Duration;

use lockset_api::{ErrorKind, Optional};
use lockset_remote::{Locks, SlotState, zookeeper::ZooKeeper};
use testbed::eventually;
use zookeeper_client::{Acl, Acls, AuthId, Client, CreateMode, Permission};

use super::{administer, nodes, space};
use crate::fitting::{child_logs_in, password_file, use_and_administer, value};
use crate::server::{LONG, job, locks, refused, release};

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

#[test]
fn applications_share_a_parent() {
    let server = space();
    let users = ["shop:hunter2@", "mail:hunter3@", ""];
    let first_uses: [fn(&Locks); 2] = [
        |locks| drop(locks.mutex("first").unwrap().lock().unwrap().into_ticket()),
        |locks| assert_eq!(locks.record_slot("first", 1).unwrap(), SlotState::New),
    ];
    for (kind, first_use) in first_uses.iter().enumerate() {
        for first in 0..users.len() {
            let parent = format!("{}/{kind}-{first}/apps", server.chroot);
            let url =
                |user: usize, app| format!("zk://{}{}{parent}/{app}", users[user], server.addr());
            let apps = [0, 1, 2].map(|n| (first + n) % 3).map(|n| locks(&url(n, n)));
            apps.iter().for_each(first_use);
            apps.iter().for_each(use_and_administer);
            refused(job(&url(1, 0), LONG).try_lock().optional(), ErrorKind::Denied, "");
        }
    }
}

/// With the permission `d` or `a` on the parent, a user could replace the path of another.
#[test]
fn shared_parent_belongs_to_no_user() {
    let server = space();
    locks(&format!("{}/apps/shop", server.url_of("shop:hunter2"))).record_slot("job", 1).unwrap();
    administer(&server, async |client| {
        let (acl, _) = client.get_acl(&format!("{}/apps", server.chroot)).await.unwrap();
        assert_eq!(acl, [Acl::new(Permission::CREATE | Permission::READ, AuthId::anyone())]);
    });
}

/// The parent is below a node that is not open to all, so it belongs to its creator.
#[test]
fn refusal_names_the_private_parent() {
    let server = space();
    let url = |user, app| format!("{}/apps/eu/{app}", server.url_of(user));
    administer(&server, async |client| {
        let acl = [Acl::new(Permission::CREATE, AuthId::anyone())];
        let options = CreateMode::Persistent.with_acls(Acls::new(&acl));
        client.create(&server.chroot, b"", &options).await.unwrap();
    });
    locks(&url("shop:hunter2", "shop")).record_slot("job", 1).unwrap();
    let mail = locks(&url("mail:hunter3", "mail/jobs"));
    let named = format!("`c` on {}/apps/eu is", server.chroot);
    refused(mail.mutex("job").unwrap().lock(), ErrorKind::Denied, &named);
    refused(mail.record_slot("job", 1), ErrorKind::Denied, &named);
}

/// The message offers two ways to grant access. Each of them must be enough.
#[test]
fn refusal_names_the_nodes_that_suffice() {
    let acl = |what| [Acl::new(what, AuthId::anyone())];
    let cdrw = Permission::CREATE | Permission::DELETE | Permission::READ | Permission::WRITE;
    let ways: [(_, &[_]); 2] =
        [(Permission::CREATE, &[]), (Permission::ADMIN, &["/lockset", "/lockset-slots"])];
    for (on_chroot, nodes) in ways {
        let server = space();
        let chroot = &server.chroot;
        let create = async |client: &Client, node: &str, what| {
            let acl = acl(what);
            let options = CreateMode::Persistent.with_acls(Acls::new(&acl));
            client.create(&format!("{chroot}{node}"), b"", &options).await.unwrap();
        };
        administer(&server, async |client| create(&client, "", Permission::ADMIN).await);
        let locks = locks(&server.url_of("me:hunter2"));
        let named = format!("`cdrw` on {chroot}/lockset, {chroot}/lockset-slots");
        refused(locks.mutex("job").unwrap().lock(), ErrorKind::Denied, &named);
        refused(locks.record_slot("job", 1), ErrorKind::Denied, &format!("`c` on {chroot} is"));
        administer(&server, async |client| {
            client.set_acl(chroot, &acl(Permission::ALL), None).await.unwrap();
            for node in nodes {
                create(&client, node, cdrw).await;
            }
            client.set_acl(chroot, &acl(on_chroot), None).await.unwrap();
        });
        use_and_administer(&locks);
    }
}

#[test]
fn password_comes_from_file() {
    let server = space();
    let file = password_file();
    // Only this user can read the lock from now on.
    let _held = job(&server.url_of("me:hunter2"), LONG).lock().unwrap();
    let store = |user, query| ZooKeeper::new(&format!("{}{query}", server.url_of(user)));
    let query = &*format!("?password_file={}", value(&file));
    child_logs_in(&store("me", query).unwrap());
    child_logs_in(&store("me", "").unwrap().with_password_file(&file).unwrap());
    let incomplete = Locks::new(store("me", "").unwrap());
    refused(incomplete.mutex("job"), ErrorKind::Config, "needs a password");
    refused(store("me:", query), ErrorKind::Config, "without a colon");
    refused(store("me", "?prefix=shop"), ErrorKind::Config, "use a path");
    refused(store("me", "?namespace=shop"), ErrorKind::Config, "`namespace` is unknown");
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

    use testbed::ZooKeeperTls;

    use super::*;
    use crate::server::use_every_operation;

    #[test]
    fn only_given_roots_are_trusted() {
        let [server, stranger] = [tls(), tls()];
        let url = server.url().replace("zks://", "zks://me:hunter2@");
        use_every_operation(&trusting(&url, &server));
        unreachable(&trusting(&url, &stranger), "`sslrootcert=FILE`");
        // The system's root certificates do not include the test server's root certificate.
        unreachable(&locks(&url), "`sslrootcert=FILE`");
        // The server does not use TLS on this port.
        let plain = format!("zks://me:hunter2@{}", server.server().addr());
        unreachable(&trusting(&plain, &server), "trusted certificate");
        unreachable(&locks(&url.replace("zks://", "zk://")), "write zks://");
    }

    #[test]
    fn client_shows_its_certificate() {
        let server = ZooKeeperTls::start_mutual().unwrap_or_else(|error| panic!("{error}"));
        let files = [server.authority(), server.client_certificate(), server.client_key()];
        let [roots, certificate, key] = files.each_ref().map(value);
        let url = format!("{}/shop", server.url());
        let trusting = format!("{url}?sslrootcert={roots}");
        let showing = format!("{trusting}&sslcert={certificate}&sslkey={key}");
        let _held = job(&showing, LONG).lock().unwrap();
        unreachable(&locks(&trusting), "add `sslcert=FILE&sslkey=FILE`");
        refused(ZooKeeper::new(&showing.replace("zks:", "zk:")), ErrorKind::Config, "zks://");

        let [roots, certificate, key] = files.map(|file| fs::read(file).unwrap());
        let store = ZooKeeper::new(&url).unwrap().with_client_certificate(&certificate, &key);
        let locks = Locks::new(store.unwrap().with_root_certificates(&roots).unwrap());
        assert!(locks.mutex("job").unwrap().try_lock().unwrap_err().is_busy());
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

    #[test]
    fn empty_client_certificate_is_refused() {
        let store = ZooKeeper::new("zks://h").unwrap().with_client_certificate(b"", b"");
        refused(store, ErrorKind::Config, "certificate");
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
