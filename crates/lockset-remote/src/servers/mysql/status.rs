//! Reads the holders of locks from their rows, and reads their waiters from the server's process
//! list. Also revokes leases.

use std::collections::HashMap;
use std::time::Duration;

use lockset_api::{Fence, Name};
use mysql_async::Row;
use tokio::time::sleep;

use super::Mysql;
use super::connection::Answer;
use super::hold_back;
use super::session::{SESSION, Text, first_number, number, text};
use super::sql::{FREE, LEFT, hex};
use super::tables::Tables;
use crate::request::{Mode, RequestId};
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::store::{Cursor, Listed, Page, Party, Status, StoreError, Withdrawn};

pub(super) async fn inspect(store: &Mysql, name: &Name) -> Result<Status, StoreError> {
    let tables = store.server.tables();
    let is_named = format!("name = {}", hex(name.as_str().as_bytes()));
    let row = read(store, rows_sql(tables, &is_named)).await?;
    let is_for_lock = format!("INSTR(info, ' {} ') > 0", tables.word(name));
    let mut waiters = waiters(store, &is_for_lock).await?;
    Ok(status(store, name, row.first(), &mut waiters))
}

/// Reads a page of rows by the primary key, and then all waiters. The cursor is the first name of
/// the next page. The rows of free locks count too, so that each page costs the same.
pub(super) async fn list(
    store: &Mysql,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let prefix = prefix.as_bytes();
    let from = hex(cursor.and_then(Cursor::get::<Vec<u8>>).map_or(prefix, Vec::as_slice));
    // UTF-8 never has this byte.
    let end = hex(&[prefix, &[0xff]].concat());
    let page = format!("name >= {from} AND name < {end} ORDER BY name LIMIT {}", Page::SIZE + 1);
    let mut rows = read(store, rows_sql(store.server.tables(), &page)).await?;
    let name_of = |row: &Row| row.get_opt::<Vec<u8>, _>("name")?.ok();
    let next = rows.get(Page::SIZE).and_then(name_of);
    rows.truncate(Page::SIZE);
    let mut waiters = waiters(store, "INSTR(info, 'lockset ') > 0").await?;
    let locks = rows.iter().filter_map(|row| {
        // The row of the high-water mark has no valid name.
        let name = Name::new(str::from_utf8(&name_of(row)?).ok()?).ok()?;
        let status = status(store, &name, Some(row), &mut waiters);
        Some(Listed::new(name, status))
    });
    Ok(Page::new(locks.collect(), next.map(Cursor::new)))
}

/// Removes the holder from the lock's row, and ends the session that holds the server's named lock
/// (`GET_LOCK`). Waits for about two seconds at most until that session has released the lock.
///
/// If the holder's session has ended already, the first waiter holds the named lock, so this
/// function ends that waiter's session instead. That is safe: the waiter connects again, and the
/// end of a session does not end a lease.
pub(super) async fn revoke(
    store: &Mysql,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let leases = &store.server.tables().leases;
    let lock = store.server.tables().user_lock(name);
    let name = hex(name.as_str().as_bytes());
    let text = Text::write(format!(
        "SET {SESSION} = IS_USED_LOCK({lock}); \
         UPDATE {leases} SET request = NULL, note = NULL \
         WHERE name = {name} AND request = X'{holder}'; \
         SELECT ROW_COUNT(), {SESSION}"
    ));
    let Answer { session, rows, repeated } =
        store.server.exchange(None, Need::Ordinary, &text, Duration::MAX).await?;
    store.server.pool.keep(session);
    if first_number(&rows, 0) != Some(1) {
        return withdrawn(false, repeated);
    }
    let Some(session) = first_number(&rows, 1) else { return Ok(Withdrawn::Freed) };
    // After a restart or a failover, another client may have the session's number.
    let kill = format!(
        "SET {SESSION} = IF(IS_USED_LOCK({lock}) = {session}, {session}, 0); KILL {SESSION}"
    );
    let killed = read(store, kill).await;
    // `KILL` only marks the session, which releases the named lock a moment later.
    for _ in 0..CHECKS {
        let rows = read(store, format!("SELECT IS_USED_LOCK({lock})")).await?;
        if first_number(&rows, 0) != Some(session) {
            // Even if `KILL` has failed: the session may have ended before it.
            break;
        }
        if let Err(error) = killed {
            return Err(error);
        }
        sleep(PAUSE).await;
    }
    Ok(Withdrawn::Freed)
}

