//! Checks for resources that use fences to refuse late writes. A fence is a number that each holder
//! of a lock gets. Each holder's fence is greater than the fences of all earlier holders.

use core::fmt;
use std::error::Error as _;
use std::sync::Barrier;
use std::thread;

use lockset_api::{Error, ErrorKind, Fence, Fenced, StaleFence};

use crate::lock::{ensure, join};
use crate::{Check, FencedSubject};

/// The checks of this group.
#[doc(hidden)]
#[macro_export]
macro_rules! fenced {
    ($with:ident, $($args:tt)*) => {
        $crate::$with! { fenced [
            a_stale_write_is_refused_and_changes_nothing
            a_holder_may_write_again
            a_read_stores_its_fence
            a_read_of_an_empty_resource_stores_its_fence
            fences_are_compared_as_whole_numbers
            writes_by_chance_end_as_they_would_in_memory
            of_writes_at_once_the_newest_stays
        ] $($args)* }
    };
}

/// The checks of this group, as values.
#[must_use]
pub fn checks<S: FencedSubject>() -> [Check<S>; 7] {
    crate::fenced!(__values, S)
}

/// A write whose fence is lower than the newest accepted fence is refused with a [`StaleFence`],
/// and changes nothing.
pub fn a_stale_write_is_refused_and_changes_nothing<S: FencedSubject>(
    subject: &S,
) -> Result<(), String> {
    accepted(subject, 7, 70)?;
    for stale in [6, 1, 0] {
        refused(subject, stale, 7)?;
    }
    // A refusal must not change the newest fence.
    accepted(subject, 7, 71)?;
    accepted(subject, 8, 80)?;
    refused(subject, 7, 8)
}

/// A holder may write several times with the same fence.
pub fn a_holder_may_write_again<S: FencedSubject>(subject: &S) -> Result<(), String> {
    for value in [1, 2, 2, 3] {
        accepted(subject, 5, value)?;
    }
    Ok(())
}

/// After a holder has read, the reads and writes of earlier holders are refused. Otherwise an
/// earlier holder could write between that read and the next write, and its change would be lost.
pub fn a_read_stores_its_fence<S: FencedSubject>(subject: &S) -> Result<(), String> {
    accepted(subject, 5, 50)?;
    same("the value that a holder reads", Some(50), read(subject, 7)?)?;
    refused(subject, 5, 7)?;
    match subject.read(Fence::new(6)) {
        Ok(_) => return Err("a read with fence 6 was accepted after 7".into()),
        Err(error) => is_refusal(&error, StaleFence::new(Fence::new(6), Fence::new(7)))?,
    }
    refused(subject, 6, 7)?;
    accepted(subject, 7, 70)?;
    same("the value that a holder reads again", Some(70), read(subject, 7)?)
}

/// A read stores its fence even if no holder has written yet, and leaves the resource empty.
pub fn a_read_of_an_empty_resource_stores_its_fence<S: FencedSubject>(
    subject: &S,
) -> Result<(), String> {
    let empty = read(subject, 7)?;
    match subject.write(Fence::new(6), 60) {
        Ok(()) => return Err("fence 6 was accepted after a read with 7".into()),
        Err(error) => is_refusal(&error, StaleFence::new(Fence::new(6), Fence::new(7)))?,
    }
    same("the value before the first write", empty, read(subject, 8)?)?;
    accepted(subject, 8, 80)
}

/// Fences are compared as integers. Comparing them as text would be wrong, because "9" would be
/// greater than "10". Comparing them as floating-point numbers would also be wrong, because those
/// are exact only up to 53 bits.
pub fn fences_are_compared_as_whole_numbers<S: FencedSubject>(subject: &S) -> Result<(), String> {
    const EXACT: u64 = 1 << 53;
    let most = S::MOST;
    let rising = [0, 1, 9, 10, 99, 100, EXACT - 1, EXACT, EXACT + 1, EXACT + 2, most - 1, most];
    for (value, pair) in (0..).zip(rising.windows(2)) {
        accepted(subject, pair[0], value)?;
        accepted(subject, pair[1], value + 100)?;
        refused(subject, pair[0], pair[1])?;
    }
    Ok(())
}

