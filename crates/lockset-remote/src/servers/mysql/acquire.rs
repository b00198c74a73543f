//! Acquires, renews and releases locks. Each request has a session of its own.
//!
//! Each SQL text is sent in one exchange (one round trip to the server). The text contains names,
//! notes and ids as hexadecimal digits. So these values need no escaping, and no setting of the
//! server changes how they are read. The exception is the name for `GET_LOCK`, which is readable if
//! all characters of the name are harmless.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{Fence, Name};
use mysql_async::Row;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;

use super::Mysql;
use super::connection::{Answer, KEPT, Server, Session, number};
use super::wait::{End, PendingWait, mark};
use crate::mutex::Mutex;
use crate::servers::net::{longest_silence, withdrawn};
use crate::store::{Attempt, Renewed, SlotState, StoreError, Withdrawn};
use crate::{Request, RequestId};

/// The longest wait in one statement. After that, the waiter goes to the end of the queue, so this
/// time should be long. But a waiter that has vanished may stay in the queue for this whole time.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// The longest time that an attempt waits for its answer, if the request is allowed to join the
/// queue. If the answer arrives in this time, the caller need not call `wait`.
const AT_ONCE: Duration = Duration::from_millis(50);

/// How long to wait for a cancelled statement to end before it is cancelled again. The statement
/// may have reached the server only after the first cancel request.
pub(super) const CANCEL_RETRY: Duration = Duration::from_millis(50);

pub(super) async fn attempt(
    store: &Mysql,
    request: &Request,
    patience: Duration,
) -> Result<Attempt, StoreError> {
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    let attempt = session.attempt(&store.server, request, patience).await;
    // If the request has anything left on the server, its entry in `store.requests` must stay,
    // because the next attempt or the release needs the entry.
    if session.is_empty() {
        store.requests.remove(request.id);
    }
    attempt
}

pub(super) async fn renew(store: &Mysql, request: &Request) -> Result<Renewed, StoreError> {
    let session = store.requests.get_or_insert(request);
    let mut session = session.lock().await;
    session.renew(&store.server, request).await
}

pub(super) async fn release(store: &Mysql, request: &Request) -> Result<Withdrawn, StoreError> {
    // The next waiter cannot take over this request's place in the server's queue, because the
    // waiting statement ends at this request's deadline.
    let waits_here = store.lines.leave(request, |_| {});
    if waits_here && !store.requests.contains(request.id) {
        return Ok(Withdrawn::NotHeld);
    }
    let session = store.requests.get_or_insert(request);
    let withdrawn = session.lock().await.release(&store.server, request).await?;
    store.requests.remove(request.id);
    Ok(withdrawn)
}

/// Records a time slot of the job `name`. If the job then has too many recorded slots, removes the
/// lowest ones.
pub(super) async fn record_slot(
    store: &Mysql,
    name: &Name,
    slot: u64,
) -> Result<SlotState, StoreError> {
    let (name, others) = (hex(name.as_str().as_bytes()), SlotState::KEPT - 1);
    let text = format!(
        "INSERT IGNORE INTO lockset_slot VALUES ({name}, {slot}); SET {GOT} = ROW_COUNT(); \
         SET @lockset_least = COALESCE((SELECT slot FROM lockset_slot WHERE name = {name} \
         ORDER BY slot DESC LIMIT {others}, 1), 0); \
         DELETE FROM lockset_slot WHERE name = {name} AND slot < @lockset_least; \
         SELECT {GOT} = 1 AND {slot} >= @lockset_least"
    );
    let rows = store.server.ask(&text).await?;
    Ok(SlotState::new_if(rows.first().and_then(|row| number(row, 0)) == Some(1)))
}

/// The requests of this process that hold or wait for a lock.
#[derive(Default)]
pub(super) struct Requests(Mutex<State>);

impl Requests {
    pub(super) fn get_or_insert(&self, request: &Request) -> Arc<AsyncMutex<RequestSession>> {
        self.get_or_insert_at(request, Instant::now())
    }

