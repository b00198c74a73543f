//! Formats numbers for people, such as `1.2 ms` and `1,204`, and escapes and wraps text.

use std::time::Duration;

/// Formats a duration in a suitable unit. A number with decimals has at most three significant
/// digits: `1.23 ms`, `12.3 ms`, `123 ms`.
pub(crate) fn human(duration: Duration) -> String {
    let nanos = duration.as_nanos() as f64;
    let (unit, name) = unit_of(nanos);
    let value = nanos / unit;
    match value {
        v if v >= 99.95 || name == "ns" => format!("{v:.0} {name}"),
        v if v >= 9.995 => format!("{} {name}", trimmed(v, 1)),
        v => format!("{} {name}", trimmed(v, 2)),
    }
}

/// Chooses the largest of the units ns, µs, ms and s that is not longer than `nanos`. Returns the
/// unit's length in nanoseconds, and its name.
pub(crate) fn unit_of(nanos: f64) -> (f64, &'static str) {
    match nanos {
        n if n >= 1e9 => (1e9, "s"),
        n if n >= 1e6 => (1e6, "ms"),
        n if n >= 1e3 => (1e3, "µs"),
        _ => (1.0, "ns"),
    }
}

/// Formats `value` with at most `digits` decimals, without trailing zeros.
pub(crate) fn trimmed(value: f64, digits: usize) -> String {
    let text = format!("{value:.digits$}");
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    }
}

/// Formats a count with a comma between thousands.
pub(crate) fn count(n: usize) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a count and its noun: `1 grant`, `1,204 grants`.
pub(crate) fn counted(n: usize, one: &str, many: &str) -> String {
    format!("{} {}", count(n), if n == 1 { one } else { many })
}

/// Escapes `text` for the content of an XML or HTML element, or for an attribute in double quotes.
///
/// Replaces all control characters with U+FFFD. Also replaces U+FFFE and U+FFFF, because XML 1.0
/// forbids them.
#[must_use]
pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            c if c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}') => out.push('\u{fffd}'),
            c => out.push(c),
        }
    }
    out
}

/// How much wider bold text is than plain text, at most.
pub const BOLD: f64 = 1.16;

/// Estimates the width of `text` in pixels, in a sans-serif font of `size` pixels.
///
/// The viewer chooses the font. The widths are at least those of DejaVu Sans, which is wider than
/// the other usual fonts, and is the only one on some systems.
#[must_use]
pub fn text_width(text: &str, size: f64) -> f64 {
    let shares_of_size = text.chars().map(|c| match c {
        'i' | 'j' | 'l' | 'I' | '\'' => 0.29,
        ' ' | '.' | ',' | ':' | ';' | '/' => 0.33,
        'f' | 'r' | 't' | '(' | ')' | '[' | ']' | '-' | '!' => 0.41,
        'c' | 's' | 'z' | '_' | '"' => 0.55,
        'a' | 'e' | 'k' | 'o' | 'v' | 'x' | 'y' => 0.62,
        'm' | 'W' | '%' | '@' => 1.0,
        'w' | 'M' | '#' | '+' | '<' | '=' | '>' | '^' | '~' => 0.86,
        'E' | 'F' | 'L' | 'P' | 'S' | 'T' | 'Y' => 0.64,
        'A' | 'B' | 'C' | 'K' | 'R' | 'V' | 'X' | 'Z' => 0.70,
        'D' | 'G' | 'H' | 'N' | 'O' | 'Q' | 'U' | '&' => 0.79,
        _ if c.is_ascii() || c == 'µ' => 0.64,
        _ => 1.04,
    });
    shares_of_size.sum::<f64>() * size
}

/// Joins `pieces` into lines, each as long as `fits` allows. A piece is never split.
///
/// A piece that begins a word begins with a space, which is dropped at the start of a line.
pub fn lines(pieces: impl IntoIterator<Item = String>, fits: impl Fn(&str) -> bool) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for piece in pieces {
        match lines.last_mut() {
            Some(line) if fits(&format!("{line}{piece}")) => *line += &piece,
            _ => lines.push(piece.strip_prefix(' ').unwrap_or(&piece).to_owned()),
        }
    }
    lines
}
