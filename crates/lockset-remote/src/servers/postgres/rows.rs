//! Leases in the rows of a table. `postgres.rs` describes them for users.
//!
//! Each exchange is one message that calls a function of `rows/schema.sql`. It leaves nothing in the
//! session, so any connection and any pooler can carry it.

mod acquire;
mod connection;
mod promotion;
mod renew;
mod setup;
mod status;
mod wait;

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use lockset_api::{Error, Name};

use super::config::Settings;
use super::hold_back::HeldBack;
use super::slots::Statement;
use super::tables::literal;
use crate::request::{Mode, Request, RequestId};
use crate::store::{
    Attempt, Cursor, LeaseStore, Limits, LossNotice, Op, Page, Passed, Renewed, SlotState, Status,
    StoreError, Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use acquire::Unacked;
use connection::Server;
use wait::GroupPoller;

pub(super) use setup::grants;

pub(super) struct RowLeases {
    server: Arc<Server>,
    unacked: Unacked,
    /// Counts the releases, some of which also sweep.
    releases: AtomicU32,
    group_poller: Arc<GroupPoller>,
}

impl RowLeases {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            server: Server::new(settings),
            unacked: Unacked::default(),
            releases: AtomicU32::new(0),
            group_poller: Arc::default(),
        }
    }
}

impl LeaseStore for RowLeases {
    fn label(&self) -> &str {
        "PostgreSQL"
    }

    fn check(&self, _: &[Name], _: Mode) -> Result<(), Error> {
        Ok(())
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(acquire::attempt(self, request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(wait::wait(self, request, round, held))
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        Box::pin(acquire::let_pass(self, request))
    }

    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        self.server.known.held_back(request).map(HeldBack::error)
    }

    fn limits(&self) -> Option<&dyn Limits> {
        Some(self)
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        self.server.pool.holdings.add(request, &notice);
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(renew::renew(&self.server, request))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(async move {
            Ok(renew::many(&self.server, requests).await?.into_iter().map(Ok).collect())
        })
    }

    fn renewals_per_call(&self) -> usize {
        renew::BATCH
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(renew::resume(&self.server, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(&self.server, name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(status::list(&self.server, prefix, cursor))
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(&self.server, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(self.server.record_slot(name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(async move {
            if self.server.lacks_table("slots").await? {
                return Ok(Slots::default());
            }
            self.server.run(Statement::read(&self.server.tables, name)).await
        })
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        let statement = Statement::note(&self.server.tables, name, notes);
        Box::pin(async move { self.server.run(statement).await.map(drop) })
    }
}

impl Limits for RowLeases {
    /// Further calls would only wait for a connection, while their time limits run.
    fn calls_at_once(&self) -> usize {
        self.server.pool.seats_if_allowed(connection::ENOUGH)
    }

    fn overload(&self, request: &Request) -> Option<StoreError> {
        self.server.pool.obstacle(request)
    }
}

fn array(values: impl Iterator<Item = String>) -> String {
    format!("ARRAY[{}]", values.collect::<Vec<_>>().join(", "))
}

/// Rounds up, so that the server never ends a lease earlier than its holder expects.
fn interval(time: Duration) -> String {
    format!("'{} milliseconds'", time.as_nanos().div_ceil(1_000_000))
}
