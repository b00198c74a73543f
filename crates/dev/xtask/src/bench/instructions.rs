//! Counts the instructions of uncontended locks, because timing them is too noisy.
//!
//! An uncontended lock takes some nanoseconds. On a noisy machine, this time varies by more than
//! the cost of an additional memory access; the number of instructions does not vary. So callgrind
//! counts the instructions of our locks and of other projects' locks. It counts each *path*
//! separately. A path is an operation on one lock, such as locking and unlocking a mutex.
//!
//! The counts are compared with the table in [`PAGE`]. Each row that differs is a
//! failure; if the change is intended, the table must be updated. If the table was made with
//! another version of the compiler, libc or valgrind, nothing is compared, and the proof fails.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{array, fs};

use super::build;
use super::pages::{END, block};
use crate::Result;
use crate::copy::Copy;
use crate::inputs::Inputs;
use crate::packages::{self, ensure};
use crate::process::{output_of, target_dir};
use crate::programs::{processors, side_by_side};
use crate::report::Tally;

/// The page with the table of counts.
pub(super) const PAGE: &str = "benches/instructions/README.md";

const PACKAGE: &str = "lockset-bench-instructions";
const PROGRAM: &str = "instructions";

/// Patches that break nothing, but make one path cost more. In each patch, the line that begins
/// with [`MORE_ON`] gives this path.
const REGRESSIONS: &str = "benches/instructions/regressions";
const MORE_ON: &str = "More on: ";

/// A path runs `TIMES` times in one process, and twice as often in another. The difference of the
/// two counts, divided by `TIMES`, is the cost of one run, excluding process startup.
const TIMES: u64 = 1000;

/// The empty path, whose count is the cost of a call.
const NOTHING: &str = "nothing: nothing";

/// The prefix of the line that names the tool versions on which the counts depend.
const COUNTED_WITH: &str = "Counted with ";

/// Callgrind's names for instructions, atomic read-modify-writes and system calls.
const EVENTS: [&str; 3] = ["Ir", "Ge", "sysCount"];
type Counts = [u64; EVENTS.len()];

/// Checks that the counts equal those in the docs, and that each regression patch raises a count.
pub(crate) fn prove() -> Result<Tally> {
    let mut tally = compare(&fs::read_to_string(PAGE)?, &count_all()?);
    // With another compiler, no count was compared. Such a run proves nothing.
    tally = tally.unless_empty().unwrap_or(Tally::FAILED);
    tally += planted()?;
    Ok(tally)
}

pub(crate) fn inputs() -> Result<Inputs> {
    Inputs::new(&[PACKAGE], &[packages::APT])?.run_by(&["bench"])
}

/// Counts all paths, and returns the table of counts for the page. Fails if a wait with a deadline
/// does not run under valgrind.
pub(super) fn count_all() -> Result<String> {
    ensure(packages::FOR_INSTRUCTIONS)?;
    let program = Program::build(Path::new("."), &target_dir()?)?;
    let mut memcheck = Command::new("valgrind");
    output_of(memcheck.arg("--error-exitcode=1").arg(&program.executable).arg("wait"))?;
    let list = output_of(Command::new(&program.executable).arg("list"))?;
    let paths: Vec<(usize, &str)> =
        list.lines().filter(|path| *path != NOTHING).enumerate().collect();
    let workers = (0..processors()).collect();
    let counted = side_by_side(workers, &paths, |worker, (nth, path)| {
        let counts = program.count(path, *worker).map_err(|error| error.to_string());
        counts.map(|counts| (*nth, row(path, counts)))
    });
    let mut rows = counted.into_iter().collect::<std::result::Result<Vec<_>, _>>()?;
    rows.sort_unstable();
    let rows: String = rows.into_iter().map(|(_, row)| row).collect();
    print!("\n{rows}");
    let head = "| path | lock | instructions | exchanges | system calls |\n|---|---|---|---|---|\n";
    Ok(block("instructions", &format!("{COUNTED_WITH}{}.\n\n{head}{rows}", conditions()?)))
}

