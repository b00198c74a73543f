//! The command that runs a whole comparison: its options, and [`compare`], which measures, prints
//! the tables and writes the files.

use std::fs;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::entry::{Entry, Origin, Primitive, is_called};
use crate::report::{Machine, Report};
use crate::run::{Entries, Progress, run};
use crate::scenario::{Scenario, TABLE};
use crate::table::results;
use crate::verdict::{Agreement, Changes};
use crate::{Result, Server, goals, page, plots, table};

/// The arguments on the command line.
#[derive(Clone, Debug, Default, clap::Args)]
#[non_exhaustive]
pub struct Options {
    /// Compare only this kind of lock; may be given several times
    #[arg(long, value_enum, value_name = "KIND")]
    pub only: Vec<Primitive>,
    /// Compare only with this rival, and use it as the base of every ratio
    #[arg(long, value_name = "RIVAL")]
    pub against: Option<String>,
    /// Compare the figures with those of an earlier run, and report the changes
    #[arg(long, value_name = "FILE")]
    pub baseline: Option<PathBuf>,
    /// Measure only scenarios whose name contains these words, such as "uncontended"
    #[arg(long, value_name = "WORDS")]
    pub scenario: Option<String>,
    /// Measure nothing, but check that two earlier runs agree: no lock that is significantly ahead
    /// in one run may be behind in the other
    #[arg(long, num_args = 2, value_name = "FILE", hide_short_help = true)]
    pub agree: Vec<PathBuf>,
    /// Measure more rounds, and the scenarios that the quick run leaves out
    #[arg(long)]
    pub full: bool,
    /// Determines all random choices, such as the order of the measurements [default: the current
    /// time]
    #[arg(long, value_name = "NUMBER", hide_short_help = true)]
    pub seed: Option<u64>,
    /// The directory for the page, the tables and the raw figures
    #[arg(long, value_name = "DIR", default_value = "lockset-compare")]
    pub out: PathBuf,
    /// Whether the run measures what the goals need, instead of the table of scenarios.
    #[arg(skip)]
    pub(crate) is_for_goals: bool,
}

/// Runs the comparison that the options describe. Writes progress to stderr, and the tables to the
/// writer `out`. Also writes files to the directory [`Options::out`]: the page, the tables, their
/// plots and the raw figures. With [`Options::agree`], compares two finished runs instead of
/// measuring. `entries`, `servers` and `command` are as for [`run`].
///
/// # Errors
///
/// Fails if [`run`] fails, or if a file cannot be read or written. To report such errors early,
/// this function reads the baseline and creates the directory before the long measurement. With
/// [`Options::agree`], it is an error if the two runs disagree or have no comparison in common.
pub fn compare(
    options: &Options,
    entries: Entries,
    servers: &[Server],
    command: impl Fn() -> Result<Command>,
    out: &mut impl Write,
) -> Result<()> {
    if let [one, other] = &options.agree[..] {
        return agree(&Report::load(one)?, &Report::load(other)?, out);
    }
    let baseline = options.baseline.as_deref().map(Report::load).transpose()?;
    fs::create_dir_all(&options.out).map_err(cannot_write(&options.out))?;
    let mut line = ProgressLine::default();
    let report = run(options, entries, servers, command, |progress| line.show(&progress))?;
    line.end();
    let against = options.against.as_deref();
    let tables = table(&report, against);
    write!(out, "{tables}")?;
    if let Some(baseline) = baseline {
        write!(out, "{}", Changes::between(&baseline, &report).in_words())?;
    }
    let figures = options.out.join("figures.json");
    fs::write(&figures, serde_json::to_string(&report)?).map_err(cannot_write(&figures))?;
    let path = options.out.join("table.txt");
    fs::write(&path, tables).map_err(cannot_write(&path))?;
    let path = options.out.join("results.md");
    let mut blocks = about(&report);
    blocks.extend(results(&report).into_iter().map(|(name, text)| block(name, &text)));
    fs::write(&path, blocks).map_err(cannot_write(&path))?;
    for (name, plot) in plots(&report) {
        let path = options.out.join(name);
        fs::write(&path, plot).map_err(cannot_write(&path))?;
    }
    let path = options.out.join("index.html");
    fs::write(&path, page(&report, against)).map_err(cannot_write(&path))?;
    // On Windows, a canonical path begins with `\\?\`, which browsers do not accept.
    let absolute = |path: &Path| {
        let whole = if cfg!(windows) { std::path::absolute(path) } else { fs::canonicalize(path) };
        whole.unwrap_or_else(|_| path.to_owned())
    };
    let (path, figures) = (absolute(&path), absolute(&figures));
    writeln!(out, "\nThe pictures: {}\nThe figures: {}", path.display(), figures.display())?;
    Ok(())
}

