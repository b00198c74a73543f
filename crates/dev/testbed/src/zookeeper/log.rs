//! Edits ZooKeeper's transaction log, to reach states that would take weeks of requests.
//!
//! The log has a header, and then a record for each transaction. Numbers are big-endian.
//!
//! | part of a record | bytes |
//! |---|---|
//! | the Adler-32 checksum of the data | 8 |
//! | the length of the data | 4 |
//! | the data | that length |
//! | an end mark | 1 |

use std::ops::Range;

const HEADER: usize = 16;
const CHECKSUM: usize = 8;
/// The size of a length, and of the number of a node.
const INT: usize = 4;
const END_MARK: usize = 1;

/// Changes the transaction that created the first child of `parent`, so that the next sequential
/// child gets `number`. Returns `None` if the log has no such transaction.
pub(super) fn set_next_number(log: &mut [u8], parent: &str, number: i32) -> Option<()> {
    let prefix = format!("{parent}/");
    let path = log.windows(prefix.len()).position(|part| part == prefix.as_bytes())?;
    // The operation that creates a node has its length in front. It begins with the length of the
    // path and the path, and ends with the parent's next number.
    let operation = sized_part(log, path - 2 * INT)?;
    log[operation.end - INT..operation.end].copy_from_slice(&number.to_be_bytes());
    update_checksum(log, path)
}

/// Updates the checksum of the record that has the byte at `changed`.
fn update_checksum(log: &mut [u8], changed: usize) -> Option<()> {
    let mut record = HEADER;
    loop {
        let data = sized_part(log, record + CHECKSUM)?;
        if data.contains(&changed) {
            let checksum = u64::from(adler2::adler32_slice(&log[data]));
            log[record..record + CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
            return Some(());
        }
        record = data.end + END_MARK;
    }
}

/// Returns the bytes whose length is at `at`, and which follow that length.
fn sized_part(log: &[u8], at: usize) -> Option<Range<usize>> {
    let length = u32::from_be_bytes(*log.get(at..)?.first_chunk()?);
    let start = at + INT;
    let end = start + usize::try_from(length).ok()?;
    (end <= log.len()).then_some(start..end)
}
