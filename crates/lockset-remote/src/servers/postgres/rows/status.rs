//! Lists the holders and waiters of locks, and revokes leases.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Fence, Name};
use tokio_postgres::SimpleQueryRow;

use super::connection::{Server, column};
use super::literal;
use crate::RequestId;
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::store::{Cursor, Listed, Page, Party, Status, StoreError, Withdrawn};

pub(super) async fn inspect(server: &Arc<Server>, name: &Name) -> Result<Status, StoreError> {
    let names = format!("SELECT {}::text AS name", literal(name.as_str()));
    Ok(read(server, &names).await?.pop().map(|lock| lock.status).unwrap_or_default())
}

/// The names are in the order of their bytes, so those with the prefix follow one another.
pub(super) async fn list(
    server: &Arc<Server>,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let from = match cursor.and_then(Cursor::get::<Name>) {
        Some(last) => format!("> {}", literal(last.as_str())),
        None => format!(">= {}", literal(prefix)),
    };
    let names = format!(
        "SELECT DISTINCT name FROM {}leases WHERE name {from} ORDER BY name LIMIT {}",
        server.tables,
        Page::SIZE,
    );
    let locks = read(server, &names).await?;
    let last = locks.get(Page::SIZE - 1).filter(|lock| lock.name.as_str().starts_with(prefix));
    let next = last.map(|lock| Cursor::new(lock.name.clone()));
    Ok(Page::new(locks, next))
}

pub(super) async fn revoke(
    server: &Arc<Server>,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    let tables = &server.tables;
    let release = format!(
        "SELECT {tables}lease_release(request, array_agg(name), NULL) FROM {tables}leases
        WHERE request = '{holder}' GROUP BY request HAVING bool_or(name = {} AND place = 0)",
        literal(name.as_str()),
    );
    let answer = server.ask(Need::Ordinary, Duration::MAX, || release.clone()).await?;
    withdrawn(!answer.rows.is_empty() && answer.is_true()?, answer.is_repeated)
}

/// Returns the status of each name that the query `names` returns.
async fn read(server: &Arc<Server>, names: &str) -> Result<Vec<Listed>, StoreError> {
    if server.lacks_table("leases").await? {
        return Ok(Vec::new());
    }
    let tables = &server.tables;
    // `OFFSET 0` makes the server look each name up, instead of reading the whole table.
    let parties = format!(
        "SELECT n.name, greatest(l.fence, (
                SELECT fence FROM {tables}lease_fences AS f
                WHERE bucket = hashtext(n.name) & 1023 AND f.name = n.name
            )), l.request, l.place, l.holder, l.note, l.weight,
            extract(epoch FROM clock_timestamp() - l.since),
            extract(epoch FROM l.expires - clock_timestamp())
        FROM ({names}) AS n LEFT JOIN LATERAL (
            SELECT * FROM {tables}leases WHERE name = n.name AND expires > clock_timestamp() OFFSET 0
        ) AS l ON true
        ORDER BY n.name, l.place, l.fence"
    );
    let answer = server.ask(Need::Ordinary, Duration::MAX, || parties.clone()).await?;
    let mut locks = Vec::<Listed>::new();
    for row in &answer.rows {
        let name: Name = required(row, 0)?;
        if locks.last().is_none_or(|lock| lock.name != name) {
            locks.push(Listed::new(name, Status::default()));
        }
        let status = &mut locks.last_mut().expect("there is a lock now").status;
        status.fence = status.fence.max(column(row, 1)?.map(Fence::new));
        let Some(id) = column(row, 2)? else { continue };
        let seconds = |index| {
            required(row, index).map(|it| Duration::try_from_secs_f64(it).unwrap_or_default())
        };
        let party = Party::new(id, required(row, 4)?, required(row, 6)?, seconds(7)?, seconds(8)?);
        let side = match required(row, 3)? {
            0_u64 => &mut status.holders,
            _ => &mut status.waiters,
        };
        side.push(party.with_note(column(row, 5)?));
    }
    Ok(locks)
}

fn required<T: core::str::FromStr>(row: &SimpleQueryRow, index: usize) -> Result<T, StoreError> {
    column(row, index)?.ok_or_else(|| StoreError::refused("its answer lacks a value"))
}
