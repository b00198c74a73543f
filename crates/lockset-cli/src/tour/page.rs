//! Writes the tour's HTML page: one file with the numbers and the pictures of every step. A step of
//! the tour has *parts*: runs with or without the step's lock.

use std::fmt::{self, Display, Formatter};

use clap::ValueEnum;
use lockset_trace::internal::escaped;

use super::book::Book;
use super::report::{Figures, Pictures, Record, count, money};
use super::steps::{Side, Step};

const STYLE: &str = include_str!("../../assets/page.css");

/// Returns the page. It has no scripts, and its styles and pictures are inline.
pub(crate) fn page(records: &[Record], book: &Book) -> String {
    Page { records, book }.to_string()
}

struct Page<'r> {
    records: &'r [Record],
    book: &'r Book,
}

impl Display for Page<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta name=\"color-scheme\" content=\"light dark\">\n\
             <title>Lockset: the tour</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
             <header>\n<h1>The same job, without a lock and with one</h1>\n{INTRODUCTION}</header>\n"
        )?;
        if self.records.is_empty() {
            return writeln!(f, "<p>The tour has not finished.</p>\n</body>\n</html>");
        }
        f.write_str(KEY)?;
        self.overview(f)?;
        writeln!(f, "<main>")?;
        let by_step = self.records.chunk_by(|one, next| one.step == next.step);
        by_step.into_iter().try_for_each(|parts| section(f, parts, self.book))?;
        read_on(f, self.book)?;
        writeln!(f, "</main>\n</body>\n</html>")
    }
}

impl Page<'_> {
    /// Writes the table with the results of all parts.
    fn overview(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "<table class=\"overview\">\n<thead><tr><th>Step</th><th>Part</th><th>What \
             happened</th></tr></thead>\n<tbody>"
        )?;
        for Record { step, title, summary, part, ok, .. } in self.records {
            let class = tone(*part, *ok);
            let (step, summary) = (step.name(), escaped(summary));
            writeln!(
                f,
                "<tr><td><a href=\"#{step}\">{step}</a></td><td>{title}</td>\
                 <td class=\"{class}\">{summary}</td></tr>"
            )?;
        }
        writeln!(f, "</tbody>\n</table>")
    }
}

const INTRODUCTION: &str = "\
<p>Every step uses the same ledger of payments. To book a payment, a worker reads two balances, \
computes the new ones, and writes them back. If the payments are booked one after another, all \
balances are correct at the end. Here, many workers ran at the same time. For each kind of lock, \
they first ran without the lock, and then with it. All results on this page are from this run, and \
every picture was drawn from its records.</p>\n";

const KEY: &str = "\
<aside class=\"key\">\n<h2>How to read the pictures</h2>\n\
<p>Time runs from left to right, and each worker has a lane. A picture's title, OK or BROKEN, \
judges the whole run, even if the picture shows only a part.</p>\n<ul>\n\
<li><i class=\"is-inside\"></i>inside: uses the shared data, and holds the lock if there is one</li>\n\
<li><i class=\"is-waiting\"></i>waits for the lock; in grey, is paused</li>\n\
<li><i class=\"is-clashing\"></i>too many workers are inside at once</li>\n\
<li><i class=\"is-stale\"></i>has lost its lease, and does not know it</li>\n\
<li><i>●</i>a write that was accepted</li>\n\
<li><i class=\"bad\">✕</i>a write that was refused</li>\n</ul>\n\
<p>Each picture is drawn from a record: a file next to this page, with one event a line.</p>\n\
</aside>\n";

/// Writes one step: its introduction and its parts.
fn section(f: &mut Formatter<'_>, parts: &[Record], book: &Book) -> fmt::Result {
    let Some(first) = parts.first() else { return Ok(()) };
    let (heading, story) = first.step.story();
    let nth = Step::value_variants().iter().take_while(|step| **step != first.step).count() + 1;
    writeln!(
        f,
        "<section id=\"{}\">\n<h2><span class=\"nth\">{nth}</span> {}</h2>\n<p>{}</p>",
        first.step.name(),
        escaped(heading),
        escaped(story),
    )?;
    writeln!(f, "<p class=\"chapter\">In the book: chapter {}</p>", chapter(first.step, book))?;
    parts.iter().try_for_each(|part| article(f, part))?;
    writeln!(f, "</section>")
}