    fn get_or_insert_at(&self, request: &Request, now: Instant) -> Arc<AsyncMutex<RequestSession>> {
        let expires = now + request.ttl * 2 + LONG;
        let mut state = self.0.lock();
        if state.sessions.len() > FEW.max(state.kept * 2) {
            // A lease can be passed to another process as a ticket. It is then never released here,
            // so its entry has to expire. An entry in use, for example by a waiter, stays.
            state
                .sessions
                .retain(|_, entry| now < entry.expires || Arc::strong_count(&entry.session) > 1);
            state.kept = state.sessions.len();
        }
        let entry = state
            .sessions
            .entry(request.id)
            .or_insert_with(|| Entry { session: Arc::default(), expires });
        entry.expires = expires;
        Arc::clone(&entry.session)
    }

    fn contains(&self, id: RequestId) -> bool {
        self.0.lock().sessions.contains_key(&id)
    }

    /// Removes the entry of a request that has nothing left on the server.
    fn remove(&self, id: RequestId) {
        // The mutex is unlocked at the end of this statement, before the session is dropped.
        let session = self.0.lock().sessions.remove(&id);
        drop(session);
    }
}

#[derive(Default)]
struct State {
    sessions: HashMap<RequestId, Entry>,
    /// The number of entries after the last removal of expired ones. The next removal takes place
    /// when there are more than twice as many entries.
    kept: usize,
}

struct Entry {
    session: Arc<AsyncMutex<RequestSession>>,
    /// When the server will certainly have closed the idle session.
    expires: Instant,
}

/// Expired entries are removed only if there are more entries than this.
const FEW: usize = 64;

/// An entry expires when it has not been used for two TTLs plus this time. This time is twice the
/// longest wait in one statement, and so longer than any exchange.
const LONG: Duration = Duration::from_secs(1200);

/// The session of a request and its pending wait. The request's exchanges run one after another.
#[derive(Default)]
pub(super) struct RequestSession {
    /// The session is `None` during an exchange. Dropping a session closes it.
    pub(super) session: Option<Session>,
    pub(super) pending: Option<PendingWait>,
    /// When the request stops waiting.
    pub(super) until: Option<Instant>,
    /// The ids of sessions that broke during a wait. The server may not have noticed yet, and may
    /// still have these sessions in its queue.
    pub(super) lost: Vec<u32>,
}

impl RequestSession {
    async fn attempt(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
        patience: Duration,
    ) -> Result<Attempt, StoreError> {
        self.until = Instant::now().checked_add(patience);
        // A pending wait means that the previous attempt was given up before its statement was
        // sent.
        if let Some(mut pending) = self.pending.take() {
            pending.cancel().await;
            self.lost.extend(pending.sessions());
        }
        let mut tries = 0;
        let taken = loop {
            tries += 1;
            // If a repeated try fails, the outcome is unknown: an earlier try may have succeeded.
            let is_first = tries == 1 && self.lost.is_empty();
            let in_doubt = |error| if is_first { error } else { StoreError::interrupted(error) };
            server.end_waiting(request.id, &self.lost).await.map_err(in_doubt)?;
            self.lost.clear();
            let pending = self.send(server, request, patience, take_sql);
            let answer = if patience.is_zero() {
                match timeout(longest_silence(request.ttl), pending.answer()).await {
                    Ok(answer) => answer,
                    Err(silence) if tries == 1 && !pending.sessions().is_empty() => {
                        pending.cancel().await;
                        Err(StoreError::interrupted(silence))
                    }
                    Err(_) => pending.answer().await,
                }
            } else {
                loop {
                    match timeout(AT_ONCE.min(request.ttl / 8), pending.answer()).await {
                        Ok(answer) => break answer,
                        // The session is not open yet, so the request is in no queue.
                        Err(_) if pending.sessions().is_empty() => {}
                        Err(_) => return Ok(Attempt::Queued { held: request.ttl }),
                    }
                }
            };
            match self.finish(answer) {
                // An idle session may have broken unnoticed, so try again on a new session.
                Err(error) if error.may_have_acted() && tries == 1 => server.idle.clear(),
                answer => break answer.map_err(in_doubt)?,
            }
        };
        let held = taken.left;
        match (taken.ours, taken.turn) {
            (true, true) => Ok(Attempt::Granted(taken.fence)),
            // An earlier session of this request took the lease. `GET_LOCK` is held by that session
            // or by a waiter. Renewing shows whether the lease still lasts.
            (true, false) => match self.renew(server, request).await? {
                Renewed::Yes => Ok(Attempt::Granted(taken.fence)),
                Renewed::Gone => Ok(Attempt::Queued { held }),
            },
            (false, true) if !patience.is_zero() => Ok(Attempt::Queued { held }),
            (false, _) => {
                if let Some(session) = self.session.take() {
                    server.idle.keep(session);
                }
                Ok(Attempt::Busy { held })
            }
        }
    }

