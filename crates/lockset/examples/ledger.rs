//! One generic function keeps a ledger right under a mutex, under a file lock, and under a lease on
//! Redis whose holder is stopped for longer than the lease lasts:
//!
//! ```text
//! cargo run -p lockset --features redis --example ledger
//! ```

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "the example needs Linux"))]

#[cfg(target_os = "linux")]
mod paused;

use std::thread;
use std::time::Duration;

use lockset::file::{Content, FencedFile};
use lockset::{Error, ErrorKind, Fence, FileLock, Lock, Mutex};

type AnyError = Box<dyn std::error::Error>;

const THREADS: u32 = 4;
const DEPOSITS_EACH: u32 = 5;
/// How long Ada's lease outlasts the stop of her process.
const TTL: Duration = Duration::from_secs(1);

/// Adds `cents` to the balance. `meanwhile` runs at the worst moment: between the read and the
/// write.
fn deposit<L: Lock>(
    lock: &L,
    ledger: &FencedFile,
    cents: u32,
    meanwhile: impl FnOnce(),
) -> Result<(), Error>
where
    Error: From<L::Error>,
{
    let guard = lock.lock()?;
    // The holders of a lock that cannot be lost never overlap, so they can share one fence.
    let fence = L::fence(&guard).unwrap_or(Fence::new(0));
    // The read stores the fence, so no earlier holder can change the balance afterwards.
    let balance = balance(ledger.read(fence)?);
    meanwhile();
    // Fails, and changes nothing, if a later holder has read or written.
    ledger.write(fence, (balance + cents).to_string())?;
    // Fails if the lock was lost. The deposit is booked even then.
    Ok(L::release(guard)?)
}

fn balance(content: Option<Content>) -> u32 {
    let Some(content) = content else { return 0 };
    String::from_utf8_lossy(&content.bytes).parse().expect("only `deposit` writes the ledger")
}

/// Lets several threads pay into a new ledger, and checks that no deposit is lost.
fn between_threads<L: Lock + Sync>(name: &str, lock: &L) -> Result<(), AnyError>
where
    Error: From<L::Error>,
{
    let dir = tempfile::tempdir()?;
    let ledger = FencedFile::open(dir.path().join("ledger"))?;
    let pay = || (0..DEPOSITS_EACH).try_for_each(|_| deposit(lock, &ledger, 1, thread::yield_now));
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(pay)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no deposit panics"))
    })?;
    let arrived = balance(ledger.read_unfenced()?);
    println!("{name}: {arrived} of {} deposits arrived", THREADS * DEPOSITS_EACH);
    assert_eq!(arrived, THREADS * DEPOSITS_EACH, "a deposit was lost");
    Ok(())
}

/// Ada's process, which is stopped between its read and its write.
#[cfg(target_os = "linux")]
fn ada(url: &str, path: &str) -> Result<(), AnyError> {
    let lock = lockset::open_server(url)?.mutex("ledger")?.with_ttl(TTL)?;
    let stop = || paused::stop_here().expect("the parent continues this process");
    let error = deposit(&lock, &FencedFile::open(path)?, 30, stop).expect_err("the lease expired");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
    paused::say(&error);
    Ok(())
}

/// Stops Ada's process twice, each time until Ben has got the lock.
#[cfg(target_os = "linux")]
fn with_a_stopped_holder() -> Result<(), AnyError> {
    let server = testbed::Redis::start()?;
    let lock = lockset::open_server(&server.url())?.mutex("ledger")?;
    let dir = tempfile::tempdir()?;
    let ledger = FencedFile::open(dir.path().join("ledger"))?;
    let address = format!("{} {}", server.url(), ledger.path().display());

    // Ada goes on between Ben's read and his write. The ledger refuses her write.
    let mut ada = paused::Ada::start("ledger", &address)?;
    ada.until_stopped()?;
    let mut said = Ok(Vec::new());
    deposit(&lock, &ledger, 50, || said = ada.resume())?;
    println!("a lease: Ben pays 50, and Ada's 30 are refused: {}", said?.join("; "));
    assert_eq!(balance(ledger.read_unfenced()?), 50);

    // Ben leaves the ledger alone. So it accepts Ada's write, and her release reports the loss.
    let mut ada = paused::Ada::start("ledger", &address)?;
    ada.until_stopped()?;
    lock.lock()?.release()?;
    println!("a lease: Ada's 30 arrive, but her release fails: {}", ada.resume()?.join("; "));
    assert_eq!(balance(ledger.read_unfenced()?), 80);
    Ok(())
}

#[cfg(target_os = "linux")]
pub(crate) fn main() -> Result<(), AnyError> {
    if let Some(address) = paused::address() {
        let (url, path) = address.split_once(' ').ok_or("the address lacks the ledger's path")?;
        return ada(url, path);
    }
    let dir = tempfile::tempdir()?;
    between_threads("a mutex", &Mutex::new(()))?;
    between_threads("a file lock", &FileLock::open(dir.path().join("deposits.lock"))?)?;
    with_a_stopped_holder()
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example starts a real server, which needs Linux")
}
