//! Passwords and certificates change under a store that holds a lease. A restarted instance, which
//! knows only the new ones, shares its locks with that store.

use std::fs;
use std::path::PathBuf;

use lockset_api::{Deadline, End, ErrorKind, Loss, Optional};
use lockset_remote::{Locks, RemoteLease, SlotState};
use tempfile::TempDir;
use testbed::eventually;

use crate::server::{BRIEF, LONG, Server, behind, locks, release, runtime, unique};

#[cfg(feature = "redis")]
mod redis {
    use testbed::{Redis, RedisCluster, RedisSentinel};

    use super::*;

    #[test]
    fn password_of_a_server_rotates() {
        let server = Redis::own();
        let file = PasswordFile::new();
        rotates_on(&[&server], &file, &file.behind(&server.url()));
    }

    #[test]
    fn password_of_a_cluster_rotates() {
        let cluster = RedisCluster::own();
        let file = PasswordFile::new();
        // The lock is on a node that the URL does not list.
        let seed = (cluster.node_of("job").unwrap() + 1) % 3;
        let url = file.behind(&RedisCluster::url_at(&[cluster.addrs()[seed]]));
        rotates_on(&[0, 1, 2].map(|node| cluster.node(node)), &file, &url);
    }

    #[test]
    fn password_of_a_quorum_rotates() {
        let servers = [(); 3].map(|()| Redis::own());
        let file = PasswordFile::new();
        let url = servers.each_ref().map(|server| file.behind(&server.url())).join(",");
        rotates_on(&servers.each_ref(), &file, &url);
    }

    #[test]
    fn passwords_of_sentinels_and_their_master_rotate() {
        let mut servers = RedisSentinel::start().unwrap();
        // A replica could confirm the master in place of the sentinel.
        servers.servers_mut()[1].kill().unwrap();
        let file = PasswordFile::new();
        let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
        // The store reconnects to a sentinel in the background, and may miss a password that is
        // removed from its file at once. So this file keeps each password.
        let of_sentinel = PasswordFile::new();
        let path = of_sentinel.path.display();
        let url =
            format!("{}&sentinel_username=app&sentinel_password_file={path}", file.behind(&url));
        rotates_by(&file, &url, |words| {
            servers.command(words).unwrap();
            if let Some(password) = words.iter().find_map(|word| word.strip_prefix('>')) {
                of_sentinel.write(password);
            }
            servers.servers()[0].command(words).unwrap();
        });
    }

    #[cfg(feature = "redis-tls")]
    #[test]
    fn certificates_rotate() {
        let options = "--tls-auth-clients yes --appendonly yes --appendfsync always";
        let server = testbed::RedisTls::start_with(&Vec::from_iter(options.split(' '))).unwrap();
        let url = server.url() + "?";
        outlives_new_certificates(server, &url);
    }

    fn rotates_on(servers: &[&Redis], file: &PasswordFile, url: &str) {
        rotates_by(file, url, |words| {
            servers.iter().for_each(|server| drop(server.command(words).unwrap()));
        });
    }

    fn rotates_by(file: &PasswordFile, url: &str, command: impl Fn(&[&str])) {
        let set = |password: &str| {
            let words = format!("ACL SETUSER app on resetpass >{password} ~* &* +@all");
            command(&Vec::from_iter(words.split(' ')));
        };
        let cut = || command(&["CLIENT", "KILL", "USER", "app"]);
        let url = url.replace("://", "://app@");
        outlives_new_password(file, &url, set, cut);
        set(OLD);
        let accept = || command(&["ACL", "SETUSER", "app", &format!(">{NEW}")]);
        follows_the_manual(file, &url, accept, || set(NEW));
        loss_names_the_login(file, &url, set, cut);
    }
}

#[cfg(feature = "postgres")]
mod postgres {
    use std::os::unix::fs::PermissionsExt;

    use testbed::Postgres;

    use super::*;

    #[test]
    fn password_of_rows_rotates() {
        let server = Postgres::own();
        demand(&server, "host all app all password");
        let (wire, url) = behind(&server);
        let file = PasswordFile::new();
        let url = file.behind(&url.replace("postgres@", "app@")) + "&leases=rows";
        outlives_new_password(&file, &url, |password| set(&server, password), || wire.cut());
        loss_names_the_login(&file, &url, |password| set(&server, password), || wire.cut());
    }

    #[test]
    fn instances_share_locks_after_a_new_password() {
        let server = Postgres::own();
        demand(&server, "host all app all scram-sha-256");
        let file = PasswordFile::new();
        let url = file.behind(&server.url().replace("postgres@", "app@"));
        for leases in ["sessions", "rows"] {
            set(&server, OLD);
            follows_the_manual(
                &file,
                &format!("{url}&leases={leases}"),
                || set(&server, NEW),
                || {},
            );
        }
    }

