//! Tests access to an etcd server: logins, permissions and certificates.

use lockset_api::{ErrorKind, Optional};
use lockset_remote::backend::{Attempt, Wake};
use lockset_remote::etcd::Etcd;
use lockset_remote::etcd::etcd_client::{
    Client, ConnectOptions, Permission, RoleRevokePermissionOptions,
};
use lockset_remote::{LeaseStore as _, Locks, Renewal};
use testbed::{Etcd as Server, Proxy, eventually};
use tokio::runtime::Runtime;

use super::{BRIEF, server};
use crate::common::store::request;
use crate::fitting::{child_logs_in, password_file, use_and_administer, value};
use crate::server::{
    LONG, brief, job, locks, refused, release, runtime, soon, use_every_operation,
};

#[test]
fn only_valid_logins_are_accepted() {
    let server = server();
    server.require_login("hunter2").unwrap();
    let addr = server.addr();
    let lock = job(&format!("etcd://root:hunter2@{addr}"), LONG);
    let lease = lock.lock().unwrap();
    lease.renew().unwrap();
    assert!(lock.try_lock().optional().unwrap().is_none());
    release(lease);
    for url in [format!("etcd://{addr}"), format!("etcd://root:hunter3@{addr}")] {
        refused(job(&url, LONG).lock(), ErrorKind::Denied, "");
    }
    let padded = format!("etcd://root:hunter2%20@{addr}");
    refused(job(&padded, LONG).lock(), ErrorKind::Denied, "blank");
}

/// To turn logins on without a pause, an operator first gives all clients their passwords.
#[test]
fn logins_are_turned_on_and_off_under_running_clients() {
    use crate::server::{hand_over, held_and_waiting};

    let server = Server::start_with(&["--bcrypt-cost", "4"]).unwrap();
    let url = format!("etcd://root:hunter2@{}", server.addr());
    let idle = locks(&url);
    use_every_operation(&idle);
    let (held, waiting) = held_and_waiting(&url, &job(&url, LONG));
    server.require_login("hunter2").unwrap();
    held.renew().unwrap();
    release(hand_over(held, waiting));
    use_every_operation(&idle);

    runtime().block_on(async {
        let login = ConnectOptions::new().with_user("root", "hunter2");
        let mut root = Client::connect([server.addr().to_string()], Some(login)).await.unwrap();
        root.auth_disable().await.unwrap();
    });
    use_every_operation(&idle);
}

