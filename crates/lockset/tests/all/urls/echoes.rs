//! Tests that no message shows a password that a server has quoted in its error.
//!
//! Each server here speaks just enough of its protocol to refuse. ZooKeeper's errors have no text.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use fastrand::Rng;
use lockset::remote::url::encode;
use lockset::{Optional, open_server};

use super::{PARTS, texts};

/// Characters that a server or a client library may escape.
const SIGNS: &[&str] = &["", "@", "\"", "'", "\\", " ", "%", "ß", "/"];

/// Refuses a client with this text.
type Refuse = fn(&mut TcpStream, &str) -> io::Result<()>;

const SERVERS: [(&str, Refuse); 9] = [
    ("redis://app:SECRET@HOST", redis),
    ("redis+cluster://:SECRET@HOST", redis),
    ("redis+sentinel://HOST/main?sentinel_password=SECRET", redis),
    ("redlock:redis://:SECRET@HOST,redis://:SECRET@HOST,redis://:SECRET@HOST", redis),
    ("postgres://app:SECRET@HOST/db", postgres),
    ("postgres://HOST/db?user=app&password=SECRET", postgres),
    ("postgres://app:SECRET@HOST/db?leases=rows", postgres),
    ("mysql://app:SECRET@HOST/db", mysql),
    ("etcd://app:SECRET@HOST", etcd),
];

#[test]
fn no_text_shows_a_password_that_a_server_has_quoted() {
    let mut random = Rng::with_seed(1);
    for (setting, refuse) in SERVERS {
        let said = Arc::new(Mutex::new(String::new()));
        let mut setting = setting.to_owned();
        while setting.contains("HOST") {
            setting = setting.replacen("HOST", &serve(refuse, Arc::clone(&said)), 1);
        }
        for _ in 0..8 {
            let parts = PARTS.iter().cycle().take(random.usize(2..10));
            let password: String =
                parts.flat_map(|part| [SIGNS[random.usize(..SIGNS.len())], part]).collect();
            // A server may cut its quotation short.
            let quoted: String = password.chars().take(random.usize(12..60)).collect();
            *said.lock().unwrap() = format!("unknown login <{quoted}>");
            let locks = open_server(&setting.replace("SECRET", &encode(&password))).unwrap();
            for error in [
                locks.mutex("job").unwrap().try_lock().optional().unwrap_err(),
                locks.inspect("job").unwrap_err(),
                locks.record_slot("job", 1).unwrap_err(),
            ] {
                let text = texts(&error);
                assert!(!PARTS.iter().any(|part| text.contains(part)), "{setting}: {text}");
                assert!(text.contains("unknown login <***>"), "{setting}: {text}");
            }
        }
    }
}

/// Starts a server that refuses every client with the text in `said`. Returns its address.
fn serve(refuse: Refuse, said: Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let said = said.lock().unwrap().clone();
            thread::spawn(move || {
                refuse(&mut client, &said)?;
                // Closing with unread data would reset the connection, and lose the refusal.
                io::copy(&mut client, &mut io::sink())
            });
        }
    });
    address
}

fn redis(client: &mut TcpStream, said: &str) -> io::Result<()> {
    let mut commands = [0; 4096];
    while let length @ 1.. = client.read(&mut commands)? {
        // Each command is an array, and no argument here contains an asterisk.
        for _ in commands[..length].iter().filter(|byte| **byte == b'*') {
            client.write_all(format!("-ERR {said}\r\n").as_bytes())?;
        }
    }
    Ok(())
}

fn postgres(client: &mut TcpStream, said: &str) -> io::Result<()> {
    // The client may first ask for TLS, in a message of eight bytes.
    let mut start = [0; 8];
    client.read_exact(&mut start)?;
    if start[..4] == 8_u32.to_be_bytes() {
        client.write_all(b"N")?;
    }
    let fields = format!("SFATAL\0C28P01\0M{said}\0\0");
    let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
    client.write_all(&[b"E", &length[..], fields.as_bytes()].concat())
}

fn mysql(client: &mut TcpStream, said: &str) -> io::Result<()> {
    // The error 1045, in the first packet.
    let packet = [b"\xff\x15\x04", said.as_bytes()].concat();
    let length = u32::try_from(packet.len()).unwrap().to_le_bytes();
    client.write_all(&[&length[..], &packet].concat())
}

/// Answers each call of gRPC with the status "permission denied".
fn etcd(client: &mut TcpStream, said: &str) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const ENDS_HEADERS_AND_STREAM: u8 = 5;
    let mut preface = [0; 24];
    client.read_exact(&mut preface)?;
    client.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0])?;
    let mut fields = Vec::new();
    for (name, value) in [
        (":status", "200"),
        ("content-type", "application/grpc"),
        ("grpc-status", "7"),
        ("grpc-message", &encode(said)),
    ] {
        fields.push(0);
        for text in [name, value] {
            // A length of 127 or more continues in a second byte.
            match u8::try_from(text.len()).unwrap() {
                short @ ..127 => fields.push(short),
                long => fields.extend([127, long - 127]),
            }
            fields.extend(text.as_bytes());
        }
    }
    let length = u32::try_from(fields.len()).unwrap().to_be_bytes();
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        client.read_exact(&mut payload)?;
        if head[3] == HEADERS {
            let kind = [HEADERS, ENDS_HEADERS_AND_STREAM];
            client.write_all(&[&length[1..], &kind, &head[5..], &fields].concat())?;
        }
    }
}
