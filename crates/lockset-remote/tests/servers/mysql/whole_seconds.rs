//! MySQL waits for whole seconds, and so for longer than its client.

use std::io;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_remote::backend::{Attempt, Mode};
use lockset_remote::{LeaseStore as _, mysql::Mysql};
use testbed::MariaDb;

use crate::server::{
    HOUR, Server, locks, named, release, request, runtime, until_some, until_waiting, warm,
};

/// The client sends nothing after its attempt, as if it had ended at its deadline.
#[test]
fn server_grants_nothing_after_the_deadline() {
    // On the shared server, the names of other tests could make the release sweep this lock's row.
    let server = AsMysql::own();
    let url = AsMysql::url_at(&server.addrs());
    let lock = named(&url, "pool", HOUR);
    let locks = locks(&url);
    let held = lock.lock().unwrap();
    let store = Mysql::new(&url).unwrap();
    let runtime = runtime();
    let time_left = Duration::from_millis(1050);
    let attempt = runtime.block_on(store.attempt(&request(Mode::Exclusive), time_left));
    assert!(matches!(attempt.unwrap(), Attempt::Queued { .. }));
    until_waiting(&locks, "pool", 1);
    assert_eq!(held.lost().wait(Deadline::after(time_left)), None);
    let fence = held.fence();
    release(held);
    release(until_some("the lock is free", || {
        assert_eq!(locks.inspect("pool").unwrap().fence, Some(fence), "the waiter has the lock");
        lock.try_lock().optional().unwrap()
    }));
}

/// A MariaDB that gets the statements for MySQL.
pub(crate) struct AsMysql(MariaDb);

impl Server for AsMysql {
    fn own() -> Self {
        Self(MariaDb::start_as_mysql().unwrap_or_else(|error| panic!("{error}")))
    }

    fn shared() -> &'static Self {
        static SHARED: LazyLock<AsMysql> = LazyLock::new(warm);
        &SHARED
    }

    fn addrs(&self) -> Vec<SocketAddr> {
        self.0.addrs()
    }

    fn url_at(addrs: &[SocketAddr]) -> String {
        MariaDb::url_at(addrs)
    }

    fn pause(&self) -> io::Result<()> {
        self.0.pause()
    }

    fn resume(&self) -> io::Result<()> {
        self.0.resume()
    }

    fn restart(&mut self) -> Result<(), testbed::Error> {
        self.0.restart()
    }
}
