//! Attempts and releases that share a call. A batch must give the same answers as single calls.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{Attempt, Enrolled, Memory, Op, Request, StoreError};
use lockset_remote::{LeaseStore as _, Withdrawn, redis::Redis};
use testbed::{Direction, Redis as Server, RedisCluster, eventually};
use tokio::runtime::Runtime;

use super::{admin, keys, server};
use crate::server::{LONG, Server as _, locks, runtime, wired};
use Answer::{Busy, Freed, Granted, NotHeld, Queued, Stranger};
use Call::{Release, Try, Wait};

/// A fence as from a clock that was a century ahead.
const AHEAD: u64 = 4_900_000_000_000_000;

#[test]
fn entries_keep_their_order() {
    for query in ["", "?prefix=shop:"] {
        let server = server();
        let client = Client::warm(&server, &(server.url() + query));
        let [a, b, c, d, e] = ["job"; 5].map(request);
        let other = request("other");
        let calls = [
            (Try(&a), Granted),
            (Release(&a), Freed),
            (Try(&b), Granted),
            (Try(&c), Busy),
            (Wait(&d), Queued),
            (Try(&other), Granted),
            (Release(&a), NotHeld),
            (Release(&b), Freed),
            (Try(&e), Busy),
            (Release(&d), Freed),
            (Try(&e), Granted),
        ];
        let answers = client.together(&calls.map(|(call, _)| call));
        let (kinds, fences): (Vec<_>, Vec<_>) = answers.into_iter().map(Result::unwrap).unzip();
        assert_eq!(kinds, calls.map(|(_, answer)| answer));
        assert!(fences[0] < fences[2], "{fences:?}");
        assert!(fences[2] < fences[10], "{fences:?}");
    }
}

#[test]
fn many_requests_share_a_call() {
    for query in ["", "?keys=plain", "?keys=plain&prefix=shop:"] {
        let server = server();
        Client::new(&(server.url() + query)).assert_batches(&server, "job");
    }
}

#[cfg(feature = "redis-tls")]
#[test]
fn tls_has_batches() {
    let tls = testbed::RedisTls::start().unwrap();
    let url = format!("{}?sslrootcert={}", tls.url(), tls.authority().display());
    Client::new(&url).assert_batches(tls.server(), "job");
}

#[test]
fn sentinels_have_batches() {
    let sentinel = testbed::RedisSentinel::start().unwrap();
    let url = format!("redis+sentinel://{}/{}", sentinel.addr(), sentinel.master_name());
    Client::new(&url).assert_batches(&sentinel.servers()[0], "job");
}

#[test]
fn plain_entries_keep_their_order() {
    let server = server();
    server.command(&["HSET", "foreign", "field", "value"]).unwrap();
    let client = Client::new(&format!("{}?keys=plain", server.url()));
    client.pairs("warm", 2);
    let [a, b, foreign] = ["job", "job", "foreign"].map(request);
    let calls = [Try(&a), Wait(&b), Try(&foreign), Release(&b), Release(&a), Try(&b)];
    let answers = client.together(&calls).into_iter().map(Result::unwrap);
    let (kinds, fences): (Vec<_>, Vec<_>) = answers.unzip();
    assert_eq!(kinds, [Granted, Busy, Busy, NotHeld, Freed, Granted]);
    assert!(fences[0] < fences[5], "{fences:?}");
}

#[test]
fn each_entry_keeps_its_terms() {
    let server = server();
    let client = Client::warm(&server, &server.url());
    let [a, b, mut c, mut d] = ["a", "b", "c", "d"].map(request);
    c.ttl = LONG / 4;
    d.ttl = LONG / 4;
    d.note = Some("nightly".into());
    assert_eq!(client.answers(&[Try(&a), Try(&b), Try(&c), Try(&d)]), [Granted; 4]);
    let locks = locks(&server.url());
    for request in [a, b, c, d] {
        let name = request.names[0].as_str();
        let holder = locks.inspect(name).unwrap().holders.remove(0);
        assert_eq!(holder.id, request.id);
        assert_eq!(holder.note.as_deref(), request.note.as_deref());
        assert!((request.ttl / 3..request.ttl * 2).contains(&holder.remaining), "{holder:?}");
        let key = format!("lockset:{{{name}}}");
        let left: u64 = redis::cmd("TTL").arg(key).query(&mut admin(&server)).unwrap();
        assert!(left > request.ttl.as_secs(), "{left} s");
    }
}

