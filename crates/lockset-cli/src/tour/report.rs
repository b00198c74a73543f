//! The tour's report, for people and for scripts. The tour consists of steps. A *part* is one run
//! of a step's job, either without the step's lock or with it. The report has the figures of each
//! part, and says whether the part had the expected outcome.

use std::fs;
use std::path::Path;
use std::time::Duration;

use lockset_trace::{History, SvgOptions, Verdict};
use serde::Serialize;

use super::cannot_write;
use super::ledger::Ledger;
use super::same_balance::SameBalance;
use super::steps::{Part, Seen, Side, Step};
use crate::error::{Context, Result};

/// The width of the text on stdout.
const COLUMNS: usize = 80;

/// The results of one part, in all formats.
#[derive(Serialize)]
pub(crate) struct Record {
    pub(crate) step: Step,
    /// Whether the part ran without the step's lock or with it.
    pub(crate) part: Side,
    pub(crate) title: &'static str,
    #[serde(skip)]
    label: String,
    /// The figures as a sentence.
    pub(crate) summary: String,
    /// Whether the part shows what it should: losses without the lock, and no losses with it.
    pub(crate) ok: bool,
    pub(crate) figures: Figures,
    pub(crate) trace: Trace,
    waits_us: Waits,
    elapsed_ms: f64,
    /// The file names of the picture and the log.
    picture: String,
    log: String,
    #[serde(skip)]
    pub(crate) pictures: Pictures,
    #[serde(skip)]
    jsonl: String,
    #[serde(skip)]
    waits: lockset_trace::Waits,
    #[serde(skip)]
    elapsed: Duration,
}

impl Record {
    pub(crate) fn new(part: &Part, seen: Seen) -> Self {
        let Seen { figures, history } = seen;
        let verdict = history.check(part.limit);
        let events = history.events();
        let ends = events.first().zip(events.last());
        let elapsed = ends.map_or(Duration::ZERO, |(first, last)| last.at.since(first.at));
        let stem = format!("{}-{}", part.step.name(), part.side.name());
        Self {
            step: part.step,
            part: part.side,
            title: part.title,
            label: part.label(),
            summary: sentence(part.step, &figures),
            ok: shows_what_it_should(part.side, &figures, &verdict),
            figures,
            waits_us: Waits {
                p50: micros(verdict.waits.p50),
                p99: micros(verdict.waits.p99),
                max: micros(verdict.waits.max),
            },
            elapsed_ms: micros(elapsed) / 1e3,
            picture: format!("{stem}.svg"),
            log: format!("{stem}.jsonl"),
            pictures: Pictures::draw(part, &history),
            jsonl: history.to_jsonl(),
            waits: verdict.waits,
            elapsed,
            trace: Trace::new(&verdict),
        }
    }

    pub(crate) fn save(&self, out: &Path) -> Result<()> {
        for (name, text) in [(&self.picture, &self.pictures.wide), (&self.log, &self.jsonl)] {
            let path = out.join(name);
            fs::write(&path, text).context(cannot_write(&path))?;
        }
        Ok(())
    }

    /// Formats the result for a terminal or a log. A summary that is too long for one line takes two.
    pub(crate) fn in_plain_words(&self) -> String {
        let is_wrong = self.figures.any_loss() || !self.trace.held;
        let start =
            format!("  {:<7}  {:<5}  ", self.part.name(), if is_wrong { "WRONG" } else { "ok" });
        let mut summary = self.summary.clone();
        if start.len() + summary.len() > COLUMNS {
            summary = summary.replacen("; ", &format!(";\n{}", " ".repeat(start.len())), 1);
        }
        format!("{start}{summary}\n")
    }

    /// Formats how long the part took, and how long the workers waited.
    pub(crate) fn times(&self) -> String {
        let lockset_trace::Waits { p50, p99, max, .. } = self.waits;
        let [p50, most, longest, took] = [p50, p99, max, self.elapsed].map(time);
        if self.waits.are_negligible() {
            return format!("no waits; took {took}");
        }
        format!("waits: median {p50}, 99 % {most}, longest {longest}; took {took}")
    }
}

/// One history as SVG in three widths. A wide picture that is shrunk to fit a phone is not legible,
/// so `page.css` chooses among them.
pub(crate) struct Pictures {
    pub(crate) wide: String,
    pub(crate) medium: String,
    pub(crate) narrow: String,
}

