//! What a store is asked when a waiter's deadline has just passed.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_remote::backend::{Attempt, Op, Renewed, Request, Wake};
use lockset_remote::{LeaseStore, Locks, Withdrawn};

use crate::common::LONG;

/// In a quorum, a try may wait for a server that hangs, and the next request would wait behind it.
#[test]
fn last_attempt_of_a_waiter_is_no_try() {
    let runtime = crate::common::store::runtime();
    let (attempts, times_left) = channel();
    let locks = Locks::on(runtime.handle(), Late { attempts });
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap();
    assert!(runtime.block_on(lock.request(Deadline::after(WAIT))).optional().unwrap().is_none());
    let times_left: Vec<_> = times_left.try_iter().collect();
    assert_eq!(times_left.len(), 2);
    assert!(!times_left[1].is_zero());
}

const WAIT: Duration = Duration::from_secs(1);

/// A busy lock. The first wait ends after the deadline, before the driver can notice that.
struct Late {
    attempts: Sender<Duration>,
}

impl LeaseStore for Late {
    fn label(&self) -> &str {
        "late"
    }

    fn attempt<'a>(&'a self, _: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        self.attempts.send(time_left).unwrap();
        Box::pin(async { Ok(Attempt::Busy { held: LONG }) })
    }

    #[allow(clippy::disallowed_methods, reason = "the driver has to stand still")]
    fn wait<'a>(&'a self, _: &'a Request, round: u32, _: Duration) -> Op<'a, Wake> {
        if round > 1 {
            return Box::pin(std::future::pending());
        }
        thread::sleep(WAIT);
        Box::pin(async { Ok(Wake::Retry) })
    }

    fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
        unreachable!("nothing is granted")
    }

    fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async { Ok(Withdrawn::NotHeld) })
    }
}
