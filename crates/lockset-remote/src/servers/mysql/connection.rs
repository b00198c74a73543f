//! Runs exchanges in the sessions of a store, and repeats them if a session has broken or its server
//! is no longer the primary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mysql_async::{Error, Row};
use tokio::time::timeout;

use super::config::Config;
use super::error::{
    deposed, failed, is_broken, is_conflict, is_passing, is_read_only, lacks_right, lacks_table,
};
use super::hosts::Hosts;
use super::session::{KEPT, SESSION, Session, Text, Token, first_number};
use super::slots;
use super::sql::{self, TOOK, Take, Taken};
use super::tables::Tables;
use crate::mutex::Mutex;
use crate::servers::net::{Connection as _, Tries, longest_silence};
use crate::servers::pool::{Found, Need, Permit, Pool};
use crate::store::StoreError;

/// An idle session is used again only if the server will keep it for longer than this. The server
/// counts in whole seconds, and a statement needs some time to arrive.
const MARGIN: Duration = Duration::from_secs(5);

/// How often a text is run at most, if it conflicts with other sessions.
const RUNS: u32 = 4;

pub(super) struct Server {
    pub(super) hosts: Hosts,
    pub(super) pool: Pool<Session>,
    /// Whether the user may insert rows, as far as the latest attempt has shown.
    may_insert: AtomicBool,
}

pub(super) struct Answer {
    /// The session, for the next exchange. No other request may use the session while it holds or
    /// waits for a lock.
    pub(super) session: Session,
    /// The rows of the last result.
    pub(super) rows: Vec<Row>,
    /// Whether the server may have run the statements twice, because an answer was lost.
    pub(super) repeated: bool,
}

impl Server {
    pub(super) fn new(config: Config) -> Self {
        Self {
            pool: Pool::new(config.connection_limit),
            hosts: Hosts::new(config),
            may_insert: AtomicBool::new(true),
        }
    }

    pub(super) fn tables(&self) -> &Tables {
        &self.hosts.config.tables
    }

    /// Opens the store's first session, unless that has been done.
    pub(super) async fn start(self: &Arc<Self>, time_limit: Duration) -> Result<(), StoreError> {
        let first = || async {
            let permit = self.pool.room(Need::Urgent).await;
            let session = self.connect(permit, time_limit).await?;
            let allowed = session.allowed;
            self.pool.keep(session);
            Ok(allowed)
        };
        self.pool.start(first).await
    }

    /// Runs `text` on the request's `own` session, on an idle session, or else on a new session. If
    /// an existing session turns out to be broken, or its server accepts no writes, runs the text
    /// again on a new session. The text must not wait for a lock, because the broken session could
    /// stay in the lock's queue. `time_limit` is how long the caller waits for the answer.
    pub(super) async fn exchange(
        self: &Arc<Self>,
        own: Option<Session>,
        need: Need,
        text: &Text,
        time_limit: Duration,
    ) -> Result<Answer, StoreError> {
        self.start(time_limit).await?;
        let mut tries = Tries::default();
        let permit = match self.session(own, need).await {
            Found::Room(permit) => permit,
            Found::Idle(mut session) => {
                match timeout(longest_silence(time_limit), run(&mut session, self.tables(), text))
                    .await
                {
                    Ok(Ok(rows)) if session.is_writable => {
                        return Ok(Answer { session, rows, repeated: false });
                    }
                    Ok(Ok(_)) if text.writes => tries.failed(deposed()),
                    Ok(Ok(_)) => {}
                    Ok(Err(error)) if is_broken(&error) || is_read_only(&error) => {
                        tries.failed(self.failed(error));
                    }
                    Ok(Err(error)) => return Err(self.failed(error)),
                    Err(_) => {
                        tries.failed(StoreError::interrupted("it does not answer").timed_out())
                    }
                }
                self.doubt();
                session.close()
            }
        };
        let repeated = tries.may_have_run();
        let answer = async {
            let mut session = self.connect(permit, time_limit).await?;
            let rows =
                run(&mut session, self.tables(), text).await.map_err(|error| self.failed(error))?;
            if text.writes && !session.is_writable {
                return Err(deposed());
            }
            Ok(Answer { session, rows, repeated })
        };
        answer.await.map_err(|error| tries.error(error))
    }

    /// Like [`exchange`](Self::exchange), for callers that need no session of their own.
    pub(super) async fn ask(
        self: &Arc<Self>,
        need: Need,
        text: &Text,
        time_limit: Duration,
    ) -> Result<Vec<Row>, StoreError> {
        let answer = self.exchange(None, need, text, time_limit).await?;
        self.pool.keep(answer.session);
        Ok(answer.rows)
    }

