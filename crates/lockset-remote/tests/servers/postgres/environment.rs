//! A connection is as secure as the settings for `psql` demand, or it is refused.

use std::fs;
use std::path::Path;

use testbed::{PostgresTls, eventually};

use super::passwords::outcome;
use super::server;

#[test]
fn server_without_tls_gets_no_login() {
    let server = server();
    let home = tempfile::tempdir().unwrap();
    let services = "[lax]\nsslmode=disable\nport=1\n\n# A comment\n[strict]\n sslmode=require\r\n";
    fs::write(home.path().join(".pg_service.conf"), services).unwrap();
    for (query, variables, expected) in [
        ("", "PGSSLMODE=require", "does not support TLS"),
        ("password=hunter2", "PGSSLMODE=require", "PGSSLMODE"),
        ("", "PGREQUIRESSL=1", "does not support TLS"),
        ("", "PGSSLMODE=verify-ca", "PGSSLMODE"),
        ("", "PGSSLMODE=strong", "PGSSLMODE"),
        ("", "PGSSLROOTCERT=system", "refused"),
        ("sslaccept=strict", "", "refused"),
        ("", "PGCHANNELBINDING=require", "channel binding"),
        ("", "PGREQUIREAUTH=scram-sha-256", "PGREQUIREAUTH"),
        ("", "PGGSSENCMODE=require", "PGGSSENCMODE"),
        ("gssencmode=require", "", "gssencmode"),
        ("", "PGSSLCERTMODE=require", "PGSSLCERTMODE"),
        ("", "PGSERVICE=strict PGSSLMODE=disable", "does not support TLS"),
        ("", "PGSERVICE=missing", "PGSERVICEFILE"),
        ("", "PGSERVICE=lax PGSSLMODE=require", "granted"),
        ("", "PGSSLMODE=prefer PGREQUIRESSL=1 PGSSLCERT=/missing", "granted"),
        ("", "PGSSLMODE= PGGSSENCMODE=prefer PGREQUIREPEER=other", "granted"),
        ("sslmode=disable", "PGSERVICE=strict PGSSLROOTCERT=system PGSSLCRL=list", "granted"),
        ("gssencmode=disable", "PGGSSENCMODE=require", "granted"),
    ] {
        check(home.path(), &format!("{}?{query}", server.url()), variables, expected);
    }
}