/// Measures what Lockset's goals for speed need, in three runs, and says which goals each run
/// meets. The arguments are as for [`compare`]. Goals whose locks are not among `entries`, or are
/// excluded by the options, are left out.
///
/// # Errors
///
/// As for [`compare`]. It is also an error if a lock has a fault, or if the runs disagree: one run
/// meets a goal that another run misses, and their results differ by more than 15 %.
#[deprecated(since = "0.1.2", note = "its goals are not maintained; `compare` measures every lock")]
pub fn compare_with_goals(
    options: &Options,
    entries: Entries,
    servers: &[Server],
    command: impl Fn() -> Result<Command>,
    out: &mut impl Write,
) -> Result<()> {
    fs::create_dir_all(&options.out).map_err(cannot_write(&options.out))?;
    let mut runs = Vec::new();
    for nth in 1..=goals::RUNS {
        // A round adds its number to the seed, so the seeds of the runs are further apart.
        let seed = Some(options.seed() + 100 * nth);
        let options = Options { full: true, is_for_goals: true, seed, ..options.clone() };
        let mut line = ProgressLine::default();
        let report = run(&options, entries, servers, &command, |progress| line.show(&progress))?;
        line.end();
        if let Some((lock, fault)) =
            report.locks.iter().find_map(|lock| Some((lock.id(), lock.fault.as_ref()?)))
        {
            return Err(format!("{lock} has no figures: {fault}").into());
        }
        let path = options.out.join(format!("goals-{nth}.json"));
        fs::write(&path, serde_json::to_string(&report)?).map_err(cannot_write(&path))?;
        runs.push(report);
    }
    let ((table, disputed), cells) = (goals::table(&runs), goals::cells(&runs));
    write!(out, "\n{cells}\n{table}")?;
    let path = options.out.join("results.md");
    let blocks = about(&runs[0]) + &block("goals", &table) + &block("cells", &cells);
    fs::write(&path, blocks).map_err(cannot_write(&path))?;
    if !disputed.is_empty() {
        let goals = disputed.join("; ");
        return Err(format!("the runs disagree about {goals}; repeat on an idle machine").into());
    }
    Ok(writeln!(out, "\nThe runs agree.")?)
}

impl Options {
    /// Returns the number of rounds. Each round is a new process, which measures each lock once in
    /// each scenario.
    ///
    /// If two locks are equally fast, there is still a chance of 1 in 64 that the same lock wins
    /// all seven rounds. With fewer rounds, this would happen too often. Additional rounds help
    /// more than longer rounds, since figures vary most between processes.
    pub(crate) fn rounds(&self) -> u32 {
        if self.full && !self.is_for_goals { 9 } else { 7 }
    }

