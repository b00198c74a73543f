//! Tasks that each have a lock of their own in Redis, with and without TLS.
//!
//! The rival is the crate `rslock`, which has no fence and no queue.

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use lockset_compare::internal::Result;
use lockset_remote::redis::Redis;
use lockset_remote::{Locks, RemoteLock};
use redis::{Client, TlsCertificates};
use rslock::LockManager;
use testbed::{Proxy, RedisTls};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use crate::measure::{Figures, Value, interleaved};

pub(crate) const TABLE: &str = "Speed on Redis, as a multiple of rslock's. Higher is better.";

const TASKS: usize = 64;
/// The pairs of each task in a round.
const PAIRS: usize = 40;
const ROUNDS: usize = 21;
const TTL: Duration = Duration::from_secs(10);

/// The delay to a server in the same region, in each direction. With the proxy's own time, a round
/// trip takes about 0.5 ms.
const ONE_WAY: Duration = Duration::from_micros(200);

/// 64 tasks, and a server on this machine.
pub(crate) fn many(_: &[String]) -> Result<Vec<Figures>> {
    let tls = RedisTls::start()?;
    let clients = clients(&tls, tls.server().addr(), tls.addr())?;
    Ok(vec![
        row("64 tasks, local server", &clients, Setup::OneThread, TASKS)?,
        row(
            "64 tasks on a multi-thread runtime, local server",
            &clients,
            Setup::MultiThread,
            TASKS,
        )?,
        row("64 tasks with `Locks::on`, local server", &clients, Setup::LocksOn, TASKS)?,
    ])
}

/// One task, and a server on this machine.
pub(crate) fn one(_: &[String]) -> Result<Vec<Figures>> {
    let tls = RedisTls::start()?;
    let clients = clients(&tls, tls.server().addr(), tls.addr())?;
    Ok(vec![row("1 task, local server", &clients, Setup::OneThread, 1)?])
}

/// 64 tasks, and a single task, on a server in the same region.
pub(crate) fn far(_: &[String]) -> Result<Vec<Figures>> {
    let tls = RedisTls::start()?;
    let plain = Proxy::with_delay(tls.server().addr(), ONE_WAY)?;
    let secure = Proxy::with_delay(tls.addr(), ONE_WAY)?;
    let clients = clients(&tls, plain.addr(), secure.addr())?;
    Ok(vec![
        row("64 tasks, 0.5 ms round trip", &clients, Setup::OneThread, TASKS)?,
        row("1 task, 0.5 ms round trip", &clients, Setup::OneThread, 1)?,
    ])
}

/// Returns a client without TLS, and one that trusts the certificate of `server`.
fn clients(server: &RedisTls, plain: SocketAddr, secure: SocketAddr) -> Result<[Client; 2]> {
    let trust =
        TlsCertificates { client_tls: None, root_cert: Some(fs::read(server.authority())?) };
    Ok([
        Client::open(format!("redis://{plain}"))?,
        Client::build_with_tls(format!("rediss://{secure}"), trust)?,
    ])
}

fn row(name: &str, [plain, secure]: &[Client; 2], setup: Setup, tasks: usize) -> Result<Figures> {
    let speed = |client| against_rslock(client, setup, tasks);
    Ok(Figures::new(
        TABLE,
        name,
        vec![("Without TLS", speed(plain)?), ("With TLS", speed(secure)?)],
    ))
}

/// The runtime of the tasks, and who does Lockset's I/O.
#[derive(Clone, Copy)]
enum Setup {
    OneThread,
    MultiThread,
    /// The one thread of the tasks also does Lockset's I/O, as it does rslock's.
    LocksOn,
}

fn against_rslock(client: &Client, setup: Setup, tasks: usize) -> Result<Value> {
    let runtime = match setup {
        Setup::MultiThread => Builder::new_multi_thread().enable_all().build()?,
        Setup::OneThread | Setup::LocksOn => Builder::new_current_thread().enable_all().build()?,
    };
    let locks = match setup {
        Setup::LocksOn => Locks::on(runtime.handle(), Redis::from_client(client)),
        Setup::OneThread | Setup::MultiThread => Locks::new(Redis::from_client(client)),
    };
    let manager = LockManager::from_clients(vec![client.clone()]);
    let names: Vec<_> = (0..tasks).map(|task| format!("job-{task}")).collect();
    let rounds = interleaved(ROUNDS, |contestant| {
        let began = Instant::now();
        runtime.block_on(async {
            let mut all = JoinSet::new();
            for name in &names {
                match contestant {
                    0 => all.spawn(ours(locks.mutex(name)?)),
                    _ => all.spawn(theirs(manager.clone(), name.clone())),
                };
            }
            all.join_all().await.into_iter().collect::<Result<()>>()
        })?;
        Ok(began.elapsed().as_secs_f64())
    })?;
    Ok(Value::Ratios(rounds.iter().map(|[ours, theirs]| theirs / ours).collect()))
}

async fn ours(lock: RemoteLock) -> Result<()> {
    let mut latest = None;
    for _ in 0..PAIRS {
        let lease = lock.lock_async().await?;
        if latest.replace(lease.fence()) >= Some(lease.fence()) {
            return Err("a fence has not risen".into());
        }
        lease.release_async().await?;
    }
    Ok(())
}

async fn theirs(manager: LockManager, name: String) -> Result<()> {
    for _ in 0..PAIRS {
        let lock = manager.lock(name.as_str(), TTL).await?;
        manager.unlock(&lock).await;
    }
    Ok(())
}
