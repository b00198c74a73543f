//! Holds locks back after a promotion. A standby that lagged lacks the latest grants and renewals,
//! and cannot tell which locks they were for. So no request attempts until its own TTL has passed
//! since the promotion. Every grant reaches its holder by an attempt, even one that was handed
//! over.

use super::setup::Route;
use crate::mutex::Mutex;
use crate::request::Request;
use crate::servers::postgres::hold_back::{Cause, HeldBack, Promotion, SHORTEST_PAUSE};
use crate::servers::postgres::hosts::Primary;
use crate::servers::postgres::server_checks::STARTED;
use crate::servers::postgres::tables::Tables;
use crate::store::StoreError;

/// The buckets of `lockset.lease_fences` with the record of the promotion. No name has these.
const BUCKETS: [i32; 3] = [-1, -2, -3];

/// What a store knows about the server that its latest connection has reached. It knows nothing
/// with `hold_back=off`.
#[derive(Default)]
pub(super) struct Known(Mutex<Option<Run>>);

/// One run of a primary. It cannot be promoted again without a restart.
struct Run {
    started: i64,
    promotion: Option<Promotion>,
}

impl Known {
    pub(super) async fn learn(
        &self,
        primary: &Primary,
        tables: &Tables,
        route: Route,
    ) -> Result<(), StoreError> {
        let started = primary.facts.started;
        if self.0.lock().as_ref().is_some_and(|run| run.started == started) {
            return Ok(());
        }
        let promotion = match primary.lineage.timeline {
            None | Some(1) => None,
            timeline => {
                let value =
                    |it| format!("(SELECT fence FROM {tables}lease_fences WHERE bucket = {it})");
                let write = |timeline, promoted: &str| record(tables, route, timeline, promoted);
                Some(
                    Promotion::of(&primary.link.client, timeline, BUCKETS.map(value), write)
                        .await?,
                )
            }
        };
        *self.0.lock() = Some(Run { started, promotion });
        Ok(())
    }

    pub(super) fn held_back(&self, request: &Request) -> Option<HeldBack> {
        self.0.lock().as_ref()?.held_back(request)
    }

    /// Returns the SQL condition under which the request may attempt, and why it may not, if that
    /// is known already. The server has to check its own start, because a pooler keeps its
    /// connections through a failover.
    pub(super) fn condition(&self, request: &Request) -> (String, Option<HeldBack>) {
        let known = self.0.lock();
        let Some(run) = &*known else { return ("true".into(), None) };
        match run.held_back(request) {
            None => (format!("{STARTED} = {}", run.started), None),
            held_back => ("false".into(), held_back),
        }
    }
}

impl Run {
    fn held_back(&self, request: &Request) -> Option<HeldBack> {
        HeldBack::new(Cause::Promotion, self.promotion.as_ref()?.delay(request.ttl))
    }
}

/// Returns the statements that record a promotion.
fn record(tables: &Tables, route: Route, timeline: i64, promoted: &str) -> String {
    let [of_timeline, of_time, of_pause] = BUCKETS;
    format!(
        "{}SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        INSERT INTO {tables}lease_fences (bucket, name, fence) VALUES
            ({of_timeline}, '', {timeline}),
            ({of_time}, '', {promoted}),
            ({of_pause}, '', {})
        ON CONFLICT (bucket) DO UPDATE SET fence = excluded.fence",
        route.access(),
        SHORTEST_PAUSE.as_millis(),
    )
}
