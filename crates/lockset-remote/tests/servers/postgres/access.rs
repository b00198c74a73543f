//! Tests of access to a PostgreSQL server: permissions, standby servers, connection poolers and
//! certificates.

use std::fs;
use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional, block_on};
use testbed::{ClosedPort, PgBouncer, eventually};

use super::queue::said;
use super::{Server, granted_and_awaited, server};
use crate::server::{LONG, Server as _, job, locks, refused, release};

#[test]
fn missing_tables_error_has_statements() {
    let server = server();
    server.query("CREATE ROLE worker LOGIN").unwrap();
    let url = server.url().replace("postgres@", "worker@");
    let error = job(&url, LONG).lock().map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
    let said = format!("{error:?}");
    let (_, run) = said.split_once("owner has to run: ").expect(&said);
    let (run, _) = run.split_once("; GRANT").unwrap();
    let grants = "GRANT USAGE ON SCHEMA lockset TO worker;
        GRANT SELECT, INSERT, UPDATE ON lockset.granted, lockset.reserved TO worker";
    server.query(run).unwrap();
    refused(job(&url, LONG).lock(), ErrorKind::Denied, "GRANT USAGE ON SCHEMA lockset");
    server.query(grants).unwrap();
    let lease = job(&url, LONG).lock().unwrap();
    assert!(job(&server.url(), LONG).try_lock().optional().unwrap().is_none());
    release(lease);
}

#[test]
fn standby_is_refused() {
    let mut server = server();
    let former_client = job(&server.url(), LONG);
    release(former_client.lock().unwrap());
    let signal = server.dir().join("data/standby.signal");
    server.kill().unwrap();
    fs::write(signal, "").unwrap();
    server.restart().unwrap();
    // The refusal is temporary, because the standby may be promoted.
    refused(job(&server.url(), LONG).try_lock().optional(), ErrorKind::Unavailable, "standby");
    refused(former_client.try_lock().optional(), ErrorKind::Unavailable, "standby");
}

/// Bug to avoid: waiters would give up when the server refuses connections for a while.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn waiter_outlasts_refusals() {
    let server = server();
    server.query("CREATE ROLE worker LOGIN").unwrap();
    server.query("GRANT CREATE ON DATABASE postgres TO worker").unwrap();
    let url = server.url().replace("postgres@", "worker@");
    release(job(&url, LONG).lock().unwrap());
    let held = job(&server.url(), LONG).lock().unwrap();
    // After other kinds of errors, the waiter would give up once this short TTL is over.
    let waiting = job(&url, Duration::from_secs(3)).request(Deadline::NEVER);
    eventually("the waiter is queued", || granted_and_awaited(&server) == (1, 1));
    server.query("ALTER ROLE worker CONNECTION LIMIT 0").unwrap();
    refused(job(&url, LONG).try_lock().optional(), ErrorKind::Unavailable, "too many connections");
    let worker = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'worker'";
    server.query(worker).unwrap();
    // The waiter tries 20 times a second, so 80 refusals take four seconds.
    eventually("it was refused for four seconds", || said(&server, "too many connections") > 80);
    server.query("ALTER ROLE worker CONNECTION LIMIT -1").unwrap();
    release(held);
    assert!(block_on(waiting).optional().unwrap().is_some());
}

#[test]
fn unsupported_locks_are_refused() {
    let locks = locks("postgres://127.0.0.1:1");
    refused(locks.semaphore("pool", 3), ErrorKind::Unsupported, "semaphore");
    refused(locks.mutex_of_all(&["a", "b"]), ErrorKind::Unsupported, "");
}

#[test]
fn errors_reveal_no_password() {
    let server = server();
    let closed = ClosedPort::take().unwrap();
    let url = format!("postgres://postgres:hunter2@{}/postgres", closed.addr().unwrap());
    refused(job(&url, LONG).lock(), ErrorKind::Unavailable, "");
    let unwelcome = server.url().replace("postgres@", "nobody_here:hunter2@");
    refused(job(&unwelcome, LONG).lock(), ErrorKind::Denied, "");
    let said = format!("{:?}", locks(&url));
    assert!(!said.contains("hunter2"), "{said}");
}

/// The server quotes the name of a role that it does not know.
#[test]
fn echo_of_password_is_removed() {
    let url = Server::shared_url().replace("postgres@", "hunter2:hunter2@");
    refused(job(&url, LONG).lock(), ErrorKind::Denied, "role \"***\" does not exist");
}