    /// Takes a lock, and may wait for it. Writes the session's token to `sent_by` before anything
    /// is sent.
    pub(super) async fn take(
        &self,
        own: Option<Session>,
        take: &Take,
        sent_by: &Mutex<Option<Token>>,
    ) -> Result<Answer, StoreError> {
        let mut found = self.session(own, Need::Urgent).await;
        loop {
            let (mut session, is_new) = match found {
                Found::Idle(session) => (session, false),
                Found::Room(permit) => (self.connect(permit, take.request.ttl).await?, true),
            };
            *sent_by.lock() = Some(session.token);
            match self.take_in(&mut session, take).await {
                Ok(_) if !session.is_writable => return Err(deposed()),
                Ok(rows) => return Ok(Answer { session, rows, repeated: false }),
                Err(error) if is_passing(&error) && may_have_taken(&mut session).await => {
                    return Err(StoreError::interrupted(error));
                }
                Err(error) if is_read_only(&error) && !is_new => {
                    *sent_by.lock() = None;
                    self.doubt();
                    found = Found::Room(session.close());
                }
                Err(error) => return Err(self.failed(error)),
            }
        }
    }

    /// Ends the session of `token` if it still exists. Once this has succeeded, no statement of that
    /// session takes effect, however late it arrives.
    pub(super) async fn end(
        self: &Arc<Self>,
        token: Token,
        time_limit: Duration,
    ) -> Result<(), StoreError> {
        let lock = token.lock();
        let exists = Text::read(format!("SELECT IS_USED_LOCK({lock})"));
        if first_number(&self.ask(Need::Urgent, &exists, time_limit).await?, 0).is_none() {
            return Ok(());
        }
        // `KILL` only marks the session. It has ended once its named lock is free.
        let kill = Text::read(format!(
            "SET {SESSION} = IS_USED_LOCK({lock}); KILL {SESSION}; \
             SELECT GET_LOCK({lock}, 1), RELEASE_LOCK({lock})"
        ));
        match self.ask(Need::Urgent, &kill, time_limit).await {
            Ok(rows) if first_number(&rows, 0) == Some(1) => Ok(()),
            Ok(_) => Err(StoreError::interrupted("an earlier session has not ended yet")),
            // The server refuses `KILL` if the session has ended meanwhile.
            Err(error) if error.is_refusal() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Closes the idle sessions and forgets which host is the primary, because a session has failed.
    pub(super) fn doubt(&self) {
        self.hosts.doubt();
        self.pool.clear();
    }

    /// Runs the text of `take`. Leaves out its `INSERT` for a user who lacks that right, unless the
    /// lock has no row.
    async fn take_in(&self, session: &mut Session, take: &Take) -> Result<Vec<Row>, Error> {
        // Relaxed: the flag guards no other data, and a stale value costs one round trip.
        let mut inserts = self.may_insert.load(Ordering::Relaxed);
        let mut lacks_row = false;
        loop {
            match run(session, self.tables(), &take.text(&self.hosts.config, inserts)).await {
                Err(error) if lacks_right(&error) && inserts && !lacks_row => inserts = false,
                // Either there was no `INSERT`, or a sweep has just removed the row.
                Ok(rows) if Taken::lacks_row(&rows) && !lacks_row => {
                    lacks_row = true;
                    inserts = true;
                }
                Ok(rows) => {
                    // Relaxed: as above.
                    self.may_insert.store(inserts, Ordering::Relaxed);
                    return Ok(rows);
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn failed(&self, error: Error) -> StoreError {
        failed(error, self.tables())
    }

    async fn session(&self, own: Option<Session>, need: Need) -> Found<Session> {
        match own {
            Some(session) if session.works() => Found::Idle(session),
            Some(session) => Found::Room(session.close()),
            None => self.pool.get(need, KEPT - MARGIN).await,
        }
    }

    async fn connect(&self, permit: Permit, time_limit: Duration) -> Result<Session, StoreError> {
        let mut session = self.hosts.connect(time_limit).await?;
        session.permit = permit;
        Ok(session)
    }
}

/// Runs `text`. Runs it again after it has created a missing table, or after a conflict with another
/// session.
async fn run(session: &mut Session, tables: &Tables, text: &Text) -> Result<Vec<Row>, Error> {
    for _ in 1..RUNS {
        match session.run(text).await {
            Err(error) if lacks_table(&error) && text.only_looks => return Ok(Vec::new()),
            Err(error) if lacks_table(&error) => create_table(session, tables, error).await?,
            Err(error) if is_conflict(&error) => {}
            ran => return ran,
        }
    }
    session.run(text).await
}

/// Whether an attempt may have taken the lock's row before one of its later statements failed.
async fn may_have_taken(session: &mut Session) -> bool {
    let rows = session.run(&Text::read(format!("SELECT {TOOK}"))).await;
    !rows.is_ok_and(|rows| first_number(&rows, 0) != Some(1))
}

/// Creates the table that the server's error `missing` reports.
async fn create_table(session: &mut Session, tables: &Tables, missing: Error) -> Result<(), Error> {
    let is_for_slots = missing.to_string().contains(&format!(".{}'", tables.slots));
    let table = if is_for_slots { slots::create(tables) } else { sql::create(tables) };
    session.run(&Text::write(table.clone())).await.map(drop).map_err(|error| {
        if is_broken(&error) || is_passing(&error) {
            return error;
        }
        let run = format!("have an administrator run: {table}");
        Error::Other(format!("{missing}; and it cannot be created: {error}; {run}").into())
    })
}
