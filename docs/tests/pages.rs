//! Checks the book: its quotes and pictures, and the names of tests and mutants in it and in the
//! evidence. The package `book` checks their links, and the form of the chapters.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, thread};

use lockset::remote::sqlite::Sqlite;
use lockset::{Fenced, Locks, Renewal};
use lockset_trace::{History, Recorder, Stamp, SvgOptions};

/// Marks a block that quotes a file of the workspace. The file's path follows this marker.
const QUOTED: &str = "<!-- quoted from ";

/// Quotes of Rust code are marked `rs`, because rustdoc would compile a block marked `rust`.
fn is_quote(language: &str) -> bool {
    ["rs", "lua"].contains(&language)
}

/// Returns the path below `src` and the text of each page.
fn pages() -> Vec<(String, String)> {
    let book = docs().join("src");
    [pages_in(&book, ""), pages_in(&book, CHAPTERS)].concat()
}

/// Returns the pages for maintainers, which name most of the tests.
fn evidence() -> Vec<(String, String)> {
    pages_in(&workspace(), "crates/dev/evidence/")
}

/// Returns the README of the workspace, and those of the published crates.
fn readmes() -> Vec<(String, String)> {
    let mut names = vec!["README.md".to_owned()];
    for entry in fs::read_dir(workspace().join("crates")).expect("a folder of crates") {
        let folder = entry.expect("a readable folder").file_name();
        names.push(format!("crates/{}/README.md", folder.display()));
    }
    names.retain(|name| workspace().join(name).exists());
    names.into_iter().map(|name| (name.clone(), read(&workspace().join(name)))).collect()
}

fn pages_in(base: &Path, folder: &str) -> Vec<(String, String)> {
    let mut pages = Vec::new();
    let entries = fs::read_dir(base.join(folder)).expect("a folder of pages");
    for path in entries.map(|entry| entry.expect("a readable folder").path()) {
        if path.extension().is_some_and(|extension| extension == "md") {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            pages.push((format!("{folder}{name}"), read(&path)));
        }
    }
    pages
}

/// The folder of the chapters of *Learn*.
const CHAPTERS: &str = "course/";

/// The pages whose steps the tests of `learn` follow in a new crate.
const OWN_CRATE: [&str; 5] = [
    "course/07-deadlock.md",
    "course/09-test-and-measure.md",
    "course/21-choosing.md",
    "loom.md",
    "own-lock.md",
];

/// A file here has both an exercise and its solution. The tests of `learn` tell them apart, and
/// check the quotes.
const SOLUTIONS: &str = "crates/course/learn/solutions/";

fn docs() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn workspace() -> PathBuf {
    docs().join("..")
}

fn languages(page: &str) -> Vec<&str> {
    let fences = page.lines().filter_map(|line| line.strip_prefix("```"));
    // Every second line of backticks closes a code block, and has no language.
    fences.step_by(2).collect()
}

#[test]
fn every_page_with_a_snippet_is_compiled() {
    let lib = fs::read_to_string(docs().join("lib.rs")).expect("the package has a library");
    for (name, page) in pages() {
        let is_rust = |language: &&str| language.is_empty() || language.starts_with("rust");
        let compiled = lib.contains(&format!("include_str!(\"src/{name}\")"));
        let has_rust = languages(&page).iter().any(is_rust);
        assert!(compiled || !has_rust, "no test compiles {name}: add it to docs/lib.rs");
    }
}

/// An ignored snippet would look tested, although a change to the code could break it without
/// failing a test.
#[test]
fn no_snippet_is_ignored() {
    for (name, page) in pages() {
        for language in languages(&page) {
            let is_ignored = language.contains("ignore") || language.contains("no_run");
            assert!(!is_ignored, "{name} has a snippet that is not run: {language}");
        }
    }
}

/// rustdoc and mdBook hide a line that begins with `# `. A code host shows it, and a reader who
/// pastes the snippet gets a syntax error.
#[test]
fn no_snippet_has_a_hidden_line() {
    let mut hidden = Vec::new();
    for (name, page) in [pages(), readmes()].concat() {
        let mut language = None;
        for (number, line) in (1..).zip(page.lines().map(str::trim)) {
            if let Some(label) = line.strip_prefix("```") {
                language = if language.is_none() { label.split(',').next() } else { None };
            }
            let is_rust = matches!(language, Some("" | "rust" | "rs"));
            if is_rust && (line == "#" || line.starts_with("# ")) {
                hidden.push(format!("{name}:{number}"));
            }
        }
    }
    assert!(hidden.is_empty(), "show these lines, or quote from tests/guides.rs: {hidden:#?}");
}