impl Pictures {
    fn draw(part: &Part, history: &History) -> Self {
        // On the page, "held" only means that a worker had the lock.
        let mut options = SvgOptions::new(part.limit).good("OK");
        if part.step == Step::Lease {
            options = options.labelled();
        }
        let draw = |width, holds| history.to_svg(&options.clone().width(width).holds(holds));
        Self { wide: draw(900, 120), medium: draw(560, 72), narrow: draw(336, 40) }
    }
}

/// The checker's verdict on the lock's history.
#[derive(Serialize)]
pub(crate) struct Trace {
    /// Whether the history shows no violation.
    pub(crate) held: bool,
    pub(crate) headline: String,
    grants: usize,
    /// How many workers may hold the lock at once.
    limit: usize,
    /// The greatest number of workers that held the lock at once.
    peak: usize,
    overtakings: usize,
    violations: usize,
}

impl Trace {
    fn new(verdict: &Verdict) -> Self {
        Self {
            held: verdict.is_ok(),
            headline: verdict.headline(),
            grants: verdict.grants,
            limit: verdict.limit,
            peak: verdict.peak,
            overtakings: verdict.overtakings,
            violations: verdict.violations.len(),
        }
    }
}

/// The results of the whole tour, for scripts.
#[derive(Serialize)]
pub(crate) struct Report {
    ok: bool,
    payments: usize,
    accounts: usize,
    elapsed_ms: f64,
    /// The page's path. Invalid UTF-8 is replaced, because JSON is text.
    page: String,
    parts: Vec<Record>,
}

impl Report {
    pub(crate) fn new(ledger: &Ledger, parts: Vec<Record>, page: &Path, elapsed: Duration) -> Self {
        Self {
            ok: parts.iter().all(|part| part.ok),
            payments: ledger.payments.len(),
            accounts: ledger.accounts.len(),
            elapsed_ms: micros(elapsed) / 1e3,
            page: page.to_string_lossy().into_owned(),
            parts,
        }
    }

    /// Fails if a part has not shown what it should.
    pub(crate) fn verdict(&self) -> Result<()> {
        let failed: Vec<_> = self.parts.iter().filter(|part| !part.ok).map(complaint).collect();
        if failed.is_empty() { Ok(()) } else { Err(failed.join("; ").into()) }
    }
}

/// The numbers of one part. Numbers that do not apply to the part are left out.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Figures {
    /// One of the lost payments, for the page.
    #[serde(skip)]
    pub(crate) same_balance: Option<SameBalance>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) payments: Option<usize>,
    /// Payments that are missing from at least one account at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) payments_lost: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accounts: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accounts_out_of_balance: Option<usize>,
    /// The difference between an account's balance and its correct balance, summed over all
    /// accounts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cents_out_of_balance: Option<u64>,
    /// How many calls the gateway can serve at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<usize>,
    /// The greatest number of calls at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peak_concurrency: Option<usize>,
    /// Payments that the gateway refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refused: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) jobs: Option<usize>,
    /// Jobs that were run more than once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) jobs_run_twice: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) jobs_never_run: Option<usize>,
    /// Writes that the store accepted although their sender had lost its lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stale_writes_accepted: Option<usize>,
    /// Writes that the store refused because their fence was too low.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stale_writes_refused: Option<usize>,
    /// The lease's TTL, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_ms: Option<u64>,
    /// How long the holder was paused, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) paused_ms: Option<u64>,
}

impl Figures {
    /// Whether anything went wrong: a payment was lost or refused, a balance is wrong, a job was
    /// run twice or never, a stale write was accepted, or the limit was exceeded.
    pub(crate) fn any_loss(&self) -> bool {
        let counts = [
            self.payments_lost,
            self.accounts_out_of_balance,
            self.refused,
            self.jobs_run_twice,
            self.jobs_never_run,
            self.stale_writes_accepted,
        ];
        counts.into_iter().flatten().any(|count| count > 0)
            || self.cents_out_of_balance.is_some_and(|cents| cents > 0)
            || self.limit.zip(self.peak_concurrency).is_some_and(|(limit, peak)| peak > limit)
    }
}

pub(crate) fn introduction(ledger: &Ledger) -> String {
    let (payments, accounts) = (count(ledger.payments.len()), count(ledger.accounts.len()));
    format!("{payments} payments between {accounts} accounts, by many workers at once\n")
}

/// How long the workers waited, in microseconds.
#[derive(Serialize)]
struct Waits {
    p50: f64,
    p99: f64,
    max: f64,
}