/// How often [`revoke`] checks whether a killed session has ended, and how long it pauses between
/// two checks.
const CHECKS: u32 = 200;
const PAUSE: Duration = Duration::from_millis(10);

async fn read(store: &Mysql, statements: String) -> Result<Vec<Row>, StoreError> {
    store.server.ask(Need::Ordinary, &Text::look(statements), Duration::MAX).await
}

/// Returns the query for the rows that meet `condition`.
fn rows_sql(Tables { leases, .. }: &Tables, condition: &str) -> String {
    format!(
        "SELECT fence, HEX(IF({FREE}, NULL, request)), holder, note, \
         GREATEST(0, TIMESTAMPDIFF(MICROSECOND, granted, UTC_TIMESTAMP(6))), {LEFT}, name \
         FROM {leases} WHERE {condition}"
    )
}

/// The waiters on the server, by the [word](Tables::word) for their lock.
type Waiters = HashMap<String, Vec<Party>>;

/// Reads the statements that wait in `GET_LOCK` and meet `condition`. The statements of other
/// database users are included only if the connected user may see those statements.
async fn waiters(store: &Mysql, condition: &str) -> Result<Waiters, StoreError> {
    let query = format!(
        "SELECT * FROM information_schema.processlist \
         WHERE state = 'User lock' AND db = DATABASE() AND {condition}"
    );
    let mut waiters = Waiters::new();
    for (word, waiter) in read(store, query).await?.iter().filter_map(waiter) {
        waiters.entry(word).or_default().push(waiter);
    }
    Ok(waiters)
}

/// Returns the status of the lock that has this row. Takes its waiters out of `all`.
fn status(store: &Mysql, name: &Name, row: Option<&Row>, all: &mut Waiters) -> Status {
    let mut waiters = all.remove(&store.server.tables().word(name)).unwrap_or_default();
    waiters.sort_by_key(|waiter| core::cmp::Reverse(waiter.since));
    waiters.extend(store.lines.waiters(name));
    // A fence of 0 belongs to a lock that was never granted.
    let fence = row.and_then(|row| number(row, 0)).filter(|fence| *fence > 0).map(Fence::new);
    Status { fence, holders: row.and_then(holder).into_iter().collect(), waiters }
}

fn holder(row: &Row) -> Option<Party> {
    let id = text(row, 1)?.to_lowercase().parse().ok()?;
    let [since, left] =
        [4, 5].map(|column| Duration::from_micros(number(row, column).unwrap_or(0)));
    let holder = text(row, 2).unwrap_or_default();
    let mut party = Party::new(id, holder, Mode::Exclusive.weight(), since, left);
    hold_back::remove_ttl(&mut party.details);
    Some(party.with_note(text(row, 3)))
}

/// Parses the comment in a waiter's statement: `/* lockset ID WORD WHO */`. Returns WORD, which
/// names the lock, and the waiter. WHO is the holder, a line break and the note, in hexadecimal.
fn waiter(row: &Row) -> Option<(String, Party)> {
    let statement: String = row.get_opt::<Option<String>, _>("INFO")?.ok()??;
    let mut words = statement.split_once("/* lockset ")?.1.split(' ');
    let id: RequestId = words.next()?.parse().ok()?;
    let word = words.next()?.to_owned();
    let who = String::from_utf8_lossy(&bytes(words.next()?)?).into_owned();
    let (holder, note) = who.split_once('\n')?;
    let note = (!note.is_empty()).then(|| note.to_owned());
    let since = waited(row);
    // The remaining time of a wait is not known.
    let party = Party::new(id, holder.into(), Mode::Exclusive.weight(), since, Duration::ZERO);
    Some((word, party.with_note(note)))
}

/// Returns how long a session has waited. MariaDB reports milliseconds, and MySQL reports seconds.
fn waited(row: &Row) -> Duration {
    let exact = row.get_opt::<Option<f64>, _>("TIME_MS").and_then(|time| time.ok().flatten());
    let seconds = || row.get_opt::<Option<f64>, _>("TIME").and_then(|time| time.ok().flatten());
    let seconds = exact.map(|millis| millis / 1e3).or_else(seconds).unwrap_or(0.0);
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

fn bytes(digits: &str) -> Option<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    digits.as_bytes().chunks(2).map(byte).collect()
}