#[test]
fn every_quote_is_in_the_code() {
    let mut quotes = 0;
    for (name, page) in pages().into_iter().filter(|(name, _)| !OWN_CRATE.contains(&name.as_str()))
    {
        for quoted in page.split(QUOTED).skip(1).filter(|quoted| !quoted.starts_with(SOLUTIONS)) {
            let (file, rest) = quoted.split_once(" -->\n```").expect("a block follows");
            let (_, rest) = rest
                .split_once('\n')
                .filter(|(language, _)| is_quote(language))
                .expect("the block has a language that is only for quotes");
            let (quote, _) = rest.split_once("```").expect("the block ends");
            let code = read(&workspace().join(file));
            // A quote from an inline module leaves out the module's indentation.
            let is_there = code.contains(quote) || code.replace("\n    ", "\n").contains(quote);
            assert!(is_there, "{name} has a quote that is not in {file}:\n{quote}");
            quotes += 1;
        }
        let blocks = languages(&page).into_iter().filter(|language| is_quote(language)).count();
        assert_eq!(blocks, page.matches(QUOTED).count(), "{name}");
    }
    assert!(quotes > 0, "found no quotes: has the marker in `QUOTED` changed?");
}

/// A page cites the test that supports a claim as `CRATE::TEST`, without the test's module path.
#[test]
fn every_test_that_a_page_names_exists() {
    let mut sources = HashMap::new();
    let (mut tests, mut missing) = (0, Vec::new());
    for (name, page) in [pages(), evidence()].concat() {
        for (package, test) in page.split('`').filter_map(|span| span.split_once("::")) {
            let folder = match package {
                "protocols" | "simulation" => workspace().join("crates/dev").join(package),
                // In the book, `lockset::` begins the path of an item.
                "lockset" if name.contains("evidence/guarantees") => {
                    workspace().join("crates/lockset")
                }
                _ if package.starts_with("lockset-") => workspace().join("crates").join(package),
                _ => continue,
            };
            let code = sources.entry(package.to_owned()).or_insert_with(|| rust_below(&folder));
            // The name may belong to a test, or to a generic function that several tests call.
            if !["(", "<"].iter().any(|end| code.contains(&format!("fn {test}{end}"))) {
                missing.push(format!("{name}: {package}::{test}"));
            }
            tests += 1;
        }
    }
    assert!(tests > 0, "found no test names: do the pages still cite tests as CRATE::TEST?");
    assert!(missing.is_empty(), "these tests do not exist: {missing:#?}");
}

/// A mutant is a known bug that is planted to check the tests. A page cites a mutant by the name of
/// its patch file in a crate's `mutants/`.
#[test]
fn every_mutant_that_a_page_names_exists() {
    let crates = ["crates", "crates/dev"].map(|folder| workspace().join(folder));
    let crates = crates.iter().flat_map(|folder| fs::read_dir(folder).expect("a folder of crates"));
    let folders: Vec<_> = crates.flatten().map(|entry| entry.path().join("mutants")).collect();
    let mut mutants = 0;
    for (name, page) in [pages(), evidence()].concat() {
        for mutant in page.split('`').filter(|span| span.ends_with(".patch") && !span.contains('*'))
        {
            let is_there = folders.iter().any(|folder| folder.join(mutant).exists());
            assert!(is_there, "{name} names {mutant}, which does not exist");
            mutants += 1;
        }
    }
    assert!(mutants > 0, "found no mutant names: do the pages still cite them as NAME.patch?");
}

fn rust_below(folder: &Path) -> String {
    let mut code = String::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.expect("a readable folder").path();
        if path.is_dir() {
            code += &rust_below(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            code += &fs::read_to_string(&path).expect("readable code");
        }
    }
    code
}

#[test]
fn the_summary_lists_every_page() {
    let summary = read(&docs().join("src/SUMMARY.md"));
    for (name, _) in pages() {
        assert!(name == "SUMMARY.md" || summary.contains(&format!("]({name})")), "add {name}");
    }
}