#[test]
fn release_serves_an_earlier_waiter() {
    let server = server();
    let client = Client::warm(&server, &server.url());
    let [holder, waiter, late] = ["job"; 3].map(request);
    assert_eq!(client.answers(&[Try(&holder), Wait(&waiter)]), [Granted, Queued]);
    assert_eq!(client.answers(&[Release(&holder), Try(&late)]), [Freed, Busy]);
}

#[test]
fn key_of_wrong_type_fails_alone() {
    let server = server();
    server.command(&["SET", "lockset:{bad}", "text"]).unwrap();
    let client = Client::warm(&server, &server.url());
    let [a, bad, b] = ["a", "bad", "b"].map(request);
    let answers = client.together(&[Try(&a), Try(&bad), Release(&bad), Try(&b)]);
    assert_fail_alone(&answers, "another program uses the key");
}

#[test]
fn denied_key_fails_alone() {
    let server = server();
    let rules = ["~lockset:{ok*", "~lockset:recent", "~lockset:server", "&*", "+@all"];
    server.add_user("me", "secret", &rules).unwrap();
    let client = Client::new(&format!("redis://me:secret@{}", server.addr()));
    client.pairs("ok", 1);
    let [a, bad, b] = ["ok/a", "bad", "ok/b"].map(request);
    let answers = client.together(&[Try(&a), Try(&bad), Release(&bad), Try(&b)]);
    assert_fail_alone(&answers, "permission");
    // If the server refused a batch, a call behind it would overtake its release.
    let mut next = request("ok/a");
    next.note = Some("another batch".into());
    let answers = client.together(&[Release(&a), Try(&bad), Try(&next)]);
    assert_eq!(answers[2].as_ref().unwrap().0, Granted);
}

#[test]
fn documented_permissions_are_enough() {
    let server = server();
    server.add_user("me", "secret", &super::access::documented_rules()).unwrap();
    Client::new(&format!("redis://me:secret@{}", server.addr())).assert_batches(&server, "job");
}

#[test]
fn cluster_has_batches_within_a_slot() {
    let cluster = RedisCluster::own();
    let url = RedisCluster::url_at(&cluster.addrs());
    let node_of = |key| cluster.node(cluster.node_of(key).unwrap());
    let node = node_of("lockset:{{pay}}");
    Client::new(&url).assert_batches(node, "{pay}");
    assert_eq!(keys(&mut admin(node)).len(), 2, "a slot keeps its list and one free lock");
    Client::new(&format!("{url}?keys=plain")).assert_batches(node_of("{pay}"), "{pay}");
    Client::new(&format!("{url}?prefix={{shop}}:")).assert_batches(node_of("{shop}"), "job");
    let client = Client::new(&url);
    client.pairs("in many slots", 64);
    client.assert_batches(node, "{pay}");
    // Some hosted servers have one address, and still divide their keys into slots.
    Client::new(&node.url()).pairs("{pay}", 64);
}

#[test]
fn forgotten_script_is_reloaded() {
    let server = server();
    let client = Client::warm(&server, &server.url());
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    client.assert_batches(&server, "job");
}

#[test]
fn writable_replica_grants_nothing() {
    let master = server();
    let server = server();
    server.command(&["CONFIG", "SET", "replica-read-only", "no"]).unwrap();
    let client = Client::warm(&server, &server.url());
    server.command(&["REPLICAOF", "127.0.0.1", &master.addr().port().to_string()]).unwrap();
    let [a, b] = ["a", "b"].map(request);
    for answer in client.together(&[Try(&a), Try(&b)]) {
        answer.unwrap_err();
    }
}

