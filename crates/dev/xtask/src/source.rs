//! Separates code from comments and literals, so that lint rules apply to code alone.

use std::collections::BTreeSet;

const ORDERINGS: &[&str] = &["Relaxed", "Acquire", "Release", "AcqRel", "SeqCst"];

pub(crate) struct SourceFile {
    /// The path, relative to the workspace's root.
    pub(crate) path: String,
    pub(crate) lines: Vec<String>,
    /// All lines, with blanks in place of comments, char literals and the contents of strings.
    pub(crate) code_lines: Vec<String>,
    /// All lines, with blanks in place of the code.
    pub(crate) comment_lines: Vec<String>,
}

impl SourceFile {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let (code, comments) = split(text);
        // Trims the blanks that replace a comment, because rules check how a line's code ends.
        let trimmed = |text: &str| text.lines().map(|line| line.trim_end().into()).collect();
        Self {
            path: path.into(),
            lines: text.lines().map(Into::into).collect(),
            code_lines: trimmed(&code),
            comment_lines: trimmed(&comments),
        }
    }

    /// Returns the zero-based numbers of the lines whose code satisfies `matches`.
    pub(crate) fn code_where(&self, matches: impl Fn(&str) -> bool) -> Vec<usize> {
        let lines = self.code_lines.iter().enumerate();
        lines.filter(|(_, line)| matches(line)).map(|(index, _)| index).collect()
    }

    /// Joins lines of code into one line. Begins at line `index`, and stops after the first line
    /// that contains one of the characters in `end`.
    pub(crate) fn code_until(&self, index: usize, end: &[char]) -> String {
        let mut text = String::new();
        for line in &self.code_lines[index..] {
            text.push_str(line.trim());
            text.push(' ');
            if line.contains(end) {
                break;
            }
        }
        text
    }
}

/// Where a file uses the orderings of atomics.
pub(crate) struct Orderings {
    /// The lines of the `use` declarations that import orderings. An ordering there does not count
    /// as a use.
    import_lines: BTreeSet<usize>,
    /// The names of the imported orderings.
    imported: BTreeSet<&'static str>,
}

impl Orderings {
    pub(crate) fn of(file: &SourceFile) -> Self {
        let (mut import_lines, mut imported) = (BTreeSet::new(), BTreeSet::new());
        for start in file.code_where(|line| has_word(line, "use")) {
            let declaration = file.code_until(start, &[';']);
            if !declaration.contains("Ordering::") {
                continue;
            }
            let all = declaration.contains("Ordering::*");
            imported.extend(ORDERINGS.iter().filter(|name| all || has_word(&declaration, name)));
            let length = file.code_lines[start..].iter().position(|line| line.contains(';'));
            import_lines.extend(start..=start + length.unwrap_or(0));
        }
        Self { import_lines, imported }
    }

    /// Returns the orderings in a line, each with its column in characters.
    pub(crate) fn in_line(&self, file: &SourceFile, line: usize) -> Vec<(usize, &'static str)> {
        if self.import_lines.contains(&line) {
            return Vec::new();
        }
        let code = &file.code_lines[line];
        let mut found: Vec<_> = ORDERINGS
            .iter()
            .flat_map(|name| words(code, name).map(move |at| (at, *name)))
            .filter(|(at, name)| {
                self.imported.contains(name) || code[..*at].ends_with("Ordering::")
            })
            .map(|(at, name)| (code[..at].chars().count(), name))
            .collect();
        found.sort_unstable();
        found
    }
}

/// Returns whether `text` contains `word` as a whole word.
pub(crate) fn has_word(text: &str, word: &str) -> bool {
    words(text, word).next().is_some()
}

/// Returns the positions of `word` in `text` as a whole word.
pub(crate) fn words<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = usize> + 'a {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    // A word that begins or ends with punctuation, such as `dbg!(`, needs no boundary at that end.
    let (first, last) = (word.starts_with(is_part), word.ends_with(is_part));
    text.match_indices(word).map(|(at, _)| at).filter(move |at| {
        let (before, after) = (&text[..*at], &text[at + word.len()..]);
        let continues = first && before.ends_with(is_part) || last && after.starts_with(is_part);
        !continues
    })
}

