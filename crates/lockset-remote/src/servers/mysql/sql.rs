//! The statements that take, renew and release a lock.
//!
//! Each text is sent in one exchange (one round trip to the server). The text contains names, notes
//! and ids as hexadecimal digits. So these values need no escaping, and no setting of the server
//! changes how they are read. The exception is the name for `GET_LOCK`, which is readable if all
//! characters of the name are harmless.
//!
//! A write depends only on its row, the time and user variables, all of which the binary log
//! records. So it is safe to replicate in every format.

use std::time::Duration;

use lockset_api::Fence;
use mysql_async::Row;

use super::config::Config;
use super::hold_back::{self, HELD_BACK, HoldBack};
use super::session::{KEPT, REFUSES, Text, first_number};
use super::tables::Tables;
use crate::holder::{MOVED, UNMOVED};
use crate::request::{Request, RequestId};

/// Returns the statement that creates the table with one row for each lock. `name` is binary,
/// because text comparison would treat some different names as equal.
pub(super) fn create(Tables { leases, .. }: &Tables) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {leases} (\
         name VARBINARY(512) NOT NULL PRIMARY KEY, \
         fence BIGINT UNSIGNED NOT NULL, \
         request BINARY(16), \
         holder TEXT, \
         note TEXT, \
         granted DATETIME(6), \
         expires DATETIME(6)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4"
    )
}

/// An attempt to take a lock. The answer is a [`Taken`].
pub(super) struct Take {
    pub(super) request: Request,
    /// How long the attempt may wait for `GET_LOCK`.
    pub(super) time_left: Duration,
    pub(super) start: Start,
}

/// When a [`Take`] checks the lock's row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    AtOnce,
    /// For a waiter that has `GET_LOCK` while another request still holds the lease.
    AfterPause,
}

