//! Checks that every memory ordering of the locks is needed, or is kept for a documented reason.
//!
//! One at a time, each ordering is weakened by one step in a copy of the shipped code, and a loom
//! model must then fail ("refute" the change). If no model fails, the ordering is either too
//! strong, or needed for something that models cannot see. An ordering that is needed in this way
//! is listed, with the reason, in `crates/*/mutants/accepted-orderings.txt`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::{fmt, fs};

use crate::Result;
use crate::copy::Copy;
use crate::models::{self, Code, PACKAGES, Verdict};
use crate::process::files_of_the_tree;
use crate::programs::Selection;
use crate::report::Tally;
use crate::reviews::Reviews;
use crate::source::{Orderings, SourceFile};

/// One weakened ordering, and the model that refuted it, or the reason for keeping it.
struct Row {
    weakening: Weakening,
    outcome: String,
}

/// What to do with the table of orderings.
pub(crate) enum Table {
    Compare,
    Write,
}

/// Weakens every ordering in files whose path contains `only`. Then compares the outcome with the
/// table in [`PAGE`], or updates the table.
pub(crate) fn run(only: &str, table: Table) -> Result<Tally> {
    let copy = Copy::new(0)?;
    let reviews = Reviews::read("orderings", PACKAGES, only)?;
    let (mut rows, mut missed, mut tally) = (Vec::new(), Vec::new(), Tally::default());
    // How many weakenings of a file each model has refuted. The likeliest model is tried first.
    let mut refuted: BTreeMap<(String, String), usize> = BTreeMap::new();
    for package in PACKAGES {
        for weakening in weakenings_of(package)?.into_iter().filter(|one| one.file.contains(only)) {
            let what = weakening.to_string();
            let model = hunt(&copy, package, &weakening, &refuted)?;
            println!("{}: {what} ... {}", weakening.file, model.as_deref().unwrap_or("missed"));
            let outcome = match model {
                Some(model) => {
                    *refuted.entry((weakening.file.clone(), model.clone())).or_default() += 1;
                    tally += Tally::PASSED;
                    format!("`{model}`")
                }
                None => {
                    let reason = reviews.reason(&weakening.file, &what).unwrap_or("not reviewed");
                    missed.push((weakening.file.clone(), what));
                    format!("none: {reason}")
                }
            };
            rows.push(Row { weakening, outcome });
        }
    }
    if rows.is_empty() {
        return Err(format!("no file with `{only}` in its path has an ordering").into());
    }
    tally += reviews.judge(&missed);
    tally += match table {
        Table::Write => write_page(&rows, &all_weakenings()?)?,
        Table::Compare => compare_page(&rows)?,
    };
    Ok(tally)
}

/// Checks that the table lists exactly the orderings of the code, without running a model.
pub(crate) fn page_is_complete() -> Result<Tally> {
    let all = all_weakenings()?;
    let (_, kept) = read_page()?;
    let mut wanted: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for weakening in &all {
        wanted.entry(&weakening.file).or_default().push(subject(weakening));
    }
    let has_rows = |(file, subjects): (&&str, &Vec<String>)| {
        let rows = kept.get(*file).map_or("", |section| section);
        let rows: Vec<_> = rows.lines().skip(2).filter(|row| !row.is_empty()).collect();
        rows.len() == subjects.len() && rows.iter().zip(subjects).all(|(row, s)| row.starts_with(s))
    };
    let is_complete = wanted.len() == kept.len() && wanted.iter().all(has_rows);
    Ok(verdict(is_complete, "does not list the orderings of the code"))
}

fn all_weakenings() -> Result<Vec<Weakening>> {
    Ok(PACKAGES.iter().map(|package| weakenings_of(package)).collect::<Result<Vec<_>>>()?.concat())
}

fn weakenings_of(package: &str) -> Result<Vec<Weakening>> {
    let mut found = Vec::new();
    for path in algorithms_of(package)? {
        found.extend(weakenings(&path, &fs::read_to_string(&path)?));
    }
    Ok(found)
}

