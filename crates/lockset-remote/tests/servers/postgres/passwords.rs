//! A URL without a password gets it from where `psql` looks, or from a file.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use lockset_api::ErrorKind;
use lockset_remote::Locks;
use lockset_remote::postgres::Postgres;
use testbed::{Proxy, eventually};

use super::server;
use crate::server::{LONG, refused, release};

#[test]
fn password_is_found_outside_url() {
    let server = server();
    server.query(&format!("CREATE ROLE app LOGIN SUPERUSER PASSWORD '{HASH}'")).unwrap();
    // `hunter3` has no role. For such a user, SCRAM would take the usual rounds: see `HASH`.
    let rules = "host all postgres all trust\nhost all hunter3 all password\n\
        host all all all scram-sha-256\n";
    fs::write(server.dir().join("data/pg_hba.conf"), rules).unwrap();
    server.query("SELECT pg_reload_conf()").unwrap();
    let url = server.url().replace("postgres@", "app@");
    let home = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str, mode| {
        let path = home.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        path.display().to_string()
    };
    let outcome = |url: &str, variables: &[(&str, &str)]| outcome(home.path(), url, variables);
    let gets_in = |url: &str, variables: &[_]| outcome(url, variables).contains("granted");
    eventually("the rules are in force", || !gets_in(&url, &[]));
    assert!(outcome(&url, &[]).contains("PGPASSWORD"));
    assert!(gets_in(&url, &[("PGPASSWORD", "hunter:2")]));

    let down = Proxy::start(server.addr()).unwrap();
    down.sever();
    let port = down.addr().port();
    let lines = format!("*:{port}:*:*:wrong\n{}:postgres:app:hunter\\:2\n", server.addr());
    let other = file("other", &lines, 0o600);
    assert!(gets_in(&url, &[("PGPASSFILE", &other)]));
    assert!(gets_in(&format!("{url}?passfile={other}&leases=rows"), &[]));
    file(".pgpass", &lines, 0o644);
    assert!(outcome(&url, &[]).contains("chmod 600"));
    file(".pgpass", &lines, 0o600);
    assert!(gets_in(&url, &[]));
    let two_hosts = url.replace("app@", &format!("app@{},", down.addr()));
    assert!(gets_in(&two_hosts, &[]), "each host has its own line");
    assert!(!gets_in(&url, &[("PGPASSWORD", "hunter3")]), "the variable comes before the file");
    let unknown = url.replace("app@", "hunter3@");
    assert!(outcome(&unknown, &[("PGPASSWORD", "hunter3")]).contains("***"));
    assert!(outcome(&url, &[("PGPASSWORD", "hunter:2 ")]).contains("blank"));

    // Without a user in the URL, the name of the account counts, whatever `USER` says.
    let account = String::from_utf8(Command::new("id").arg("-un").output().unwrap().stdout);
    let account = account.unwrap().trim().to_owned();
    // This fails if the role exists already.
    drop(server.query(&format!("CREATE ROLE \"{account}\" LOGIN SUPERUSER PASSWORD '{HASH}'")));
    for end in ["\n", "\r", "\r\r\n"] {
        file(".pgpass", &format!("*:*:*:{account}:hunter\\:2{end}"), 0o600);
        let url = url.replace("app@", "") + "?keepalives_count=3";
        assert!(gets_in(&url, &[("USER", "other")]), "{end:?}");
    }

    for text in ["hunter:2", "hunter:2\n", "\u{feff}hunter:2\r\n"] {
        let secret = file("mounted", text, 0o444);
        assert!(gets_in(&format!("{url}?password_file={secret}"), &[("PGPASSWORD", "hunter3")]));
        let store = Postgres::new(&url).unwrap().with_password_file(&secret).unwrap();
        release(Locks::new(store).mutex("job").unwrap().lock().unwrap());
        fs::remove_file(secret).unwrap();
    }
    for (path, part) in [
        (file("empty", "\n", 0o600), "is empty"),
        (file("long", "hunter\n2\n", 0o600), "one line"),
        (file("wide", "h\0u\0n\0", 0o600), "UTF-8"),
        ("/dev/zero".into(), "1 MiB"),
        ("/no/such/file".into(), "/no/such/file"),
    ] {
        refused(Postgres::new(&format!("{url}?password_file={path}")), ErrorKind::Config, part);
    }
    let both = format!("postgres://app:hunter2@db?password_file={other}");
    refused(Postgres::new(&both), ErrorKind::Config, "remove one");
}

/// The password `hunter:2`, hashed in one round. The client repeats the rounds at each login, within
/// the time limit of its attempt, and the usual 4,096 are slow without optimisation.
pub(super) const HASH: &str = "SCRAM-SHA-256$1:c2FsdA==$grtQFkbh2rnz4XSfDB+UAmSdH9kjvgiWCvwp0HuHjUg=:\
    Grfz2njQr7f8fLFR5NfsZLSU3WZQOEdik+O5jaiyz8c=";

/// Returns what a process with these variables of `libpq` says: "granted", or its error.
pub(super) fn outcome(home: &Path, url: &str, variables: &[(&str, &str)]) -> String {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "postgres::passwords::client_entry_point", "--ignored", "--nocapture"])
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"PG")))
        .env("HOME", home)
        .env(CLIENT, url)
        .envs(variables.iter().copied())
        .output();
    let said = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(!said.contains("hunter"), "{said}");
    said
}

/// The variable with the URL for [`client_entry_point`].
const CLIENT: &str = "LOCKSET_PASSWORD_CLIENT";

/// Not a test. [`outcome`] runs this in processes with other environments.
#[test]
#[ignore = "the entry point of a child process"]
fn client_entry_point() {
    let Ok(url) = std::env::var(CLIENT) else { return };
    let lock = || Locks::new(Postgres::new(&url)?).mutex("job")?.with_ttl(LONG)?.lock();
    match lock() {
        Ok(_) => println!("granted"),
        Err(error) => println!("{error}"),
    }
}
