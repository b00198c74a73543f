//! Checks for shared locks, which many readers or one writer can hold.

use std::time::{Duration, Instant};

use lockset_api::{Deadline, Lock, Optional, SharedLock};

use crate::lock::{SOON, ensure, free_soon};
use crate::{Check, Subject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! shared {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { shared [
            readers_share
            a_writer_is_alone
            a_reader_gives_up_at_its_deadline_and_not_before
            the_last_reader_lets_a_writer_in
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S>() -> [Check<S>; 4]
where
    S: Subject<Lock: SharedLock>,
{
    crate::shared!(__values, S)
}

/// Any number of readers can hold the lock together.
pub fn readers_share<S: Subject<Lock: SharedLock>>(subject: &S) -> Result<(), String> {
    let handles: Vec<_> = (0..4).map(|_| subject.open()).collect();
    let mut readers = Vec::new();
    for handle in &handles {
        let reader = handle.try_read().optional().map_err(|error| error.to_string())?;
        readers.push(reader.ok_or("a reader was blocked by readers")?);
    }
    Ok(())
}

/// While there is a writer, no reader is admitted. While there is a reader, no writer is admitted.
pub fn a_writer_is_alone<S: Subject<Lock: SharedLock>>(subject: &S) -> Result<(), String> {
    let (one, other) = (subject.open(), subject.open());
    let writer = one.lock().map_err(|error| error.to_string())?;
    let reader = other.try_read().optional().map_err(|error| error.to_string())?;
    ensure(reader.is_none(), "a reader was admitted beside a writer")?;
    drop(writer);
    let reader = one.read().map_err(|error| error.to_string())?;
    let writer = other.try_lock().optional().map_err(|error| error.to_string())?;
    ensure(writer.is_none(), "a writer was admitted beside a reader")?;
    drop(reader);
    Ok(())
}

/// A reader gives up at its deadline, and not earlier.
pub fn a_reader_gives_up_at_its_deadline_and_not_before<S: Subject<Lock: SharedLock>>(
    subject: &S,
) -> Result<(), String> {
    let (one, other) = (subject.open(), subject.open());
    let writer = one.lock().map_err(|error| error.to_string())?;
    let deadline = Instant::now() + Duration::from_millis(30);
    let reader =
        other.read_until(Deadline::at(deadline)).optional().map_err(|error| error.to_string())?;
    ensure(reader.is_none(), "a reader was admitted beside a writer")?;
    ensure(Instant::now() >= deadline, "a reader gave up before its deadline")?;
    drop(writer);
    let reader =
        other.read_until(Deadline::after(SOON)).optional().map_err(|error| error.to_string())?;
    ensure(reader.is_some(), "no reader was admitted after the writer's release")
}

/// A writer is admitted after the last reader has released the lock, and not before.
pub fn the_last_reader_lets_a_writer_in<S: Subject<Lock: SharedLock>>(
    subject: &S,
) -> Result<(), String> {
    let (one, other, third) = (subject.open(), subject.open(), subject.open());
    let first = one.read().map_err(|error| error.to_string())?;
    // Without a deadline, `Checked` would report this second read of one thread.
    let last =
        other.read_until(Deadline::after(SOON)).optional().map_err(|error| error.to_string())?;
    let last = last.ok_or("a reader was blocked by a reader")?;
    drop(first);
    let writer = third.try_lock().optional().map_err(|error| error.to_string())?;
    ensure(writer.is_none(), "a writer was admitted while one of two readers was left")?;
    drop(last);
    free_soon(&third)
}
