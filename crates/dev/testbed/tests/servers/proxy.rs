//! Tests how the proxy forwards, delays, silences and cuts connections. The server behind the proxy
//! is an echo server.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use testbed::{Direction, Proxy, eventually};

#[test]
fn forwards_both_ways_until_end() {
    let proxy = proxy();
    let mut stream = connect(&proxy);
    assert!(echoes(&stream));
    stream.write_all(b"last words").expect("sends");
    stream.shutdown(Shutdown::Write).expect("ends its half");
    let mut rest = String::new();
    stream.read_to_string(&mut rest).expect("reads to the end");
    assert_eq!(rest, "last words");
}

#[test]
fn cut_closes_open_connections() {
    let proxy = proxy();
    let streams = [(); 3].map(|()| connect(&proxy));
    assert!(streams.iter().all(echoes));
    proxy.cut();
    assert!(!streams.iter().any(echoes));
    assert!(echoes(&connect(&proxy)));
}

#[test]
fn silenced_connections_stay_open() {
    let proxy = proxy();
    let forgotten = connect(&proxy);
    assert!(echoes(&forgotten));
    proxy.silence();
    forgotten.set_read_timeout(Some(Duration::from_millis(50))).expect("a timeout");
    (&forgotten).write_all(b"ping").expect("sends");
    let silence = (&forgotten).read(&mut [0; 4]).expect_err("nothing comes back");
    assert!(matches!(silence.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut));
    assert!(echoes(&connect(&proxy)));
}

#[test]
fn severed_proxy_refuses_until_healed() {
    let proxy = proxy();
    let before = connect(&proxy);
    assert!(echoes(&before));
    proxy.sever();
    assert!(!echoes(&before));
    assert!(!echoes(&connect(&proxy)));
    proxy.heal();
    assert!(!echoes(&before));
    assert!(echoes(&connect(&proxy)));
}

#[test]
fn dropped_proxy_closes_everything() {
    let proxy = proxy();
    let addr = proxy.addr();
    let stream = connect(&proxy);
    assert!(echoes(&stream));
    drop(proxy);
    assert!(!echoes(&stream));
    TcpStream::connect(addr).expect_err("the port is closed");
}

#[test]
fn refusing_upstream_closes_client() {
    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds").local_addr();
    let proxy = Proxy::start(closed.expect("has an address")).expect("starts");
    assert!(!echoes(&connect(&proxy)));
}

#[test]
fn replies_are_cut_after_byte() {
    let proxy = proxy();
    for bytes in 0..=4 {
        proxy.cut_after(bytes, Direction::Replies);
        let stream = connect(&proxy);
        (&stream).write_all(b"ping").expect("sends");
        assert_eq!(rest(&stream), b"ping"[..bytes as usize]);
    }
    proxy.heal();
    assert!(echoes(&connect(&proxy)));
}

#[test]
fn requests_are_cut_after_byte() {
    // Here the test itself acts as the server, because an echo server could not report what it
    // received before the cut.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds");
    let proxy = Proxy::start(listener.local_addr().expect("has an address")).expect("starts");
    for bytes in 0..=4 {
        proxy.cut_after(bytes, Direction::Requests);
        let stream = connect(&proxy);
        (&stream).write_all(b"ping").expect("sends");
        let (server, _) = listener.accept().expect("accepts");
        assert_eq!(rest(&server), b"ping"[..bytes as usize]);
        assert_eq!(rest(&stream), b"");
        assert_eq!(proxy.traffic().last().expect("a connection").requests, bytes);
    }
}

#[test]
fn cut_after_spares_open_connections() {
    let proxy = proxy();
    let before = connect(&proxy);
    assert!(echoes(&before));
    proxy.cut_after(1, Direction::Requests);
    assert!(!echoes(&connect(&proxy)));
    assert!(!echoes(&connect(&proxy)));
    assert!(echoes(&before));
}

#[test]
fn cut_once_closes_one_connection() {
    let proxy = proxy();
    let streams = [(); 2].map(|()| connect(&proxy));
    assert!(streams.iter().all(echoes));
    proxy.cut_once_after(6, Direction::Replies);
    assert!(echoes(&streams[0]));
    assert!(proxy.is_cut_pending());
    assert!(!echoes(&streams[1]));
    assert!(!proxy.is_cut_pending());
    assert!(echoes(&streams[0]));
    assert!(echoes(&connect(&proxy)));
}

#[test]
fn traffic_is_counted_per_connection() {
    let proxy = proxy();
    let streams = [(); 2].map(|()| connect(&proxy));
    assert!(echoes(&streams[0]));
    assert!(echoes(&streams[1]));
    assert!(echoes(&streams[1]));
    let traffic: Vec<_> = proxy.traffic().iter().map(|t| (t.requests, t.replies)).collect();
    assert_eq!(traffic, [(4, 4), (8, 8)]);
}