    /// Whether the request has nothing left on the server.
    fn is_empty(&self) -> bool {
        self.session.is_none() && self.pending.is_none() && self.lost.is_empty()
    }

    pub(super) async fn renew(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<Renewed, StoreError> {
        let text = renew_sql(&server.database, request);
        let own = self.session.take();
        // The caller (this crate's engine) allows a quarter of the TTL for a renewal.
        let answer = server.exchange(own, &text, request.ttl / 4).await?;
        let renewed = answer.rows.first().and_then(|row| number(row, 0));
        self.session = Some(answer.session);
        Ok(if renewed == Some(1) { Renewed::Yes } else { Renewed::Gone })
    }

    async fn release(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
    ) -> Result<Withdrawn, StoreError> {
        let end = self.end_pending(server, request).await?;
        server.end_waiting(request.id, &self.lost).await?;
        self.lost.clear();
        let text = release_sql(&server.database, request);
        let own = self.session.take();
        let answer = server.exchange(own, &text, request.ttl).await?;
        // Do not reuse the session if its wait was ended by force: a late `KILL QUERY` could end
        // its next statement.
        if end == End::Natural {
            server.idle.keep(answer.session);
        }
        let released = answer.rows.first().and_then(|row| number(row, 0));
        withdrawn(released > Some(0), answer.repeated)
    }

    /// Starts the exchange that waits for the lock, at most for `patience`.
    pub(super) fn send(
        &mut self,
        server: &Arc<Server>,
        request: &Request,
        patience: Duration,
        text: impl Fn(&str, &Request, Duration) -> String,
    ) -> &mut PendingWait {
        let patience = patience.min(LONGEST_WAIT);
        let text = text(&server.database, request, patience);
        let name = request.names[0].clone();
        self.pending.insert(PendingWait::start(server, self.session.take(), text, name, patience))
    }

    /// Handles the end of an exchange: keeps the exchange's session, or notes that the session
    /// broke.
    pub(super) fn finish(
        &mut self,
        answer: Result<Answer, StoreError>,
    ) -> Result<Taken, StoreError> {
        let sessions = self.pending.take().map(|pending| pending.sessions()).unwrap_or_default();
        if answer.as_ref().is_err_and(StoreError::may_have_acted) {
            self.lost.extend(sessions);
        }
        let answer = answer?;
        self.session = Some(answer.session);
        Ok(Taken::of(&answer.rows))
    }
}

/// The answer to an attempt: whose turn it is, and the lock's row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    /// Whether it is this session's turn, because it has `GET_LOCK`.
    pub(super) turn: bool,
    /// Whether the row names this request. If `turn` is false, the request's lease may have
    /// expired.
    pub(super) ours: bool,
    pub(super) fence: Fence,
    /// The remaining time of the lease, whichever request holds it.
    pub(super) left: Duration,
}

impl Taken {
    /// Whether it is this session's turn, but the lock has no row yet.
    pub(super) fn lacks_row(rows: &[Row]) -> bool {
        let fence = rows.first().and_then(|row| number(row, 2));
        fence.is_none() && Self::of(rows).turn
    }

    pub(super) fn of(rows: &[Row]) -> Self {
        let number = |column| rows.first().and_then(|row| number(row, column));
        Self {
            turn: number(0) == Some(1),
            ours: number(1) == Some(1),
            fence: Fence::new(number(2).unwrap_or(0)),
            left: Duration::from_micros(number(3).unwrap_or(0)),
        }
    }
}

