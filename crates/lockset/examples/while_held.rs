//! Ada's process is stopped for longer than its lease lasts. Then the process writes to etcd, which
//! refuses the write, because the write's transaction requires that Ada still holds the lock.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "the example needs Linux"))]

#[cfg(target_os = "linux")]
mod paused;

use std::error::Error;
use std::time::Duration;

use lockset::remote::etcd::etcd_client::{Client, Txn, TxnOp};
use lockset::remote::etcd::{Etcd, while_held};
use lockset::{ErrorKind, Locks, RemoteLease};
use tokio::runtime::{Builder, Runtime};

const TTL: Duration = Duration::from_secs(1);

/// A client for the data, which are in the same etcd as the lock.
struct Report(Runtime, Client);

impl Report {
    fn open(url: &str) -> Result<Self, Box<dyn Error>> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let address = url.trim_start_matches("etcd://");
        let client = runtime.block_on(Client::connect([address], None))?;
        Ok(Self(runtime, client))
    }

    /// Writes if the lock is still held. Returns whether etcd accepted the write.
    fn write(&mut self, lease: &RemoteLease, text: &str) -> Result<Written, Box<dyn Error>> {
        let put = TxnOp::put("report", text, None);
        let txn = Txn::new().when([while_held(lease)]).and_then([put]);
        let answer = self.0.block_on(self.1.txn(txn))?;
        Ok(if answer.succeeded() { Written::Yes } else { Written::No })
    }

    fn read(&mut self) -> Result<String, Box<dyn Error>> {
        let answer = self.0.block_on(self.1.get("report", None))?;
        Ok(answer.kvs().first().ok_or("nothing was written")?.value_str()?.to_owned())
    }
}

#[derive(Debug, PartialEq)]
enum Written {
    Yes,
    No,
}

fn lock(url: &str) -> Result<RemoteLease, lockset::Error> {
    Locks::new(Etcd::new(url)?).mutex("report")?.with_ttl(TTL)?.lock()
}

/// Ada's process, which is stopped right before its write.
#[cfg(target_os = "linux")]
fn ada(url: &str) -> Result<(), Box<dyn Error>> {
    let mut report = Report::open(url)?;
    let lease = lock(url)?;
    assert_eq!(report.write(&lease, "begun by Ada")?, Written::Yes);
    paused::stop_here()?;
    assert_eq!(report.write(&lease, "by Ada")?, Written::No);
    let refused: Box<dyn Error> = "etcd refused: the lock is not held any more".into();
    paused::say(&*refused);
    assert_eq!(lease.release().map_err(|error| error.kind()), Err(ErrorKind::Lost));
    Ok(())
}

#[cfg(target_os = "linux")]
pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some(url) = paused::address() {
        return ada(&url);
    }
    let server = testbed::Etcd::start()?;
    let url = server.url();
    let mut report = Report::open(&url)?;

    let mut ada = paused::Ada::start("while_held", &url)?;
    ada.until_stopped()?;
    println!("Ada has the lock, and is stopped; the report is {:?}", report.read()?);

    // Ben waits until Ada's lease has expired.
    let lease = lock(&url)?;
    assert_eq!(report.write(&lease, "by Ben")?, Written::Yes);
    lease.release()?;
    println!("Ben had the lock; the report is {:?}", report.read()?);

    println!("Ada goes on, and tries to write: {}", ada.resume()?.join("; "));
    assert_eq!(report.read()?, "by Ben", "Ben's text was overwritten");
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example starts a real server, which needs Linux")
}