/// The documentation of the module `etcd` names one prefix of keys. A user needs permission for the
/// keys with this prefix, and needs no other permission.
#[test]
fn documented_permissions_are_exact() {
    let server = server();
    let post = |path: &str, json: &str| server.post(path, json).unwrap();
    // Two key ranges, in Base64: from `lockset/` to `lockset0`, and from `other/` to `other0`.
    let (ours, others) = (["bG9ja3NldC8=", "bG9ja3NldDA="], ["b3RoZXIv", "b3RoZXIw"]);
    for (user, [key, end]) in [("few", ours), ("none", others)] {
        let named = format!(r#"{{"name":"{user}","password":"secret"}}"#);
        post("/v3/auth/user/add", &named);
        post("/v3/auth/role/add", &format!(r#"{{"name":"{user}"}}"#));
        let range = format!(r#"{{"permType":"READWRITE","key":"{key}","range_end":"{end}"}}"#);
        post("/v3/auth/role/grant", &format!(r#"{{"name":"{user}","perm":{range}}}"#));
        post("/v3/auth/user/grant", &format!(r#"{{"user":"{user}","role":"{user}"}}"#));
    }
    server.require_login("hunter2").unwrap();
    let url = |user: &str| format!("etcd://{user}:secret@{}", server.addr());

    use_every_operation(&locks(&url("few")));
    refused(job(&url("none"), LONG).lock(), ErrorKind::Denied, "");
}

#[test]
fn refusal_names_the_keys_that_suffice() {
    let mut server = Allowing::start();
    server.allow(Permission::read_write);
    let locks = locks(&format!("{}?prefix=/shop/", server.url("us:secret")));
    refused(locks.list("").next().unwrap(), ErrorKind::Denied, "grant-permission");
    let said = refused(locks.mutex("job").unwrap().lock(), ErrorKind::Denied, "readwrite \"");
    let named = said.split("readwrite \"").nth(1).unwrap().split('"').next().unwrap();
    assert_eq!(named, "/shop/lockset/");
    let Allowing { runtime, root, .. } = &mut server;
    let usual = RoleRevokePermissionOptions::new().with_prefix();
    runtime.block_on(root.role_revoke_permission("us", "lockset/", Some(usual))).unwrap();
    let keys = Permission::read_write(named).with_prefix();
    runtime.block_on(root.role_grant_permission("us", keys)).unwrap();
    use_and_administer(&locks);
}

#[test]
fn password_comes_from_file() {
    let server = server();
    server.require_login("hunter2").unwrap();
    let file = password_file();
    let url = format!("etcd://root@{}", server.addr());
    let store = || Etcd::new(&url).unwrap();
    child_logs_in(&Etcd::new(&format!("{url}?password_file={}", value(&file))).unwrap());
    child_logs_in(&store().with_password_file(&file).unwrap());
    refused(Locks::new(store()).mutex("job"), ErrorKind::Config, "needs a password");
    let anonymous = Etcd::new(&server.url()).unwrap();
    refused(anonymous.with_password_file(&file), ErrorKind::Config, "needs a user");
}

/// Setting a user's password ends all logins of that user, as their expiry does.
#[test]
fn ended_login_is_renewed_on_the_same_connection() {
    let server = server();
    server.require_login("hunter2").unwrap();
    let proxy = Proxy::start(server.addr()).unwrap();
    let lease = job(&format!("etcd://root:hunter2@{}", proxy.addr()), LONG).lock().unwrap();
    let runtime = runtime();
    // A connection is also replaced if the machine stalls, so there may be several rounds.
    eventually("a renewal needs no new connection", || {
        let connections = proxy.traffic().len();
        let mut root = runtime.block_on(root(&server));
        runtime.block_on(root.user_change_password("root", "hunter2")).unwrap();
        lease.renew().unwrap();
        proxy.traffic().len() == connections
    });
    release(lease);
}

/// If logins use JSON Web Tokens (JWT), each change of a user or a role makes all earlier logins
/// invalid. The client has to log in again and repeat its request.
#[test]
fn changed_roles_cost_no_lease_and_no_place() {
    // The content of any file can serve as the secret that signs the tokens.
    let secret = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let logins = format!("--auth-token=jwt,sign-method=HS256,priv-key={secret}");
    let server = Server::start_with(&[&logins]).unwrap();
    server.require_login("hunter2").unwrap();
    let (url, runtime) = (format!("etcd://root:hunter2@{}", server.addr()), runtime());
    let mut root = runtime.block_on(root(&server));
    let mut add_role = |role| runtime.block_on(root.role_add(role)).unwrap();

    let lock = job(&url, LONG);
    let lease = lock.lock().unwrap();
    add_role("one");
    lease.renew().unwrap();
    add_role("two");
    assert!(lock.try_lock().optional().unwrap().is_none());

    let (store, waiter) = (Etcd::new(&url).unwrap(), request(LONG));
    let attempt = || runtime.block_on(store.attempt(&waiter, LONG)).unwrap();
    assert!(matches!(attempt(), Attempt::Queued { .. }));
    add_role("three");
    // The waiter's login is invalid, so the server refuses its request to watch the queue.
    assert_eq!(runtime.block_on(store.wait(&waiter, 1, LONG)).unwrap(), Wake::Retry);
    assert!(matches!(attempt(), Attempt::Queued { .. }));
    add_role("four");
    release(lease);
    assert!(matches!(attempt(), Attempt::Granted(_)));
}

/// The server refuses to remove an expired lease's key. The client must try again, because the key
/// stays as long as its session lives, and other leases keep that session alive.
#[test]
fn refused_removal_is_repeated() {
    let mut server = Allowing::start();
    server.allow(Permission::read_write);
    let url = server.url("us:secret");
    let locks = locks(&url);
    let lock = |name| locks.mutex(name).unwrap().with_ttl(BRIEF).unwrap();
    let renewed = brief(&lock("other"));
    let stuck = brief(&lock("job").with_renewal(Renewal::Never));
    // This permission is enough to renew leases, but not to remove keys.
    server.allow(Permission::read);
    server.until_refused();
    assert!(stuck.lost().is_lost());
    server.allow(Permission::read_write);
    let next = job(&url, LONG).lock_until(soon()).optional().unwrap();
    assert!(next.is_some(), "the removal was refused once, and never tried again");
    release(renewed);
}

/// If a session's last key cannot be removed, the client lets the session end, which deletes the
/// key.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn unremovable_key_ends_with_session() {
    let mut server = Allowing::start();
    server.allow(Permission::read_write);
    let lock = job(&server.url("us:secret"), BRIEF).with_renewal(Renewal::Never);
    let stuck = brief(&lock);
    server.allow(Permission::read);
    server.until_refused();
    let next = job(&server.url("root:hunter2"), LONG).lock_until(soon()).optional();
    assert!(next.unwrap().is_some(), "the session was kept alive");
    assert!(stuck.lost().is_lost());
}

#[cfg(feature = "etcd-client-tls")]
mod tls {
    use std::fs;

    use testbed::EtcdTls;

    use super::*;

    #[test]
    fn only_given_roots_are_trusted() {
        let server = EtcdTls::start().unwrap_or_else(|error| panic!("{error}"));
        let roots = fs::read(server.authority()).unwrap();
        let trusting = Etcd::new(&server.url()).unwrap().with_root_certificates(&roots).unwrap();
        use_every_operation(&Locks::new(trusting));
        // The system's root certificates do not include the testbed's certificate authority.
        let lock = |url: &str| locks(url).mutex("job").unwrap().lock();
        refused(lock(&server.url()), ErrorKind::Unavailable, "");
        assert!(lock(&server.url().replace("etcds", "etcd")).is_err());
    }

    #[test]
    fn client_shows_its_certificate() {
        let server = EtcdTls::start_mutual().unwrap_or_else(|error| panic!("{error}"));
        let files = [server.authority(), server.client_certificate(), server.client_key()];
        let [roots, certificate, key] = files.each_ref().map(value);
        let url = server.url();
        let with = |query: &str| job(&format!("{url}?{query}"), LONG).try_lock().optional();
        release(with(&format!("cacert={roots}&cert={certificate}&key={key}")).unwrap().unwrap());
        refused(with(""), ErrorKind::Unavailable, "add `cacert=FILE`");
        let advice = "client certificate, add `cert=FILE&key=FILE`";
        refused(with(&format!("sslrootcert={roots}")), ErrorKind::Unavailable, advice);
        refused(Etcd::new(&format!("etcd://h?cacert={roots}")), ErrorKind::Config, "etcds://");

        let [roots, certificate, key] = files.map(|file| fs::read(file).unwrap());
        let store = Etcd::new(&url).unwrap().with_client_certificate(&certificate, &key).unwrap();
        let store = store.with_root_certificates(&roots).unwrap();
        use_every_operation(&Locks::new(store));
    }

    #[test]
    fn bad_roots_are_refused() {
        let cases: [(_, &[u8]); 3] =
            [("etcds://host", b"nonsense"), ("etcds://host", b""), ("etcd://host", b"nonsense")];
        for (url, roots) in cases {
            let store = Etcd::new(url).unwrap().with_root_certificates(roots);
            refused(store, ErrorKind::Config, "");
        }
    }
}

/// A server whose user `us` has the permissions that the test sets.
struct Allowing {
    server: Server,
    runtime: Runtime,
    root: Client,
}

impl Allowing {
    fn start() -> Self {
        let server = server();
        let post = |path: &str, json: &str| server.post(path, json).unwrap();
        post("/v3/auth/user/add", r#"{"name":"us","password":"secret"}"#);
        post("/v3/auth/role/add", r#"{"name":"us"}"#);
        post("/v3/auth/user/grant", r#"{"user":"us","role":"us"}"#);
        server.require_login("hunter2").unwrap();
        let runtime = runtime();
        let root = runtime.block_on(root(&server));
        Self { server, runtime, root }
    }

    fn allow(&mut self, what: fn(&'static str) -> Permission) {
        let all = what("lockset/").with_range_end("lockset0");
        self.runtime.block_on(self.root.role_grant_permission("us", all)).unwrap();
    }

    fn url(&self, user: &str) -> String {
        format!("etcd://{user}@{}", self.server.addr())
    }

    fn until_refused(&self) {
        let refused = r#"grpc_code="PermissionDenied",grpc_method="Txn""#;
        let is_refusal = |line: &str| line.contains(refused) && !line.ends_with(" 0");
        let metrics = || self.server.metrics().unwrap();
        eventually("the removal is refused", || metrics().lines().any(is_refusal));
    }
}

async fn root(server: &Server) -> Client {
    let login = ConnectOptions::new().with_user("root", "hunter2");
    Client::connect([server.addr().to_string()], Some(login)).await.unwrap()
}