/// Returns whether a part shows what it should. Without the lock, something must go wrong, and the
/// history must show a violation. With the lock, neither may happen.
fn shows_what_it_should(side: Side, figures: &Figures, verdict: &Verdict) -> bool {
    match side {
        Side::Without => figures.any_loss() && !verdict.is_ok(),
        // In the step `lease`, the fence check must have refused a write. Otherwise the part does
        // not show that the check works.
        Side::With => {
            !figures.any_loss() && verdict.is_ok() && figures.stale_writes_refused != Some(0)
        }
    }
}

fn complaint(part: &Record) -> String {
    let Record { label, summary, trace, .. } = part;
    let expected = match part.part {
        Side::Without => "should have shown losses",
        Side::With => "should have lost nothing",
    };
    format!("step {label} {expected}: {summary}; {}", trace.headline)
}

/// Summarizes the results of a part of `step`.
fn sentence(step: Step, figures: &Figures) -> String {
    let of = |figure: Option<usize>| figure.unwrap_or_default();
    let (payments, lost) = (count(of(figures.payments)), of(figures.payments_lost));
    match step {
        Step::None | Step::Mutex | Step::File => {
            let payments = match lost {
                0 => format!("all {payments} payments booked"),
                lost => format!("{} of {payments} payments lost", count(lost)),
            };
            format!("{payments}; {}", balance(figures))
        }
        Step::Semaphore => {
            let (peak, limit) = (of(figures.peak_concurrency), of(figures.limit));
            let peak = match peak > limit {
                true => format!("{peak} calls at once where {limit} are allowed"),
                false => format!("never more than {peak} calls at once"),
            };
            match of(figures.refused) {
                0 => format!("{peak}; none of {payments} payments refused"),
                refused => format!("{peak}; {} of {payments} payments refused", count(refused)),
            }
        }
        Step::Remote => {
            let jobs = count(of(figures.jobs));
            let jobs = match (of(figures.jobs_run_twice), of(figures.jobs_never_run)) {
                (0, 0) => format!("each of {jobs} jobs run exactly once"),
                (twice, 0) => format!("{} of {jobs} jobs run twice or more often", count(twice)),
                (twice, never) => format!(
                    "{} of {jobs} jobs run twice or more often, {} not at all",
                    count(twice),
                    count(never)
                ),
            };
            format!("{jobs}; {}", balance(figures))
        }
        Step::Lease => {
            let [paused, ttl] = [figures.paused_ms, figures.ttl_ms].map(Option::unwrap_or_default);
            let writes = match (of(figures.stale_writes_accepted), lost) {
                (0, 0) if figures.stale_writes_refused == Some(0) => {
                    "it made no stale write that could be refused".to_owned()
                }
                (0, 0) => "its stale write was refused, and its payment made again".to_owned(),
                (_, 0) => "its stale write was accepted".to_owned(),
                _ => format!(
                    "its stale write was accepted, and B's payment of {} is gone",
                    money(figures.cents_out_of_balance.unwrap_or_default())
                ),
            };
            format!("A was paused for {paused} ms, with a lease of {ttl} ms; {writes}")
        }
    }
}

fn balance(figures: &Figures) -> String {
    let accounts = figures.accounts.unwrap_or_default();
    match figures.accounts_out_of_balance.unwrap_or_default() {
        0 => format!("all {} accounts right", count(accounts)),
        wrong => format!(
            "{} of {} accounts wrong, by {} in all",
            count(wrong),
            count(accounts),
            money(figures.cents_out_of_balance.unwrap_or_default())
        ),
    }
}

/// Formats a count with commas between thousands.
pub(crate) fn count(n: usize) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (nth, digit) in digits.chars().enumerate() {
        if nth > 0 && (digits.len() - nth).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats cents as an amount of money: `1,234.50`.
pub(crate) fn money(cents: u64) -> String {
    let whole = usize::try_from(cents / 100).unwrap_or(usize::MAX);
    format!("{}.{:02}", count(whole), cents % 100)
}

/// Formats a duration in a suitable unit.
pub(crate) fn time(duration: Duration) -> String {
    let micros = duration.as_nanos() as f64 / 1e3;
    match micros {
        ..10.0 => format!("{micros:.1} µs"),
        10.0..1e3 => format!("{micros:.0} µs"),
        1e3..1e4 => format!("{:.1} ms", micros / 1e3),
        1e4..1e6 => format!("{:.0} ms", micros / 1e3),
        _ => format!("{:.1} s", micros / 1e6),
    }
}

/// Converts to microseconds, rounded to a tenth; more digits would be noise.
fn micros(duration: Duration) -> f64 {
    (duration.as_nanos() as f64 / 100.0).round() / 10.0
}
