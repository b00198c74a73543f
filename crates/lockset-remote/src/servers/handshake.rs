//! Finds out whether a certificate is rejected, for the clients that do not tell.
//!
//! ZooKeeper's client reports no failed handshake. And with TLS 1.3, a server rejects a client's
//! certificate only after the handshake. A client that writes at once may then find the connection
//! reset, and never read the alert.

use std::io::{self, Read};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tokio::sync::oneshot;

use super::credentials::Certificates;
use super::tls::{cryptography, identity, native_roots, roots};
use crate::url::host_of;

/// The time limit for a connection to one address.
const CONNECTING: Duration = Duration::from_secs(1);

/// The time limit for each read. A server that has just started is slow at its first handshakes.
const READING: Duration = Duration::from_secs(3);

/// Shakes hands with `host` (`HOST:PORT`), and waits for an alert. Sends nothing else. Returns the
/// error, if there is one.
///
/// It uses a thread because a runtime of the caller need not have I/O enabled for ZooKeeper.
pub(crate) async fn failure(host: &str, certificates: Certificates) -> Option<io::Error> {
    let host = host.to_owned();
    let ask = move || shake_hands(&host, config(&certificates)?).err();
    let (reply, answer) = oneshot::channel();
    let thread = thread::Builder::new().name("lockset-probe".into());
    thread.spawn(move || drop(reply.send(ask()))).ok()?;
    answer.await.ok()?
}

fn config(certificates: &Certificates) -> Option<ClientConfig> {
    let mut trusted = RootCertStore::empty();
    match &certificates.roots {
        Some(pem) => trusted = roots(pem).ok()?,
        None => _ = trusted.add_parsable_certificates(native_roots().ok()?),
    }
    let config = ClientConfig::builder_with_provider(cryptography())
        .with_safe_default_protocol_versions()
        .ok()?
        .with_root_certificates(trusted);
    let Some(own) = &certificates.identity else { return Some(config.with_no_client_auth()) };
    let (chain, key) = identity(own).ok()?;
    config.with_client_auth_cert(chain, key).ok()
}

fn shake_hands(host: &str, config: ClientConfig) -> io::Result<()> {
    let name = ServerName::try_from(host_of(host).to_owned()).map_err(io::Error::other)?;
    let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    let mut socket = Err(io::ErrorKind::NotFound.into());
    for address in host.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECTING));
    }
    let mut stream = StreamOwned::new(tls, socket?);
    stream.sock.set_read_timeout(Some(READING))?;
    stream.conn.complete_io(&mut stream.sock)?;
    // A server that has no alert to send then closes the connection.
    drop(stream.sock.shutdown(Shutdown::Write));
    match stream.read(&mut [0]) {
        // This is the kind of all errors of rustls.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error),
        _ => Ok(()),
    }
}
