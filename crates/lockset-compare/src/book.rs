//! The tables of the book (the documentation in `docs/`) and of README. Each is a named block of
//! Markdown, which can be replaced separately.

mod details;
mod results;
mod table;

use lockset_trace::internal::escaped;

use crate::ranking::Ranking;
use crate::report::Report;

/// Returns the book's tables, each with the name of its block. Omits tables for which the run has
/// no figures. The block `README` is for that file. The last block, `rankings`, has a table for each
/// scenario, and is not in the book.
#[must_use]
pub fn results(report: &Report) -> Vec<(&'static str, String)> {
    let ranking = |it: &Ranking<'_>| {
        format!("\n### {}\n\n{}", escaped(&it.title()), it.table(None).markdown())
    };
    let rankings = ("rankings", Ranking::all(report).iter().map(ranking).collect());
    let blocks = results::blocks(report).chain(details::blocks(report));
    blocks.chain([rankings]).collect()
}