#[test]
fn transaction_pooler_is_refused() {
    let server = server();
    for mode in ["transaction", "statement"] {
        let pooler = PgBouncer::start(&server, mode).unwrap_or_else(|error| panic!("{error}"));
        for _ in 0..3 {
            refused(
                job(&pooler.url(), LONG).try_lock().optional(),
                ErrorKind::Denied,
                "`leases=rows`",
            );
        }
        assert_eq!(granted_and_awaited(&server), (0, 0));
    }
}

#[test]
fn server_may_forbid_the_functions_that_show_a_failover() {
    let server = server();
    let rights = "CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app; \
        REVOKE EXECUTE ON FUNCTION pg_control_system, pg_walfile_name FROM PUBLIC; \
        REVOKE SELECT ON pg_stat_archiver FROM PUBLIC";
    server.query(rights).unwrap();
    release(job(&server.url().replace("postgres@", "app@"), LONG).lock().unwrap());
}

#[test]
fn session_pooler_works() {
    let server = server();
    let pooler = PgBouncer::start(&server, "session").unwrap_or_else(|error| panic!("{error}"));
    let (lock, direct) = (job(&pooler.url(), LONG), job(&server.url(), LONG));
    let lease = lock.lock().unwrap();
    assert!(direct.try_lock().optional().unwrap().is_none());
    release(lease);
    let lease = direct.try_lock().expect("the lock should be free");
    assert!(lock.try_lock().optional().unwrap().is_none());
    drop(lease);
}

/// Each lease needs a session, so a connection pooler may run out of sessions. The error must name
/// that cause.
#[test]
fn full_pooler_is_named() {
    let server = server();
    for (setting, part) in
        [("max_client_conn=1", "no more connections"), ("default_pool_size=1", "a larger pool")]
    {
        let pooler = PgBouncer::start_with(&server, "session", &[setting]);
        let pooler = pooler.unwrap_or_else(|error| panic!("{error}"));
        // The client opens two connections, to see whether each has its own session.
        let said =
            refused(job(&pooler.url(), LONG).try_lock().optional(), ErrorKind::Unavailable, part);
        assert!(said.contains("refuses for now"), "{setting}: {said}");
    }
}

#[cfg(not(feature = "postgres-tls"))]
#[test]
fn missing_tls_names_its_feature() {
    for asked in ["sslmode=require", "sslmode=verify-full", "sslrootcert=system"] {
        let store = lockset_remote::postgres::Postgres::new(&format!("postgres://h?{asked}"));
        refused(store, ErrorKind::Unsupported, "`postgres-tls`");
    }
    let server = server();
    assert!(job(&format!("{}?sslmode=prefer", server.url()), LONG).lock().is_ok());
}

#[cfg(feature = "postgres-tls")]
mod tls {
    use lockset_remote::{Locks, postgres::Postgres};
    use testbed::PostgresTls;

    use super::*;

    #[test]
    fn every_session_uses_tls() {
        let server = tls();
        let lock = job(&url(&server, "verify-full", &server), LONG);
        let lease = lock.lock().unwrap();
        let waiting = lock.request(Deadline::NEVER);
        eventually("the waiter is queued", || granted_and_awaited(server.server()) == (1, 1));
        assert_eq!(with_and_without(server.server()), (2, 0));
        // Dropping the wait cancels the waiting statement. The cancel request uses another
        // connection.
        drop(waiting);
        eventually("the queue is empty", || granted_and_awaited(server.server()) == (1, 0));
        let waiting = lock.request(Deadline::NEVER);
        eventually("the next waiter is queued", || granted_and_awaited(server.server()) == (1, 1));
        release(lease);
        assert!(block_on(waiting).optional().unwrap().is_some());
    }

    #[test]
    fn foreign_certificate_is_refused() {
        let [server, stranger] = [tls(), tls()];
        let lock = |url: &str| job(url, LONG).lock();
        for mode in ["prefer", "require", "verify-ca", "verify-full"] {
            refused(lock(&url(&server, mode, &stranger)), ErrorKind::Unavailable, "certificate");
        }
        let trusting = |url: &str, of: &PostgresTls| {
            let roots = fs::read(of.authority()).unwrap();
            let store = Postgres::new(url).unwrap().with_root_certificates(&roots).unwrap();
            Locks::new(store).mutex("job").unwrap().lock()
        };
        refused(trusting(&server.url(), &stranger), ErrorKind::Unavailable, "");
        // The system's root certificates do not include the test server's root certificate.
        let system = format!("{}?sslmode=verify-full", server.server().url());
        refused(lock(&system), ErrorKind::Unavailable, "certificate");
        assert_eq!(with_and_without(server.server()), (0, 0));
        assert!(trusting(&system, &server).is_ok());
    }