    /// Returns whether leases are measured. If so, the caller may have to start servers first.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        let is_meant = self.only.is_empty() || self.only.contains(&Primitive::Lease);
        is_meant && self.agree.is_empty()
    }

    pub(crate) fn seed(&self) -> u64 {
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
        // The seed is stored as JSON, where a number above 2^53 may be rounded. So this keeps only
        // 32 bits.
        self.seed.unwrap_or_else(now) & 0xFFFF_FFFF
    }

    /// Selects the requested locks.
    ///
    /// # Errors
    ///
    /// If the options select no lock, or name a rival that does not exist.
    pub(crate) fn chosen(&self, all: Vec<Entry>) -> crate::Result<Vec<Entry>> {
        let is_of_kind =
            |entry: &Entry| self.only.is_empty() || self.only.contains(&entry.primitive);
        let has_scenario = |entry: &Entry| self.scenarios(entry).next().is_some();
        let (all, others): (Vec<Entry>, Vec<Entry>) =
            all.into_iter().filter(is_of_kind).partition(has_scenario);
        if all.is_empty() {
            let words = self.scenario.as_deref().unwrap_or_default();
            let is_offered =
                |scenario: &&Scenario| others.iter().any(|entry| entry.has(scenario, !self.full));
            let names: Vec<String> =
                TABLE.iter().filter(is_offered).map(ToString::to_string).collect();
            return Err(format!(
                "no scenario of these locks contains {words:?}; there are {}",
                names.join("; ")
            )
            .into());
        }
        let Some(against) = &self.against else { return Ok(all) };
        let is_rival = |entry: &&Entry| [Origin::Rival, Origin::Bare].contains(&entry.origin);
        if !all.iter().any(|entry| is_called(&entry.name, against)) {
            let names: Vec<&str> = all.iter().filter(is_rival).map(|e| e.name.as_str()).collect();
            return Err(format!("no rival {against:?}; there are {}", names.join(", ")).into());
        }
        let kinds: Vec<Primitive> = all
            .iter()
            .filter(|entry| is_called(&entry.name, against))
            .map(|entry| entry.primitive)
            .collect();
        let stays = |entry: &Entry| {
            let is_left_out = is_rival(&entry) && !is_called(&entry.name, against);
            kinds.contains(&entry.primitive) && !is_left_out && entry.origin != Origin::Stage
        };
        Ok(all.into_iter().filter(stays).collect())
    }

    /// Returns the scenarios in which this run measures a lock.
    pub(crate) fn scenarios(&self, entry: &Entry) -> impl Iterator<Item = &'static Scenario> {
        let words = self.scenario.as_deref().unwrap_or_default();
        let all =
            if self.is_for_goals { goals::scenarios(&entry.id()) } else { TABLE.iter().collect() };
        all.into_iter().filter(move |scenario| {
            scenario.to_string().contains(words) && entry.has(scenario, !self.full)
        })
    }
}

/// Returns a text as a named block for the book.
fn block(name: &str, text: &str) -> String {
    format!("<!-- figures: {name} -->\n{text}<!-- end of figures -->\n")
}

/// Returns the block that says how the figures were measured.
fn about(report: &Report) -> String {
    let Machine { processors, processor, kernel, .. } = &report.machine;
    let rounds = report.rounds;
    let machine = format!("{processors} processors ({processor}, {kernel})");
    block("about", &format!("Medians of {rounds} interleaved rounds on {machine}.\n"))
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

fn cannot_write(path: &Path) -> impl FnOnce(std::io::Error) -> String {
    move |error| format!("cannot write {}: {error}", path.display())
}

/// Shows the progress. In a terminal, it updates one line. In a log, it writes a new line after
/// each tenth of the measurements.
#[derive(Default)]
struct ProgressLine {
    tenth: usize,
}

impl ProgressLine {
    fn show(&mut self, progress: &Progress<'_>) {
        let (done, all) = progress.done;
        let left = progress.elapsed.mul_f64((all - done) as f64 / done.max(1) as f64);
        let (lock, scenario) = progress.last;
        let percent = done * 100 / all.max(1);
        let line = format!("{percent:>3} %, {:>3} s left: {lock}, {scenario}", left.as_secs());
        let mut stderr = std::io::stderr();
        // An error is ignored, since the progress is only informative.
        let _ = if stderr.is_terminal() {
            write!(stderr, "\r\x1b[K{line:.100}").and_then(|()| stderr.flush())
        } else if percent / 10 > self.tenth {
            self.tenth = percent / 10;
            writeln!(stderr, "{line}")
        } else {
            Ok(())
        };
    }

    fn end(&self) {
        if std::io::stderr().is_terminal() {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
