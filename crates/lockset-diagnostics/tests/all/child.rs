//! Runs a part of a test in a process of its own, and compares reports with the test's source.

use std::collections::BTreeSet;
use std::process::{self, Command};
use std::sync::Barrier;
use std::{env, thread};

use crate::{LONG, nap};

const IS_CHILD: &str = "LOCKSET_TEST_IS_CHILD";

/// Returns a command that runs the current test again. There, this call runs `program` and exits.
pub(crate) fn running(program: impl FnOnce()) -> Command {
    if env::var_os(IS_CHILD).is_some() {
        static STARTED: Barrier = Barrier::new(2);
        thread::spawn(|| {
            STARTED.wait();
            nap(LONG.as_millis() as u64);
            process::abort();
        });
        // A thread cannot start any more once the allocator is stuck.
        STARTED.wait();
        program();
        process::exit(0);
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", &test_name(), "--nocapture", "--include-ignored"]).env(IS_CHILD, "1");
    command.env_remove("LOCKSET_STALL").env_remove("LOCKSET_PROFILE").env_remove("LOCKSET_STACKS");
    command
}

/// Returns the stderr of a command that has to succeed.
pub(crate) fn stderr_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{}: {stderr}", output.status);
    assert!(String::from_utf8_lossy(&output.stdout).contains("running 1 test"));
    stderr
}

/// Runs `program` in a process that has no other tests. It has to succeed in silence.
pub(crate) fn alone(program: impl FnOnce()) {
    assert_eq!(stderr_of(&mut running(program)), "");
}

/// Returns the lines of the current test in `source` that end with the comment `mark`.
pub(crate) fn marked(source: &str, mark: &str) -> BTreeSet<u32> {
    let head = format!("fn {}(", test_name().rsplit("::").next().unwrap());
    let rest = source.lines().zip(1..).skip_while(|(line, _)| !line.starts_with(&head));
    let test = rest.take_while(|(line, _)| *line != "}");
    test.filter(|(line, _)| line.ends_with(&format!("// {mark}"))).map(|(_, at)| at).collect()
}

/// Returns the line numbers that follow `words` in a report. All have to be in `file`.
pub(crate) fn named(report: &str, words: &str, file: &str) -> BTreeSet<u32> {
    let number = |rest: &str| rest.strip_prefix(file)?.split(':').nth(1)?.parse().ok();
    report.split(words).skip(1).map(|rest| number(rest).expect(report)).collect()
}

fn test_name() -> String {
    thread::current().name().unwrap().to_owned()
}
