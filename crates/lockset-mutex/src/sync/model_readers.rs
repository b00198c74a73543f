//! Replaces `readers.rs` under a model checker.
//!
//! A model creates its tables itself, and gives each thread a row. A user's model does not, so its
//! `ReadMostlyLock`s have no members, and work like an `RwLock`.

use core::cell::Cell;
use core::ptr;
use std::sync::Mutex;

pub(crate) use lockset_sync::AtomicUsize;

use super::checker;
use crate::read_mostly::Table;

pub(crate) const ROWS: usize = 2;
/// All locks of a model share the slots of a row.
pub(crate) const COLUMNS: usize = 1;

/// The table of one copy of this crate. It exists until the run of the model ends.
#[derive(Clone, Copy, Debug)]
pub struct ReaderTable(&'static Table);

impl ReaderTable {
    /// Creates a table with two rows.
    pub fn create() -> Self {
        let table = Box::<Table>::default();
        // Printing uses every atomic before it is shared, as `explore` requires.
        let _ = format!("{table:?}");
        let mut all = TABLES.lock().unwrap();
        all.push(table);
        // SAFETY: the box stays in the list until the run has ended, and no lock outlives its run.
        Self(unsafe { &*ptr::from_ref::<Table>(&all[all.len() - 1]) })
    }

    /// Lets the calling thread read with this table, and in this row.
    pub fn take_row(self, row: usize) {
        PLACE.with(|place| place.set(Some((self.0, row % ROWS))));
    }
}

pub(crate) fn own_table() -> Option<&'static Table> {
    place().map(|(table, _)| table)
}

pub(crate) fn own_row() -> usize {
    place().map_or(0, |(_, row)| row)
}

fn place() -> Option<(&'static Table, usize)> {
    // A thread that is ending may have no thread-locals any more.
    PLACE.try_with(Cell::get).ok()?
}

checker::thread_local! {
    static PLACE: Cell<Option<(&'static Table, usize)>> = Cell::new(None);
}

checker::lazy_static! {
    static ref TABLES: Mutex<Vec<Box<Table>>> = Mutex::new(Vec::new());
}