/// The syntactic element that contains a position.
#[derive(Clone, Copy)]
enum Part {
    Code,
    LineComment,
    BlockComment {
        depth: usize,
    },
    /// A string literal that ends with a quote and this many hashes.
    Literal {
        hashes: usize,
        escapes: bool,
    },
}

/// Returns two copies of the text: the first with comments blanked, the second with code blanked.
fn split(text: &str) -> (String, String) {
    let (mut code, mut comments) = (String::new(), String::new());
    let mut part = Part::Code;
    let mut rest = text;
    while !rest.is_empty() {
        let (length, next) = step(part, rest, &code);
        let (piece, tail) = rest.split_at(length);
        // `//` and `/*` belong to the comment, but the quotes of a string belong to the code.
        let is_comment = |part| matches!(part, Part::LineComment | Part::BlockComment { .. });
        let to_comments = is_comment(part) || is_comment(next);
        let hidden = matches!((part, next), (Part::Literal { .. }, Part::Literal { .. }))
            || (matches!(part, Part::Code) && piece.starts_with('\''));
        for c in piece.chars() {
            let blank = if c == '\n' { '\n' } else { ' ' };
            code.push(if to_comments || hidden { blank } else { c });
            comments.push(if to_comments { c } else { blank });
        }
        (rest, part) = (tail, next);
    }
    (code, comments)
}

/// Returns the length of the next piece of `rest`, and the element that follows it.
fn step(part: Part, rest: &str, code_before: &str) -> (usize, Part) {
    let one = rest.chars().next().map_or(0, char::len_utf8);
    match part {
        Part::Code if rest.starts_with("//") => (2, Part::LineComment),
        Part::Code if rest.starts_with("/*") => (2, Part::BlockComment { depth: 1 }),
        Part::Code if rest.starts_with('"') => (1, Part::Literal { hashes: 0, escapes: true }),
        Part::Code => match raw_string(rest, code_before) {
            Some(hashes) => (hashes + 2, Part::Literal { hashes, escapes: false }),
            None => (char_literal(rest).unwrap_or(one), Part::Code),
        },
        Part::LineComment if rest.starts_with('\n') => (0, Part::Code),
        Part::BlockComment { depth } if rest.starts_with("/*") => {
            (2, Part::BlockComment { depth: depth + 1 })
        }
        Part::BlockComment { depth: 1 } if rest.starts_with("*/") => (2, Part::Code),
        Part::BlockComment { depth } if rest.starts_with("*/") => {
            (2, Part::BlockComment { depth: depth - 1 })
        }
        Part::Literal { escapes: true, .. } if rest.starts_with('\\') => {
            (one + rest[one..].chars().next().map_or(0, char::len_utf8), part)
        }
        Part::Literal { hashes, .. }
            if rest.starts_with('"')
                && rest[1..].bytes().take_while(|byte| *byte == b'#').count() >= hashes =>
        {
            (1 + hashes, Part::Code)
        }
        _ => (one, part),
    }
}

/// Returns the number of hashes, if a raw string literal starts here.
fn raw_string(rest: &str, code_before: &str) -> Option<usize> {
    // The `r` must not be the last letter of a name, except in `br` and `cr`.
    let name = code_before.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next()?;
    let after = rest.strip_prefix('r').filter(|_| ["", "b", "c"].contains(&name))?;
    let hashes = after.bytes().take_while(|byte| *byte == b'#').count();
    after[hashes..].starts_with('"').then_some(hashes)
}

/// Returns the length of the char literal that starts here, if any. A lifetime gives `None`.
fn char_literal(rest: &str) -> Option<usize> {
    let inside = rest.strip_prefix('\'')?;
    let first = inside.chars().next()?;
    // A quote after a backslash belongs to the literal, and does not end it.
    let skipped =
        if first == '\\' { 1 + inside[1..].chars().next()?.len_utf8() } else { first.len_utf8() };
    let length = inside[skipped..].find('\'')?;
    let is_literal = if first == '\\' { length <= "u{10FFFF}".len() } else { length == 0 };
    is_literal.then_some(1 + skipped + length + 1)
}
