//! For every kind of lock, the tour runs a job without the lock and then with it. It shows what is
//! lost without the lock, and that nothing is lost with it.
//!
//! The tour consists of steps. A step has one or two parts, and each part runs either without the
//! lock or with it. Each part runs the job, counts what went wrong, and returns the history of the
//! lock: when each worker waited for it, held it and released it. The tour makes a verdict, a log
//! and a picture from each history. It then puts the results of all parts on one HTML page.

mod book;
mod ledger;
mod page;
mod report;
mod same_balance;
pub(crate) mod standalone;
mod steps;
mod system;
pub(crate) mod worker;

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{env, fs, process};

use book::Book;
use encoding_rs::Encoding;
use ledger::Ledger;
use lockset::remote::url::encode;
use lockset::{Deadline, FileGuard, FileLock, Optional, RemoteLock};
use report::{Record, Report, count};
use steps::{PARTS, Part, Side, Step};

use crate::arguments::setting;
use crate::error::{Context, Result};

/// Run jobs without and with each kind of lock, and see what is lost
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only this step
    #[arg(value_enum, value_name = "STEP")]
    step: Option<Step>,
    /// Payments to book: a CSV file with the columns `from,to,cents,note`, and with 400 payments or
    /// more [default: 4,000 made-up ones]
    #[arg(long, value_name = "FILE")]
    ledger: Option<PathBuf>,
    /// The encoding of the ledger, such as windows-1251, shift_jis or gbk. A byte order mark in the
    /// file overrides it [default: utf-8]
    #[arg(long, value_name = "NAME", requires = "ledger", value_parser = ledger::encoding)]
    encoding: Option<&'static Encoding>,
    /// The server for the leases: sqlite:PATH or redis://HOST:PORT/DB, with #NAME to choose the
    /// lock's name. Or the name of an environment variable with the URL, to hide a password from
    /// the list of processes [default: a SQLite database in the folder of --out]
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The folder for the page, the pictures and the logs
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Print all figures as one JSON object
    #[arg(long)]
    json: bool,
}

const DEFAULT_OUT: &str = "lockset-tour";

impl Options {
    /// Returns whether the user has chosen a server other than SQLite, which every build has.
    fn needs_a_client(&self) -> bool {
        let url = self.url.as_deref().and_then(|url| setting(url).ok());
        url.is_some_and(|url| !url.starts_with("sqlite:"))
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            step: None,
            ledger: None,
            encoding: None,
            url: None,
            out: DEFAULT_OUT.into(),
            json: false,
        }
    }
}

/// The state that all steps share.
pub(crate) struct Tour {
    ledger: Ledger,
    /// The folder for all output.
    out: PathBuf,
    /// The URL of the lock for the steps that need a lease. It is set if such a step runs, or if
    /// the user has given a URL.
    url: Option<String>,
    progress: Arc<Progress>,
    /// Keeps other tours out of the folder.
    _alone: FileGuard,
}

impl Tour {
    fn url(&self) -> Result<&str> {
        Ok(self.url.as_deref().ok_or("no server was chosen")?)
    }
}