#[test]
fn fences_rise_above_a_clock_that_was_ahead() {
    let server = server();
    let client = Client::warm(&server, &server.url());
    server.command(&["HSET", "lockset:{known}", "fence", &format!("0{AHEAD}")]).unwrap();
    server.command(&["ZADD", "lockset:recent", &AHEAD.to_string(), "lockset:{known}"]).unwrap();
    let [forgotten, known] = ["forgotten", "known"].map(request);
    for answer in client.together(&[Try(&forgotten), Try(&known)]) {
        let (_, fence) = answer.unwrap();
        assert!(fence > AHEAD, "{fence}");
    }
}

#[test]
fn server_keeps_only_recent_locks_and_the_greatest_fence() {
    let server = server();
    let client = Client::warm(&server, &server.url());
    let [long, longer] = ["long", "longer"].map(request);
    assert_eq!(client.answers(&[Try(&long), Try(&longer)]), [Granted; 2]);
    (0..20).for_each(|round| client.pairs(&round.to_string(), 64));
    assert_eq!(client.answers(&[Release(&long), Release(&longer)]), [Freed; 2]);
    let mut admin = admin(&server);
    assert_eq!(keys(&mut admin).len(), 1001);
    let [a, b] = ["19/0", "19/1"].map(request);
    let (_, fence) = client.together(&[Try(&a), Try(&b)]).remove(1).unwrap();
    let mut greatest = redis::cmd("ZRANGE");
    greatest.arg(&["lockset:recent", "-1", "-1", "WITHSCORES"]);
    assert_eq!(greatest.query::<(String, u64)>(&mut admin).unwrap().1, fence);
}

#[test]
fn late_batch_takes_nothing_after_its_releases() {
    for query in ["", "?keys=plain"] {
        let (server, proxy, url) = wired::<Server>();
        let client = Client::warm(&server, &(url + query));
        proxy.hold_message(0, Direction::Requests);
        client.pairs("late", 8);
        assert!(proxy.let_go());
        assert_eq!(locks(&(server.url() + query)).list("").map(Result::unwrap).count(), 0);
    }
}

#[test]
fn lost_answers_are_found_again() {
    for bytes in [0, 30] {
        let (server, proxy, url) = wired::<Server>();
        let client = Client::warm(&server, &url);
        proxy.cut_once_after(bytes, Direction::Replies);
        client.pairs("cut", 8);
        assert!(!proxy.is_cut_pending());
    }
}

#[test]
fn member_of_quorum_remembers_its_votes() {
    let server = server();
    let client = Client::member(&server);
    let votes = [vote("a", AHEAD + 5), vote("b", AHEAD + 9), vote("c", AHEAD + 7)];
    let answers = client.together(&votes.each_ref().map(Try));
    // A vote for a lock that the server does not know may be greater than its floor.
    let fences: Vec<_> = answers.into_iter().map(|answer| answer.unwrap().1).collect();
    assert_eq!(fences[..2], [AHEAD + 5, AHEAD + 9]);
    let top = Fence::new(*fences.iter().max().unwrap());
    let memory = client.runtime.block_on(client.store.recall()).unwrap();
    assert_eq!(memory, Some(Memory::new(top, LONG)));
    let low = vote("new", AHEAD + 1);
    assert!(client.together(&[Try(&low)]).remove(0).unwrap().1 > top.value());
}

/// Behind a proxy, a connection may outlast the process of its server.
#[test]
fn restarted_member_does_not_vote() {
    let server = server();
    let client = Client::member(&server);
    server.command(&["HSET", "lockset:member", "run", "an earlier process"]).unwrap();
    let votes = [vote("a", AHEAD), vote("b", AHEAD)];
    assert_eq!(client.answers(&votes.each_ref().map(Try)), [Stranger; 2]);
}

