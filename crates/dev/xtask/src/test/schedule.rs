//! Decides which test programs run at the same time, and with how many threads.

use std::time::Duration;

use super::scratch::Scratch;
use crate::Result;
use crate::programs::{Program, Selection, processors, side_by_side};
use crate::report::Tally;

/// How many tests each program runs at once.
const THREADS: usize = 4;
/// Like `THREADS`, for the programs whose tests mostly wait for leases to expire. With more, the
/// servers that start for some tests would keep the servers of other tests from answering in time.
///
/// The slow tests use `THREADS`. They have far more work for the library's one thread for I/O, which
/// all tests of a process share.
const THREADS_THAT_WAIT: usize = 8;

/// The number of processes that share the tests of all servers.
///
/// A client repeats a failed release for twice the TTL, even after its test has stopped the server.
/// One thread does this for the whole process, and the running tests need that thread too. In a
/// single process, the clients of finished tests would make about 800 connections a second.
const PARTS: usize = 4;

/// The time after which a program counts as hanging: twice what the slow tests of all servers need
/// on two slow processors.
pub(super) const LIMIT: Duration = Duration::from_secs(30 * 60);

/// The packages whose tests hold leases in real time.
const REAL_TIME: &[&str] =
    &["compat", "lockset", "lockset-cli", "lockset-conformance", "lockset-remote"];

/// Returns whether this program has the tests of all servers and of their faults.
pub(super) fn is_longest(program: &Program) -> bool {
    program.package == "lockset-remote" && program.target == "servers"
}

/// Returns the programs that hold leases in real time, and all others.
pub(super) fn split(programs: Vec<Program>) -> (Vec<Program>, Vec<Program>) {
    programs.into_iter().partition(|program| REAL_TIME.contains(&program.package.as_str()))
}

/// Runs the selected tests of programs that mostly wait. Nothing else may run meanwhile.
pub(super) fn run_in_real_time(programs: &[Program], selection: Selection) -> Result<Tally> {
    // The command's scripts start many processes in sessions of their own. Linux may share the
    // processors by session, which starves the servers of other programs. So the scripts run alone.
    let has_scripts = |it: &Program| it.package == "lockset-cli" && it.target == "servers";
    let (scripts, mut programs): (Vec<_>, Vec<_>) = programs.iter().cloned().partition(has_scripts);
    // The longest program starts first. It takes about as long as all others together.
    programs.sort_by_key(|program| !is_longest(program));
    // While the build's output is being written to disk, loading a page of a test's own code can
    // take longer than a lease lasts.
    #[cfg(target_os = "linux")]
    rustix::fs::sync();
    let mut tally = run_programs(&programs, selection)?;
    if !scripts.is_empty() {
        tally += run_programs(&scripts, selection)?;
    }
    Ok(tally)
}

/// Runs the selected tests of these programs, one program on each processor.
pub(crate) fn run_programs(programs: &[Program], selection: Selection) -> Result<Tally> {
    let scratch = Scratch::new("tests")?;
    let tallies = side_by_side(vec![(); processors()], programs, |(), program| {
        let waits = is_longest(program) || program.package == "lockset-conformance";
        let threads =
            if waits && selection != Selection::Slow { THREADS_THAT_WAIT } else { THREADS };
        let tally = if is_longest(program) {
            program.run_in_parts(PARTS, selection, threads, scratch.path(), LIMIT)
        } else {
            program.run(selection, threads, scratch.path(), LIMIT)
        };
        tally.unwrap_or_else(|error| {
            eprintln!("xtask: {} {}: {error}", program.package, program.target);
            Tally::FAILED
        })
    });
    Ok(tallies.into_iter().sum())
}
