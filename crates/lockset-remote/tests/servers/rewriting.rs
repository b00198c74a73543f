//! A relay that changes messages, so that a local server behaves as a hosted one does.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

/// Starts a relay to `server`, and returns its address. `change` gets what each read returns, in
/// both directions. On loopback, a short message arrives in one piece.
pub(crate) fn relay(server: SocketAddr, change: fn(&mut Vec<u8>)) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(server) else { return };
            forward(client.try_clone().unwrap(), server.try_clone().unwrap(), change);
            forward(server, client, change);
        }
    });
    addr
}

/// Replaces the first `old` in `message`.
pub(crate) fn replace(message: &mut Vec<u8>, old: &str, new: &str) {
    if let Some(at) = message.windows(old.len()).position(|part| part == old.as_bytes()) {
        message.splice(at..at + old.len(), new.bytes());
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, change: fn(&mut Vec<u8>)) {
    to.set_nodelay(true).unwrap();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let mut message = buffer[..length].to_vec();
            change(&mut message);
            if to.write_all(&message).is_err() {
                break;
            }
        }
        drop(to.shutdown(Shutdown::Both));
    });
}
