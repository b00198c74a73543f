//! Formats numbers, and lays out a table for a terminal, as Markdown or as HTML.

use std::fmt::Write;

use lockset_trace::internal::escaped;

/// A table of texts. Its first row has the headings.
#[derive(Debug)]
pub struct Table(Vec<Vec<String>>);

impl Table {
    /// Creates a table with these headings.
    #[must_use]
    pub fn new(headings: &[&str]) -> Self {
        Self(vec![headings.iter().map(ToString::to_string).collect()])
    }

    /// Adds a row. Missing cells at its end are empty.
    pub fn push(&mut self, row: impl IntoIterator<Item = String>) {
        let mut row: Vec<_> = row.into_iter().map(|cell| one_line(&cell)).collect();
        row.resize(self.0[0].len(), String::new());
        self.0.push(row);
    }

    /// Returns the table as Markdown.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut text = String::new();
        for (nth, row) in self.rows().iter().enumerate() {
            let cells: Vec<_> = row.iter().map(|cell| escaped(cell).replace('|', "\\|")).collect();
            let _ = writeln!(text, "| {} |", cells.join(" | "));
            if nth == 0 {
                let _ = writeln!(text, "{}|", "|---".repeat(cells.len()));
            }
        }
        text
    }

    /// Returns the table for a terminal.
    #[must_use]
    pub fn aligned(&self) -> String {
        let rows = self.rows();
        let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
        let mut text = String::new();
        for row in &rows {
            let cells = row.iter().enumerate().map(|(at, cell)| format!("{cell:0$}  ", width(at)));
            let _ = writeln!(text, "{}", cells.collect::<String>().trim_end());
        }
        text
    }

    pub(crate) fn html(&self) -> String {
        let mut text = String::from("<table>\n");
        for (nth, row) in self.rows().iter().enumerate() {
            let tag = if nth == 0 { "th" } else { "td" };
            let cells = row.iter().map(|cell| format!("<{tag}>{}</{tag}>", escaped(cell)));
            let _ = writeln!(text, "<tr>{}</tr>", cells.collect::<String>());
        }
        text + "</table>\n"
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 1
    }

    /// Returns the rows without the columns that have only a heading.
    fn rows(&self) -> Vec<Vec<&str>> {
        let is_used = |at: &usize| self.0[1..].iter().any(|row| !row[*at].is_empty());
        let used: Vec<usize> = (0..self.0[0].len()).filter(is_used).collect();
        self.0.iter().map(|row| used.iter().map(|at| row[*at].as_str()).collect()).collect()
    }
}

/// Returns a text as a named block for the book.
#[must_use]
pub fn block(name: &str, text: &str) -> String {
    format!("<!-- figures: {name} -->\n{text}<!-- end of figures -->\n")
}

/// Replaces line breaks and other control characters.
pub(crate) fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Formats a number with at least three digits.
#[must_use]
pub fn digits(figure: f64) -> String {
    match figure {
        _ if !figure.is_finite() => "-".to_owned(),
        _ if figure >= 100.0 => grouped(figure.round() as u64),
        _ if figure >= 10.0 => format!("{figure:.1}"),
        _ if figure >= 0.1 || figure == 0.0 => format!("{figure:.2}"),
        _ if figure >= 0.01 => format!("{figure:.3}"),
        _ if figure >= 0.001 => format!("{figure:.4}"),
        _ => format!("{figure:.5}"),
    }
}

/// Converts a time from nanoseconds to a suitable unit, and formats it.
pub(crate) fn time(ns: f64) -> String {
    match ns {
        _ if !ns.is_finite() => "-".to_owned(),
        _ if ns < 1e3 => format!("{} ns", digits(ns)),
        _ if ns < 1e6 => format!("{} µs", digits(ns / 1e3)),
        _ if ns < 1e9 => format!("{} ms", digits(ns / 1e6)),
        _ => format!("{} s", digits(ns / 1e9)),
    }
}

/// Formats a rate, with a letter for thousands or millions.
pub(crate) fn rate(a_second: f64) -> String {
    match a_second {
        _ if a_second >= 1e6 => format!("{} M/s", digits(a_second / 1e6)),
        _ if a_second >= 1e3 => format!("{} k/s", digits(a_second / 1e3)),
        _ => format!("{} /s", digits(a_second)),
    }
}

/// Formats an integer with commas as thousands separators.
fn grouped(number: u64) -> String {
    let plain = number.to_string();
    let mut text = String::new();
    for (nth, digit) in plain.chars().enumerate() {
        if nth > 0 && (plain.len() - nth).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{digits, rate, time};

    #[test]
    fn figures_have_three_digits_and_a_unit() {
        assert_eq!([9.876, 98.76, 1_234.4, 0.01].map(digits), ["9.88", "98.8", "1,234", "0.010"]);
        assert_eq!(
            [12.3, 4_560.0, 7.0e6, 2.0e9].map(time),
            ["12.3 ns", "4.56 µs", "7.00 ms", "2.00 s"]
        );
        assert_eq!([12.0, 4_560.0, 7.0e6].map(rate), ["12.0 /s", "4.56 k/s", "7.00 M/s"]);
    }
}