/// Runs the tour. Fails if something does not work, or if a part does not show what it should.
pub(crate) fn run(options: &Options) -> Result<()> {
    let started = Instant::now();
    let chosen = |part: &&Part| options.step.is_none_or(|step| step == part.step);
    let parts: Vec<&Part> = PARTS.iter().filter(chosen).collect();
    let tour = prepare(options, &parts)?;

    if !options.json {
        say(&report::introduction(&tour.ledger))?;
    }
    let mut records = Vec::new();
    for part in parts {
        if !options.json && (part.side == Side::Without || records.is_empty()) {
            say(&format!("\n{}\n", part.step.heading()))?;
        }
        tour.progress.begin(part.label(), tour.ledger.payments.len());
        let seen = (part.show)(&tour, part.side);
        tour.progress.end();
        let seen = seen.context(format!("step {}", part.label()))?;
        let record = Record::new(part, seen);
        record.save(&tour.out)?;
        if !options.json {
            say(&record.in_plain_words())?;
        }
        records.push(record);
    }
    if let (Some(other), false) = (options.step.and_then(Step::other_half), options.json) {
        say(&format!("  The step `{}` shows the other result.\n", other.name()))?;
    }

    let path = page_path(&tour.out);
    fs::write(&path, page::page(&records, &Book::find(&tour.out))).context(cannot_write(&path))?;
    let page = whole_path(&path).unwrap_or(path);
    let report = Report::new(&tour.ledger, records, &page, started.elapsed());
    if options.json {
        say(&format!("{}\n", serde_json::to_string_pretty(&report)?))?;
    } else {
        say(&format!("\nThe pictures, and what they show: {}\n", page.display()))?;
        say(next_command())?;
    }
    report.verdict()
}

/// Returns the last line of the tour. `cargo run` sets the variable, and installs no `lockset`.
fn next_command() -> &'static str {
    match env::var_os("CARGO") {
        Some(_) => "Next, test all four kinds of lock: cargo xtask test\n",
        None => "Next, run a command under a lock: lockset run job.lock -c \"echo alone\"\n",
    }
}

/// Prepares the tour, and detects errors in the options before the long steps run.
fn prepare(options: &Options, parts: &[&Part]) -> Result<Tour> {
    let ledger = Ledger::load(options.ledger.as_deref(), options.encoding)?;
    let out = &options.out;
    let page = page_path(out);
    fs::create_dir_all(out).context(cannot_write(&page))?;
    let alone = alone_in(out)?;
    let out = whole_path(out).context(cannot_write(&page))?;
    fs::write(&page, page::page(&[], &Book::find(&out))).context(cannot_write(&page))?;
    if parts.iter().any(|part| part.step.needs_processes()) {
        as_text(&out)?;
    }
    let mut url = None;
    if options.url.is_some() || parts.iter().any(|part| part.step.needs_server()) {
        let given = options.url.as_deref().map(setting).transpose()?;
        let chosen = lock_url(given.as_deref(), &out)?;
        try_out(&chosen)?;
        url = Some(chosen);
    }
    let progress = Arc::new(Progress::new(options));
    Ok(Tour { ledger, out, url, progress, _alone: alone })
}

/// Locks the folder for this run. Two tours in one folder would overwrite each other's files. The
/// kernel releases the lock when the process ends, even if the process is killed.
fn alone_in(out: &Path) -> Result<FileGuard> {
    let lock = FileLock::open(out.join("tour.lock")).context(cannot_write(out))?;
    let taken =
        || format!("another tour is writing to {}; give --out another folder", out.display());
    Ok(lock.try_lock().optional().context(cannot_write(out))?.ok_or_else(taken)?)
}

/// Returns the folder's name as text. The name has to be valid UTF-8, because worker processes
/// receive it in JSON.
fn as_text(out: &Path) -> Result<&str> {
    let why = || {
        let out = out.display();
        format!("the name of {out} is not valid UTF-8; give --out another folder")
    };
    Ok(out.to_str().ok_or_else(why)?)
}

/// On Windows, a canonical path begins with `\\?\`, which browsers and URLs do not accept.
fn whole_path(path: &Path) -> io::Result<PathBuf> {
    if cfg!(windows) { std::path::absolute(path) } else { fs::canonicalize(path) }
}

fn page_path(out: &Path) -> PathBuf {
    out.join("index.html")
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", path.display())
}

/// Prints to stdout. The tour continues if the reader has closed the pipe, as `head` does.
fn say(text: &str) -> Result<()> {
    let mut stdout = io::stdout();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to stdout")
        }
        _ => Ok(()),
    }
}

/// How long the tour tries to acquire its first lease. A slower server cannot be used for the tour.
const FIRST_LEASE: Duration = Duration::from_secs(10);

