//! Tests access to a MySQL server: which permissions, logins and certificates are accepted, and
//! which are refused.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::mysql::Mysql;
use testbed::MariaDb;

use super::{SERVER, ask, rows, server};
use crate::fitting::{child_logs_in, password_file, use_and_administer, value};
use crate::server::{LONG, job, locks, named, refused, soon, use_every_operation};

#[test]
fn documented_permissions_are_exact() {
    let server = server();
    user(&server, "maker", "CREATE, SELECT, INSERT, UPDATE ON lockset.*");
    user(&server, "few", "SELECT, INSERT, UPDATE ON lockset.*");
    denied(&server, "few:hunter2", "CREATE TABLE IF NOT EXISTS lockset_lease");
    use_every_operation(&locks(&server.url_of("maker:hunter2")));
    use_every_operation(&locks(&server.url_of("few:hunter2")));
    for (name, rights, missing) in [
        ("without_select", "INSERT, UPDATE", "SELECT command denied"),
        ("without_insert", "SELECT, UPDATE", "INSERT command denied"),
        ("without_update", "SELECT, INSERT", "UPDATE command denied"),
    ] {
        user(&server, name, &format!("{rights} ON lockset.lockset_lease"));
        denied(&server, &format!("{name}:hunter2"), missing);
    }
}

/// An attempt that is not answered at once looks like a place in the queue.
#[test]
fn late_denial_is_not_repeated() {
    let server = server();
    use_every_operation(&locks(&server.url()));
    user(&server, "reader", "SELECT, INSERT ON lockset.lockset_lease");
    let wire = testbed::Proxy::with_delay(server.addr(), Duration::from_millis(40)).unwrap();
    let lock = job(&format!("mysql://reader:hunter2@{}/lockset", wire.addr()), LONG);
    refused(lock.lock_until(soon()).optional(), ErrorKind::Denied, "UPDATE command denied");
    let denials = "SELECT variable_value FROM information_schema.global_status \
                   WHERE variable_name = 'ACCESS_DENIED_ERRORS'";
    // The attempt, and perhaps its release.
    let denials = ask(&server, denials)[0];
    assert!((1..=2).contains(&denials), "{denials}");
}

#[test]
fn refusal_names_the_privileges_that_suffice() {
    ask(&SERVER, "CREATE USER shop IDENTIFIED BY 'hunter2'");
    let url = format!("{}?prefix=shop_", SERVER.url_of("shop:hunter2"));
    let needed = "`lockset`.shop_lockset_lease TO USER";
    // The server refuses first the database, and then the table.
    refused(job(&url, LONG).lock(), ErrorKind::Denied, needed);
    ask(&SERVER, "GRANT SELECT ON lockset.lockset_lease TO shop");
    let said = refused(job(&url, LONG).lock(), ErrorKind::Denied, needed);
    ask(&SERVER, "REVOKE SELECT ON lockset.lockset_lease FROM shop");
    let grants = &said[said.find("GRANT ").unwrap()..];
    for grant in grants.split("; ") {
        ask(&SERVER, &grant.replace("USER", "shop"));
    }
    use_and_administer(&locks(&url));
}

#[test]
fn password_comes_from_file() {
    user(&SERVER, "filed", "ALL ON lockset.*");
    let file = password_file();
    let url = SERVER.url_of("filed");
    child_logs_in(&Mysql::new(&format!("{url}?password_file={}", value(&file))).unwrap());
    child_logs_in(&Mysql::new(&url).unwrap().with_password_file(&file).unwrap());
}

#[test]
fn refused_login_has_reason() {
    let server = server();
    denied(&server, "lockset:hunter2", "Access denied for user 'lockset'");
    let url = server.url().replace("/lockset", "/nowhere").replace("//nowhere", "//lockset");
    refused(job(&url, LONG).lock(), ErrorKind::Denied, "nowhere");
}

