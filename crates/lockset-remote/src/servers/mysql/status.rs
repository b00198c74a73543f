//! Reads a lock's holder from the lock's row, and reads the lock's waiters from the server's
//! process list. Also revokes leases.

use std::time::Duration;

use lockset_api::{Fence, Name};
use mysql_async::Row;
use tokio::time::sleep;

use super::Mysql;
use super::connection::Answer;
use super::session::{SESSION, Text, first_number, number, text};
use super::sql::{FREE, LEFT, digits, hex, user_lock};
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::store::{Party, Status, StoreError, Withdrawn};
use crate::{Mode, RequestId};

pub(super) async fn inspect(store: &Mysql, name: &Name) -> Result<Status, StoreError> {
    let row = read(store, row_sql(name)).await?;
    let waiting = read(store, waiters_sql(name)).await?;
    let mut waiters: Vec<Party> = waiting.iter().filter_map(waiter).collect();
    waiters.sort_by_key(|waiter| core::cmp::Reverse(waiter.since));
    waiters.extend(store.lines.waiters(name));
    let row = row.first();
    // A fence of 0 belongs to a lock that was never granted.
    let fence = row.and_then(|row| number(row, 0)).filter(|fence| *fence > 0).map(Fence::new);
    Ok(Status { fence, holders: row.and_then(holder).into_iter().collect(), waiters })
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
    let lock = user_lock(&store.server.database, name);
    let name = hex(name.as_str().as_bytes());
    let text = Text::write(format!(
        "SET {SESSION} = IS_USED_LOCK({lock}); \
         UPDATE lockset_lease SET request = NULL, holder = NULL, note = NULL \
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
    store.server.ask(Need::Ordinary, &Text::read(statements), Duration::MAX).await
}

fn row_sql(name: &Name) -> String {
    let name = hex(name.as_str().as_bytes());
    format!(
        "SELECT fence, HEX(IF({FREE}, NULL, request)), holder, note, \
         GREATEST(0, TIMESTAMPDIFF(MICROSECOND, granted, UTC_TIMESTAMP(6))), {LEFT} \
         FROM lockset_lease WHERE name = {name}"
    )
}

/// Lists the statements that wait for the lock in `GET_LOCK`. The statements of other database
/// users are included only if the connected user may see those statements.
fn waiters_sql(name: &Name) -> String {
    let name = digits(name.as_str().as_bytes());
    format!(
        "SELECT * FROM information_schema.processlist \
         WHERE state = 'User lock' AND INSTR(info, ' {name} ') > 0"
    )
}

fn holder(row: &Row) -> Option<Party> {
    let id = text(row, 1)?.to_lowercase().parse().ok()?;
    let [since, left] =
        [4, 5].map(|column| Duration::from_micros(number(row, column).unwrap_or(0)));
    let holder = text(row, 2).unwrap_or_default();
    Some(Party::new(id, holder, Mode::Exclusive.weight(), since, left).with_note(text(row, 3)))
}

/// Parses the comment in a waiter's statement: `/* lockset ID NAME WHO */`. NAME and WHO are texts
/// in hexadecimal. WHO consists of the holder, a line break and the note.
fn waiter(row: &Row) -> Option<Party> {
    let statement: String = row.get_opt::<Option<String>, _>("INFO")?.ok()??;
    let mut words = statement.split_once("/* lockset ")?.1.split(' ');
    let id: RequestId = words.next()?.parse().ok()?;
    let who = String::from_utf8_lossy(&bytes(words.nth(1)?)?).into_owned();
    let (holder, note) = who.split_once('\n')?;
    let note = (!note.is_empty()).then(|| note.to_owned());
    let since = waited(row);
    // The remaining time of a wait is not known.
    let party = Party::new(id, holder.into(), Mode::Exclusive.weight(), since, Duration::ZERO);
    Some(party.with_note(note))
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
