//! Measures locks with criterion: a user's own locks, and those of Lockset's `cargo bench`.

mod estimates;
mod harness;
mod load;
mod report;
mod summary;

use std::env;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

pub use harness::{Bench, with_summary};
pub use load::{Load, THREADS};

use crate::command::run_program;
use crate::entry::Entry;
use crate::mutexes::usual_mutexes;
use crate::report::Fault;
use crate::{Result, Server};

/// The whole `main` function of a benchmark of your own locks. It measures them beside Lockset's
/// `Mutex`, std's and parking_lot's.
///
/// - `cargo bench --bench NAME` measures them with criterion, with 1, 2 and 8 threads. It prints a
///   table, and the path of criterion's report. Criterion's options follow `--`.
/// - `cargo bench --bench NAME -- compare --threads 8 --section 2us` ranks them in interleaved
///   rounds. It takes the options of `lockset compare`, except for `--server`.
///
/// A lock that lets two threads in at once gets an error instead of figures, and the program fails.
/// So does a lock that panics or hangs.
///
/// A name has at most 60 bytes, and no control character. The ranking starts the program again for
/// each round, so `locks` has to be the same each time.
///
/// This function needs the feature `criterion`. [The crate's
/// page](crate#measure-a-lock-of-your-own) shows how to set up the benchmark.
///
/// # Examples
///
/// ```no_run
/// use lockset::mutex::ladder::Ticket;
/// use lockset_compare::Entry;
///
/// fn main() -> std::process::ExitCode {
///     lockset_compare::bench([
///         Entry::of_lock("one permit", lockset::Semaphore::new(1)),
///         Entry::of_raw_mutex::<Ticket>("ticket").ordered(),
///         Entry::of_closure("spin", spin::Mutex::new(()), |it, section| section.holding(it.lock())),
///     ])
/// }
/// ```
#[must_use]
pub fn bench(locks: impl IntoIterator<Item = Entry>) -> ExitCode {
    let locks: Vec<Entry> = locks.into_iter().collect();
    let is_ranking = env::args_os().nth(1).is_some_and(|word| word == RANKING);
    if let Err(error) = check_names(&locks) {
        return exit_code(&[error.to_string()]);
    }
    if is_ranking {
        return exit_code(&rank(locks).unwrap_or_else(|error| vec![error.to_string()]));
    }
    let mut bench = Bench::new();
    bench.compare_own(locks);
    bench.finish()
}

/// The first argument that chooses the ranking instead of criterion.
const RANKING: &str = "compare";

/// Ranks the locks as `cargo compare` does. Returns an error message for each lock with a fault.
fn rank(own: Vec<Entry>) -> Result<Vec<String>> {
    // The engine takes its locks from a plain function, which can capture nothing.
    static LOCKS: OnceLock<Vec<Entry>> = OnceLock::new();
    LOCKS.set([usual_mutexes(), own].concat()).map_err(|_| "call `bench` only once")?;
    let entries = |_: &[Server]| LOCKS.get().cloned().unwrap_or_default();

    // `cargo bench` adds `--bench` to the user's arguments.
    let words: Vec<OsString> = env::args_os().skip(1).filter(|word| word != "--bench").collect();
    let report = run_program(entries, words, &[RANKING])?;
    let locks = report.iter().flat_map(|report| &report.locks);
    Ok(locks.filter_map(|lock| Some(message(&lock.name, lock.fault.as_ref()?))).collect())
}

/// The longest name that fits into the name of one of criterion's folders.
const NAME_LIMIT: usize = 60;

/// Refuses names that criterion cannot show, or that two locks share.
fn check_names(own: &[Entry]) -> Result<()> {
    let usual = usual_mutexes();
    let mut taken: Vec<String> = usual.iter().map(|lock| lock.name.clone()).collect();
    taken.extend(harness::named(&usual).map(|(name, _)| name));
    for Entry { name, .. } in own {
        let flaw = if taken.contains(name) {
            "another lock has that name".to_owned()
        } else if ["", ".", "..", "report"].contains(&name.trim()) {
            "criterion cannot give a folder that name".to_owned()
        } else if name.contains(char::is_control) {
            "the name has a control character".to_owned()
        } else if name.len() > NAME_LIMIT {
            format!("the name has more than {NAME_LIMIT} bytes")
        } else {
            taken.push(name.clone());
            continue;
        };
        return Err(format!("rename the lock {name:?}: {flaw}").into());
    }
    Ok(())
}

/// Says why a lock has no figures, and what to check.
fn message(name: &str, fault: &Fault) -> String {
    let advice = match fault {
        Fault::Broken(_) => {
            ". Check that it admits one thread at a time, and stays locked while the section runs"
        }
        Fault::Stuck(_) => ". Check that each section unlocks, and that an unlock wakes a waiter",
        Fault::Failed(_) => "",
    };
    crate::text::one_line(&format!("the lock {name:?} has no figures: {fault}{advice}"))
}

/// Prints the errors, and returns whether there were none.
fn exit_code(errors: &[String]) -> ExitCode {
    for error in errors {
        // There is no other place to report that stderr is closed.
        let _ = writeln!(io::stderr(), "error: {error}");
    }
    if errors.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use super::{Entry, check_names};

    #[test]
    fn a_name_is_refused_if_it_is_taken_or_criterion_cannot_show_it() {
        let check = |names: &[&str]| {
            let entry = |name: &&str| Entry::of_lock(*name, lockset::Mutex::new(()));
            check_names(&names.iter().map(entry).collect::<Vec<_>>()).map_err(|it| it.to_string())
        };
        assert_eq!(check(&["mine", "Mutex<T> a/b", &"x".repeat(60)]), Ok(()));
        for name in
            ["mine", "std", "Mutex", "Lockset Mutex", "", "..", "report", "a\nb", &"x".repeat(61)]
        {
            let error = check(&["mine", name]).unwrap_err();
            assert!(error.starts_with(&format!("rename the lock {name:?}")), "{error}");
        }
    }
}
