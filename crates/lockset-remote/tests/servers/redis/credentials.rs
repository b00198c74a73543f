//! Passwords and certificates in files.

use std::fs;

use lockset_api::ErrorKind;
use lockset_remote::{LeaseStore as _, Locks, redis::Redis};
use testbed::RedisSentinel;

use super::server;
use crate::server::{LONG, job, refused, release};

#[test]
fn password_comes_from_a_file_and_is_redacted() {
    let server = server();
    server.add_user("me", "hunter2", &["~*", "&*", "+@all"]).unwrap();
    let file = server.dir().join("password");
    fs::write(&file, "hunter2\n").unwrap();
    let url = format!("redis://me@{}", server.addr());
    let with_file = format!("{url}?password_file={}", file.display());
    let client = redis::Client::open(format!("redis://me:wrong@{}", server.addr())).unwrap();
    for store in [
        Redis::new(&with_file),
        Redis::new(&url).unwrap().with_password_file(&file),
        Redis::from_client(&client).with_password_file(&file),
    ] {
        let store = store.unwrap();
        assert_redacted(&store);
        release(Locks::new(store).mutex("job").unwrap().lock().unwrap());
    }
    assert_redacted(&Redis::new(&with_file.replace("redis:", "redis+cluster:")).unwrap());
    assert_redacted(&Redis::sentinel(&["redis://h"], &with_file).unwrap());
    fs::write(&file, "hunter2\t\n").unwrap();
    refused(job(&with_file, LONG).lock(), ErrorKind::Denied, "blank");
    let missing = Redis::new(&url).unwrap().with_password_file(server.dir().join("missing"));
    refused(missing, ErrorKind::Config, "missing");
}

#[test]
fn password_of_sentinels_comes_from_a_file() {
    let servers = RedisSentinel::start().unwrap();
    let file = servers.servers()[0].dir().join("password");
    fs::write(&file, "hunter2\n").unwrap();
    servers.command(&["ACL", "SETUSER", "default", "resetpass", ">hunter2"]).unwrap();
    let url = format!("redis+sentinel://{}/{}", servers.addr(), servers.master_name());
    refused(job(&url, LONG).lock(), ErrorKind::Denied, "sentinel_password");
    let query = format!("?sentinel_password_file={}", file.display());
    for store in [
        Redis::new(&format!("{url}{query}")),
        Redis::sentinel(&[servers.url() + &query], servers.master_name()),
    ] {
        let store = store.unwrap();
        assert_redacted(&store);
        release(Locks::new(store).mutex("job").unwrap().lock().unwrap());
    }
    refused(Redis::new(&format!("{url}{query}&sentinel_password=a")), ErrorKind::Config, "both");
}

#[cfg(feature = "redis-tls")]
#[test]
fn server_may_demand_a_client_certificate() {
    let server = testbed::RedisTls::start().unwrap();
    server.server().command(&["CONFIG", "SET", "tls-auth-clients", "yes"]).unwrap();
    let files = [server.authority(), server.client_certificate(), server.client_key()];
    let [roots, certificate, key] = files.each_ref().map(|file| fs::read(file).unwrap());
    let [ca, crt, key_file] = files.each_ref().map(|file| file.display());
    let store = |query: &str| Redis::new(&format!("{}?{query}", server.url()));
    let lock = |store: Redis| Locks::new(store).mutex("job").unwrap().lock();

    refused(lock(store("").unwrap()), ErrorKind::Unavailable, "sslrootcert=FILE");
    // The server's refusal and the end of its connection race with each other.
    for _ in 0..5 {
        let trusting = store(&format!("sslrootcert={ca}")).unwrap();
        refused(lock(trusting), ErrorKind::Unavailable, "sslcert=FILE&sslkey=FILE");
    }
    let identified = |store: Redis| store.with_client_certificate(&certificate, &key);
    let trusting = |store: Redis| store.with_root_certificates(&roots);
    for store in [
        store(&format!("sslrootcert={ca}&sslcert={crt}&sslkey={key_file}")),
        store(&format!("ssl_ca_certs={ca}&ssl_certfile={crt}&ssl_keyfile={key_file}")),
        store(&format!("sslrootcert={ca}")).and_then(identified),
        store(&format!("sslcert={crt}&sslkey={key_file}")).and_then(trusting),
        store("").and_then(identified).and_then(trusting),
        store("").and_then(trusting).and_then(identified),
    ] {
        release(lock(store.unwrap()).unwrap());
    }

    refused(Redis::new(&server.server().url()).and_then(identified), ErrorKind::Config, "rediss:");
    let mismatched = store("").unwrap().with_client_certificate(&roots, &key);
    refused(mismatched, ErrorKind::Config, "this key");
}

#[track_caller]
fn assert_redacted(store: &Redis) {
    let mut text = format!("{store:?}: no such password: hunter2");
    store.redact(&mut text);
    assert!(!text.contains("hunter2"), "{text}");
}
