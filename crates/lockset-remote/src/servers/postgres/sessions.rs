//! Leases as advisory locks, each in a session of its own. `postgres.rs` describes them for users.

mod acquire;
mod closed;
mod connection;
mod count;
mod pipeline;
mod records;
mod recovery;
mod requests;
mod reserved;
mod setup;
mod statements;
mod status;
mod sweep;
mod wait;

use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Error, ErrorKind, Name};

use super::config::Settings;
use super::hold_back::HeldBack;
use super::slots::{Call, Statement};
use super::tables::Keys;
use crate::request::{Mode, Request, RequestId};
use crate::servers::pool::Need;
use crate::servers::shared_wait::SharedWaits;
use crate::store::{
    Attempt, Cursor, LeaseStore, LossNotice, Op, Page, Renewed, SlotState, Status, StoreError,
    Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};
use connection::{Server, Session, Watched};
use requests::Requests;

pub(super) use reserved::LAST_SPECIAL;
pub(super) use setup::grants;

pub(super) struct SessionLeases {
    server: Arc<Server>,
    keys: Keys,
    holds_back: bool,
    requests: Arc<Requests>,
    lines: SharedWaits,
}

impl SessionLeases {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            server: Server::new(settings),
            keys: settings.keys,
            holds_back: settings.holds_back,
            requests: Arc::default(),
            lines: SharedWaits::default(),
        }
    }

    fn key(&self, name: &Name) -> Result<i64, StoreError> {
        self.keys.of(&self.server.tables, name).map_err(StoreError::refused)
    }

    async fn run(&self, statement: Statement<'_>) -> Result<Slots, StoreError> {
        let statement = &statement;
        let exchange = |session: Arc<Session>| async move {
            let slots = statement.run(&session.client, "").await?;
            self.server.keep(session);
            Ok(slots)
        };
        self.in_session(Need::Ordinary, Duration::MAX, exchange).await
    }
}

impl LeaseStore for SessionLeases {
    fn label(&self) -> &str {
        "PostgreSQL"
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        let refuse = |why| Err(Error::new(ErrorKind::Unsupported, why));
        match (names, mode) {
            ([name], Mode::Exclusive | Mode::Shared) => {
                self.keys.of(&self.server.tables, name).map(drop)
            }
            (_, Mode::Permits { .. }) => refuse(
                "PostgreSQL has a semaphore only with `leases=rows`: a session cannot wait in a queue \
                 for any one of several advisory locks",
            ),
            _ => refuse(
                "PostgreSQL locks several names at once only with `leases=rows`: it cannot take \
                 several advisory locks in one step",
            ),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        let ask = move |time_left| acquire::attempt(self, request, time_left);
        Box::pin(self.lines.attempt(request, time_left, ask))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        let on_server = wait::wait(self, request, round, held);
        Box::pin(self.lines.wait(request, self.server.pool.wait(self, request, on_server)))
    }

    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        let held_back = self.requests.held_back(self.key(&request.names[0]).ok()?);
        held_back.map(HeldBack::error).or_else(|| self.lines.obstacle(&self.server.pool, request))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request))
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        self.server.pool.holdings.add(request, &notice);
        match (self.requests.held(request.id), self.key(&request.names[0])) {
            (Some(session), Ok(key)) => session.watch(Watched { key, id: request.id, notice }),
            _ => notice.tell(),
        }
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(status::revoke(self, name, holder))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(async move {
            let call = &Call::new(&self.server.tables, name, slot)?;
            let exchange = |session: Arc<Session>| async move {
                let state = call.run(&session.client, "").await?;
                self.server.keep(session);
                Ok(state)
            };
            call.until_known(|| self.in_session(Need::Ordinary, Duration::MAX, exchange)).await
        })
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(async move {
            let Server { pool, hosts, tables, .. } = &*self.server;
            // The first session would create the store's tables.
            if !pool.has_started()
                && hosts.primary_without(&format!("{tables}slots")).await?.is_some()
            {
                return Ok(Slots::default());
            }
            self.run(Statement::read(tables, name)).await
        })
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        let statement = Statement::note(&self.server.tables, name, notes);
        Box::pin(async move { self.run(statement).await.map(drop) })
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(self, name))
    }

    fn list<'a>(&'a self, _: &'a str, _: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(status::list(self))
    }
}