/// Returns SQL that waits up to `patience` for the lock, and takes the lock if it is free. The
/// answer is a [`Taken`].
fn take_sql(database: &str, request: &Request, patience: Duration) -> String {
    let (lock, id) = (user_lock(database, &request.names[0]), id_of(request));
    let (ttl, seconds) = (request.ttl.as_micros(), whole_seconds(request.ttl));
    let kept = KEPT.as_secs();
    let mark = whole_mark(request);
    let (holder, note) = (text(&request.holder), optional(request.note.as_deref()));
    let name = name_of(request);
    let (wait, or_leave);
    if patience.is_zero() {
        wait = "0".to_owned();
        // A request that does not wait must not keep `GET_LOCK`, unless it has taken the row.
        or_leave = format!(
            "SET SESSION wait_timeout = IF(ROW_COUNT() = 0, {kept}, {seconds}), \
             @lockset_left = IF(ROW_COUNT() = 0 AND {GOT}, RELEASE_LOCK({lock}), 0); "
        );
    } else {
        // MariaDB waits for fractions of a second, MySQL for whole ones.
        let (exact, whole) = (patience.as_secs_f64().max(0.001), whole_seconds(patience));
        wait = format!("IF(VERSION() LIKE '%MariaDB%', {exact:.3}, {whole})");
        or_leave = String::new();
    }
    // MySQL assigns the columns from left to right. `FREE` depends on `request` and `expires`, so
    // the columns that use `FREE` are assigned before `request` and `expires`.
    format!(
        "SET SESSION wait_timeout = {seconds}, {GOT} = /* {mark} */ \
         IF(IS_USED_LOCK({lock}) <=> CONNECTION_ID(), 1, GET_LOCK({lock}, {wait})); \
         UPDATE lockset_lease SET fence = IF({FREE}, GREATEST(fence + 1, {CLOCK}), fence), \
         granted = IF({FREE}, UTC_TIMESTAMP(6), granted), \
         request = {id}, holder = {holder}, note = {note}, \
         expires = UTC_TIMESTAMP(6) + INTERVAL {ttl} MICROSECOND \
         WHERE name = {name} AND {GOT} = 1 AND ({FREE} OR request = {id}); \
         {or_leave}\
         SELECT {GOT}, request <=> {id}, fence, {LEFT} \
         FROM (SELECT 1) AS always LEFT JOIN lockset_lease ON name = {name}"
    )
}

/// Like [`take_sql`], for a waiter that has `GET_LOCK` while another request still holds the lease.
///
/// The waiter first sleeps in a `SELECT`, which locks no row, so the holder can still renew.
pub(super) fn take_later_sql(database: &str, request: &Request, patience: Duration) -> String {
    let (name, id) = (name_of(request), id_of(request));
    let (mark, take) = (whole_mark(request), take_sql(database, request, patience));
    format!(
        "SELECT /* {mark} */ SLEEP(COALESCE((SELECT LEAST({TURN_SECONDS}, {LEFT} / 1e6) \
         FROM lockset_lease WHERE name = {name} AND request <> {id}), 0)); {take}"
    )
}

pub(super) fn first_row_sql(name: &Name) -> String {
    let name = hex(name.as_str().as_bytes());
    format!(
        "INSERT INTO lockset_lease (name, fence) VALUES ({name}, 0) \
         ON DUPLICATE KEY UPDATE fence = fence"
    )
}

/// Returns SQL that renews the lease. In a new session, the SQL also takes `GET_LOCK` again if that
/// lock is free, so that later waiters queue for `GET_LOCK` and need not poll the row.
fn renew_sql(database: &str, request: &Request) -> String {
    let (name, id) = (name_of(request), id_of(request));
    let (lock, seconds) = (user_lock(database, &request.names[0]), whole_seconds(request.ttl));
    let ttl = request.ttl.as_micros();
    format!(
        "SET SESSION wait_timeout = {seconds}; \
         UPDATE lockset_lease SET expires = UTC_TIMESTAMP(6) + INTERVAL {ttl} MICROSECOND \
         WHERE name = {name} AND request = {id} AND expires > UTC_TIMESTAMP(6); \
         SET {GOT} = ROW_COUNT(); \
         SELECT {GOT}, IF({GOT} = 0 OR IS_USED_LOCK({lock}) <=> CONNECTION_ID(), 0, \
         GET_LOCK({lock}, 0))"
    )
}

