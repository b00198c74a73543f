//! Lists who holds a lock and who waits for it.

use std::slice;
use std::time::Duration;

use lockset_api::{Fence, Name};

use super::run;
use crate::request::{Mode, RequestId};
use crate::servers::redis::Redis;
use crate::servers::redis::protocol::call::Call;
use crate::store::{Party, Status, StoreError};

pub(crate) async fn inspect(redis: &Redis, name: &Name) -> Result<Status, StoreError> {
    let names = slice::from_ref(name);
    let call = |_: &_| Call::new(&redis.protocol, &redis.protocol.scripts.inspect, names);
    let answer = run(redis, names, call);
    parse(answer.await?.value)
}

/// The answer of `status.lua`: the server's time in milliseconds, the fence, a list of the
/// holders, and a list of the waiters. Each entry of a list has an id and a record.
pub(crate) type Answer = (u64, String, Vec<(String, String)>, Vec<(String, String)>);

pub(crate) fn parse((now, fence, holders, waiters): Answer) -> Result<Status, StoreError> {
    let parties = |records: Vec<(String, String)>| -> Result<Vec<Party>, StoreError> {
        let mut parties = Vec::with_capacity(records.len());
        for (id, record) in records {
            let party = if id.is_empty() { foreign(&record) } else { party(now, &id, &record) };
            parties.push(party.ok_or_else(|| {
                StoreError::refused(format!("the record {record:?} was not written by Lockset"))
            })?);
        }
        // Expired records stay on the server until a later call removes them.
        parties.retain(|party| !party.remaining.is_zero());
        Ok(parties)
    };
    let fence = fence.parse().ok().map(Fence::new);
    let mut status = Status { fence, ..Status::default() };
    status.holders = parties(holders)?;
    status.waiters = parties(waiters)?;
    Ok(status)
}

/// Describes another program that holds a plain key. `left` is the key's `PTTL`, which is -1 if the
/// key never expires.
fn foreign(left: &str) -> Option<Party> {
    let left = u64::try_from(left.parse::<i64>().ok()?);
    let left = left.map_or(Duration::MAX, |millis| Duration::from_millis(millis.max(1)));
    let holder = "another program".to_owned();
    Some(Party::new(RequestId::FOREIGN, holder, Mode::Exclusive.weight(), Duration::ZERO, left))
}

/// Parses a record: `ENDS WEIGHT SINCE FENCE HOLDER`, a line break, and the note. ENDS and SINCE
/// are times on the server's clock, in milliseconds. FENCE may be followed by `@CLIENT` and `/TTL`.
fn party(now: u64, id: &str, record: &str) -> Option<Party> {
    let mut words = record.splitn(5, ' ');
    let ends: u64 = words.next()?.parse().ok()?;
    let weight = words.next()?.parse().ok()?;
    let since = words.next()?.parse().ok()?;
    let _fence = words.next()?;
    let (holder, note) = words.next()?.split_once('\n')?;
    let past = Duration::from_millis(now.saturating_sub(since));
    let left = Duration::from_millis(ends.saturating_sub(now));
    let note = (!note.is_empty()).then(|| note.to_owned());
    let party = Party::new(id.parse().ok()?, holder.to_owned(), weight, past, left);
    Some(party.with_note(note))
}
