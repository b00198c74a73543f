//! Locks in Redis that nobody contends for: many tasks on a lock each, and one pair of an acquisition
//! and its release after the other.
//!
//! The rivals are the crate `rslock`, and for a thread `SET NX PX` and a checked `DEL` through the
//! blocking client of redis-rs. Neither has a fence, a renewal or a queue.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Released;
use lockset_remote::redis::Redis;
use lockset_remote::redlock::Redlock;
use lockset_remote::{LeaseStore, Locks, RemoteLock};
use redis::{Client, TlsCertificates};
use rslock::LockManager;
use testbed::{Proxy, Redis as Server, RedisTls};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use crate::measure::{Figure, Result, interleaved, median};

const TASKS: usize = 64;
const ROUNDS: usize = 21;
const TTL: Duration = Duration::from_secs(10);

/// The delay to each server of the quorum, in each direction.
const ONE_WAY: Duration = Duration::from_millis(1);

/// The same for a server in the same region. With the proxy's own time, a round trip takes about
/// 0.5 ms.
const ONE_WAY_IN_REGION: Duration = Duration::from_micros(200);

/// 64 tasks on 64 locks of one server on this machine.
pub(crate) fn near(_: &[String]) -> Result<Vec<Figure>> {
    let tls = RedisTls::start()?;
    let servers = [tls.server().pid()];
    let plain = [Client::open(tls.server().url())?];
    let secure = [trusting(&tls, &tls.url())?];
    let measure = |clients, setup| against_rslock(setup, &servers, clients, TASKS, 40);
    let mut figures = measure(&plain, Setup::OneThread)?.speed("64 tasks in Redis", "rslock");
    let variants = [
        ("… with TLS", &secure, Setup::OneThread),
        ("… under `Locks::on`", &plain, Setup::LocksOn),
        ("… under `Locks::on`, with TLS", &secure, Setup::LocksOn),
        ("… on a multi-thread runtime", &plain, Setup::MultiThread),
    ];
    for (row, (what, clients, setup)) in (1..).zip(variants) {
        figures.insert(row, Figure::new(what, 1.0 / measure(clients, setup)?.ratio));
    }
    Ok(figures)
}

/// 64 tasks, and a single task, on a server in the same region.
pub(crate) fn far(_: &[String]) -> Result<Vec<Figure>> {
    let tls = RedisTls::start()?;
    let servers = [tls.server().pid()];
    let plain_wire = Proxy::with_delay(tls.server().addr(), ONE_WAY_IN_REGION)?;
    let secure_wire = Proxy::with_delay(tls.addr(), ONE_WAY_IN_REGION)?;
    let plain = [Client::open(format!("redis://{}", plain_wire.addr()))?];
    let secure = [trusting(&tls, &format!("rediss://{}", secure_wire.addr()))?];
    let many = |clients| against_rslock(Setup::OneThread, &servers, clients, TASKS, 40);
    let one = |clients| against_rslock(Setup::OneThread, &servers, clients, 1, 50);
    let lone = one(&plain)?;
    Ok(vec![
        Figure::new("64 tasks across a network, speed of rslock", 1.0 / many(&plain)?.ratio),
        Figure::new("… with TLS", 1.0 / many(&secure)?.ratio),
        Figure::new("a pair in a task across a network, time of rslock", lone.ratio),
        Figure::new("… with TLS", one(&secure)?.ratio),
        Figure::new("… µs a round trip, rslock", lone.wall[1] / 2.0),
    ])
}

/// 64 tasks on 64 locks of a quorum of five.
pub(crate) fn quorum(_: &[String]) -> Result<Vec<Figure>> {
    let servers = (0..5).map(|_| Ok(Server::start()?)).collect::<Result<Vec<_>>>()?;
    let far = |server: &Server| Ok(Proxy::with_delay(server.addr(), ONE_WAY)?);
    let wires = servers.iter().map(far).collect::<Result<Vec<_>>>()?;
    let client = |wire: &Proxy| Ok(Client::open(format!("redis://{}", wire.addr()))?);
    let clients = wires.iter().map(client).collect::<Result<Vec<_>>>()?;
    let pids: Vec<_> = servers.iter().map(Server::pid).collect();
    let costs = against_rslock(Setup::OneThread, &pids, &clients, TASKS, 10)?;
    Ok(costs.speed("64 tasks in a quorum 1 ms away", "rslock"))
}