#[test]
fn large_transfer_arrives_whole() {
    let proxy = proxy();
    let stream = connect(&proxy);
    let sent: Vec<u8> = (0..8 << 20).map(|n: u32| (n % 251) as u8).collect();
    thread::scope(|scope| {
        scope.spawn(|| {
            (&stream).write_all(&sent).expect("sends");
            stream.shutdown(Shutdown::Write).expect("ends its half");
        });
        assert!(rest(&stream) == sent);
    });
}

#[test]
fn delay_applies_both_ways() {
    let proxy = Proxy::with_delay(echo_server(), ONE_WAY).expect("starts");
    let stream = connect(&proxy);
    // A busy machine makes some round trips longer. A wrong delay would change all of them.
    let mut exact = 0;
    eventually("three round trips take less than three delays each", || {
        let start = Instant::now();
        assert!(echoes(&stream));
        let took = start.elapsed();
        assert!(took >= 2 * ONE_WAY, "{took:?}");
        exact += u32::from(took < 3 * ONE_WAY);
        exact == 3
    });
}

/// The clients of a dropped proxy may try to reach it for minutes. They must not add to the traffic
/// of a later proxy.
#[test]
fn no_proxy_gets_the_port_of_an_earlier_one() {
    let server = echo_server();
    let ports: BTreeSet<_> =
        (0..500).map(|_| Proxy::start(server).expect("starts").addr().port()).collect();
    assert_eq!(ports.len(), 500);
}

#[test]
fn delays_in_transit_do_not_add_up() {
    // If their delays added up, the pings would take a minute.
    const PINGS: u32 = 600;
    let proxy = Proxy::with_delay(echo_server(), ONE_WAY).expect("starts");
    let stream = connect(&proxy);
    let start = Instant::now();
    // Each ping is written separately, so that the pings reach the proxy at different times.
    for _ in 0..PINGS {
        (&stream).write_all(b"ping").expect("sends");
        thread::yield_now();
    }
    // On a busy machine, sending alone may take long. So the upper limit below applies only to the
    // time from this point on.
    let all_sent = Instant::now();
    stream.shutdown(Shutdown::Write).expect("ends its half");
    assert_eq!(rest(&stream), b"ping".repeat(PINGS as usize));
    assert!(start.elapsed() >= 2 * ONE_WAY, "{:?}", start.elapsed());
    assert!(all_sent.elapsed() < PINGS / 2 * ONE_WAY, "{:?}", all_sent.elapsed());
}

#[test]
fn round_trips_are_counted_by_answers() {
    let proxy = Proxy::with_delay(echo_server(), ONE_WAY).expect("starts");
    let stream = connect(&proxy);
    let round_trips = || proxy.traffic()[0].round_trips;
    for count in 1..=3 {
        assert!(echoes(&stream));
        assert_eq!(round_trips(), count);
    }
}

#[test]
fn requests_without_answer_are_one_round_trip() {
    // Here the test itself acts as the server, so that it decides when the answer is sent.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds");
    let proxy = Proxy::start(listener.local_addr().expect("has an address")).expect("starts");
    let mut client = connect(&proxy);
    let (mut server, _) = listener.accept().expect("accepts");
    for count in 1..=2 {
        for _ in 0..5 {
            client.write_all(b"ping").expect("sends");
            server.read_exact(&mut [0; 4]).expect("receives");
        }
        server.write_all(b"pong").expect("answers");
        client.read_exact(&mut [0; 4]).expect("receives");
        assert_eq!(proxy.traffic()[0].round_trips, count);
    }
}

/// Data sent without a delay must not overtake data that is still delayed.
#[test]
fn ended_delay_keeps_order() {
    let proxy = proxy();
    let stream = connect(&proxy);
    assert!(echoes(&stream));
    proxy.delay(ONE_WAY);
    let start = Instant::now();
    assert!(echoes(&stream));
    assert!(start.elapsed() >= 2 * ONE_WAY);
    (&stream).write_all(b"first").expect("sends");
    thread::yield_now();
    proxy.delay(Duration::ZERO);
    (&stream).write_all(b"second").expect("sends");
    stream.shutdown(Shutdown::Write).expect("ends its half");
    assert_eq!(rest(&stream), b"firstsecond");
}

/// The delay in each direction: far longer than the jitter of a busy machine.
const ONE_WAY: Duration = Duration::from_millis(100);

/// Starts a server that sends back what it receives, for as long as the process lives. Returns its
/// address.
fn echo_server() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds");
    let addr = listener.local_addr().expect("has an address");
    thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.expect("accepts");
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
        }
    });
    addr
}

fn proxy() -> Proxy {
    Proxy::start(echo_server()).expect("starts")
}

fn connect(proxy: &Proxy) -> TcpStream {
    TcpStream::connect(proxy.addr()).expect("connects")
}

/// Sends a word and reads it back; `false` if the connection is closed.
fn echoes(mut stream: &TcpStream) -> bool {
    let mut back = [0; 4];
    stream.write_all(b"ping").and_then(|()| stream.read_exact(&mut back)).is_ok()
        && &back == b"ping"
}

/// Returns everything that arrives until the connection ends, even if it ends with an error.
fn rest(mut stream: &TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let _ = stream.read_to_end(&mut all);
    all
}
