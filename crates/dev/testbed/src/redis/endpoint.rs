//! The address of a managed Redis, which leads to whichever server is the master.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// An address that forwards connections to a server. If it is [moved](Self::move_to), open
/// connections stay with their server, as after a change in the DNS.
#[derive(Debug)]
pub struct RedisEndpoint {
    addr: SocketAddr,
    /// `None` once this value is dropped.
    server: Arc<Mutex<Option<SocketAddr>>>,
}

impl RedisEndpoint {
    /// Starts to forward connections to `server`.
    ///
    /// # Errors
    ///
    /// If the system cannot provide a port.
    pub fn start(server: SocketAddr) -> io::Result<Self> {
        let listener = crate::port::listen(server.ip())?;
        listener.set_nonblocking(false)?;
        let addr = listener.local_addr()?;
        let server = Arc::new(Mutex::new(Some(server)));
        let target = Arc::clone(&server);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(server) = *target.lock().unwrap_or_else(PoisonError::into_inner) else {
                    return;
                };
                // If the server is down, the client's connection is closed.
                drop(forward(client, server));
            }
        });
        Ok(Self { addr, server })
    }

    /// Returns the URL for a client: `redis://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}", self.addr)
    }

    /// Forwards new connections to `server`.
    pub fn move_to(&self, server: SocketAddr) {
        *self.server.lock().unwrap_or_else(PoisonError::into_inner) = Some(server);
    }
}

impl Drop for RedisEndpoint {
    fn drop(&mut self) {
        *self.server.lock().unwrap_or_else(PoisonError::into_inner) = None;
        // Wakes the thread that accepts connections, so that it ends.
        drop(TcpStream::connect(self.addr));
    }
}

fn forward(client: TcpStream, server: SocketAddr) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
        to.set_nodelay(true)?;
        thread::spawn(move || {
            drop(io::copy(&mut from, &mut to));
            drop(to.shutdown(Shutdown::Both));
        });
    }
    Ok(())
}
