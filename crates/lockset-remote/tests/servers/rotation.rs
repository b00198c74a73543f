//! Passwords and certificates change under a store that holds a lease.

use std::fs;
use std::path::PathBuf;

use lockset_remote::{Locks, RemoteLease};
use tempfile::TempDir;
use testbed::eventually;

use crate::server::{LONG, Server, behind, locks, release, runtime};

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
        let path = file.path.display();
        let url =
            format!("{}&sentinel_username=app&sentinel_password_file={path}", file.behind(&url));
        rotates_by(&file, &url, |words| {
            servers.command(words).unwrap();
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
        outlives_new_password(file, &url.replace("://", "://app@"), set, cut);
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

#[cfg(feature = "etcd")]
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
        for cut in [&(|| wire.cut()) as &dyn Fn(), &|| {}] {
            let file = PasswordFile::new();
            outlives_new_password(&file, &file.behind(&url.replace("://", "://app@")), set, cut);
        }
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
    use zookeeper_client::{Acl, AuthId, Client, Permission};

    use super::*;

    /// The server knows no passwords. An administrator gives all nodes to the new login instead.
    #[test]
    fn password_rotates() {
        let server = ZooKeeper::own();
        let (wire, url) = behind(&server);
        let file = PasswordFile::new();
        let url = file.behind(&url.replace("://", "://app@"));
        let set = |password: &str| {
            if password == NEW {
                runtime().block_on(give_nodes_to_new_login(&server));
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

    async fn give_nodes_to_new_login(server: &ZooKeeper) {
        let client = Client::connect(&server.addr().to_string()).await.unwrap();
        client.auth("digest", format!("app:{OLD}").as_bytes()).await.unwrap();
        // The SHA-1 of `app:hunter3`, in Base64.
        let owner =
            [Acl::new(Permission::ALL, AuthId::new("digest", "app:5O62v1Y9uNDkO1Oy1EsodBt242s="))];
        let mut nodes = vec!["/lockset".to_owned()];
        while let Some(node) = nodes.pop() {
            let children = client.list_children(&node).await.unwrap();
            nodes.extend(children.iter().map(|child| format!("{node}/{child}")));
            client.set_acl(&node, &owner, None).await.unwrap();
        }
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
    let locks = locks(&format!("{url}sslrootcert={roots}&sslcert={certificate}&sslkey={key}"));
    let lease = hold(&locks);
    server.replace_certificates().unwrap();
    let damage = || {
        fs::write(key, &old_key).unwrap();
        fs::remove_file(roots).unwrap();
    };
    for change in [&copy as &dyn Fn(), &damage] {
        change();
        server.server_mut().restart().unwrap();
        goes_on(&locks, &lease);
    }
    release(lease);
}

fn hold(locks: &Locks) -> RemoteLease {
    locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap()
}

/// A renewal may fail until the client has noticed the end of its connection.
fn goes_on(locks: &Locks, lease: &RemoteLease) {
    eventually("the lease is renewed", || lease.renew().is_ok());
    release(locks.mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap());
}