/// Reads a text, which an editor on Windows may have saved with CRLF.
fn read(path: &Path) -> String {
    let text = fs::read_to_string(path);
    text.unwrap_or_else(|error| panic!("{}: {error}", path.display())).replace("\r\n", "\n")
}

/// If the drawing code has changed, set `LOCKSET_REDRAW` to draw the pictures again.
#[test]
fn every_picture_shows_its_log() {
    let lanes = docs().join("src/lanes");
    let paths = fs::read_dir(&lanes).expect("the book has pictures");
    let mut pictures = 0;
    for log in paths.map(|entry| entry.expect("a readable folder").path()) {
        if log.extension().is_none_or(|extension| extension != "jsonl") {
            continue;
        }
        let text = fs::read_to_string(&log).expect("a readable log");
        let history = History::from_jsonl(&text).expect("a log of lockset-trace");
        assert!(history.check(1).grants > 0, "{} shows nothing", log.display());
        let drawn = history.to_svg(&SvgOptions::new(1));
        let picture = log.with_extension("svg");
        if std::env::var_os("LOCKSET_REDRAW").is_some() {
            fs::write(&picture, &drawn).expect("a writable picture");
        }
        let kept = read(&picture);
        let picture = picture.display();
        assert!(kept == drawn, "{picture} does not show its log: set LOCKSET_REDRAW=1");
        pictures += 1;
    }
    assert!(pictures > 0, "found no pictures: are they still in docs/src/lanes?");
}

/// Records the run that `lanes/lease.svg` shows. To replace its log, set `LOCKSET_LOG` to the log's
/// path, and then draw the picture again.
#[test]
#[expect(clippy::disallowed_methods, reason = "the picture shows how time passes")]
fn the_late_write_of_the_pictured_lease_is_refused() -> Result<(), lockset::Error> {
    const TTL: Duration = Duration::from_secs(1);
    let dir = tempfile::tempdir().unwrap();
    let locks = Locks::new(Sqlite::open(dir.path().join("locks.db"))?);
    let lock = locks.mutex("account")?.with_ttl(TTL)?.with_renewal(Renewal::Never);
    let account = Fenced::new(100);
    let recorder = Recorder::new();
    let mut ada = recorder.actor("Ada", "account");
    let mut ben = recorder.actor("Ben", "account");

    ada.want();
    let first = lock.lock()?;
    ada.got_fenced(first.fence().value());
    ada.expired_at(Stamp::now() + first.remaining());

    thread::scope(|scope| {
        scope.spawn(|| {
            ben.want();
            let second = lock.lock().unwrap();
            ben.got_fenced(second.fence().value());
            let sent = Stamp::now();
            account.write(second.fence(), |cents| *cents += 5).unwrap();
            ben.wrote(sent, Some(second.fence().value()));
            thread::sleep(TTL / 2);
            ben.released();
            ben.flush();
        });

        // Ada is busy for too long. Then she goes on as if nothing had happened.
        thread::sleep(TTL + TTL / 5);
        while account.read_unfenced(|cents| *cents) == 100 {
            thread::yield_now();
        }
        let late = account.write(first.fence(), |cents| *cents = 0);
        assert!(late.is_err());
        ada.refused(Some(first.fence().value()));
        ada.flush();
    });

    let history = recorder.finish();
    let verdict = history.check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!(verdict.headline(), "held: 2 grants, at most 1 at a time, 1 write refused");
    if let Some(path) = std::env::var_os("LOCKSET_LOG") {
        fs::write(path, history.to_jsonl()).unwrap();
    }
    Ok(())
}

/// The page of `lockset::remote` cannot link to the book, so it repeats three columns.
#[test]
fn the_api_docs_agree_with_the_guarantees() {
    let cells = |row: &str| row.split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>();
    let overview = read(&workspace().join("crates/lockset-remote/src/overview.md"));
    let guarantees = read(&docs().join("src/guarantees.md"));
    let table = guarantees.split("| server | readers |").nth(1).expect("the table");
    let rows: Vec<_> = table.lines().skip(2).take_while(|row| !row.is_empty()).map(cells).collect();
    assert_eq!(rows.len(), 9);
    for row in rows {
        let mut repeated = overview.lines().filter(|line| line.starts_with('|')).map(cells);
        let repeated = repeated.find(|other| other[1] == row[1]).expect("a row");
        assert_eq!(repeated[3..], row[2..], "{}", row[1]);
    }
}