impl Take {
    /// Returns the statements. With `inserts`, they add the lock's row if it is missing.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(super) fn text(&self, config: &Config, inserts: bool) -> Text {
        let tables = &config.tables;
        let request = &self.request;
        let leases = &tables.leases;
        let lock = tables.user_lock(&request.names[0]);
        let name = name_of(request);
        let id = id_of(request);
        let holder = text(&hold_back::holder_with_ttl(request));
        let (holder, may_grant) = match config.hold_back {
            HoldBack::On => (holder, format!("{HELD_BACK} = 0")),
            // Without a TTL, an early grant does not make the row count as up to date.
            HoldBack::Off => {
                (format!("IF({HELD_BACK} = 0, {holder}, {})", text(&request.holder)), "1".into())
            }
        };
        let note_promotion = hold_back::note_promotion(tables);
        let held_back = hold_back::time_left(request.ttl);
        let add_marker = hold_back::add_marker(tables, "@lockset_mark IS NULL");
        let note = optional(request.note.as_deref());
        let expires = expiry_of(request);
        let seconds = whole_seconds(request.ttl);
        let kept = KEPT.as_secs();
        // Only the session that has `GET_LOCK` inserts a row. A sweep raises the high-water mark
        // before it removes a row, so a read that misses the row sees the raised mark.
        let insert = format!(
            "{add_marker}; \
             INSERT INTO {leases} (name, fence, request, holder, note, granted, expires) \
             SELECT {name}, GREATEST({MARK} + 1, {CLOCK}), {id}, {holder}, {note}, \
             UTC_TIMESTAMP(6), {expires} FROM DUAL \
             WHERE {GOT} = 1 AND NOT @lockset_has_row AND {may_grant}; \
             SET {TOOK} = {TOOK} + ROW_COUNT(); "
        );
        let insert = if inserts { &*insert } else { "" };
        // A lease that has survived makes the lock busy, not held back.
        let is_held_back = format!("NOT ({may_grant} OR @lockset_is_leased OR {TOOK})");
        // A request must not keep `GET_LOCK` unless it has taken the row, or waits for its holder.
        let turn = format!("{GOT} AND NOT ({is_held_back})");
        let stays = if self.time_left.is_zero() { TOOK } else { &turn };
        // MySQL assigns the columns from left to right. `FREE` depends on `request` and `expires`,
        // so the columns that use `FREE` are assigned before `request` and `expires`.
        let body = format!(
            "{note_promotion}; \
             SELECT COALESCE(MAX(name <> ''), 0), MAX(IF(name = '', fence, NULL)), \
             COALESCE(MAX(NOT {FREE}), 0), {held_back} \
             INTO @lockset_has_row, @lockset_mark, @lockset_is_leased, {HELD_BACK} \
             FROM {leases} WHERE name IN ('', {name}); \
             UPDATE {leases} SET fence = \
             IF({FREE}, GREATEST(IF(fence = 0, {MARK}, fence) + 1, {CLOCK}), fence), \
             holder = IF({FREE}, {holder}, holder), \
             granted = IF({FREE}, UTC_TIMESTAMP(6), granted), \
             request = {id}, note = {note}, expires = {expires} \
             WHERE name = {name} AND {GOT} = 1 AND IF({FREE}, {may_grant}, request = {id}); \
             SET {TOOK} = ROW_COUNT(); \
             {insert}\
             SET SESSION wait_timeout = IF({stays}, {seconds}, {kept}), \
             @lockset_left = IF({GOT} AND NOT ({stays}), RELEASE_LOCK({lock}), 0); \
             SELECT {turn}, request <=> {id} AND ({TOOK} OR NOT {GOT}), fence, {LEFT}, \
             IF({is_held_back}, {HELD_BACK}, NULL) \
             FROM (SELECT 1) AS always LEFT JOIN {leases} ON name = {name}"
        );
        Text { wait: Some(self.wait(tables, &lock)), ..Text::write(body) }
    }

    /// Returns the statements that wait for `lock`. Those that wait use no table. So they delay
    /// neither the holder's renewals nor `ALTER TABLE`.
    fn wait(&self, tables: &Tables, lock: &str) -> String {
        let mark = whole_mark(tables, &self.request);
        let seconds = whole_seconds(self.request.ttl);
        let exact = self.time_left.as_secs_f64().max(0.001);
        let waited = if self.time_left.is_zero() {
            "0".to_owned()
        } else {
            // MariaDB waits for fractions of a second, MySQL for whole ones. So a turn may come after
            // the deadline, when the client may have ended. Such a turn is passed on. `NOW` is the
            // start of the statement, and `SYSDATE` the present.
            let whole = whole_seconds(self.time_left);
            let micros = self.time_left.as_micros();
            format!(
                "IF(GET_LOCK({lock}, IF(VERSION() LIKE '%MariaDB%', {exact:.3}, {whole})), \
                 IF(SYSDATE(6) <= NOW(6) + INTERVAL {micros} MICROSECOND, 1, \
                 1 - RELEASE_LOCK({lock})), 0)"
            )
        };
        let turn = format!(
            "SET SESSION wait_timeout = {seconds}, {TOOK} = 0, {GOT} = /* {mark} */ \
             IF({REFUSES}, 0, \
             IF(IS_USED_LOCK({lock}) <=> CONNECTION_ID(), 1, IF(GET_LOCK({lock}, 0), 1, {waited})))"
        );
        if self.start == Start::AtOnce {
            return turn;
        }
        let leases = &tables.leases;
        let name = name_of(&self.request);
        let id = id_of(&self.request);
        format!(
            "SELECT COALESCE(MAX(LEAST({TURN_SECONDS}, {exact:.3}, {LEFT} / 1e6)), 0) \
             INTO @lockset_pause FROM {leases} WHERE name = {name} AND request <> {id}; \
             SELECT /* {mark} */ SLEEP(@lockset_pause); {turn}"
        )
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
    /// For how long the server holds back the lock, if it does.
    pub(super) held_back: Option<Duration>,
}

impl Taken {
    /// Whether it is this session's turn, but the lock has no row yet.
    pub(super) fn lacks_row(rows: &[Row]) -> bool {
        first_number(rows, 2).is_none() && Self::of(rows).turn
    }

    pub(super) fn of(rows: &[Row]) -> Self {
        let number = |column| first_number(rows, column);
        Self {
            turn: number(0) == Some(1),
            ours: number(1) == Some(1),
            fence: Fence::new(number(2).unwrap_or(0)),
            left: Duration::from_micros(number(3).unwrap_or(0)),
            held_back: number(4).map(Duration::from_micros),
        }
    }
}