    /// Each further lease needs a new connection, which reads the file.
    #[test]
    fn latest_password_stays_when_its_line_is_removed() {
        let server = Postgres::own();
        demand(&server, "host all app all password");
        let file = PasswordFile::new();
        fs::set_permissions(&file.path, fs::Permissions::from_mode(0o600)).unwrap();
        file.write(&format!("*:*:*:app:{OLD}"));
        let url = server.url().replace("postgres@", "app@");
        let locks = locks(&format!("{url}?passfile={}", file.path.display()));
        set(&server, NEW);
        let leases = ["app", "second", "third", "fourth"].map(|user| {
            file.write(&format!("*:*:*:{user}:{NEW}"));
            locks.mutex(user).unwrap().with_ttl(LONG).unwrap().lock().unwrap()
        });
        leases.into_iter().for_each(release);
    }

    /// Each further lease needs a new connection.
    #[test]
    fn password_of_sessions_rotates_in_either_kind_of_file() {
        let server = Postgres::own();
        demand(&server, "host all app all password");
        let file = PasswordFile::new();
        fs::set_permissions(&file.path, fs::Permissions::from_mode(0o600)).unwrap();
        let url = server.url().replace("postgres@", "app@");
        for (parameter, start) in [("password_file", ""), ("passfile", "*:*:*:app:")] {
            let locks = locks(&format!("{url}?{parameter}={}", file.path.display()));
            let leases = [OLD, NEW].map(|password| {
                set(&server, password);
                file.write(&format!("{start}{password}"));
                locks.mutex(password).unwrap().with_ttl(LONG).unwrap().lock().unwrap()
            });
            leases.into_iter().for_each(release);
        }
    }

    #[cfg(feature = "postgres-tls")]
    #[test]
    fn certificates_rotate() {
        let server = testbed::PostgresTls::start().unwrap();
        demand(server.server(), "hostssl all app all trust clientcert=verify-ca");
        let url = server.url().replace("postgres@", "app@") + "&leases=rows&";
        outlives_new_certificates(server, &url);
    }

    /// Creates the user `app`, who logs in by this rule.
    fn demand(server: &Postgres, rule: &str) {
        server.query("CREATE ROLE app LOGIN SUPERUSER").unwrap();
        let rules = format!("host all postgres all trust\n{rule}\n");
        fs::write(server.dir().join("data/pg_hba.conf"), rules).unwrap();
        server.query("SELECT pg_reload_conf()").unwrap();
        let url = server.url().replace("postgres@", "app@");
        eventually("the rule is in force", || locks(&url).inspect("job").is_err());
    }

    fn set(server: &Postgres, password: &str) {
        server.query(&format!("ALTER ROLE app PASSWORD '{password}'")).unwrap();
    }
}

#[cfg(feature = "mysql")]
mod mysql {
    use super::*;
    use crate::mysql::ask;

    #[test]
    fn password_rotates() {
        let server = testbed::MariaDb::own();
        ask(&server, "CREATE USER app");
        ask(&server, "GRANT ALL ON lockset.* TO app");
        let (wire, url) = behind(&server);
        let file = PasswordFile::new();
        let url = file.behind(&url.replace("lockset:secret", "app"));
        let set = |new: &str| drop(ask(&server, &format!("ALTER USER app IDENTIFIED BY '{new}'")));
        outlives_new_password(&file, &url, set, || wire.cut());
        set(OLD);
        let both = [OLD, NEW].map(|it| format!("mysql_native_password USING PASSWORD('{it}')"));
        let accept = format!("ALTER USER app IDENTIFIED VIA {}", both.join(" OR "));
        follows_the_manual(&file, &url, || drop(ask(&server, &accept)), || set(NEW));
        loss_names_the_login(&file, &url, set, || wire.cut());
    }

    #[cfg(feature = "mysql-tls")]
    #[test]
    fn certificates_rotate() {
        let server = testbed::MariaDbTls::start().unwrap();
        ask(server.server(), "CREATE USER app IDENTIFIED BY 'hunter2' REQUIRE X509");
        ask(server.server(), "GRANT ALL ON lockset.* TO app");
        let url = server.server().url_of("app:hunter2") + "?";
        outlives_new_certificates(server, &url);
    }
}

#[cfg(feature = "etcd-client")]
mod etcd {
    use lockset_remote::etcd::etcd_client::{Client, ConnectOptions};

    use super::*;

