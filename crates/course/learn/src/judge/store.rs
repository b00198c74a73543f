//! The judge of storage that checks fences.

use lockset_api::{Error, Fence, StaleFence};
use lockset_conformance::{FencedSubject, fenced};

use super::history::History;
use super::{Runs, SAMPLES, lists};
use crate::model::{Rules, explore, pick, threads};
use crate::story::{self, fail};

struct Store<S> {
    store: S,
    write: fn(&S, u64, u64) -> Result<(), u64>,
    read: fn(&S) -> u64,
}

impl<S: Send + Sync + 'static> FencedSubject for Store<S> {
    const ROUNDS: usize = 50;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        let before = story::with(|story| story.steps.len());
        let result = (self.write)(&self.store, fence.value(), value);
        story::with(|story| story.steps.truncate(before));
        story::step(format!("writes {value} with fence {fence}, and gets {result:?}"), None);
        result.map_err(|newest| StaleFence::new(fence, Fence::new(newest)).into())
    }

    fn read(&self, _: Fence) -> Result<Option<u64>, Error> {
        unreachable!("the exercise has no read with a fence, so the judge runs no check of one")
    }

    fn read_unfenced(&self) -> u64 {
        let before = story::with(|story| story.steps.len());
        let value = (self.read)(&self.store);
        story::with(|story| story.steps.truncate(before));
        value
    }
}

/// Judges storage that checks fences, with the conformance suite. Loom takes the place of the
/// suite's check of concurrent writes, which finds a mistake only by chance.
pub fn store<S: Send + Sync + 'static>(
    new: fn() -> S,
    write: fn(&S, u64, u64) -> Result<(), u64>,
    read: fn(&S) -> u64,
) -> String {
    type Check<S> = fn(&Store<S>) -> Result<(), String>;
    let checks: [(Check<S>, &str); 4] = [
        (fenced::a_holder_may_write_again, "A holder must be able to write again with its fence"),
        (
            fenced::a_stale_write_is_refused_and_changes_nothing,
            "A stale write must change nothing, and get the newest fence as its error",
        ),
        (
            fenced::fences_are_compared_as_whole_numbers,
            "A write must succeed unless its fence is lower, in all 64 bits",
        ),
        (fenced::writes_by_chance_end_as_they_would_in_memory, "Only a stale write may be refused"),
    ];
    for (check, rule) in checks {
        explore(
            "a check of the conformance suite",
            Rules { steps: 1000, ..Rules::PLAIN },
            move || {
                let subject = Store { store: new(), write, read };
                threads(1, &|_| {
                    if let Err(seen) = check(&subject) {
                        // The table shows the writes. The rest of the suite's text is for its own
                        // types.
                        let seen =
                            seen.split([':']).next().filter(|seen| seen.starts_with("fence"));
                        fail(format!(
                            "{rule}{}.",
                            seen.map_or(String::new(), |seen| format!(", but {seen}"))
                        ));
                    }
                });
            },
        );
    }
    let mut runs = Runs::default();
    runs.add(explore("two holders write their fences, 33 and 34, at once", Rules::PLAIN, move || {
        let store = new();
        threads(2, &|number| {
            let fence = 32 + number as u64;
            let result = write(&store, fence, fence);
            story::step(format!("has written with fence {fence}, and gets {result:?}"), None);
        });
        if read(&store) != 34 || write(&store, 33, 33).is_ok() {
            fail(
                "The write with fence 33 has overwritten the one with fence 34. Check the fence, \
                 and write value and fence, in one step.",
            );
        }
    }));
    let store = move || Store { store: new(), write, read };
    // Fences and values at their limits. A newer fence may bring the same value.
    let writes =
        [(0, 5), (1, 5), (1, 0), (2, 5), (1 << 32, 0), (u64::MAX, 5), (u64::MAX, u64::MAX)];
    for writes in lists(&writes, 3) {
        explore("one thread writes three times, and reads in between", Rules::PLAIN, move || {
            let store = store();
            let mut state = (0, 0);
            for (fence, value) in writes.iter().copied() {
                for call in [Call::Write(fence, value), Call::Read] {
                    let outcome = store.call(call);
                    state = replay(&state, outcome).unwrap_or_else(|| fail(expected(state, call)));
                }
            }
        });
    }
    let calls = [
        Call::Write(32, 2),
        Call::Write(33, 6),
        Call::Write(34, 4),
        Call::Write(35, 5),
        Call::Read,
    ];
    for calls in lists(&calls, 2).into_iter().chain(calls.windows(3).map(<[_]>::to_vec)) {
        let what = "the storage has fence 33 and value 3, and threads write and read at once";
        let test = move || at_once(&store(), &Vec::from_iter(calls.chunks(1)));
        runs.add(explore(what, Rules::PLAIN, test));
    }
    let what = "the storage has fence 33 and value 3, and four threads write and read many times";
    runs.add(explore(what, Rules::PLAIN.by_chance(2 * SAMPLES), move || {
        let call = |index: u64| {
            let write = Call::Write(33 + index % 6 + pick(&[0, 1, 2]), pick(&[index, 99 - index]));
            pick(&[write, write, Call::Read])
        };
        let calls = Vec::from_iter((0..24).map(call));
        at_once(&store(), &Vec::from_iter(calls.chunks(6)));
    }));
    format!("The conformance suite passes. {}", runs.praise("the newer of two writes stays."))
}