/// Returns SQL that releases the lease and then releases `GET_LOCK`. Releasing `GET_LOCK` wakes the
/// next waiter.
fn release_sql(database: &str, request: &Request) -> String {
    let (name, id) = (name_of(request), id_of(request));
    let (lock, kept) = (user_lock(database, &request.names[0]), KEPT.as_secs());
    format!(
        "UPDATE lockset_lease SET request = NULL, holder = NULL, note = NULL \
         WHERE name = {name} AND request = {id}; \
         SET SESSION wait_timeout = {kept}, {GOT} = ROW_COUNT(); \
         SELECT {GOT}, RELEASE_LOCK({lock})"
    )
}

/// The longest sleep between two checks of the row, for the waiter that has `GET_LOCK`.
const TURN_SECONDS: &str = "0.25";

/// The remaining time of a row's lease, in microseconds.
pub(super) const LEFT: &str = "GREATEST(0, TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), expires))";

/// Whether a row's lock is free, because the row has no lease or its lease has expired.
pub(super) const FREE: &str = "(request IS NULL OR expires <= UTC_TIMESTAMP(6))";

/// The server's time in microseconds.
const CLOCK: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

/// The user variable that passes a statement's result to the later statements.
const GOT: &str = "@lockset_got";

/// Returns the name for `GET_LOCK`: readable where possible, and otherwise a hash. The section
/// "Names" in `mysql.rs` gives the reasons.
pub(super) fn user_lock(database: &str, name: &Name) -> String {
    let plain = format!("lockset/{database}/{name}");
    let tame =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"/_.-:".contains(&byte);
    if plain.len() <= 64 && plain.bytes().all(tame) {
        return format!("'{plain}'");
    }
    format!("CONCAT('lockset#', SHA2({}, 224))", hex(plain.as_bytes()))
}

/// Like [`mark`], but adds the lock's name, the holder and the note, which `inspect` reads.
fn whole_mark(request: &Request) -> String {
    let who = [request.holder.as_ref(), "\n", request.note.as_deref().unwrap_or_default()].concat();
    let [name, who] = [request.names[0].as_str(), &who].map(|text| digits(text.as_bytes()));
    [mark(request.id), name, who].join(" ")
}

fn name_of(request: &Request) -> String {
    hex(request.names[0].as_str().as_bytes())
}

fn id_of(request: &Request) -> String {
    format!("X'{}'", request.id)
}

/// Rounds up, to at least 1: the server may read 0 as no limit, or as no time at all.
fn whole_seconds(time: Duration) -> u128 {
    time.as_millis().div_ceil(1000).max(1)
}

fn optional(text: Option<&str>) -> String {
    text.map_or_else(|| "NULL".into(), self::text)
}

fn text(text: &str) -> String {
    format!("_utf8mb4 {}", hex(text.as_bytes()))
}

/// Returns bytes as an SQL literal: `X'6869'`.
pub(super) fn hex(bytes: &[u8]) -> String {
    format!("X'{}'", digits(bytes))
}

pub(super) fn digits(bytes: &[u8]) -> String {
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble & 0xf)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(*byte)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> Request {
        Request::new(Name::new("job").unwrap(), Duration::from_secs(1)).unwrap()
    }

    /// Adds entries until the next entry would trigger the removal of expired entries.
    fn fill(requests: &Requests, now: Instant) {
        while count(requests) <= FEW {
            drop(requests.get_or_insert_at(&request(), now));
        }
    }

    fn count(requests: &Requests) -> usize {
        requests.0.lock().sessions.len()
    }

    #[test]
    fn session_in_use_never_expires() {
        let (requests, began, waiter) = (Requests::default(), Instant::now(), request());
        let session = requests.get_or_insert_at(&waiter, began);
        fill(&requests, began);
        let later = began + LONG * 10;
        drop(requests.get_or_insert_at(&request(), later));
        assert_eq!(count(&requests), 2, "an entry in use expired, or an old one was kept");
        let again = requests.get_or_insert_at(&waiter, later);
        assert!(Arc::ptr_eq(&session, &again), "the waiter has another session");
    }

    #[test]
    fn unused_session_is_kept_until_it_expires() {
        let (requests, began) = (Requests::default(), Instant::now());
        fill(&requests, began);
        drop(requests.get_or_insert_at(&request(), began + LONG));
        assert_eq!(count(&requests), FEW + 2, "an entry was removed too early");
    }
}
