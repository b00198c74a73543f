//! Sends a small request to each kind of server except Redis, without a client library. The code
//! for Redis is in `lockset-compare`.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use lockset_compare::{Place, Rival, Server};

use crate::redis_rs::THERE;

/// A baseline that takes no lock. It only sends one request to the server, and reads the answer.
pub(crate) struct RoundTrip {
    stream: TcpStream,
    question: Exchange,
    url: String,
}

impl Rival for RoundTrip {
    fn open(place: &Place) -> Self {
        Self::at(&place.url).expect(THERE)
    }
    fn another(&self) -> Self {
        Self::at(&self.url).expect(THERE)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        (self.question)(&mut self.stream).expect(THERE);
        inside()
    }
}

/// Sends a request and reads the answer.
type Exchange = fn(&mut TcpStream) -> io::Result<()>;

impl RoundTrip {
    /// Connects to the server at `url`, and opens a session if this kind of server requires one.
    fn at(url: &str) -> io::Result<Self> {
        let scheme = url.split(':').next().unwrap_or_default();
        let (greeting, question): (Option<Exchange>, Exchange) = match scheme {
            "etcd" => (None, etcd),
            "zk" => (Some(greet_zookeeper), zookeeper),
            "mysql" => (Some(log_in_to_mariadb), mariadb),
            "postgres" => (Some(log_in_to_postgres), postgres),
            _ => return Err(io::Error::other(format!("no request is known for {scheme}"))),
        };
        let mut stream = TcpStream::connect(Server::address(url))?;
        stream.set_nodelay(true)?;
        greeting.map_or(Ok(()), |greet| greet(&mut stream))?;
        Ok(Self { stream, question, url: url.to_owned() })
    }
}

/// Opens a session with a ZooKeeper server, and asks for a timeout of 120 s. The request begins
/// with its length, 45. That many bytes follow, all zero except for the timeout and the length of
/// the password. The answer has 41 bytes.
fn greet_zookeeper(server: &mut TcpStream) -> io::Result<()> {
    let mut request = [0; 49];
    request[3] = 45;
    request[16..20].copy_from_slice(&120_000_i32.to_be_bytes());
    // The length of the password, whose content is ignored.
    request[31] = 16;
    server.write_all(&request)?;
    server.read_exact(&mut [0; 41])
}

/// The ping of the ZooKeeper protocol.
fn zookeeper(server: &mut TcpStream) -> io::Result<()> {
    let [length, number, ping] = [8_i32, -2, 11].map(i32::to_be_bytes);
    server.write_all(&[length, number, ping].concat())?;
    server.read_exact(&mut [0; 20])
}

/// A request that etcd answers from memory.
fn etcd(server: &mut TcpStream) -> io::Result<()> {
    server.write_all(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")?;
    let mut answer = Vec::new();
    // The answer is short, and ends with its first closing brace.
    while answer.last() != Some(&b'}') {
        let mut part = [0; 1024];
        match server.read(&mut part)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => answer.extend(&part[..read]),
        }
    }
    Ok(())
}

/// Logs in to MariaDB as the administrator, who needs no password here. The packet holds the
/// capabilities (protocol 4.1, secure connection), the maximum packet size, the character set and
/// the user name.
fn log_in_to_mariadb(server: &mut TcpStream) -> io::Result<()> {
    packet(server)?;
    let mut answer = vec![0; 36];
    answer[4..8].copy_from_slice(&0x0000_8200_u32.to_le_bytes());
    answer[8..12].copy_from_slice(&0x0100_0000_u32.to_le_bytes());
    answer[12] = 45;
    answer.extend_from_slice(b"root\0\0");
    answer[0] = u8::try_from(answer.len() - 4).unwrap_or(u8::MAX);
    answer[3] = 1;
    server.write_all(&answer)?;
    match packet(server)?.first() {
        Some(0) => Ok(()),
        said => Err(io::Error::other(format!("the login failed: {said:?}"))),
    }
}

/// The ping of the MySQL protocol.
fn mariadb(server: &mut TcpStream) -> io::Result<()> {
    server.write_all(&[1, 0, 0, 0, 0x0e])?;
    packet(server).map(drop)
}

/// Reads one packet of the MySQL protocol: a length, a sequence number and the body. Returns the
/// body.
fn packet(server: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    server.read_exact(&mut head)?;
    let length = u32::from_le_bytes([head[0], head[1], head[2], 0]);
    let mut body = vec![0; length as usize];
    server.read_exact(&mut body)?;
    Ok(body)
}

/// Logs in to PostgreSQL as the administrator, who needs no password here.
fn log_in_to_postgres(server: &mut TcpStream) -> io::Result<()> {
    let who = b"\0\x03\0\0user\0postgres\0database\0postgres\0\0";
    let length = u32::try_from(who.len() + 4).unwrap_or(u32::MAX);
    server.write_all(&[&length.to_be_bytes(), &who[..]].concat())?;
    until_ready(server)
}

/// An empty query.
fn postgres(server: &mut TcpStream) -> io::Result<()> {
    server.write_all(b"Q\0\0\0\x05\0")?;
    until_ready(server)
}

/// Reads PostgreSQL's messages up to `ReadyForQuery`. Each message consists of a type byte, a
/// length and a body.
fn until_ready(server: &mut TcpStream) -> io::Result<()> {
    loop {
        let mut head = [0; 5];
        server.read_exact(&mut head)?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
        let mut body = vec![0; length.saturating_sub(4) as usize];
        server.read_exact(&mut body)?;
        match head[0] {
            b'Z' => return Ok(()),
            b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body).into_owned())),
            _ => {}
        }
    }
}
