//! Measures which lines of the locks' algorithms the quick loom models reach.
//!
//! A model says nothing about a line that it never runs. So each such line has to be listed, with
//! the reason, in `crates/*/mutants/accepted-unreached.txt`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::models::{self, Code};
use crate::process::{empty_dir, output_of, target_dir};
use crate::programs::{Program, processors, side_by_side};
use crate::report::Tally;
use crate::reviews::Reviews;
use crate::source::SourceFile;
use crate::survivors::PACKAGES;
use crate::{Result, orderings, tools};

/// The modules that are not measured: the locks to learn from, and those that are built on
/// `Mutex` or on the semaphore.
const LEFT_OUT: &[&str] = &["/ladder", "/tasks", "/keyed", "/std_sync", "/thread_id"];

pub(crate) fn run() -> Result<Tally> {
    let merger = tools::llvm("llvm-profdata")?;
    let reporter = tools::llvm("llvm-cov")?;
    let folder = empty_dir(target_dir()?.join("coverage"))?;
    let programs = models::build(PACKAGES, "loom", Code::Counted(&folder))?;
    let reports = side_by_side(vec![(); processors()], &programs, |(), program| {
        measure(program, &folder, &merger, &reporter).map_err(|error| error.to_string())
    });
    let report = reports.into_iter().collect::<std::result::Result<String, _>>()?;

    let mut tally = Tally::default();
    let mut unreached = Vec::new();
    for package in PACKAGES {
        let mut paths = orderings::algorithms_of(package)?;
        paths.retain(|path| !LEFT_OUT.iter().any(|module| path.contains(module)));
        for path in paths {
            let file = SourceFile::new(&path, &fs::read_to_string(&path)?);
            if file.code_where(|code| code.contains("fn ")).is_empty() {
                continue;
            }
            let lines = counts(&report, &path);
            let missed: Vec<_> = lines.iter().filter(|(_, count)| *count == 0).collect();
            println!("{path}: {} of {} lines", lines.len() - missed.len(), lines.len());
            tally += if lines.is_empty() { Tally::FAILED } else { Tally::PASSED };
            for (line, _) in missed {
                let function = orderings::function_around(&file, *line);
                unreached.push((path.clone(), format!("{function}: {}", file.lines[*line].trim())));
            }
        }
    }
    tally += Reviews::read("unreached", PACKAGES, "")?.judge(&unreached);
    Ok(tally)
}

/// Runs the models, and returns a report in the format of lcov.
fn measure(program: &Program, folder: &Path, merger: &Path, reporter: &Path) -> Result<String> {
    let raw = folder.join(&program.package).with_extension("profraw");
    let merged = raw.with_extension("profdata");
    // The counters are not atomic, so only one model may run at a time.
    let arguments = ["--test-threads=1", "--skip=ladder::"];
    output_of(program.command().args(arguments).env("LLVM_PROFILE_FILE", &raw))?;
    output_of(Command::new(merger).arg("merge").arg(&raw).arg("--output").arg(&merged))?;
    let mut export = Command::new(reporter);
    export.args(["export", "--format=lcov", "--skip-functions", "--instr-profile"]);
    output_of(export.arg(&merged).arg(&program.executable))
}

/// Returns the zero-based number of each line of a file that has code, and how often it has run.
fn counts(report: &str, path: &str) -> Vec<(usize, u64)> {
    let is_start =
        |line: &str| line.strip_prefix("SF:").is_some_and(|file| Path::new(file).ends_with(path));
    let record = report.lines().skip_while(|line| !is_start(line));
    let parse = |line: &str| {
        let (number, count) = line.strip_prefix("DA:")?.split_once(',')?;
        Some((number.parse::<usize>().ok()?.checked_sub(1)?, count.parse().ok()?))
    };
    record.take_while(|line| *line != "end_of_record").filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_lines_of_the_file_count() {
        let report = "SF:/w/a/unlock.rs\nDA:1,5\nend_of_record\n\
                      SF:/w/a/lock.rs\nDA:3,0\nDA:4,7\nLF:2\nend_of_record\nSF:/w/b.rs\nDA:9,9\n";
        assert_eq!(super::counts(report, "lock.rs"), [(2, 0), (3, 7)]);
        assert_eq!(super::counts(report, "missing.rs"), []);
    }
}
