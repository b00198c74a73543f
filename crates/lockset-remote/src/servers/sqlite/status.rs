//! Reads the holders and waiters of locks from the database's tables.

use lockset_api::{Fence, Name};
use rusqlite::{Row, params};

use super::acquire::Ledger;
use super::clock;
use crate::store::{Cursor, Listed, Page, Party, Status};

impl Ledger<'_> {
    /// Returns the status of a lock. Leaves out holders whose processes have ended, because their
    /// leases have ended as well. A waiter whose process has ended is still listed, because it
    /// keeps its place until it is first in the queue.
    pub(super) fn status(&mut self, name: &str) -> rusqlite::Result<Status> {
        let fence = self.known_fence(name)?.map(|fence| Fence::new(fence.cast_unsigned()));
        let mut status = Status { fence, ..Status::default() };
        status.holders = self.parties(
            name,
            "SELECT request, holder, note, weight, since, ends, process FROM lockset_lease
             WHERE name = ?1 AND ends > ?2 ORDER BY fence",
        )?;
        status.waiters = self.parties(
            name,
            "SELECT request, holder, note, weight, since, ends, NULL FROM lockset_waiter
             WHERE name = ?1 AND ends > ?2 ORDER BY place",
        )?;
        Ok(status)
    }

    /// Returns a page of the held locks whose names begin with `prefix`, from the name `from` on.
    /// The cursor is the first name of the next page.
    pub(super) fn page(&mut self, prefix: &str, from: &str) -> rusqlite::Result<Page> {
        let mut names = Vec::new();
        {
            let mut query = self.transaction.prepare_cached(
                "SELECT DISTINCT name FROM lockset_lease WHERE name >= ?1 ORDER BY name",
            )?;
            // SQLite reads the primary key only as far as rows are requested.
            for name in query.query_map([from], |row| row.get(0))?.take(Page::SIZE + 1) {
                let name: String = name?;
                if !name.starts_with(prefix) {
                    break;
                }
                names.push(name);
            }
        }
        let next = if names.len() > Page::SIZE { names.pop() } else { None };
        let mut locks = Vec::with_capacity(names.len());
        for name in names.iter().filter_map(|name| Name::new(name).ok()) {
            let status = self.status(name.as_str())?;
            locks.push(Listed::new(name, status));
        }
        Ok(Page::new(locks, next.map(Cursor::new)))
    }

    fn parties(&mut self, name: &str, query: &str) -> rusqlite::Result<Vec<Party>> {
        let mut query = self.transaction.prepare_cached(query)?;
        let mut rows = query.query(params![name, self.now])?;
        let mut parties = Vec::new();
        while let Some(row) = rows.next()? {
            let process: Option<String> = row.get(6)?;
            if process.is_none_or(|process| self.signals.may_live(&process)) {
                parties.push(self.party(row)?);
            }
        }
        Ok(parties)
    }

    fn party(&self, row: &Row<'_>) -> rusqlite::Result<Party> {
        let id: String = row.get(0)?;
        let id = id.parse().map_err(|error: lockset_api::Error| {
            let text = rusqlite::types::Type::Text;
            rusqlite::Error::FromSqlConversionFailure(0, text, error.into())
        })?;
        let (since, ends): (i64, i64) = (row.get(4)?, row.get(5)?);
        let past = clock::duration(self.now - since);
        let left = clock::duration(ends - self.now);
        Ok(Party::new(id, row.get(1)?, row.get(3)?, past, left).with_note(row.get(2)?))
    }
}