    #[test]
    fn only_verify_full_checks_host_name() {
        let server = tls();
        let named = |mode| {
            let url = url(&server, mode, &server).replace("127.0.0.1", "db.example");
            format!("{url}&hostaddr=127.0.0.1")
        };
        takes_and_releases(&named("require"));
        takes_and_releases(&named("verify-ca"));
        refused(job(&named("verify-full"), LONG).lock(), ErrorKind::Unavailable, "db.example");
    }

    #[test]
    fn sslmode_decides_on_tls() {
        let (plain, secured) = (server(), tls());
        let asking = |server: &testbed::Postgres, mode: &str| {
            let _lease = job(&format!("{}{mode}", server.url()), LONG).lock().unwrap();
            with_and_without(server)
        };
        assert_eq!(asking(&plain, ""), (0, 1));
        let required = job(&format!("{}?sslmode=require", plain.url()), LONG);
        refused(required.lock(), ErrorKind::Denied, "not support TLS");
        for (mode, sessions) in [
            ("?sslmode=disable", (0, 1)),
            ("?sslmode=prefer", (1, 0)),
            ("?sslmode=require", (1, 0)),
            ("", (1, 0)),
            ("?leases=rows", (1, 0)),
        ] {
            assert_eq!(asking(secured.server(), mode), sessions, "{mode:?}");
            eventually("the session is closed", || with_and_without(secured.server()) == (0, 0));
        }
    }

    /// Managed servers often accept only TLS, and the URLs of such servers do not always ask for
    /// TLS.
    #[test]
    fn server_that_wants_tls_names_sslmode() {
        let server = tls();
        let rules = "hostnossl postgres postgres all trust\nhostssl all all all trust\n";
        fs::write(server.server().dir().join("data/pg_hba.conf"), rules).unwrap();
        server.server().query("CREATE DATABASE app").unwrap();
        server.server().query("SELECT pg_reload_conf()").unwrap();
        let url = format!("postgres://postgres@{}/app", server.server().addr());
        let plain = format!("{url}?sslmode=disable");
        eventually("the rules are in force", || job(&plain, LONG).lock().is_err());
        refused(job(&plain, LONG).lock(), ErrorKind::Denied, "?sslmode=require");
        takes_and_releases(&url);
    }

    /// The server offers TLS, but none of its ciphers suits the client.
    #[test]
    fn failed_handshake_sends_no_password() {
        let tls = tls();
        let server = tls.server();
        server.query("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'").unwrap();
        server.query("ALTER SYSTEM SET ssl_ciphers = 'AES128-SHA:ECDHE-ECDSA-AES128-SHA'").unwrap();
        server.query("SELECT pg_reload_conf()").unwrap();
        eventually("the settings are in force", || job(&tls.url(), LONG).lock().is_err());
        takes_and_releases(&server.url());
        let url = server.url().replace("postgres@", "postgres:hunter2@");
        refused(job(&url, LONG).lock(), ErrorKind::Unavailable, "sslmode=disable");
        takes_and_releases(&format!("{url}?sslmode=disable"));
    }

    #[test]
    fn password_is_bound_to_channel() {
        let server = tls();
        let rules = "hostnossl all postgres all trust\nhostssl all all all scram-sha-256\n";
        fs::write(server.server().dir().join("data/pg_hba.conf"), rules).unwrap();
        let hash = crate::postgres::passwords::HASH;
        server
            .server()
            .query(&format!("CREATE ROLE us LOGIN SUPERUSER PASSWORD '{hash}'"))
            .unwrap();
        server.server().query("SELECT pg_reload_conf()").unwrap();
        let url = |password: &str| {
            let url = url(&server, "verify-full", &server) + "&channel_binding=require";
            url.replace("postgres@", &format!("us:{password}@"))
        };
        eventually("the rules are in force", || job(&url("hunter%3A2"), LONG).lock().is_ok());
        takes_and_releases(&url("hunter%3A2"));
        refused(job(&url("hunter22"), LONG).lock(), ErrorKind::Denied, "password");
    }

