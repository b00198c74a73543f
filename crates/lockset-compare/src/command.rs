//! The command that runs a whole comparison: it measures, prints the tables and writes the files.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, fs};

use clap::Parser;

use crate::agreement::Agreement;
use crate::baseline::Changes;
use crate::book::results;
use crate::options::Options;
use crate::page::page;
use crate::plot::plots;
use crate::report::Report;
use crate::run::{Entries, Progress, round, run};
use crate::table::table;
use crate::text::block;
use crate::{Result, Server};

/// The whole `main` function of a program that compares these locks. The program takes the options
/// of `lockset compare`, except for `--server`.
///
/// # Examples
///
/// ```no_run
#[doc = include_str!("../examples/own_lock.rs")]
/// ```
#[must_use]
pub fn main(entries: Entries) -> ExitCode {
    let Err(error) = run_program(entries, env::args_os(), &[]) else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "error: {error}");
    ExitCode::FAILURE
}

/// Does what the command line `words` asks for, and returns the report if it has made one. The
/// first of `words` is the program's name. The process of a round gets the arguments `prefix`
/// first.
pub(crate) fn run_program(
    entries: Entries,
    words: impl IntoIterator<Item = OsString>,
    prefix: &[&str],
) -> Result<Option<Report>> {
    /// Measure locks beside those of other libraries, under your workload or built-in ones
    #[derive(Parser)]
    struct Words {
        #[command(flatten)]
        options: Options,
        /// Run one round, whose instructions come from stdin
        #[arg(long, hide = true)]
        round: bool,
    }

    let own = || {
        let mut own = Command::new(env::current_exe()?);
        own.args(prefix).arg("--round");
        Ok(own)
    };
    match Words::parse_from(words) {
        Words { round: true, .. } => round(io::stdin(), io::stdout(), entries).map(|()| None),
        Words { options, .. } => compare_and_keep(&options, entries, &[], own, &mut io::stdout()),
    }
}

/// Runs the comparison that the options describe. Writes progress to stderr, and the tables to the
/// writer `out`. Also writes files to the directory [`Options::out`]: the page, the tables, their
/// plots and the raw figures. With `--agree`, compares two finished runs instead of
/// measuring. `entries`, `servers` and `command` are as for [`run`].
///
/// # Errors
///
/// Fails if [`run`] fails, or if a file cannot be read or written. To report such errors early,
/// this function reads the baseline and creates the directory before the long measurement. With
/// `--agree`, it is an error if the two runs disagree or have no comparison in common.
pub fn compare(
    options: &Options,
    entries: Entries,
    servers: &[Server],
    command: impl Fn() -> Result<Command>,
    out: &mut impl Write,
) -> Result<()> {
    compare_and_keep(options, entries, servers, command, out).map(drop)
}

/// Like [`compare`], and returns the report if it has measured anything.
fn compare_and_keep(
    options: &Options,
    entries: Entries,
    servers: &[Server],
    command: impl Fn() -> Result<Command>,
    out: &mut impl Write,
) -> Result<Option<Report>> {
    if let [one, other] = &options.agree[..] {
        return agree(&Report::load(one)?, &Report::load(other)?, out).map(|()| None);
    }
    let baseline = options.baseline.as_deref().map(Report::load).transpose()?;
    // Wrong options are refused before they can leave an empty directory.
    options.chosen(entries(servers), &options.workload.scenarios()?)?;
    fs::create_dir_all(&options.out).map_err(cannot_write(&options.out))?;
    let mut line = ProgressLine::default();
    let report = run(options, entries, servers, command, |progress| line.show(&progress))?;
    line.end();
    let against = options.against.as_deref();
    let tables = table(&report, against);
    let mut blocks = about(&report);
    blocks.extend(results(&report).into_iter().map(|(name, text)| block(name, &text)));
    let files = [
        ("figures.json", serde_json::to_string(&report)?),
        ("table.txt", tables.clone()),
        ("results.md", blocks),
        ("index.html", page(&report, against)),
    ];
    // Neither a closed pipe nor a full disk may lose both forms of the results.
    let printed = write!(out, "{tables}");
    for (name, text) in files.into_iter().chain(plots(&report)) {
        let path = options.out.join(name);
        fs::write(&path, text).map_err(cannot_write(&path))?;
    }
    printed?;
    if let Some(baseline) = baseline {
        write!(out, "{}", Changes::between(&baseline, &report).in_words())?;
    }
    // On Windows, a canonical path begins with `\\?\`, which browsers do not accept.
    let absolute = |path: &Path| {
        let whole = if cfg!(windows) { std::path::absolute(path) } else { fs::canonicalize(path) };
        whole.unwrap_or_else(|_| path.to_owned())
    };
    let path = absolute(&options.out.join("index.html"));
    let figures = absolute(&options.out.join("figures.json"));
    writeln!(out, "\nThe pictures: {}\nThe figures: {}", path.display(), figures.display())?;
    Ok(Some(report))
}

/// Returns the block that says how the figures were measured.
fn about(report: &Report) -> String {
    block("about", &format!("The run had {} rounds, on {}.\n", report.rounds, report.machine))
}

fn agree(one: &Report, other: &Report, out: &mut impl Write) -> Result<()> {
    let agreement = Agreement::between(one, other);
    write!(out, "{}", agreement.in_words())?;
    match (agreement.compared, agreement.reversed().count()) {
        (0, _) => Err("the two runs have no comparison in common".into()),
        (_, 0) => Ok(()),
        (_, reversed) => Err(format!("the runs disagree about {reversed} comparisons").into()),
    }
}

fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot write {}: {error}", path.display())
}

/// Shows the progress. In a terminal, it updates one line. In a log, it writes a new line after
/// each tenth of the measurements.
#[derive(Default)]
struct ProgressLine {
    tenth: usize,
}

impl ProgressLine {
    fn show(&mut self, progress: &Progress) {
        let (done, all) = progress.done;
        let left = progress.elapsed.mul_f64(all.saturating_sub(done) as f64 / done.max(1) as f64);
        let percent = done * 100 / all.max(1);
        let line = format!("{percent:>3} %, {:>3} s left", left.as_secs());
        let mut stderr = io::stderr();
        // An error is ignored, since the progress is only informative.
        let _ = if stderr.is_terminal() {
            write!(stderr, "\r\x1b[K{line}").and_then(|()| stderr.flush())
        } else if percent / 10 > self.tenth {
            self.tenth = percent / 10;
            writeln!(stderr, "{line}")
        } else {
            Ok(())
        };
    }

    fn end(&self) {
        if io::stderr().is_terminal() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