fn row(path: &str, [instructions, exchanges, system_calls]: Counts) -> String {
    let (what, who) = path.rsplit_once(": ").unwrap_or((path, ""));
    format!("| {what} | `{who}` | {instructions} | {exchanges} | {system_calls} |\n")
}

/// Returns what the counts depend on, besides the code.
fn conditions() -> Result<String> {
    let rustc = output_of(Command::new("rustc").arg("--version").arg("--verbose"))?;
    let field = |name: &str| rustc.lines().find_map(|line| line.strip_prefix(name)).unwrap_or("?");
    let libc = output_of(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
    let valgrind = output_of(Command::new("valgrind").arg("--version"))?;
    let (version, llvm, host) = (field("rustc "), field("LLVM version: "), field("host: "));
    Ok(format!("rustc {version}, LLVM {llvm}, {host}, {}, {}", libc.trim(), valgrind.trim()))
}

/// Compares the counts with the table in `page`. Each row that differs is one failure. Rows with
/// system calls are left out, because their counts depend on the clock and on the length of paths.
pub(super) fn compare(page: &str, counted: &str) -> Tally {
    let head = counted.lines().next().unwrap_or_default();
    let kept = page.split(head).nth(1).unwrap_or_default();
    let kept = kept.split(END).next().unwrap_or_default();
    let conditions =
        |text: &str| text.split(COUNTED_WITH).nth(1)?.lines().next().map(str::to_owned);
    let (there, here) = (conditions(kept), conditions(counted));
    if there != here {
        println!("instructions: NOT COMPARED with {PAGE}: the compiler or a library differs");
        println!("  the page: {}\n  here: {}", there.unwrap_or_default(), here.unwrap_or_default());
        return Tally::default();
    }
    let rows = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.ends_with("| 0 |")).map(str::to_owned).collect()
    };
    let (kept, counted) = (rows(kept), rows(counted));
    let new: Vec<_> = counted.iter().filter(|row| !kept.contains(row)).collect();
    let gone: Vec<_> = kept.iter().filter(|row| !counted.contains(row)).collect();
    gone.iter().for_each(|row| println!("instructions: the page has {row}"));
    new.iter().for_each(|row| println!("instructions: counted      {row}"));
    let failed = new.len().max(gone.len());
    if failed > 0 {
        println!("If the change is intended: cargo xtask bench --only instructions --write");
    }
    Tally::new((counted.len() - new.len()) as u32, failed as u32)
}

/// Applies each regression patch to a copy of the tree, and checks that the named path costs more.
pub(super) fn planted() -> Result<Tally> {
    ensure(packages::FOR_INSTRUCTIONS)?;
    let copy = Copy::new(0)?;
    let build = || Program::build(&copy.tree, &copy.target_dir);
    let healthy = build()?;
    let mut patches = Vec::new();
    for entry in fs::read_dir(REGRESSIONS)? {
        let patch = entry?.path();
        let text = fs::read_to_string(&patch)?;
        let path = text.lines().find_map(|line| line.strip_prefix(MORE_ON));
        let path = path.ok_or_else(|| format!("{}: no line `{MORE_ON}PATH`", patch.display()))?;
        let before = healthy.count(path, 0)?;
        patches.push((patch, path.to_owned(), before));
    }
    let mut tally = Tally::default();
    for (patch, path, before) in patches {
        let after = copy.with_patch(&patch, || build()?.count(&path, 0))?;
        let is_seen = after.iter().zip(before).any(|(after, before)| *after > before);
        let word = if is_seen { "counted" } else { "NOT COUNTED" };
        println!("{} ... {word}: {after:?}, without it {before:?}", patch.display());
        tally += if is_seen { Tally::PASSED } else { Tally::FAILED };
    }
    Ok(tally)
}