/// One pair after the other, in a task and in a thread.
pub(crate) fn pairs(_: &[String]) -> Result<Vec<Figure>> {
    const PAIRS: usize = 300;

    let server = Server::start()?;
    let servers = [server.pid()];
    let url = server.url();
    let clients = [Client::open(&*url)?];
    let measure = |setup| against_rslock(setup, &servers, &clients, 1, PAIRS);
    let mut figures = measure(Setup::OneThread)?.time("a pair in a task", "rslock");
    let shared = measure(Setup::MultiThread)?;
    figures.insert(1, Figure::new("… under `Locks::on`", measure(Setup::LocksOn)?.ratio));
    figures.insert(2, Figure::new("… on a multi-thread runtime", shared.ratio));

    let lock = Locks::new(Redis::new(&url)?).mutex("thread")?;
    let mut bare = Bare::open(&url)?;
    let blocking = compare(&servers, PAIRS, |contestant| match contestant {
        0 => (0..PAIRS).try_for_each(|_| in_time(lock.lock()?.release()?)),
        _ => (0..PAIRS).try_for_each(|_| bare.pair()),
    })?;
    figures.extend(blocking.time("a blocking pair", "redis-rs"));

    let mut clients = [Bare::with_fence(&url)?, bare];
    let least = compare(&servers, PAIRS, |contestant| {
        (0..PAIRS).try_for_each(|_| clients[contestant].pair())
    })?;
    let what = "… the least scripts for such a lock without Lockset, time of redis-rs";
    figures.push(Figure::new(what, least.ratio));
    Ok(figures)
}

/// The medians of a comparison. In each array, Lockset is first and its rival second.
struct Costs {
    /// Lockset's time, as a multiple of the rival's.
    ratio: f64,
    /// Microseconds for a pair: on the clock, and of the client's and all servers' processor time.
    wall: [f64; 2],
    client: [f64; 2],
    servers: [f64; 2],
}

impl Costs {
    fn speed(&self, work: &str, rival: &str) -> Vec<Figure> {
        self.after(Figure::new(format!("{work}, speed of {rival}"), 1.0 / self.ratio), rival)
    }

    fn time(&self, work: &str, rival: &str) -> Vec<Figure> {
        self.after(Figure::new(format!("{work}, time of {rival}"), self.ratio), rival)
    }

    fn after(&self, first: Figure, rival: &str) -> Vec<Figure> {
        let mut figures = vec![first];
        let kinds = [
            ("µs a pair", self.wall),
            ("µs of the client's processor time", self.client),
            ("µs of the servers' processor time", self.servers),
        ];
        for (kind, [ours, theirs]) in kinds {
            figures.push(Figure::new(format!("… {kind}, Lockset"), ours));
            figures.push(Figure::new(format!("… {kind}, {rival}"), theirs));
        }
        figures
    }
}

/// The runtime of the tasks, and who does Lockset's I/O.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setup {
    OneThread,
    MultiThread,
    /// The one thread of the tasks also does Lockset's I/O, as it does rslock's.
    LocksOn,
}

/// `servers` has the ids of the servers' processes. Several `clients` are a quorum.
fn against_rslock(
    setup: Setup,
    servers: &[u32],
    clients: &[Client],
    tasks: usize,
    pairs: usize,
) -> Result<Costs> {
    let runtime = match setup {
        Setup::MultiThread => Builder::new_multi_thread().enable_all().build()?,
        Setup::OneThread | Setup::LocksOn => Builder::new_current_thread().enable_all().build()?,
    };
    let store = |client| Arc::new(Redis::from_client(client)) as Arc<dyn LeaseStore>;
    let locks = match clients {
        [one] if setup == Setup::LocksOn => Locks::on(runtime.handle(), Redis::from_client(one)),
        [one] => Locks::from(store(one)),
        all => Locks::new(Redlock::new(all.iter().map(store).collect())?),
    };
    let manager = LockManager::from_clients(clients.to_vec());
    let names: Vec<_> = (0..tasks).map(|task| format!("job-{task}")).collect();
    compare(servers, tasks * pairs, |contestant| {
        runtime.block_on(async {
            let mut all = JoinSet::new();
            for name in &names {
                match contestant {
                    0 => all.spawn(ours(locks.mutex(name)?, pairs)),
                    _ => all.spawn(theirs(manager.clone(), name.clone(), pairs)),
                };
            }
            all.join_all().await.into_iter().collect()
        })
    })
}

async fn ours(lock: RemoteLock, pairs: usize) -> Result<()> {
    let mut latest = None;
    for _ in 0..pairs {
        let lease = lock.lock_async().await?;
        if latest.replace(lease.fence()) >= Some(lease.fence()) {
            return Err("a fence has not risen".into());
        }
        in_time(lease.release_async().await?)?;
    }
    Ok(())
}

async fn theirs(manager: LockManager, name: String, pairs: usize) -> Result<()> {
    for _ in 0..pairs {
        let lock = manager.lock(name.as_str(), TTL).await?;
        manager.unlock(&lock).await;
    }
    Ok(())
}

