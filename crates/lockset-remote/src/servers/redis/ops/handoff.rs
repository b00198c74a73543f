//! Keeps a lease for the next holders in this process.

use lockset_api::Fence;

use super::run;
use crate::request::Request;
use crate::servers::net::withdrawn;
use crate::servers::redis::Redis;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::millis;
use crate::store::{Op, Relay, Relayed};

impl Relay for Redis {
    fn pass_on<'a>(
        &'a self,
        request: &'a Request,
        latest: Fence,
        successors: u32,
    ) -> Op<'a, Relayed> {
        Box::pin(async move {
            // The call may release the lease.
            self.reporter.forget(request.id);
            let before = self.reporter.before_call();
            let answer = run(self, &request.names, |_| {
                let mut call =
                    Call::of_request(&self.protocol, &self.protocol.scripts.relay, request);
                call.arg("").arg(latest.value()).arg(successors).arg(millis(request.ttl));
                call
            });
            let answer = answer.await?;
            let (outcome, number): (u8, u64) = answer.value;
            Ok(match outcome {
                KEPT => {
                    self.reporter.granted(request, before);
                    Relayed::Kept(Fence::new(number))
                }
                OUTDATED => Relayed::Outdated,
                held => Relayed::Released {
                    withdrawn: withdrawn(held == 1, answer.repeated)?,
                    waiters: usize::try_from(number).unwrap_or(usize::MAX),
                },
            })
        })
    }
}

/// The outcomes of `relay.lua`, beside those of a release.
const KEPT: u8 = 2;
const OUTDATED: u8 = 3;
