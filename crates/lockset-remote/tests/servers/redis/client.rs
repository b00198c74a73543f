//! Tests stores that are made from the user's own `redis::Client`.

use std::error::Error;

use lockset_api::{ErrorKind, Optional};
use lockset_remote::{Locks, redis::Redis};
use redis::Client;

use super::server;
use crate::server::{LONG, drain, held_and_waiting, job, refused};

#[test]
fn client_gives_its_login_and_database() {
    let server = server();
    server.add_user("me", "secret", &["~*", "&*", "+@all"]).unwrap();
    server.command(&["ACL", "SETUSER", "default", "off"]).unwrap();
    let url = |password, db| format!("redis://me:{password}@{}/{db}", server.addr());
    let own = |password, db| job(&format!("client+{}", url(password, db)), LONG);
    let (held, waiting) = held_and_waiting(&url("secret", 3), &own("secret", 3));
    assert!(own("secret", 0).try_lock().optional().unwrap().is_some(), "the database was ignored");
    drain(held, [waiting]);
    refused(own("hunter2", 3).lock(), ErrorKind::Denied, "");
    assert!(!format!("{:?}", own("secret", 3)).contains("secret"));
}

#[cfg(feature = "redis-tls")]
#[test]
fn client_gives_its_certificates() {
    let server = testbed::RedisTls::start().unwrap_or_else(|error| panic!("{error}"));
    let root_cert = Some(std::fs::read(server.authority()).unwrap());
    let certificates = redis::TlsCertificates { client_tls: None, root_cert };
    let client = Client::build_with_tls(server.url(), certificates).unwrap();
    crate::server::use_every_operation(&Locks::new(Redis::from_client(&client)));
}

#[test]
fn example_of_the_book_works() {
    let server = server();
    bill(&Client::open(server.url()).unwrap()).unwrap();
}

fn bill(client: &redis::Client) -> Result<(), Box<dyn Error>> {
    let locks = Locks::new(Redis::from_client(client));
    let lease = locks.mutex("billing/nightly")?.lock()?;
    println!("billing with fence {}", lease.fence());
    Ok(())
}