    #[test]
    fn client_certificate_logs_in() {
        let server = tls();
        let rules = "hostnossl all postgres all trust\nhostssl all all all cert\n";
        fs::write(server.server().dir().join("data/pg_hba.conf"), rules).unwrap();
        server.server().query("CREATE ROLE client LOGIN SUPERUSER").unwrap();
        server.server().query("SELECT pg_reload_conf()").unwrap();
        let url = url(&server, "verify-full", &server).replace("postgres@", "client@");
        eventually("the rules are in force", || job(&url, LONG).lock().is_err());
        refused(job(&url, LONG).lock(), ErrorKind::Denied, "sslcert=FILE&sslkey=FILE");

        let files = [server.client_certificate(), server.client_key()];
        let [certificate, key] = files.each_ref().map(|path| path.display());
        takes_and_releases(&format!("{url}&sslcert={certificate}&sslkey={key}"));
        takes_and_releases(&format!("{url}&ssl-cert={certificate}&ssl-key={key}&leases=rows"));
        let authority = server.authority().display().to_string();
        for (url, part) in [
            (format!("{url}&sslcert={certificate}"), "needs its key"),
            (format!("{url}&sslkey={key}"), "needs its client certificate"),
            (format!("{url}&sslcert={authority}&sslkey={key}"), "with this key"),
            (format!("{url}&sslcert={certificate}&sslkey={certificate}"), "found no key"),
            (format!("postgres://db?sslcert={certificate}&sslkey={key}"), "need TLS"),
        ] {
            refused(Postgres::new(&url), ErrorKind::Config, part);
        }
        let [certificate, key] = files.map(|path| fs::read(path).unwrap());
        let store = Postgres::new(&url).unwrap().with_client_certificate(&certificate, &key);
        release(Locks::new(store.unwrap()).mutex("job").unwrap().lock().unwrap());
    }

    #[test]
    fn contradictory_options_are_refused() {
        let certificates = tempfile::NamedTempFile::new().unwrap();
        let path = certificates.path().display();
        for (asked, part) in [
            ("sslmode=sometimes", "verify-full"),
            ("sslmode=verify-ca", "sslrootcert"),
            ("sslrootcert=system&sslmode=require", "requires sslmode=verify-full"),
            (&format!("sslrootcert={path}"), "?sslmode=verify-full"),
            (&format!("sslmode=require&sslrootcert={path}"), "found no certificate"),
            ("sslmode=require&sslrootcert=/no/such%20file", "/no/such file"),
            ("sslmode=require&sslrootcert=", "path of a certificate file"),
        ] {
            let store = Postgres::new(&format!("postgres://me:hunter2@host/db?{asked}"));
            refused(store, ErrorKind::Config, part);
        }
        for url in ["postgres://h", "postgres://h?sslmode=require"] {
            let store = Postgres::new(url).unwrap().with_root_certificates(b"x");
            assert_eq!(store.unwrap_err().kind(), ErrorKind::Config, "{url}");
        }
    }

    /// If Lockset overlooked an `sslmode`, it would connect without TLS. Two kinds of URLs could
    /// hide the option. In the first, an `@` follows the option, and the client library reads
    /// everything before the first `@` as the user's name and password. In the second, the option's
    /// name contains escaped characters.
    #[test]
    fn tls_options_count_anywhere_in_url() {
        for (url, part) in [
            ("postgres://db/app?password=hunter2&sslmode=verify-full&application_name=a@b", "%40"),
            ("postgres://db?password=hunter2&sslmode=verify-full&application_name=a@b", "%40"),
            ("postgres://db/app?password=hunter2&ssl%6Dode=sometimes", "verify-full"),
        ] {
            refused(Postgres::new(url), ErrorKind::Config, part);
        }
    }

    fn tls() -> PostgresTls {
        PostgresTls::start().unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns a URL of `server` with this `sslmode`. With that URL, a client trusts the root
    /// certificate of the server `of`.
    fn url(server: &PostgresTls, mode: &str, of: &PostgresTls) -> String {
        format!("{}?sslmode={mode}&sslrootcert={}", server.server().url(), of.authority().display())
    }

    /// How many sessions Lockset has with TLS, and how many without.
    fn with_and_without(server: &testbed::Postgres) -> (u32, u32) {
        let count = "SELECT count(*) FILTER (WHERE ssl), count(*) FILTER (WHERE NOT ssl)
        FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name <> ''";
        let rows = server.query(count).unwrap();
        (rows[0][0].parse().unwrap(), rows[0][1].parse().unwrap())
    }

    fn takes_and_releases(url: &str) {
        let lease = job(url, LONG).lock().unwrap_or_else(|error| panic!("{url}: {error:?}"));
        lease.renew().unwrap();
        release(lease);
    }
}