/// A server may be read-only, as after a failover, or have no free connection. Both conditions are
/// temporary.
#[test]
fn read_only_or_full_server_is_unavailable() {
    let server = server();
    let lock = named(&server.url(), "job", LONG);
    let lease = lock.lock().unwrap();
    ask(&server, "SET GLOBAL read_only = 1");
    assert_eq!(lease.renew().unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(lease.lost().wait(Deadline::after(Duration::from_millis(100))), None);
    ask(&server, "SET GLOBAL read_only = 0");
    lease.renew().unwrap();
    drop(lease);
    ask(&server, "SET GLOBAL read_only = 1");
    let said = refused(lock.try_lock().optional(), ErrorKind::Unavailable, "read-only");
    assert!(said.contains("refuses for now"), "{said}");
    ask(&server, "SET GLOBAL read_only = 0");
    assert!(lock.lock_until(Deadline::after(LONG)).optional().unwrap().is_some());

    ask(&server, "ALTER USER lockset WITH MAX_USER_CONNECTIONS 1");
    // The server does not count sessions that began before this limit was set, so one more client
    // may connect.
    let lease = named(&server.url(), "other", LONG).lock().unwrap();
    refused(
        named(&server.url(), "another", LONG).try_lock().optional(),
        ErrorKind::Unavailable,
        "",
    );
    drop(lease);
}

/// Checks what people see when they read the table with a MySQL client.
#[test]
fn lease_table_is_readable() {
    let server = server();
    let lock = locks(&server.url()).mutex("report").unwrap().with_note("monthly");
    let lock = lock.with_ttl(LONG).unwrap();
    let lease = lock.lock().unwrap();
    let seen = rows(
        &server.url(),
        "SELECT CAST(name AS CHAR), fence, note, TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), expires) \
         FROM lockset_lease WHERE request IS NOT NULL AND expires > UTC_TIMESTAMP(6)",
    );
    let seen: Vec<(String, u64, String, i64)> =
        seen.unwrap().into_iter().map(mysql_async::from_row).collect();
    assert!((30..=60).contains(&seen[0].3), "{seen:?}");
    let fence = lease.fence().value();
    assert_eq!((&*seen[0].0, seen[0].1, &*seen[0].2), ("report", fence, "monthly"));
}

fn user(server: &MariaDb, name: &str, rights: &str) {
    ask(server, &format!("CREATE USER {name} IDENTIFIED BY 'hunter2'"));
    ask(server, &format!("GRANT {rights} TO {name}"));
}

fn denied(server: &MariaDb, user: &str, part: &str) {
    // Each user locks a name of its own. The table has no row for this name yet, so the client must
    // insert one.
    let name = user.split(':').next().unwrap();
    refused(named(&server.url_of(user), name, LONG).lock(), ErrorKind::Denied, part);
}

#[cfg(feature = "mysql-tls")]
mod tls {
    use std::fs;
    use std::process::Command;

    use lockset_remote::Locks;
    use testbed::MariaDbTls;

    use super::*;
    use crate::server::{behind, release};

    /// The server accepts this user's sessions only with TLS. So the test passes only if every
    /// session uses TLS.
    #[test]
    fn every_session_uses_tls() {
        let server = tls();
        ask(server.server(), "CREATE USER us IDENTIFIED BY 'hunter2' REQUIRE SSL");
        ask(server.server(), "GRANT ALL ON lockset.* TO us");
        let plain = server.server().url_of("us:hunter2");
        let disabled = format!("{plain}?ssl-mode=DISABLED");
        refused(job(&disabled, LONG).lock(), ErrorKind::Denied, "Access denied");
        use_every_operation(&locks(&plain));
        use_every_operation(&locks(&format!("{plain}?ssl-mode=PREFERRED")));
        use_every_operation(&trusting(&format!("{plain}?require_ssl=true"), &server));
    }

    #[test]
    fn default_needs_no_tls_on_a_socket_or_if_none_is_offered() {
        let server = tls();
        let socket = value(server.server().dir().join("socket"));
        release(job(&format!("{}?socket={socket}", server.server().url()), LONG).lock().unwrap());

        let (proxy, url) = behind(*SERVER);
        let locks = locks(&url);
        let held = ["plain/1", "plain/2"].map(|name| locks.mutex(name).unwrap().lock().unwrap());
        assert_eq!(proxy.traffic().len(), held.len() + 1, "only one connection asks for TLS");
    }

    #[test]
    fn failed_handshake_does_not_lead_to_plain_text() {
        let mut server = tls();
        let dir = server.server().dir();
        // rustls has no signatures with this curve.
        let mut openssl = Command::new("openssl");
        openssl.args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:secp256k1"]);
        openssl.args(["-nodes", "-subj", "/CN=db", "-keyout", "server.key", "-out", "server.crt"]);
        assert!(openssl.current_dir(dir).output().unwrap().status.success());
        server.server_mut().restart().unwrap();
        let url = server.server().url();
        refused(job(&url, LONG).lock(), ErrorKind::Unavailable, "?ssl-mode=DISABLED");
        release(job(&format!("{url}?ssl-mode=DISABLED"), LONG).lock().unwrap());
    }

    #[test]
    fn client_shows_its_certificate() {
        let server = tls();
        ask(server.server(), "CREATE USER us IDENTIFIED BY 'hunter2' REQUIRE X509");
        ask(server.server(), "GRANT ALL ON lockset.* TO us");
        let files = [server.authority(), server.client_certificate(), server.client_key()];
        let [roots, certificate, key] = files.each_ref().map(value);
        let url = server.server().url_of("us:hunter2");
        let with = |query: &str| job(&format!("{url}?{query}"), LONG).lock();
        let own = format!("ssl-cert={certificate}&ssl-key={key}");
        for more in ["", &format!("ssl-ca={roots}"), &format!("ssl-ca={roots}&sslmode=verify-full")]
        {
            release(with(&format!("{own}&{more}")).unwrap());
        }
        for query in ["", &format!("ssl-ca={roots}")] {
            refused(with(query), ErrorKind::Denied, "add ssl-cert=FILE&ssl-key=FILE");
        }
        // Without a mode, root certificates are checked. This one has signed nothing.
        let distrusting = with(&format!("{own}&ssl-ca={certificate}"));
        refused(distrusting, ErrorKind::Unavailable, "add ssl-ca=FILE");
        for (query, why) in [
            (format!("{own}&ssl-mode=DISABLED"), "turns it off"),
            (format!("{own}&require_ssl=false"), "turns it off"),
            (format!("{own}&socket=/none"), "`socket`"),
            (format!("ssl-ca={roots}&ssl-mode=REQUIRED"), "accept any"),
            ("sslrootcert=system".into(), "name their file"),
        ] {
            refused(Mysql::new(&format!("{url}?{query}")), ErrorKind::Config, why);
        }

        let [roots, certificate, key] = files.map(|file| fs::read(file).unwrap());
        let store = || Mysql::new(&url).unwrap();
        let showing = |store: Mysql| store.with_client_certificate(&certificate, &key).unwrap();
        child_logs_in(&showing(store().with_root_certificates(&roots).unwrap()));
        let distrusting = showing(store()).with_root_certificates(&certificate).unwrap();
        refused(Locks::new(distrusting).inspect("job"), ErrorKind::Unavailable, "certificate");
    }

    #[test]
    fn only_verify_identity_checks_host_name() {
        let [server, stranger] = [tls(), tls()];
        let dir = server.server().dir();
        for end in ["crt", "key"] {
            let nameless = fs::read(dir.join(format!("nameless.{end}"))).unwrap();
            fs::write(dir.join(format!("server.{end}")), nameless).unwrap();
        }
        ask(server.server(), "FLUSH SSL");
        let lock = |of: &MariaDbTls, more: &str| {
            job(&format!("{}?ssl-ca={}{more}", server.server().url(), value(of.authority())), LONG)
                .lock()
        };
        release(lock(&server, "").unwrap());
        release(lock(&server, "&ssl-mode=VERIFY_CA").unwrap());
        refused(lock(&server, "&ssl-mode=VERIFY_IDENTITY"), ErrorKind::Unavailable, "for name");
        refused(lock(&stranger, ""), ErrorKind::Unavailable, "certificate");
    }

    #[test]
    fn foreign_certificate_is_refused() {
        let [server, stranger] = [tls(), tls()];
        let strange = trusting(&server.url(), &stranger).mutex("job").unwrap();
        refused(strange.lock(), ErrorKind::Unavailable, "certificate");
        // The public root certificates do not include the test server's root certificate.
        refused(job(&server.url(), LONG).lock(), ErrorKind::Unavailable, "certificate");
        // `verify_ca=false` accepts any certificate: the connection is encrypted, but the server is
        // not authenticated.
        let unverified = format!("{}&verify_ca=false", server.url());
        release(job(&unverified, LONG).lock().unwrap());
        // `verify_ca=false` cannot be combined with root certificates.
        let roots = fs::read(server.authority()).unwrap();
        let both = Mysql::new(&unverified).unwrap().with_root_certificates(&roots);
        assert!(both.unwrap_err().to_string().contains("verify_ca=false"));
    }

    #[test]
    fn server_that_wants_tls_names_parameter() {
        let server = tls();
        ask(server.server(), "SET GLOBAL require_secure_transport = ON");
        let plain = server.server().url();
        release(job(&plain, LONG).lock().unwrap());
        let disabled = format!("{plain}?ssl-mode=DISABLED");
        refused(job(&disabled, LONG).lock(), ErrorKind::Denied, "?ssl-mode=VERIFY_IDENTITY");
        // In this mode, Lockset trusts any server, as MySQL's own clients do.
        release(job(&format!("{plain}?ssl-mode=REQUIRED"), LONG).lock().unwrap());
        let strict = job(&format!("{plain}?ssl-mode=VERIFY_CA"), LONG);
        refused(strict.lock(), ErrorKind::Unavailable, "certificate");
    }

    #[test]
    fn bad_roots_and_plain_servers_are_refused() {
        let plain = server();
        let asking = job(&format!("{}?require_ssl=true", plain.url()), LONG);
        refused(asking.lock(), ErrorKind::Denied, "SSL");

        let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (asked, roots) in
            [("", damaged), ("?require_ssl=true", ""), ("?require_ssl=true", damaged)]
        {
            let store = Mysql::new(&format!("mysql://me:hunter2@host/app{asked}")).unwrap();
            refused(store.with_root_certificates(roots.as_bytes()), ErrorKind::Config, "");
        }
    }

    fn tls() -> MariaDbTls {
        MariaDbTls::start().unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the locks at `url`, for a client that trusts only the root certificate of the server
    /// `of`.
    fn trusting(url: &str, of: &MariaDbTls) -> Locks {
        let roots = fs::read(of.authority()).unwrap();
        Locks::new(Mysql::new(url).unwrap().with_root_certificates(&roots).unwrap())
    }
}
