//! `lockset list` shows all held locks of a server.

use std::ffi::OsString;

use lockset::Error;
use lockset::remote::Listed;

use crate::error::{printable, tell};
use crate::label;
use crate::run::leftovers;
use crate::state::{State, roughly};
use crate::status::{as_json, say};
use crate::target::Server;

#[derive(clap::Args)]
pub(crate) struct List {
    /// The URL of a server without #NAME, such as redis://HOST or sqlite:locks.db. With
    /// env:VARIABLE, the URL comes from the environment
    #[arg(value_name = "SERVER")]
    server: OsString,
    /// Show only the locks whose names begin with this text
    #[arg(value_name = "PREFIX")]
    prefix: Option<String>,
    /// Print one JSON object in one line for each lock
    #[arg(long)]
    json: bool,
}

/// How many locks are sorted, aligned and printed together. No more are kept in memory.
const BATCH: usize = 1000;

pub(crate) fn list(options: &List) -> Result<u8, Error> {
    let Server { locks, label } = Server::to_list(&options.server)?;
    let prefix = options.prefix.as_deref().unwrap_or_default();
    let is_mark = |lock: &Listed| lock.name.as_str().starts_with(leftovers::PREFIX);
    let listing = locks.iter().flat_map(|locks| locks.list(prefix));
    let mut listing = listing.filter(|lock| !lock.as_ref().is_ok_and(is_mark));
    let mut table = Table::default();
    let mut is_empty = true;
    loop {
        let mut batch = listing.by_ref().take(BATCH).collect::<Result<Vec<_>, _>>()?;
        if batch.is_empty() {
            break;
        }
        is_empty = false;
        batch.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
        let text = if options.json {
            batch.iter().map(|lock| json_line(&label, lock)).collect()
        } else {
            table.lines(batch.iter().map(row).collect())
        };
        if say(&text)?.is_none() {
            break;
        }
    }
    if locks.is_none() && !options.json {
        tell(&format!("{label}: there is no such file"));
    } else if is_empty && !options.json {
        let which = if prefix.is_empty() { "" } else { " with this prefix" };
        tell(&format!("{label}: no lock{which} is held"));
    }
    Ok(0)
}

fn json_line(server: &str, Listed { name, status, .. }: &Listed) -> String {
    let label = format!("{server}#{}", label::of_name(name.as_str()));
    let mut object = as_json(&label, &State::of_lease(status));
    object["name"] = name.as_str().into();
    format!("{object}\n")
}

type Row = [String; HEADINGS.len()];

const HEADINGS: [&str; 5] = ["NAME", "HOLDER", "FOR", "WAITING", "NOTE"];

/// Describes a lock by its first holder. The name is as it stands after the `#` of a URL.
fn row(Listed { name, status, .. }: &Listed) -> Row {
    let state = State::of_lease(status);
    let first = state.holders.first();
    let mut holder = first.map(ToString::to_string).unwrap_or_default();
    if first.is_some_and(|first| first.alive == Some(false)) {
        holder += ", dead";
    }
    if state.holders.len() > 1 {
        holder += &format!(" and {} more", state.holders.len() - 1);
    }
    let held = first.and_then(|first| first.seconds).map(roughly).unwrap_or_default();
    let note = first.and_then(|first| first.note.clone()).unwrap_or_default();
    [label::of_name(name.as_str()), holder, held, state.waiters.len().to_string(), note]
}

/// A table that is printed in parts. A column widens when a part needs that.
#[derive(Default)]
struct Table {
    widths: Option<[usize; HEADINGS.len()]>,
}

impl Table {
    /// A longer cell shifts the rest of its own row, and does not widen the others.
    const WIDEST: usize = 60;

    fn lines(&mut self, mut rows: Vec<Row>) -> String {
        if self.widths.is_none() {
            rows.insert(0, HEADINGS.map(String::from));
        }
        let widths = self.widths.get_or_insert_default();
        for row in &rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.chars().count().min(Self::WIDEST).max(*width);
            }
        }
        let line = |row: &Row| {
            let cells = row.iter().zip(*widths).map(|(cell, width)| format!("{cell:width$}  "));
            printable(cells.collect::<String>().trim_end()) + "\n"
        };
        rows.iter().map(line).collect()
    }
}