#[derive(Clone, Copy)]
enum Call {
    /// A fence and a value.
    Write(u64, u64),
    Read,
}

/// A call that has returned.
#[derive(Clone, Copy)]
enum Outcome {
    Written(u64, u64),
    Refused { fence: u64, newest: u64 },
    Saw(u64),
}

/// The newest fence, and the value.
type State = (u64, u64);

impl<S> Store<S> {
    fn call(&self, call: Call) -> Outcome {
        let Call::Write(fence, value) = call else {
            let value = (self.read)(&self.store);
            story::step(format!("has read {value}"), None);
            return Outcome::Saw(value);
        };
        let result = (self.write)(&self.store, fence, value);
        story::step(format!("has written {value} with fence {fence}, and gets {result:?}"), None);
        result.map_or_else(
            |newest| Outcome::Refused { fence, newest },
            |()| Outcome::Written(fence, value),
        )
    }
}

fn replay(&state: &State, outcome: Outcome) -> Option<State> {
    match outcome {
        Outcome::Written(fence, value) => (fence >= state.0).then_some((fence, value)),
        Outcome::Refused { fence, newest } => {
            (fence < newest && newest == state.0).then_some(state)
        }
        Outcome::Saw(value) => (value == state.1).then_some(state),
    }
}

/// Says what a call should have done.
fn expected((newest, value): State, call: Call) -> String {
    match call {
        Call::Read => format!(
            "The last write that was accepted has left {value}, and `read` has to return that."
        ),
        Call::Write(fence, _) if fence < newest => {
            format!(
                "Fence {fence} is stale, so the write has to return `Err({newest})`. Each accepted \
                 write has to store its fence, even if the value stays the same."
            )
        }
        Call::Write(fence, _) => {
            format!("Fence {fence} is not stale, so the write has to succeed.")
        }
    }
}

/// Lets each thread make the calls of one list.
fn at_once<S>(store: &Store<S>, lists: &[&[Call]]) {
    store.call(Call::Write(33, 3));
    let history = History::new();
    let make = |calls: &[Call]| calls.iter().for_each(|call| history.record(|| store.call(*call)));
    threads(lists.len(), &|number| make(lists[number - 1]));
    // These show the value and the fence at the end.
    make(&[Call::Read, Call::Write(1, 1)]);
    if !history.is_possible((33, 3), replay) {
        fail(
            "No order of these calls, one after the other, gives their results. So one call has \
             seen another half done. Check the fence, and write value and fence, in one step.",
        );
    }
}