/// Two fixed commands through the blocking client.
struct Bare {
    connection: redis::Connection,
    lock: redis::Cmd,
    unlock: redis::Cmd,
}

impl Bare {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";

    /// The lock of Redis's documentation.
    fn open(url: &str) -> Result<Self> {
        const UNLOCK: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then \
                              return redis.call('DEL', KEYS[1]) end return 0";

        let mut connection = Client::open(url)?.get_connection()?;
        let hash = redis::Script::new(UNLOCK).load(&mut connection)?;
        let mut lock = redis::cmd("SET");
        lock.arg(&["bare", Self::TOKEN, "NX", "PX"]).arg(TTL.as_millis().to_string());
        let mut unlock = redis::cmd("EVALSHA");
        unlock.arg(&[&hash, "1", "bare", Self::TOKEN]);
        Ok(Self { connection, lock, unlock })
    }

    /// The commands that a lock cannot do without if it has a queue, takes its fence from the
    /// server's clock, and refuses a replica.
    fn with_fence(url: &str) -> Result<Self> {
        const BEGIN: &str = "if string.find(redis.call('INFO', 'replication'), 'role:slave', 1, true) \
                             or redis.call('EXISTS', KEYS[2]) == 1 then return 0 end ";
        const LOCK: &str = "if redis.call('HGETALL', KEYS[1])[3] then return 0 end \
                            local time = redis.call('TIME') local fence = time[1] .. time[2] \
                            redis.call('HSET', KEYS[1], 'fence', fence, ARGV[1], fence) \
                            return redis.call('PEXPIRE', KEYS[1], '10000')";
        const UNLOCK: &str = "return redis.call('HDEL', KEYS[1], ARGV[1])";

        let mut connection = Client::open(url)?.get_connection()?;
        let mut call = |code| -> Result<redis::Cmd> {
            let hash = redis::Script::new(&[BEGIN, code].concat()).load(&mut connection)?;
            let mut call = redis::cmd("EVALSHA");
            call.arg(&[&hash, "2", "fenced", "fenced:queue", Self::TOKEN]);
            Ok(call)
        };
        Ok(Self { lock: call(LOCK)?, unlock: call(UNLOCK)?, connection })
    }

    fn pair(&mut self) -> Result<()> {
        for command in [&self.lock, &self.unlock] {
            if !command.query::<bool>(&mut self.connection)? {
                return Err("the bare lock has failed".into());
            }
        }
        Ok(())
    }
}

/// Lets Lockset (0) and its rival (1) take turns at `work`, which makes this many pairs.
fn compare(
    servers: &[u32],
    pairs: usize,
    mut work: impl FnMut(usize) -> Result<()>,
) -> Result<Costs> {
    let of_servers = || servers.iter().map(processor_time).sum::<Result<Duration>>();
    let per_pair = |time: Duration| time.as_secs_f64() * 1e6 / pairs as f64;
    let mut client = [Vec::new(), Vec::new()];
    let mut server = [Vec::new(), Vec::new()];
    let rounds = interleaved::<2>(ROUNDS, |contestant| {
        let servers_before = of_servers()?;
        let client_before = processor_time("self")?;
        let began = Instant::now();
        work(contestant)?;
        let took = began.elapsed();
        client[contestant].push(per_pair(processor_time("self")?.saturating_sub(client_before)));
        server[contestant].push(per_pair(of_servers()?.saturating_sub(servers_before)));
        Ok(per_pair(took))
    })?;
    Ok(Costs {
        ratio: median(rounds.iter().map(|[ours, theirs]| ours / theirs)),
        wall: [0, 1].map(|contestant| median(rounds.iter().map(|round| round[contestant]))),
        client: client.map(median),
        servers: server.map(median),
    })
}

/// Returns how long the threads of a process have run. For the client of a quorum, that includes
/// the threads that delay its messages.
fn processor_time(process: impl std::fmt::Display) -> Result<Duration> {
    // The kernel brings the figure of a running thread up to date when the thread yields.
    std::thread::yield_now();
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may have ended meanwhile.
        let text = fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
        nanos += text.split(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0);
    }
    Ok(Duration::from_nanos(nanos))
}

/// Returns a client for `url` that trusts the certificate of `server`.
fn trusting(server: &RedisTls, url: &str) -> Result<Client> {
    let root_cert = Some(fs::read(server.authority())?);
    Ok(Client::build_with_tls(url, TlsCertificates { client_tls: None, root_cert })?)
}

fn in_time(released: Released) -> Result<()> {
    if released == Released::InTime { Ok(()) } else { Err("a lease was lost".into()) }
}