    /// A new password also ends the user's logins on open connections.
    #[test]
    fn password_rotates_with_and_without_a_new_connection() {
        let server = testbed::Etcd::start_with(&["--bcrypt-cost", "4"]).unwrap();
        server.require_login("secret").unwrap();
        let runtime = runtime();
        let login = ConnectOptions::new().with_user("root", "secret");
        let root = Client::connect([server.addr().to_string()], Some(login));
        let mut root = runtime.block_on(root).unwrap();
        runtime.block_on(root.user_add("app", OLD, None)).unwrap();
        runtime.block_on(root.user_grant_role("app", "root")).unwrap();
        let set = |password: &str| {
            runtime.block_on(root.clone().user_change_password("app", password)).unwrap();
        };
        let (wire, url) = behind(&server);
        let file = PasswordFile::new();
        let url = file.behind(&url.replace("://", "://app@"));
        outlives_new_password(&file, &url, set, || wire.cut());
        outlives_new_password(&file, &url, set, || {});
        set(OLD);
        follows_the_manual(&file, &url, || set(NEW), || {});
        loss_names_the_login(&file, &url, set, || wire.cut());
    }

    #[cfg(feature = "etcd-tls")]
    #[test]
    fn certificates_rotate() {
        let server = testbed::EtcdTls::start_mutual().unwrap();
        let url = server.url() + "?";
        outlives_new_certificates(server, &url);
    }
}

#[cfg(feature = "zookeeper")]
mod zookeeper {
    use testbed::ZooKeeper;
    use zookeeper_client::{Acl, AuthId, Client, Error, Permission};

    use super::*;

    /// The user, and the SHA-1 of `USER:PASSWORD` in Base64.
    const OLD_LOGIN: &str = "app:iOP3B+pUrcBZysiBUhcHPOz0lJU=";
    const NEW_LOGIN: &str = "app:5O62v1Y9uNDkO1Oy1EsodBt242s=";

    /// The running instance keeps its connection, and creates nodes after each step of the manual.
    #[test]
    fn instances_share_locks_after_a_new_password() {
        let server = ZooKeeper::own();
        let file = PasswordFile::new();
        let url = file.behind(&(server.url().replace("://", "://app@") + "/shop"));
        let running = locks(&url);
        let lease = hold(&running);
        let add_login = || give_nodes_to(&server, &[OLD_LOGIN, NEW_LOGIN]);
        let names = [&add_login as &dyn Fn(), &|| file.write(NEW), &add_login].map(|step| {
            step();
            let name = unique();
            use_name(&running, &name, 1);
            name
        });
        let restarted = locks(&url);
        names.iter().for_each(|name| use_name(&restarted, name, 2));
        share_locks(&running, &restarted);
        release(lease);
        give_nodes_to(&server, &[NEW_LOGIN]);
        share_locks(&locks(&url), &restarted);
    }

    /// The server knows no passwords. An administrator gives all nodes to the new login instead.
    #[test]
    fn password_rotates() {
        let server = ZooKeeper::own();
        let (wire, url) = behind(&server);
        let file = PasswordFile::new();
        let url = file.behind(&url.replace("://", "://app@"));
        let set = |password: &str| {
            if password == NEW {
                give_nodes_to(&server, &[NEW_LOGIN]);
            }
        };
        outlives_new_password(&file, &url, set, || wire.cut());
    }

    #[test]
    fn new_session_keeps_the_nodes_of_the_first_password() {
        let server = ZooKeeper::own();
        let file = PasswordFile::new();
        let locks = locks(&file.behind(&server.url().replace("://", "://app@")));
        let lease = hold(&locks);
        file.write(NEW);
        // Another TTL needs another session.
        release(locks.mutex("other").unwrap().with_ttl(LONG / 2).unwrap().lock().unwrap());
        release(lease);
    }

    #[cfg(feature = "zookeeper-tls")]
    #[test]
    fn certificates_rotate() {
        let server = testbed::ZooKeeperTls::start_mutual().unwrap();
        let url = server.url() + "?";
        outlives_new_certificates(server, &url);
    }

    /// Does what `setAcl -R` of ZooKeeper's own client does, for all of Lockset's nodes.
    fn give_nodes_to(server: &ZooKeeper, logins: &[&str]) {
        let owner = |login: &&str| Acl::new(Permission::ALL, AuthId::new("digest", login));
        let owners: Vec<_> = logins.iter().map(owner).collect();
        runtime().block_on(async {
            let client = Client::connect(&server.addr().to_string()).await.unwrap();
            for password in [OLD, NEW] {
                client.auth("digest", format!("app:{password}").as_bytes()).await.unwrap();
            }
            let mut nodes = vec!["/lockset".to_owned(), "/shop".to_owned()];
            while let Some(node) = nodes.pop() {
                let changed = client.set_acl(&node, &owners, None).await;
                let children = match changed.and(client.list_children(&node).await) {
                    Err(Error::NoNode) => continue,
                    children => children.unwrap(),
                };
                nodes.extend(children.iter().map(|child| format!("{node}/{child}")));
            }
        });
    }
}

