//! Writes measured figures into the pages that show them.
//!
//! The figures come in named *blocks*. A page has a place for a block wherever it has an earlier
//! block of that name.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

use super::instructions;
use crate::Result;
use crate::process::output_of;

/// The pages that have blocks.
const PAGES: [&str; 4] =
    ["README.md", "docs/src/results.md", "docs/src/results-in-detail.md", instructions::PAGE];
/// The folder of the book's plots.
const PLOTS: &str = "docs/src/plots";
/// The raw figures from which the tables of locks and the plots are made.
const FIGURES: &str = "docs/comparison/figures.json";

/// Begins a block. The block's name follows.
const BLOCK: &str = "<!-- figures: ";
/// Begins the last block of a comparison, which is too long for the book.
const RANKINGS: &str = "<!-- figures: rankings";
/// Ends a block.
pub(super) const END: &str = "<!-- end of figures -->\n";

/// Returns a text as a block.
pub(super) fn block(name: &str, text: &str) -> String {
    format!("{BLOCK}{name} -->\n{text}{END}")
}

/// Writes each block into all pages that have a place for it. The first block also says which
/// command measured the figures, and when.
pub(super) fn write(blocks: &str) -> Result<()> {
    let blocks = blocks.replacen('\n', &format!("\n{}", how()?), 1);
    let old = PAGES.iter().map(fs::read_to_string).collect::<std::io::Result<Vec<_>>>()?;
    let new = with_blocks(&old, &blocks)?;
    for (nth, page) in PAGES.iter().enumerate().filter(|(nth, _)| old[*nth] != new[*nth]) {
        fs::write(page, &new[nth])?;
        println!("Written: {page}");
    }
    Ok(())
}

/// Writes the tables, the plots and the raw figures of the comparison in the folder `run`.
pub(super) fn write_run(run: &Path) -> Result<()> {
    refuse_faults(&fs::read_to_string(run.join("figures.json"))?)?;
    let blocks = fs::read_to_string(run.join("results.md"))?;
    let (blocks, _) = blocks.split_once(RANKINGS).ok_or("the results have no rankings")?;
    write(blocks)?;
    fs::copy(run.join("figures.json"), FIGURES)?;
    for plot in fs::read_dir(PLOTS)? {
        let plot = plot?;
        fs::copy(run.join(plot.file_name()), plot.path())?;
    }
    Ok(())
}

/// Fails if a lock of the run has no figures, unless it is another library's. Its tables would keep
/// those of an earlier run, under the date of this one.
fn refuse_faults(figures: &str) -> Result<()> {
    let figures: Value = serde_json::from_str(figures)?;
    let mut locks = figures["locks"].as_array().into_iter().flatten();
    let is_missed = |lock: &&Value| !lock["fault"].is_null() && lock["origin"] != "rival";
    let Some(lock) = locks.find(is_missed) else { return Ok(()) };
    let why = format!("{} has no figures: {}", lock["name"], lock["fault"]);
    Err(format!("nothing was written, because {why}; measure again").into())
}

/// Returns a sentence that says which command measured the figures, and when.
fn how() -> Result<String> {
    let words: Vec<String> = env::args().skip(1).collect();
    let date = output_of(Command::new("date").arg("+%F"))?;
    Ok(format!("Measured by `cargo xtask {}` on {}. ", words.join(" "), date.trim()))
}

/// Returns the texts of the pages, in which each of `blocks` replaces the blocks of the same name.
fn with_blocks(pages: &[String], blocks: &str) -> Result<Vec<String>> {
    let mut pages = pages.to_vec();
    for block in blocks.split_inclusive(END) {
        let head = block.lines().next().unwrap_or_default();
        if !pages.iter().any(|page| page.contains(head)) {
            return Err(format!("no page has a place for {head}").into());
        }
        for page in &mut pages {
            let Some(begin) = page.find(head) else { continue };
            let length = page[begin..].find(END).ok_or_else(|| format!("{head} has no end"))?;
            page.replace_range(begin..begin + length + END.len(), block);
        }
    }
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use super::{block, refuse_faults, with_blocks};

    #[test]
    fn a_run_in_which_a_lock_has_failed_is_not_written() {
        let run = |origin, fault| {
            format!(r#"{{"locks": [{{"name": "b", "origin": "{origin}", "fault": {fault}}}]}}"#)
        };
        let fault = r#"{"Failed": "no answer"}"#;
        assert!(refuse_faults(&run("ours", "null")).is_ok());
        assert!(refuse_faults(&run("rival", fault)).is_ok());
        let error = refuse_faults(&run("ours", fault)).unwrap_err().to_string();
        assert!(error.contains(r#""b" has no figures"#), "{error}");
    }

    #[test]
    fn a_block_replaces_those_of_the_same_name_in_all_pages() {
        let pages = |a| {
            [
                format!("# Page\n{}prose\n{}end\n", block("a", a), block("b", "kept\n")),
                block("ab", "kept\n"),
                block("a", a),
            ]
        };
        assert_eq!(with_blocks(&pages("old\n"), &block("a", "new\n")).unwrap(), pages("new\n"));
        assert!(with_blocks(&pages("old\n"), &block("c", "new\n")).is_err());
    }
}
