//! The table of `ReadMostlyLock`'s readers on a real machine: where it is, and which thread has
//! which row. `model_readers.rs` has the same items for a model checker.
//!
//! A thread takes the first free row at its first read, and frees it when it ends. If no row is
//! free, the thread borrows the row of another thread, and tries again at each read. The lock is
//! correct with any choice of rows: threads that share one only slow each other down.

use core::cell::Cell;
use core::ptr;
pub(crate) use core::sync::atomic::AtomicUsize;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use core::sync::atomic::{AtomicPtr, AtomicU32};
use std::alloc::{GlobalAlloc, Layout, System};

use crate::read_mostly::Table;

/// Each row adds a bit to each lock. With this many, a lock has the size of a cache line.
pub(crate) const ROWS: usize = 128;
/// A thread that holds two locks of the same column reads the second one like an `RwLock`.
pub(crate) const COLUMNS: usize = 16;

/// Returns the table of this copy of the crate, or `None` if there is no memory for it.
///
/// The table is not a static, because it has to outlive a plug-in that is unloaded. Its memory does
/// not come from the global allocator, because that allocator may be the reader.
pub(crate) fn own_table() -> Option<&'static Table> {
    static TABLE: AtomicPtr<Table> = AtomicPtr::new(ptr::null_mut());

    // Acquire and Release, here and below: a thread that sees the pointer also sees the zeros.
    if TABLE.load(Acquire).is_null() {
        let layout = Layout::new::<Table>();
        // SAFETY: the size is not 0.
        let new = unsafe { System.alloc_zeroed(layout) };
        // AcqRel and Acquire: as above.
        let is_first = TABLE.compare_exchange(ptr::null_mut(), new.cast(), AcqRel, Acquire).is_ok();
        if !is_first && !new.is_null() {
            // SAFETY: the memory has this layout, and no other thread has seen it.
            unsafe { System.dealloc(new, layout) };
        }
    }
    // SAFETY: zeros are a table with empty slots, and this table is never freed. Acquire: as above.
    unsafe { TABLE.load(Acquire).as_ref() }
}

/// Returns the calling thread's row, which is below [`ROWS`].
#[inline]
pub(crate) fn own_row() -> usize {
    match ROW.get() {
        Row::Owned(row) => usize::from(row) % ROWS,
        _ => find_row() % ROWS,
    }
}

#[derive(Clone, Copy)]
enum Row {
    Unknown,
    Owned(u8),
    /// No row was free.
    Borrowed(u8),
    /// The thread has freed this row. Its last destructors may still read.
    Freed(u8),
}

// Only `END` has a destructor, so `ROW` works until the thread's last instruction.
thread_local! {
    static ROW: Cell<Row> = const { Cell::new(Row::Unknown) };
    static END: End = const { End };
}

static OWNERS: Owners = Owners::new();

#[cold]
fn find_row() -> usize {
    static NEXT_TO_BORROW: AtomicUsize = AtomicUsize::new(0);

    let before = ROW.get();
    if let Row::Freed(row) = before {
        return row.into();
    }
    if let Some(row) = OWNERS.take() {
        // The row is set first: registering the destructor may call `malloc`, which may read.
        ROW.set(Row::Owned(row));
        if END.try_with(|_| ()).is_err() {
            free_row();
        }
        return row.into();
    }
    if let Row::Borrowed(row) = before {
        return row.into();
    }
    // Relaxed: the number only selects a row.
    let row = NEXT_TO_BORROW.fetch_add(1, Relaxed) % ROWS;
    ROW.set(Row::Borrowed(row as u8));
    row
}

fn free_row() {
    if let Row::Owned(row) = ROW.get() {
        ROW.set(Row::Freed(row));
        OWNERS.free(row);
    }
}

/// Frees the thread's row when the thread ends.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        free_row();
    }
}

/// A bit for each row that a thread owns.
struct Owners([AtomicU32; ROWS / 32]);

impl Owners {
    const fn new() -> Self {
        Self([const { AtomicU32::new(0) }; _])
    }

    /// Takes the first free row. The rows in use stay few, and a writer has few to check.
    fn take(&self) -> Option<u8> {
        self.0.iter().zip((0..).step_by(32)).find_map(|(word, first_row): (_, u8)| {
            let take_first = |bits: u32| Some(bits | bits.checked_add(1)?);
            // Relaxed, both: a row publishes no data.
            let before = word.try_update(Relaxed, Relaxed, take_first).ok()?;
            Some(first_row + before.trailing_ones() as u8)
        })
    }

    fn free(&self, row: u8) {
        // Relaxed: as in `take`.
        self.0[usize::from(row / 32)].fetch_and(!(1 << (row % 32)), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::mpsc;
    use std::thread::{self, JoinHandle};

    use super::*;

    /// A thread that says which row it has, whenever it is asked.
    struct Reader {
        questions: mpsc::Sender<()>,
        answers: mpsc::Receiver<usize>,
        thread: JoinHandle<()>,
    }

    impl Reader {
        fn start() -> Self {
            let (questions, asked) = mpsc::channel();
            let (answer, answers) = mpsc::channel();
            let work = move || asked.iter().for_each(|()| answer.send(own_row()).unwrap());
            let reader = Self { questions, answers, thread: thread::spawn(work) };
            reader.row();
            reader
        }

        fn row(&self) -> usize {
            self.questions.send(()).unwrap();
            self.answers.recv().unwrap()
        }

        fn end(self) {
            drop(self.questions);
            self.thread.join().unwrap();
        }
    }

    fn count_rows(readers: &[Reader]) -> usize {
        readers.iter().map(Reader::row).collect::<BTreeSet<_>>().len()
    }

    /// This is one test, because all tests of a process share the rows.
    #[test]
    fn no_threads_share_a_row_while_another_is_free() {
        let first = Reader::start();
        for _ in 0..2 * ROWS {
            let passing = Reader::start();
            assert_ne!(passing.row(), first.row());
            passing.end();
        }

        let mut readers = vec![first];
        readers.extend((1..ROWS).map(|_| Reader::start()));
        assert_eq!(count_rows(&readers), ROWS);

        let borrowers: Vec<_> = (0..10).map(|_| Reader::start()).collect();
        assert_eq!(count_rows(&borrowers), 10);
        readers.split_off(ROWS - 10).into_iter().for_each(Reader::end);
        readers.extend(borrowers);
        assert_eq!(count_rows(&readers), ROWS);
        readers.into_iter().for_each(Reader::end);
    }
}