/// For random writes, the resource behaves like [`Fenced`], a correct resource in memory. Both give
/// the same answers, and end up with the same value.
pub fn writes_by_chance_end_as_they_would_in_memory<S: FencedSubject>(
    subject: &S,
) -> Result<(), String> {
    let model = Fenced::new(0);
    let mut random = fastrand::Rng::with_seed(1);
    accepted(subject, 0, 0)?;
    for round in 1..=S::ROUNDS as u64 {
        // The fences rise slowly, and each is chosen at random near the newest accepted fence. So a
        // write's fence may be lower than that fence, equal to it, or higher.
        let fence = Fence::new((round / 4 + random.u64(..8)).min(S::MOST));
        let wanted = model.write(fence, |kept| *kept = round);
        match (wanted, subject.write(fence, round)) {
            (Ok(()), Ok(())) => {}
            (Err(stale), Err(error)) => is_refusal(&error, stale)?,
            (wanted, seen) => {
                return Err(format!("write {round} with fence {fence}: {seen:?}, not {wanted:?}"));
            }
        }
        same("the value", model.read_unfenced(|kept| *kept), subject.read_unfenced())?;
    }
    Ok(())
}

/// After concurrent writes, the resource has the value that was written with the highest fence.
pub fn of_writes_at_once_the_newest_stays<S: FencedSubject>(subject: &S) -> Result<(), String> {
    const WRITERS: u64 = 4;
    for round in 0..(S::ROUNDS as u64 / 10).max(1) {
        let together = Barrier::new(WRITERS as usize);
        let newest = (round + 1) * WRITERS;
        let outcomes: Result<Vec<_>, _> = thread::scope(|scope| {
            let writers: Vec<_> = (0..WRITERS)
                .map(|before| {
                    let (together, fence) = (&together, Fence::new(newest - before));
                    scope.spawn(move || {
                        together.wait();
                        Ok((fence, subject.write(fence, fence.value())))
                    })
                })
                .collect();
            writers.into_iter().map(join).collect::<Result<_, _>>()
        });
        same("the value, which is its writer's fence", newest, subject.read_unfenced())?;
        for (fence, outcome) in outcomes? {
            if let Err(error) = outcome {
                same("the kind of a refusal", ErrorKind::Lost, error.kind())?;
                ensure(fence.value() < newest, "the write with the newest fence was refused")?;
            }
        }
    }
    Ok(())
}

fn read<S: FencedSubject>(subject: &S, fence: u64) -> Result<Option<u64>, String> {
    let value = subject.read(Fence::new(fence));
    value.map_err(|error| format!("a read with fence {fence} was not accepted: {error:?}"))
}

fn accepted<S: FencedSubject>(subject: &S, fence: u64, value: u64) -> Result<(), String> {
    let written = subject.write(Fence::new(fence), value);
    written.map_err(|error| format!("fence {fence} was not accepted: {error:?}"))?;
    same("the value", value, subject.read_unfenced())
}

fn refused<S: FencedSubject>(subject: &S, fence: u64, newest: u64) -> Result<(), String> {
    let before = subject.read_unfenced();
    match subject.write(Fence::new(fence), before + 1) {
        Ok(()) => Err(format!("fence {fence} was accepted after {newest}")),
        Err(error) => {
            is_refusal(&error, StaleFence::new(Fence::new(fence), Fence::new(newest)))?;
            same("the value after a refusal", before, subject.read_unfenced())
        }
    }
}

fn is_refusal(error: &Error, stale: StaleFence) -> Result<(), String> {
    same("the kind of a refusal", ErrorKind::Lost, error.kind())?;
    let source = error.source().and_then(|source| source.downcast_ref());
    same("the refusal", Some(&stale), source)
}

fn same<T: PartialEq + fmt::Debug>(what: &str, expected: T, seen: T) -> Result<(), String> {
    ensure(seen == expected, &format!("{what}: {seen:?} instead of {expected:?}"))
}