const OLD: &str = "hunter2";
const NEW: &str = "hunter3";

struct PasswordFile {
    path: PathBuf,
    _dir: TempDir,
}

impl PasswordFile {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = Self { path: dir.path().join("password"), _dir: dir };
        file.write(OLD);
        file
    }

    fn write(&self, password: &str) {
        fs::write(&self.path, format!("{password}\n")).unwrap();
    }

    /// Returns `url` with the parameter for this file.
    fn behind(&self, url: &str) -> String {
        format!("{url}?password_file={}", self.path.display())
    }
}

/// `set` makes a password the only valid one, and `cut` closes the store's connections.
fn outlives_new_password(file: &PasswordFile, url: &str, set: impl Fn(&str), cut: impl Fn()) {
    set(OLD);
    file.write(OLD);
    let locks = locks(url);
    let lease = hold(&locks);
    set(NEW);
    let remove = || fs::remove_file(&file.path).unwrap();
    for change in [&(|| file.write(NEW)) as &dyn Fn(), &|| file.write(""), &remove] {
        change();
        cut();
        goes_on(&locks, &lease);
    }
    release(lease);
}

/// The server's password changes, but the file does not. Two leases are renewed in one batch, if the
/// store has batches.
fn loss_names_the_login(file: &PasswordFile, url: &str, set: impl Fn(&str), cut: impl Fn()) {
    set(OLD);
    file.write(OLD);
    let locks = locks(url);
    let leases =
        [(); 2].map(|()| locks.mutex(&unique()).unwrap().with_ttl(BRIEF).unwrap().lock().unwrap());
    set(NEW);
    cut();
    for lease in &leases {
        assert_eq!(lease.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Expired)));
        let cause = lease.renewal_error().unwrap().to_string();
        assert!(cause.contains("password"), "{cause}");
        assert!(!cause.contains(OLD), "{cause}");
    }
    file.write(NEW);
    eventually("a renewal reports the loss and its cause", || {
        let error = leases[0].renew().unwrap_err();
        error.kind() == ErrorKind::Lost && error.to_string().contains("password")
    });
}

/// `accept` lets the server accept the new password. If the server can have two, `revoke` then
/// removes the old one.
fn follows_the_manual(file: &PasswordFile, url: &str, accept: impl Fn(), revoke: impl Fn()) {
    file.write(OLD);
    let running = locks(url);
    let lease = hold(&running);
    accept();
    file.write(NEW);
    let restarted = locks(url);
    share_locks(&running, &restarted);
    revoke();
    share_locks(&running, &restarted);
    assert!(restarted.mutex("job").unwrap().try_lock().optional().unwrap().is_none());
    lease.renew().unwrap();
    release(lease);
}

/// Each instance uses a name after the other one.
fn share_locks(running: &Locks, restarted: &Locks) {
    for [first, second] in [[restarted, running], [running, restarted]] {
        let name = unique();
        use_name(first, &name, 1);
        use_name(second, &name, 2);
    }
}

fn use_name(locks: &Locks, name: &str, slot: u64) {
    release(locks.mutex(name).unwrap().with_ttl(BRIEF).unwrap().lock().unwrap());
    assert_eq!(locks.record_slot(name, slot).unwrap(), SlotState::New);
}

/// `url` ends where a parameter can follow.
#[allow(dead_code, reason = "only the tests with TLS need it")]
fn outlives_new_certificates<S: Server>(mut server: testbed::Tls<S>, url: &str) {
    let originals = [server.authority(), server.client_certificate(), server.client_key()];
    let files = originals.each_ref().map(|path| format!("{}.copy", path.display()));
    let copy = || {
        for (original, file) in originals.iter().zip(&files) {
            fs::copy(original, file).unwrap();
        }
    };
    copy();
    let [roots, certificate, key] = &files;
    let old_key = fs::read(key).unwrap();
    let url = format!("{url}sslrootcert={roots}&sslcert={certificate}&sslkey={key}");
    let running = locks(&url);
    let lease = hold(&running);
    server.replace_certificates().unwrap();
    copy();
    server.server_mut().restart().unwrap();
    goes_on(&running, &lease);
    share_locks(&running, &locks(&url));
    fs::write(key, &old_key).unwrap();
    fs::remove_file(roots).unwrap();
    server.server_mut().restart().unwrap();
    goes_on(&running, &lease);
    release(lease);
}

fn hold(locks: &Locks) -> RemoteLease {
    locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap()
}

/// A renewal may fail until the client has noticed the end of its connection.
fn goes_on(locks: &Locks, lease: &RemoteLease) {
    eventually("the lease is renewed", || lease.renew().is_ok());
    // After a restart, Redis holds a lock back for its TTL.
    release(locks.mutex("other").unwrap().with_ttl(BRIEF).unwrap().lock().unwrap());
}