/// Returns the step's chapter as HTML, with a link to the chapter if it is built, and otherwise to
/// the section that says how to build it.
fn chapter(step: Step, book: &Book) -> String {
    let (title, name) = step.chapter();
    match book.url(&format!("course/{name}")) {
        Some(url) => format!("<a href=\"{url}\">{title}</a>"),
        None => format!("{title} (<a href=\"#book\">how to open the book</a>)"),
    }
}

/// Writes the last section, which leads to the book.
fn read_on(f: &mut Formatter<'_>, book: &Book) -> fmt::Result {
    writeln!(
        f,
        "<section id=\"book\">\n<h2>Read on</h2>\n<p>The book explains each of these locks, and \
         has exercises in which you build them.</p>"
    )?;
    let folder = match book.sources() {
        Some(sources) => format!("<code>{}</code>", escaped(&sources.to_string_lossy())),
        None => {
            "a copy of Lockset's repository, whose folder <code>docs</code> has the book".into()
        }
    };
    match book.url("index") {
        Some(url) => writeln!(
            f,
            "<p><a href=\"{url}\">Open the book</a>. To bring it up to date, run <code>cargo \
             book</code> in {folder}.</p>"
        ),
        None => writeln!(
            f,
            "<p>To build the book and open it, run <code>cargo book</code> in {folder}. A tour \
             that runs there afterwards links each step to its chapter.</p>"
        ),
    }?;
    writeln!(f, "</section>")
}

/// Writes one part: its summary, its numbers and its picture.
fn article(f: &mut Formatter<'_>, record: &Record) -> fmt::Result {
    let class = tone(record.part, record.ok);
    writeln!(
        f,
        "<article class=\"part\">\n<h3>{}</h3>\n<p class=\"summary {class}\">{}</p>\n<dl>",
        record.title,
        escaped(&record.summary)
    )?;
    for (name, value) in numbers(record.step, &record.figures) {
        writeln!(f, "<div><dt>{name}</dt><dd>{value}</dd></div>")?;
    }
    writeln!(f, "</dl>\n<p class=\"times\">{}</p>", escaped(&record.times()))?;
    if let Some(same_balance) = &record.figures.same_balance {
        same_balance.fmt(f)?;
    }
    let Pictures { wide, medium, narrow } = &record.pictures;
    for (class, svg) in [("wide", wide), ("medium", medium), ("narrow", narrow)] {
        writeln!(f, "<figure class=\"lanes {class}\">\n{svg}</figure>")?;
    }
    writeln!(f, "</article>")
}

/// Returns the CSS classes of a result. A result is green only if the part ran with its lock and
/// lost nothing. Losses without the lock are expected, but they are still shown in red.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn tone(part: Side, ok: bool) -> &'static str {
    match (part, ok) {
        (Side::With, true) => "good",
        (Side::Without, true) => "bad",
        (_, false) => "bad unexpected",
    }
}

/// Returns the figures that apply to this step, with their names.
fn numbers(step: Step, figures: &Figures) -> Vec<(&'static str, String)> {
    let counted = |name, figure: Option<usize>| figure.map(|figure| (name, count(figure)));
    let rows = [
        counted("payments", figures.payments.filter(|_| step != Step::Remote)),
        counted("payments lost", figures.payments_lost),
        counted("jobs", figures.jobs),
        counted("jobs run twice", figures.jobs_run_twice),
        counted("jobs never run", figures.jobs_never_run),
        counted("calls allowed at once", figures.limit),
        counted("calls at once", figures.peak_concurrency),
        counted("calls refused", figures.refused),
        counted("accounts wrong", figures.accounts_out_of_balance),
        figures.cents_out_of_balance.map(|cents| ("out of balance", money(cents))),
        counted("stale writes accepted", figures.stale_writes_accepted),
        counted("stale writes refused", figures.stale_writes_refused),
        figures.ttl_ms.map(|ms| ("lease", format!("{ms} ms"))),
        figures.paused_ms.map(|ms| ("paused", format!("{ms} ms"))),
    ];
    rows.into_iter().flatten().collect()
}