/// The program that runs the paths, and the counts of an empty path.
struct Program {
    executable: PathBuf,
    log: PathBuf,
    nothing: Counts,
}

impl Program {
    fn build(tree: &Path, target_dir: &Path) -> Result<Self> {
        let executable = build(tree, target_dir, PACKAGE, PROGRAM)?;
        let log = target_dir.join("callgrind.out");
        let mut program = Self { executable, log, nothing: [0; EVENTS.len()] };
        program.nothing = program.count(NOTHING, 0)?;
        Ok(program)
    }

    /// Returns the counts for running this path once. Concurrent calls need different values of
    /// `worker`, which is part of the name of the log file.
    fn count(&self, path: &str, worker: usize) -> Result<Counts> {
        let (once, twice) =
            (self.total(path, TIMES, worker)?, self.total(path, 2 * TIMES, worker)?);
        Ok(array::from_fn(|event| {
            let difference = twice[event].saturating_sub(once[event]);
            ((difference + TIMES / 2) / TIMES).saturating_sub(self.nothing[event])
        }))
    }

    fn total(&self, path: &str, times: u64, worker: usize) -> Result<Counts> {
        let log = self.log.with_extension(worker.to_string());
        let mut valgrind = Command::new("valgrind");
        valgrind.args([
            "--quiet",
            "--tool=callgrind",
            "--collect-bus=yes",
            "--collect-systime=yes",
        ]);
        valgrind.arg(format!("--callgrind-out-file={}", log.display()));
        output_of(valgrind.arg(&self.executable).arg(path).arg(times.to_string()))?;
        // The names of functions may not be UTF-8.
        totals(&String::from_utf8_lossy(&fs::read(&log)?))
            .ok_or_else(|| format!("no totals in {}", log.display()).into())
    }
}

/// Reads the totals from callgrind's output file. Callgrind omits zeros at the end of a line.
fn totals(log: &str) -> Option<Counts> {
    let words = |name: &str| {
        let line = log.lines().find_map(|line| line.strip_prefix(name))?;
        Some(line.split_whitespace().collect::<Vec<_>>())
    };
    let (events, totals) = (words("events:")?, words("totals:")?);
    let mut counts = Counts::default();
    for (count, event) in counts.iter_mut().zip(EVENTS) {
        let at = events.iter().position(|name| *name == event)?;
        *count = totals.get(at).map_or(Some(0), |number| number.parse().ok())?;
    }
    Some(counts)
}

#[cfg(test)]
mod tests {
    use super::{COUNTED_WITH, Tally, block, compare, row, totals};

    #[test]
    fn the_totals_of_callgrind_are_read() {
        let log = "events: Ir Ge sysCount sysTime\nsummary: 9 9 9 9\n\ntotals: 357801 2046\n";
        assert_eq!(totals(log), Some([357_801, 2046, 0]));
        assert_eq!(totals("events: Ir Dr\ntotals: 1 2\n"), None);
    }

    #[test]
    fn another_count_is_a_failure_unless_the_compiler_differs() {
        let counted = |compiler: &str, counts: &[u64]| {
            let rows = counts.iter().zip(["a pair: b<x>", "a pair: c"]);
            let rows: String = rows.map(|(count, path)| row(path, [*count, 2, 0])).collect();
            block("instructions", &format!("{COUNTED_WITH}{compiler}.\n\n| path |\n|---|\n{rows}"))
        };
        let page = format!("# Page\n{}| not | 1 |\n", counted("1", &[10, 20]));
        let tally = Tally::new;
        assert_eq!(compare(&page, &counted("1", &[10, 20])), tally(2, 0));
        for changed in [&[11, 20][..], &[9, 20], &[10]] {
            assert_eq!(compare(&page, &counted("1", changed)), tally(1, 1), "{changed:?}");
        }
        assert_eq!(compare(&page, &counted("2", &[99, 99])), Tally::default());
    }
}