#[test]
fn socket_needs_no_tls() {
    use std::os::unix::fs::PermissionsExt as _;

    let home = tempfile::tempdir().unwrap();
    fs::set_permissions(home.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let folder = home.path().display();
    let setting = format!("unix_socket_directories={folder}");
    let server = testbed::Postgres::start_with(&[&setting]).unwrap();
    let port = server.addr().port();
    let url = format!("postgres:///postgres?user=postgres&host={folder}&port={port}");
    check(home.path(), &url, "PGSSLMODE=verify-ca", "granted");
    check(home.path(), &format!("{url}&host=127.0.0.1"), "PGSSLMODE=require", "granted");
    check(home.path(), &url, "PGREQUIREPEER=other", "PGREQUIREPEER");
}

#[test]
fn certificates_are_found_where_psql_looks() {
    let tls = PostgresTls::start().unwrap();
    let server = tls.server();
    let home = server.dir();
    server.query(&format!("CREATE ROLE app LOGIN SUPERUSER PASSWORD '{HASH}'")).unwrap();
    server.query("CREATE ROLE client LOGIN SUPERUSER").unwrap();
    server.query("CREATE ROLE plain LOGIN SUPERUSER").unwrap();
    server.query("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'").unwrap();
    let rules = "host all postgres all trust\nhostssl all app all scram-sha-256\n\
        hostssl all client all cert\nhostnossl all plain all trust\n";
    fs::write(home.join("data/pg_hba.conf"), rules).unwrap();
    server.query("SELECT pg_reload_conf()").unwrap();
    let url = server.url().replace("postgres@", "app@");
    eventually("the rules are in force", || !outcome(home, &url, &[]).contains("granted"));
    for (query, variables, expected) in [
        ("", "PGSSLMODE=require", "granted"),
        ("", "PGSSLMODE=verify-full PGSSLROOTCERT=~/authority.crt", "granted"),
        ("", "PGSSLROOTCERT=~/authority.crt", "granted"),
        ("", "PGSSLMODE=verify-full PGSSLROOTCERT=~/missing", "PGSSLROOTCERT"),
        ("sslmode=require", "PGSSLROOTCERT=~/client.crt", "UnknownIssuer"),
        ("cacert=~/authority.crt", "PGSSLMODE=verify-ca PGSSLROOTCERT=~/client.crt", "granted"),
        ("sslmode=verify-full", "PGSSLCRL=~/list", "PGSSLCRL"),
        ("sslmode=verify-full", "PGSSLCRLDIR=~", "PGSSLCRLDIR"),
        ("", "PGCHANNELBINDING=require PGREQUIREAUTH=md5,scram-sha-256", "granted"),
        ("", "PGCHANNELBINDING=require PGREQUIREAUTH=!password", "granted"),
        ("", "PGCHANNELBINDING=require PGREQUIREAUTH=!scram-sha-256", "PGREQUIREAUTH"),
        ("sslmode=require", "PGSSLMINPROTOCOLVERSION=TLSv1.2", "granted"),
        ("sslmode=require", "PGSSLMINPROTOCOLVERSION=TLSv1.3", "ProtocolVersion"),
        ("user=client", "PGSSLCERT=~/client.crt PGSSLKEY=~/client.key", "granted"),
    ] {
        check(home, &format!("{url}?{query}"), variables, expected);
    }
    let folder = home.join(".postgresql");
    fs::create_dir(&folder).unwrap();
    fs::copy(tls.client_certificate(), folder.join("root.crt")).unwrap();
    check(home, &url, "PGSSLMODE=require", "UnknownIssuer");
    check(home, &url, "PGSSLMODE=require", "root.crt");
    // As in psql, a preference for TLS is no demand. But a password is not sent without TLS then.
    check(home, &server.url(), "PGSSLROOTCERT=~/client.crt", "sslmode=disable");
    let foreign = "PGSSLROOTCERT=~/client.crt PGPASSWORD=";
    check(home, &server.url(), foreign, "granted");
    check(home, &server.url(), &format!("{foreign} PGSSLMODE=prefer"), "granted");
    check(home, &server.url(), &format!("{foreign} PGSSLMODE=require"), "UnknownIssuer");
    check(home, &server.url(), &format!("{foreign} PGCHANNELBINDING=require"), "UnknownIssuer");
    check(home, &url, foreign, "UnknownIssuer");
    check(home, &url, "", "granted");
    check(home, &url, "PGSSLMODE=disable", "no encryption");
    check(home, &format!("{url}?user=plain"), "", "granted");
    check(home, &format!("{url}?user=plain"), "PGSSLMODE=prefer", "granted");
    for query in ["sslmode=prefer", "cacert=~/client.crt"] {
        check(home, &format!("{}?{query}", server.url()), foreign, "UnknownIssuer");
    }
    check(home, &server.url(), "PGSSLMODE=allow PGSSLROOTCERT=~/client.crt", "granted");
    fs::copy(tls.client_key(), folder.join("postgresql.key")).unwrap();
    check(home, &format!("{url}?user=client"), "PGSSLCERT=~/client.crt", "granted");
    fs::copy(tls.authority(), folder.join("root.crt")).unwrap();
    check(home, &url, "PGSSLMODE=verify-full", "granted");
    fs::write(folder.join("root.crl"), "").unwrap();
    check(home, &url, "PGSSLMODE=verify-full", "root.crl");
    check(home, &server.url(), "", "granted");
}

/// The password `hunter2`, hashed in one round. The usual 4,096 are slow without optimisation.
const HASH: &str = "SCRAM-SHA-256$1:c2FsdA==$D6pBNk/fZ+AdWR2RVdRNcpUTyVhFR0RLzhP9kjnrl5I=:\
    LJw6fc41zRzglYiL3NVxr6LMUEOxd9wV7M4i1MiCwpU=";

/// In `url` and `variables`, `~` stands for `home`.
#[track_caller]
fn check(home: &Path, url: &str, variables: &str, expected: &str) {
    let expand = |text: &str| text.replace('~', home.to_str().unwrap());
    let all: Vec<_> =
        ["PGPASSWORD=hunter2"].into_iter().chain(variables.split(' ')).map(expand).collect();
    let all: Vec<_> = all.iter().filter_map(|pair| pair.split_once('=')).collect();
    let said = outcome(home, &expand(url), &all);
    assert!(said.contains(expected), "{url} with {variables}: {said}");
}
