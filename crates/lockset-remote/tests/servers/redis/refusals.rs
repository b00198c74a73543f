//! Refusals that differ between the versions of Redis, and between Redis and Valkey.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use lockset_api::{Deadline, ErrorKind, ErrorReason, Optional};
use testbed::{Redis as Server, eventually};

use super::server;
use crate::server::{LONG, Server as _, drain, job, locks, refused};

/// Only recent versions refuse `SUBSCRIBE` while they are full. So a relay turns that command into
/// one that every version refuses then.
#[test]
fn full_server_that_refuses_subscriptions_keeps_leases() {
    let server = server();
    let is_full = Arc::new(AtomicBool::new(false));
    let url = Server::url_at(&[relay_of_recent_redis(server.addr(), Arc::clone(&is_full))]);
    let channels = || server.command(&["PUBSUB", "CHANNELS"]).unwrap();
    let lock = job(&url, LONG);
    let held = lock.lock().unwrap();
    // Relaxed: the flag guards no other data.
    is_full.store(true, Ordering::Relaxed);
    server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]).unwrap();

    held.renew().unwrap();
    assert_eq!(locks(&url).inspect("job").unwrap().holders.len(), 1);
    assert_eq!(channels(), "*0\r\n");

    server.command(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
    // Relaxed: as above.
    is_full.store(false, Ordering::Relaxed);
    let waiting = lock.request(Deadline::NEVER);
    eventually("the holder's connection has subscribed", || channels().starts_with("*2"));
    drain(held, [waiting]);
}

/// The client drops the code of this refusal if it is the answer to `SELECT`, and its text begins
/// with the name of the product.
#[test]
fn busy_server_refuses_for_now_in_any_database() {
    let server = Server::start_with(&["--lua-time-limit", "1"]).unwrap();
    let mut endless = TcpStream::connect(server.addr()).unwrap();
    endless.write_all(b"EVAL 'while true do end' 0\r\n").unwrap();
    eventually("the server is busy", || server.command(&["PING"]).is_err());
    for database in ["/0", "/3"] {
        let error = job(&(server.url() + database), LONG).try_lock().optional().unwrap_err();
        assert_eq!(error.reason(), Some(ErrorReason::Temporary), "{error}");
    }
}

#[test]
fn sentinel_is_named_if_it_is_taken_for_a_server() {
    let servers = testbed::RedisSentinel::start().unwrap();
    let lock = job(&Server::url_at(&[servers.addr()]), LONG);
    refused(lock.try_lock().optional(), ErrorKind::Denied, "redis+sentinel://");
}

fn relay_of_recent_redis(server: SocketAddr, is_full: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let forward = move |mut client: TcpStream, mut server: TcpStream| -> io::Result<()> {
        let mut bytes = vec![0; 1 << 16];
        while let count @ 1.. = client.read(&mut bytes)? {
            let text = String::from_utf8_lossy(&bytes[..count]);
            // Relaxed: the flag guards no other data.
            if is_full.load(Ordering::Relaxed) && text.contains("SUBSCRIBE") {
                server.write_all(text.replace("$9\r\nSUBSCRIBE", "$4\r\nINCR").as_bytes())?;
            } else {
                server.write_all(&bytes[..count])?;
            }
        }
        server.shutdown(Shutdown::Both)
    };
    thread::spawn(move || -> io::Result<()> {
        loop {
            let mut client = listener.accept()?.0;
            let mut server = TcpStream::connect(server)?;
            let forward = forward.clone();
            let from = client.try_clone()?;
            let to = server.try_clone()?;
            thread::spawn(move || forward(from, to));
            thread::spawn(move || {
                io::copy(&mut server, &mut client).and(client.shutdown(Shutdown::Both))
            });
        }
    });
    address
}