/// Returns the URL of the lock. Unless the user has given a URL, the lock is in a SQLite database
/// in the output folder. If the user's URL names no lock, adds a name that is unique to this run.
fn lock_url(given: Option<&str>, out: &Path) -> Result<String> {
    let server = match given {
        Some(url) if url.contains('#') => return Ok(url.to_owned()),
        Some(url) => url.to_owned(),
        None => format!("sqlite:{}/leases.db", encode(as_text(out)?)),
    };
    // Check the URL before a name is added, so that an error shows only what the user has typed.
    lockset::open_server(&server)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(format!("{server}#lockset-tour-{}-{}", process::id(), now.as_millis()))
}

/// Opens the lock at this URL for a step that needs a lease.
pub(crate) fn open_lock(url: &str) -> Result<RemoteLock> {
    Ok(lockset::open(url)?.into_lease_lock()?)
}

/// Acquires and releases the lock, to detect errors before the long steps.
fn try_out(url: &str) -> Result<()> {
    let lock = open_lock(url)?;
    let granted = lock.lock_until(Deadline::after(FIRST_LEASE)).optional()?;
    let taken = || format!("the lock {:?} is held by another program", lock.name().as_str());
    granted.ok_or_else(taken)?.release().context("the first lease did not last")
}

/// The progress on stderr, shared by all workers.
pub(crate) struct Progress {
    style: Style,
    state: Mutex<State>,
}

impl Progress {
    fn new(options: &Options) -> Self {
        let state = State { label: String::new(), done: 0, expected: 0, drawn: Instant::now() };
        // The old console of Windows would print the counter's escape sequences. Windows Terminal
        // sets this variable.
        let has_escapes = !cfg!(windows) || env::var_os("WT_SESSION").is_some();
        let style = if io::stderr().is_terminal() && has_escapes {
            Style::Counter
        } else if options.json {
            Style::Lines
        } else {
            Style::Silent
        };
        Self { style, state: Mutex::new(state) }
    }

    /// Starts a part that has `expected` things to do.
    pub(crate) fn begin(&self, label: String, expected: usize) {
        let mut state = self.state();
        *state = State { label, done: 0, expected, drawn: Instant::now() };
        match self.style {
            Style::Counter => state.draw(),
            Style::Lines => tell(&format!("step {} ...\n", state.label)),
            Style::Silent => {}
        }
    }

    /// Changes the number of things to do.
    pub(crate) fn expect(&self, expected: usize) {
        self.state().expected = expected;
    }

    /// Records that `more` things are done.
    pub(crate) fn add(&self, more: usize) {
        let mut state = self.state();
        state.done += more;
        if self.style == Style::Counter && state.drawn.elapsed() >= REDRAW_EVERY {
            state.draw();
        }
    }

    /// Ends the part, and clears the live counter.
    pub(crate) fn end(&self) {
        if self.style == Style::Counter {
            tell("\r\x1b[K");
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(PartialEq, Eq)]
enum Style {
    /// A live counter, for a terminal.
    Counter,
    /// A line for each part, because stdout stays empty until the end.
    Lines,
    /// Nothing, because a log already gets the result of each part on stdout.
    Silent,
}

/// The shortest time between two drawings of the live counter.
const REDRAW_EVERY: Duration = Duration::from_millis(100);

struct State {
    label: String,
    done: usize,
    expected: usize,
    drawn: Instant,
}

impl State {
    fn draw(&mut self) {
        let Self { label, done, expected, .. } = self;
        tell(&format!("\r\x1b[Kstep {label} ... {} of {}", count(*done), count(*expected)));
        self.drawn = Instant::now();
    }
}

/// Prints to stderr. The tour continues if stderr is closed.
fn tell(text: &str) {
    let mut stderr = io::stderr();
    let _ = stderr.write_all(text.as_bytes()).and_then(|()| stderr.flush());
}
