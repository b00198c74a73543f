//! Fits text into a given width.
//!
//! SVG does not wrap text, and the reader's font is unknown here. So all widths are estimates,
//! which are large enough for the usual sans-serif fonts.

use crate::text::{escaped, lines};

/// The width of a column of text in pixels: in a title, in the name of an event, and elsewhere.
pub(super) const TITLE: f64 = 9.8;
pub(super) const BOLD: f64 = 7.8;
pub(super) const PLAIN: f64 = 6.9;

/// Returns the width of `text` in pixels, if each column is `column` pixels wide.
pub(super) fn width(text: &str, column: f64) -> f64 {
    text.chars().map(columns).sum::<usize>() as f64 * column
}

/// Breaks `text` into lines of at most `most` pixels. A number stays on the line of its unit.
pub(super) fn wrapped(text: &str, column: f64, most: f64) -> Vec<String> {
    let mut phrases: Vec<String> = Vec::new();
    for word in text.split(' ') {
        let is_attached =
            matches!(word.trim_end_matches([',', ';']), "ns" | "µs" | "ms" | "s" | "·");
        match phrases.last_mut() {
            Some(phrase) if is_attached => *phrase += &format!(" {word}"),
            _ => phrases.push(format!(" {word}")),
        }
    }
    let lines = lines(phrases, |line| width(line, column) <= most);
    lines.iter().map(|line| cut(line, (most / column) as usize)).collect()
}

/// Shortens a label to at most `most` columns, and escapes it.
pub(super) fn shortened(label: &str, most: usize) -> String {
    escaped(&cut(label, most))
}

fn cut(text: &str, most: usize) -> String {
    if text.chars().map(columns).sum::<usize>() <= most {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |c: &char| {
        used += columns(*c);
        used < most
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

/// Returns 2 for the square characters of East Asia and for emoji, and 1 for all others.
fn columns(c: char) -> usize {
    match c {
        '\u{2e80}'..='\u{d7ff}' | '\u{f900}'..='\u{faff}' | '\u{ff00}'..='\u{ff60}' => 2,
        '\u{1f300}'..='\u{3ffff}' => 2,
        _ => 1,
    }
}