/// Returns statements that renew the lease.
///
/// With `keeps_session`, a new session also takes `GET_LOCK` again if that lock is free, so that
/// later waiters queue for `GET_LOCK` and need not poll the row.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(super) fn renew(tables: &Tables, request: &Request, keeps_session: bool) -> Text {
    let leases = &tables.leases;
    let name = name_of(request);
    let id = id_of(request);
    let expires = expiry_of(request);
    let note_promotion = hold_back::note_promotion(tables);
    let update = format!(
        "{note_promotion}; UPDATE {leases} SET expires = {expires} \
         WHERE name = {name} AND request = {id} AND expires > UTC_TIMESTAMP(6)"
    );
    if !keeps_session {
        return Text::write(format!("{update}; SELECT ROW_COUNT()"));
    }
    let lock = tables.user_lock(&request.names[0]);
    let seconds = whole_seconds(request.ttl);
    Text::write(format!(
        "SET SESSION wait_timeout = {seconds}; {update}; SET {GOT} = ROW_COUNT(); \
         SELECT {GOT}, IF({GOT} = 0 OR IS_USED_LOCK({lock}) <=> CONNECTION_ID(), 0, \
         GET_LOCK({lock}, 0))"
    ))
}

/// Returns the statement that marks the holder's text of a lease from a ticket.
pub(super) fn mark_as_moved(tables: &Tables, request: &Request) -> Text {
    let leases = &tables.leases;
    let name = name_of(request);
    let id = id_of(request);
    Text::write(format!(
        "UPDATE {leases} SET holder = REPLACE(holder, '{UNMOVED}', '{MOVED}') \
         WHERE name = {name} AND request = {id}; SELECT ROW_COUNT()"
    ))
}

/// Returns statements that release the lease and then release `GET_LOCK`. Releasing `GET_LOCK` wakes
/// the next waiter.
pub(super) fn release(tables: &Tables, request: &Request) -> Text {
    let leases = &tables.leases;
    let name = name_of(request);
    let id = id_of(request);
    let lock = tables.user_lock(&request.names[0]);
    let kept = KEPT.as_secs();
    Text::write(format!(
        "UPDATE {leases} SET request = NULL, note = NULL \
         WHERE name = {name} AND request = {id}; \
         SET SESSION wait_timeout = {kept}, {GOT} = ROW_COUNT(); \
         SELECT {GOT}, RELEASE_LOCK({lock})"
    ))
}

/// The longest sleep between two checks of the row, for the waiter that has `GET_LOCK`.
const TURN_SECONDS: &str = "0.25";

/// The remaining time of a row's lease, in microseconds.
pub(super) const LEFT: &str = "GREATEST(0, TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), expires))";

/// Whether a row's lock is free, because the row has no lease or its lease has expired.
pub(super) const FREE: &str = "(request IS NULL OR expires <= UTC_TIMESTAMP(6))";

/// The server's time in microseconds.
pub(super) const CLOCK: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

/// The high-water mark that an attempt has read.
const MARK: &str = "COALESCE(@lockset_mark, 0)";

/// The user variable that passes a statement's result to the later statements.
const GOT: &str = "@lockset_got";

/// The user variable that is 1 if the latest attempt has written the lock's row, and 0 if not.
pub(super) const TOOK: &str = "@lockset_took";

/// Returns the text by which a waiter's statement is found in the server's process list.
pub(super) fn mark(id: RequestId) -> String {
    format!("lockset {id}")
}

/// Like [`mark`], but adds the lock's name, the holder and the note, which `inspect` reads.
fn whole_mark(tables: &Tables, request: &Request) -> String {
    let who = [request.holder.as_ref(), "\n", request.note.as_deref().unwrap_or_default()].concat();
    [mark(request.id), tables.word(&request.names[0]), digits(who.as_bytes())].join(" ")
}

fn name_of(request: &Request) -> String {
    hex(request.names[0].as_str().as_bytes())
}

fn id_of(request: &Request) -> String {
    format!("X'{}'", request.id)
}

fn expiry_of(request: &Request) -> String {
    format!("UTC_TIMESTAMP(6) + INTERVAL {} MICROSECOND", request.ttl.as_micros())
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