/// Returns a crate's source files, except its `sync` module, which differs under a model checker.
pub(crate) fn algorithms_of(package: &str) -> Result<Vec<String>> {
    let src = format!("crates/{package}/src/");
    let paths = files_of_the_tree()?.into_iter().map(|path| path.to_string_lossy().into_owned());
    let is_algorithm = |path: &String| {
        let module = path.strip_prefix(&src).and_then(|path| path.strip_suffix(".rs"));
        module.is_some_and(|module| module != "sync" && !module.starts_with("sync/"))
    };
    Ok(paths.filter(is_algorithm).collect())
}

/// Returns whether a test may run the code of a file, as far as their names tell.
pub(crate) fn may_use(test: &str, file: &str) -> bool {
    let module = file.rsplit("/src/").next().unwrap_or(file).trim_end_matches(".rs");
    match module.split_once('/').unwrap_or((module, "")) {
        // Later stages build on these.
        ("ladder", "" | "parking_table" | "fifo_queue") => test.contains("ladder"),
        ("ladder", stage) => test.contains(stage),
        ("rwlock", _) => test.contains("rwlock") || test.contains("read_mostly"),
        (module @ ("read_mostly" | "condvar"), _) => test.contains(module),
        _ => !test.contains("ladder"),
    }
}

/// Returns the first model that fails with the weakened code. Returns an error if that model fails
/// with the healthy code as well.
fn hunt(
    copy: &Copy,
    package: &str,
    Weakening { file, text, .. }: &Weakening,
    refuted: &BTreeMap<(String, String), usize>,
) -> Result<Option<String>> {
    let build = || models::build(&[package], "loom", Code::Copy(copy));
    let path = copy.tree.join(file);
    let healthy = fs::read_to_string(&path)?;
    fs::write(&path, text)?;
    let weakened = build();
    fs::write(&path, healthy)?;
    let program = &weakened?[0];
    let stem = file.rsplit('/').next().and_then(|name| name.strip_suffix(".rs")).unwrap_or(file);
    let mut names = program.tests(Selection::All)?;
    names.retain(|name| may_use(name, file));
    names.sort_by_key(|name| {
        let count = refuted.get(&(file.clone(), name.clone())).copied();
        Reverse((
            count.unwrap_or(0),
            name.split("::").any(|part| part == stem),
            name.contains(stem),
        ))
    });
    for name in names {
        // A model that only runs out of time has refuted nothing.
        if !matches!(models::run(program, &name, 0)?, Verdict::Refuted { .. }) {
            continue;
        }
        // A model that also fails with the healthy code proves nothing. So when a model refutes a
        // weakening of this crate for the first time, run it with the healthy code as well.
        let sources = format!("crates/{package}/");
        let is_known =
            refuted.keys().any(|(file, known)| file.starts_with(&sources) && *known == name);
        if !is_known && !matches!(models::run(&build()?[0], &name, 0)?, Verdict::Holds) {
            return Err(format!("{package} {name} fails without any weakening").into());
        }
        return Ok(Some(name));
    }
    Ok(None)
}

/// One ordering, weakened by one step.
#[derive(Clone)]
struct Weakening {
    file: String,
    /// The surrounding function.
    function: String,
    /// The text of the call that has the ordering as an argument, joined into one line.
    operation: String,
    from: &'static str,
    to: &'static str,
    /// ` on failure` for the ordering of a failed compare-exchange or update; otherwise empty.
    when: &'static str,
    /// The whole file with this one change.
    text: String,
}

impl fmt::Display for Weakening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { function, operation, from, to, when, .. } = self;
        write!(f, "{function}: {operation}: {from} -> {to}{when}")
    }
}

/// The value of `to` for a removed fence.
const NO_FENCE: &str = "no fence";

/// The kind of operation, which determines the weaker orderings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Load,
    Store,
    ReadModifyWrite,
    Fence,
}