#[derive(Clone, Copy)]
enum Call<'a> {
    Try(&'a Request),
    Wait(&'a Request),
    Release(&'a Request),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Granted,
    Busy,
    Queued,
    Stranger,
    Freed,
    NotHeld,
}

/// An answer, and its fence or 0.
type Answered = Result<(Answer, u64), StoreError>;

struct Client {
    store: Redis,
    runtime: Runtime,
}

impl Client {
    fn new(url: &str) -> Self {
        Self { store: Redis::new(url).unwrap(), runtime: runtime() }
    }

    /// Returns a client whose server knows the script of batches.
    fn warm(server: &Server, url: &str) -> Self {
        let client = Self::new(url);
        client.assert_batches(server, "warm");
        client
    }

    /// Like [`warm`](Self::warm), for a server that is a member of a quorum.
    fn member(server: &Server) -> Self {
        let client = Self::new(&server.url());
        let enroll = client.store.enroll(Duration::ZERO, Memory::new(Fence::new(1), LONG / 2));
        assert_eq!(client.runtime.block_on(enroll).unwrap(), Enrolled::Yes);
        client.assert_batches(server, "warm");
        client
    }

    /// Checks that 64 attempts and their releases take four calls, once the scripts are loaded.
    fn assert_batches(&self, server: &Server, beginning: &str) {
        let first = request(&format!("{beginning}/0"));
        eventually("the server has settled", || self.answers(&[Try(&first)]) == [Granted]);
        assert_eq!(self.answers(&[Release(&first)]), [Freed]);
        self.pairs(beginning, 64);
        server.command(&["CONFIG", "RESETSTAT"]).unwrap();
        self.pairs(beginning, 64);
        let stats = server.command(&["INFO", "commandstats"]).unwrap();
        assert!(stats.contains("cmdstat_evalsha:calls=4,"), "{stats}");
    }

    /// Takes this many locks together, and releases them together.
    fn pairs(&self, beginning: &str, count: usize) {
        let requests: Vec<_> = (0..count).map(|i| request(&format!("{beginning}/{i}"))).collect();
        let attempts: Vec<_> = requests.iter().map(Try).collect();
        assert_eq!(self.answers(&attempts), vec![Granted; count]);
        let releases: Vec<_> = requests.iter().map(Release).collect();
        assert_eq!(self.answers(&releases), vec![Freed; count]);
    }

    fn answers(&self, calls: &[Call<'_>]) -> Vec<Answer> {
        self.together(calls).into_iter().map(|answer| answer.unwrap().0).collect()
    }

    /// Begins all calls in their order, before any of them is written.
    fn together(&self, calls: &[Call<'_>]) -> Vec<Answered> {
        let mut exchanges: Vec<_> = calls.iter().map(|call| self.exchange(*call)).collect();
        let mut answers: Vec<_> = calls.iter().map(|_| None).collect();
        self.runtime.block_on(tokio::task::unconstrained(poll_fn(|context| {
            for (exchange, answer) in exchanges.iter_mut().zip(&mut answers) {
                if answer.is_none()
                    && let Poll::Ready(ready) = exchange.as_mut().poll(context)
                {
                    *answer = Some(ready);
                }
            }
            if answers.iter().all(Option::is_some) { Poll::Ready(()) } else { Poll::Pending }
        })));
        answers.into_iter().flatten().collect()
    }

    fn exchange<'a>(&'a self, call: Call<'a>) -> Op<'a, (Answer, u64)> {
        Box::pin(async move {
            let attempt = match call {
                Try(request) => self.store.attempt(request, Duration::ZERO).await?,
                Wait(request) => self.store.attempt(request, LONG).await?,
                Release(request) => {
                    let is_freed = self.store.release(request).await? == Withdrawn::Freed;
                    return Ok((if is_freed { Freed } else { NotHeld }, 0));
                }
            };
            Ok(match attempt {
                Attempt::Granted(fence) => (Granted, fence.value()),
                Attempt::Busy { .. } => (Busy, 0),
                Attempt::Queued { .. } => (Queued, 0),
                _ => (Stranger, 0),
            })
        })
    }
}

fn request(name: &str) -> Request {
    Request::new(Name::new(name).unwrap(), LONG).unwrap()
}

fn vote(name: &str, floor: u64) -> Request {
    let mut vote = request(name);
    vote.floor = Some(Fence::new(floor));
    vote
}

/// Checks that of four answers, the first and the last are grants, and the others errors.
#[track_caller]
fn assert_fail_alone(answers: &[Answered], reason: &str) {
    for neighbour in [0, 3] {
        assert_eq!(answers[neighbour].as_ref().unwrap().0, Granted);
    }
    for answer in &answers[1..3] {
        let said = answer.as_ref().unwrap_err().to_string();
        assert!(said.contains(reason), "{said}");
    }
}