/// Returns every way to weaken one ordering of a file by one step, in the order of the lines. One
/// step is enough, since a model that fails after one step also fails after more. This function
/// relies on the layout that rustfmt produces, and ignores comments and literals.
fn weakenings(path: &str, text: &str) -> Vec<Weakening> {
    let file = SourceFile::new(path, text);
    let orderings = Orderings::of(&file);
    let layout = Layout::new(&file);
    let mut found = Vec::new();
    for line in 0..file.code_lines.len() {
        for (column, from) in orderings.in_line(&file, line) {
            let at = layout.starts[line] + column;
            let call = layout.call_around(at);
            for to in weaker(from, call.as_ref().map_or(Use::ReadModifyWrite, |call| call.r#use)) {
                found.push(Weakening {
                    file: path.into(),
                    function: function_around(&file, line),
                    operation: call.as_ref().map_or(from.into(), |call| call.text.clone()),
                    from,
                    to,
                    when: call.as_ref().map_or("", |call| call.when),
                    text: layout.weakened(at, from, to, call.as_ref()),
                });
            }
        }
    }
    found
}

/// Returns the file's text without any Release ordering. Code that relies on such an ordering then
/// has a data race.
pub(crate) fn without_releases(path: &str, text: &str) -> String {
    let is_release = |step: &Weakening| {
        matches!((step.from, step.to), ("Release" | "SeqCst", _) | ("AcqRel", "Acquire"))
    };
    let mut text = text.to_owned();
    while let Some(step) = weakenings(path, &text).into_iter().find(is_release) {
        text = step.text;
    }
    text
}

/// Returns the next weaker orderings that the operation accepts.
fn weaker(order: &str, r#use: Use) -> &'static [&'static str] {
    match (order, r#use) {
        ("Acquire" | "Release", Use::Fence) => &[NO_FENCE],
        ("Acquire" | "Release", _) => &["Relaxed"],
        ("AcqRel", _) => &["Acquire", "Release"],
        ("SeqCst", Use::Load) => &["Acquire"],
        ("SeqCst", Use::Store) => &["Release"],
        ("SeqCst", Use::ReadModifyWrite | Use::Fence) => &["AcqRel"],
        _ => &[],
    }
}

/// Returns the name of the function that contains a line: the nearest `fn` above it.
pub(crate) fn function_around(file: &SourceFile, line: usize) -> String {
    let name = |code: &String| {
        let (_, rest) = code.split_once("fn ")?;
        Some(rest.split(|c: char| !is_name(c)).next()?.to_owned())
    };
    file.code_lines[..=line].iter().rev().find_map(name).unwrap_or_default()
}

/// A call, found by its parentheses.
struct Call {
    r#use: Use,
    /// As in [`Weakening`].
    when: &'static str,
    text: String,
    /// The call's position in the file, from the function's qualified name to the closing `)`.
    range: Range<usize>,
}

/// The file as characters, so that a position means the same in `text` and in `code`.
struct Layout {
    text: Vec<char>,
    /// The text with blanks in place of comments and of the contents of literals.
    code: Vec<char>,
    /// Where each line starts.
    starts: Vec<usize>,
}

impl Layout {
    fn new(file: &SourceFile) -> Self {
        let (mut text, mut code, mut starts) = (Vec::new(), Vec::new(), Vec::new());
        for (line, code_line) in file.lines.iter().zip(&file.code_lines) {
            starts.push(text.len());
            text.extend(line.chars().chain(['\n']));
            code.extend(code_line.chars());
            code.resize(text.len() - 1, ' ');
            code.push('\n');
        }
        Self { text, code, starts }
    }

    /// Returns the innermost call that contains a position.
    fn call_around(&self, at: usize) -> Option<Call> {
        let open = self.unbalanced((0..at).rev(), ')', '(')?;
        let close = self.unbalanced(at..self.code.len(), '(', ')')?;
        let back = |from: usize, is: fn(char) -> bool| {
            from - self.code[..from].iter().rev().take_while(|c| is(**c)).count()
        };
        let name: String = self.code[back(open, is_name)..open].iter().collect();
        let start = back(open, |c| is_name(c) || c == ':');
        let argument = self.commas(open + 1..at);
        let is_of_failure = name.starts_with("compare_exchange") && argument == 3
            || name.ends_with("update") && argument == 1;
        let r#use = match name.as_str() {
            "fence" | "compiler_fence" => Use::Fence,
            // A failed attempt only loads.
            _ if name == "load" || is_of_failure => Use::Load,
            _ if name.starts_with("store") => Use::Store,
            _ => Use::ReadModifyWrite,
        };
        let text: String = self.code[start..=close].iter().collect();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let text = text.replace("( ", "(").replace(", )", ")").replace(" )", ")");
        let when = if is_of_failure { " on failure" } else { "" };
        Some(Call { r#use, when, text, range: start..close + 1 })
    }

    /// Returns the position of the enclosing parenthesis `wanted`. Skips nested pairs of
    /// parentheses on the way. `other` is the opposite parenthesis.
    fn unbalanced(
        &self,
        mut way: impl Iterator<Item = usize>,
        other: char,
        wanted: char,
    ) -> Option<usize> {
        let mut depth = 0_usize;
        way.find(|at| match self.code[*at] {
            c if c == other => {
                depth += 1;
                false
            }
            c if c == wanted && depth == 0 => true,
            c if c == wanted => {
                depth -= 1;
                false
            }
            _ => false,
        })
    }

    /// Counts the commas outside of nested brackets of any kind.
    fn commas(&self, range: Range<usize>) -> usize {
        let mut depth = 0_i32;
        let mut count = 0;
        for c in &self.code[range] {
            match c {
                '(' | '[' | '{' => depth += 1,
                ')' | ']' | '}' => depth -= 1,
                ',' if depth == 0 => count += 1,
                _ => {}
            }
        }
        count
    }

    fn weakened(&self, at: usize, from: &str, to: &str, call: Option<&Call>) -> String {
        let (range, by) = match call {
            Some(call) if to == NO_FENCE => (call.range.clone(), "()".to_owned()),
            // The file might not import the weaker ordering, so this writes its full path. If the
            // old name has a path already, that path also fits the new name.
            _ if self.code[..at].ends_with(&[':', ':']) => (at..at + from.len(), to.to_owned()),
            _ => (at..at + from.len(), format!("core::sync::atomic::Ordering::{to}")),
        };
        let (before, after) = (&self.text[..range.start], &self.text[range.end..]);
        before.iter().copied().chain(by.chars()).chain(after.iter().copied()).collect()
    }
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

const PAGE: &str = "crates/dev/evidence/orderings.md";
const REMEDY: &str = "cargo xtask prove --only orderings --write";

/// Each section of the page starts with this text and the path of its source file.
const HEADING: &str = "\n## `";
const COLUMNS: &str = "| function | operation | weakened | refuted by |\n|---|---|---|---|\n";

/// Returns the part of a row before the last column.
fn subject(weakening: &Weakening) -> String {
    let Weakening { function, operation, from, to, when, .. } = weakening;
    format!("| `{function}` | `{}` | {from} → {to}{when} | ", operation.replace('|', "\\|"))
}

/// Returns the page's introduction, and its sections by file.
fn read_page() -> Result<(String, BTreeMap<String, String>)> {
    let page = fs::read_to_string(PAGE)?;
    let mut parts = page.split(HEADING);
    let introduction = parts.next().unwrap_or_default().to_owned();
    let sections = parts.filter_map(|section| {
        let (file, rows) = section.split_once("`\n\n")?;
        Some((file.to_owned(), rows.to_owned()))
    });
    Ok((introduction, sections.collect()))
}

/// Returns the section for each file of a run.
fn sections(rows: &[Row]) -> BTreeMap<String, String> {
    let mut sections = BTreeMap::new();
    for Row { weakening, outcome } in rows {
        let section = sections.entry(weakening.file.clone()).or_insert_with(|| COLUMNS.to_owned());
        *section += &format!("{}{outcome} |\n", subject(weakening));
    }
    sections
}

/// Writes the rows to the page, and removes a file's section if `all` has none of its orderings.
fn write_page(rows: &[Row], all: &[Weakening]) -> Result<Tally> {
    let (introduction, mut kept) = read_page()?;
    kept.extend(sections(rows));
    kept.retain(|file, _| all.iter().any(|weakening| weakening.file == *file));
    let sections = kept.iter().map(|(file, section)| format!("{HEADING}{file}`\n\n{section}"));
    fs::write(PAGE, introduction + &sections.collect::<String>())?;
    Ok(Tally::PASSED)
}

/// Fails if the page differs from the results of this run.
fn compare_page(rows: &[Row]) -> Result<Tally> {
    let (_, kept) = read_page()?;
    let is_same = sections(rows).iter().all(|(file, new)| kept.get(file) == Some(new));
    Ok(verdict(is_same, "differs from this run"))
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn verdict(holds: bool, complaint: &str) -> Tally {
    if !holds {
        println!("{PAGE} {complaint}; to update it: {REMEDY}");
    }
    if holds { Tally::PASSED } else { Tally::FAILED }
}

#[cfg(test)]
mod tests {
    use super::{weakenings, without_releases};

    /// Returns what is weakened in a line of code: operation, from, to.
    fn found(line: &str) -> Vec<(String, &'static str, &'static str)> {
        let text = format!("use core::sync::atomic::Ordering::*;\nfn f() {{\n{line}\n}}\n");
        let all = weakenings("a.rs", &text);
        assert!(all.iter().all(|one| one.function == "f"));
        all.into_iter().map(|one| (one.operation, one.from, one.to)).collect()
    }

    /// Returns the line with its first ordering weakened.
    fn first(line: &str) -> String {
        let text = format!("use core::sync::atomic::Ordering::*;\n{line}\n");
        let all = weakenings("a.rs", &text);
        all[0].text.lines().nth(1).expect("two lines").replace("core::sync::atomic::", "")
    }

    #[test]
    fn each_ordering_is_weakened_by_one_step() {
        assert_eq!(
            found("a.swap(1, Release);"),
            [("swap(1, Release)".into(), "Release", "Relaxed")]
        );
        let steps = |line: &str| found(line).into_iter().map(|(_, _, to)| to).collect::<Vec<_>>();
        assert_eq!(steps("a.load(SeqCst);"), ["Acquire"]);
        assert_eq!(steps("a.store(f(1), SeqCst);"), ["Release"]);
        assert_eq!(steps("a.fetch_add(1, SeqCst);"), ["AcqRel"]);
        assert_eq!(steps("a.fetch_add(1, AcqRel);"), ["Acquire", "Release"]);
        assert_eq!(steps("fence(SeqCst);"), ["AcqRel"]);
        assert_eq!(steps("fence(Acquire);"), ["no fence"]);
        assert_eq!(steps("a.compare_exchange(f(1, 2), 3, SeqCst, SeqCst);"), ["AcqRel", "Acquire"]);
        assert_eq!(steps("a.compare_exchange(\n0,\n3,\nAcquire,\nRelaxed,\n);"), ["Relaxed"]);
        assert!(steps("a.load(Relaxed); // Acquire\n\"Acquire\";").is_empty());
        let both =
            weakenings("a.rs", "a.compare_exchange(0, 1, Ordering::SeqCst, Ordering::SeqCst)");
        assert_eq!([both[0].when, both[1].when], ["", " on failure"]);
    }

    #[test]
    fn weakening_changes_only_the_ordering() {
        assert_eq!(first("a.swap('é', Release) // b"), "a.swap('é', Ordering::Relaxed) // b");
        assert_eq!(first("a.load(Ordering::Acquire)"), "a.load(Ordering::Relaxed)");
        assert_eq!(first("g(); sync::fence(Release); h()"), "g(); (); h()");
    }

    #[test]
    fn without_releases_weakens_every_release() {
        let healthy = "use core::sync::atomic::Ordering::*;\n\
        f(a.load(SeqCst), a.swap(1, AcqRel), a.store(2, Release));\nfence(SeqCst);\n";
        let weak = without_releases("a.rs", healthy).replace("core::sync::atomic::Ordering::", "");
        let weak = weak.lines().skip(1).collect::<Vec<_>>().join(" ");
        assert_eq!(
            weak,
            "f(a.load(Acquire), a.swap(1, Acquire), a.store(2, Relaxed)); fence(Acquire);"
        );
    }
}
