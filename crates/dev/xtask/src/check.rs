//! `cargo xtask check` runs every check that does not need to run the locks. `cargo xtask tidy`
//! checks only the project's own "house rules", which rustfmt, clippy and rustdoc do not cover.
//!
//! The house rules match text, not syntax, which keeps their code simple. They rely on the layout
//! that rustfmt produces. Comments and the contents of literals do not count as code.

use std::fs;
use std::process::ExitCode;

use serde_json::Value;

use crate::bench::PACKAGE as COMPARISON;
use crate::process::{cargo, files_of_the_tree, output_of, run as run_command};
use crate::source::{Orderings, SourceFile, has_word};
use crate::{Result, orderings, packages};

pub(crate) fn run() -> Result<ExitCode> {
    run_command(&mut cargo(&["fmt", "--all", "--check"]))?;
    packages::ensure(packages::FOR_BUILDS)?;
    // The package that compares the locks is checked separately, because it depends on other
    // projects' locks, which would enable more features of shared dependencies.
    clippy(&["--workspace", "--all-features", "--exclude", COMPARISON])?;
    clippy(&["--package", COMPARISON, "--features", "servers"])?;
    clippy(&["--package", COMPARISON, "--features", "redis"])?;
    println!("\n$ cargo xtask tidy");
    if tidy()? != ExitCode::SUCCESS {
        return Err("`cargo xtask tidy` failed".into());
    }
    if orderings::page_is_complete()?.failed > 0 {
        return Err("the book's table of orderings is not up to date".into());
    }
    run_command(
        cargo(&["doc", "--workspace", "--no-deps", "--all-features"])
            .args(["--exclude", COMPARISON])
            .env("RUSTDOCFLAGS", "-D warnings"),
    )?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn tidy() -> Result<ExitCode> {
    let mut files = Vec::new();
    for path in
        files_of_the_tree()?.iter().filter(|path| path.extension().is_some_and(|e| e == "rs"))
    {
        files.push(SourceFile::new(&path.to_string_lossy(), &fs::read_to_string(path)?));
    }
    let mut findings: Vec<Finding> = files.iter().flat_map(check_file).collect();
    findings.extend(dead_files(&files));
    let metadata = output_of(&mut cargo(&["metadata", "--no-deps", "--format-version", "1"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    findings.extend(metadata["packages"].as_array().into_iter().flatten().flat_map(check_package));
    for package in LIGHT {
        let args = ["tree", "--package", package, "--edges", "normal", "--prefix", "none"];
        findings.extend(check_tree(package, &output_of(&mut cargo(&args))?));
    }
    for finding in &findings {
        println!("{finding}");
    }
    println!("tidy: {} files, {} findings", files.len(), findings.len());
    Ok(if findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn clippy(packages: &[&str]) -> Result<()> {
    let mut clippy = cargo(&["clippy", "--all-targets"]);
    run_command(clippy.args(packages).args(["--", "-D", "warnings"]))
}

/// A violation, and how to fix it: `path:line: advice`.
type Finding = String;

/// For each crate, the workspace crates on which it may depend. Its tests may depend on others.
const CRATES: &[(&str, &[&str])] = &[
    ("lockset-api", &[]),
    ("lockset-sync", &[]),
    ("lockset-mutex", &["lockset-api", "lockset-sync"]),
    ("lockset-semaphore", &["lockset-api", "lockset-sync"]),
    ("lockset-file", &["lockset-api", "lockset-sync"]),
    ("lockset-remote", &["lockset-api"]),
    ("lockset-checked", &["lockset-api"]),
    ("lockset-trace", &["lockset-api"]),
    ("lockset-conformance", &["lockset-api", "lockset-trace", "lockset-checked"]),
    (
        "lockset",
        &[
            "lockset-api",
            "lockset-checked",
            "lockset-mutex",
            "lockset-semaphore",
            "lockset-file",
            "lockset-remote",
        ],
    ),
    ("lockset-compare", &["lockset", "lockset-mutex", "lockset-semaphore"]),
    ("lockset-cli", &["lockset", "lockset-compare", "lockset-trace"]),
    ("book", &["explorer"]),
    ("explorer", &[]),
    (
        "learn",
        &[
            "explorer",
            "lockset-api",
            "lockset-checked",
            "lockset-conformance",
            "lockset-mutex",
            "lockset-semaphore",
        ],
    ),
    ("protocols", &[]),
    ("simulation", &["lockset-api", "lockset-remote"]),
    ("testbed", &[]),
    ("tour", &["lockset-cli"]),
    ("xtask", &[]),
];

/// The crates with locks between threads. They must not depend on any crate in [`HEAVY`].
const LIGHT: &[&str] = &["lockset-mutex", "lockset-semaphore", "lockset-sync"];

/// Runtimes, clients and TLS stacks. The entry `tokio` also matches names like `tokio-util`.
const HEAVY: &[&str] = &["tokio", "async-std", "smol", "redis", "rusqlite", "openssl", "rustls"];

/// Suffixes in the names of types that release a lock when dropped, or do nothing until polled.
const MUST_USE: &[&str] = &["Guard", "Permit", "Permits", "Lease", "Future"];

/// The comment on an ordering may be up to this many lines above the ordering, since rustfmt may
/// split a call into several lines.
const ORDERING_REACH: usize = 3;

/// Code that is not allowed in some files.
struct Forbidden {
    code: &'static str,
    advice: &'static str,
    forbidden_in: fn(path: &str) -> bool,
}

const FORBIDDEN: &[Forbidden] = &[
    forbid("Result<bool", "return an `Option` or an enum, which says what it means", |_| true),
    forbid("thread::sleep(", "wait for the event itself", is_test),
    forbid("time::sleep(", "wait for the event itself", is_test),
    forbid("println!(", "a library returns its output instead of printing it", is_library),
    forbid("eprintln!(", "a library returns its output instead of printing it", is_library),
    forbid("lockset_loom", "only `sync` modules know the model checkers", is_outside_of_sync),
    forbid("lockset_shuttle", "only `sync` modules know the model checkers", is_outside_of_sync),
];

const fn forbid(
    code: &'static str,
    advice: &'static str,
    forbidden_in: fn(&str) -> bool,
) -> Forbidden {
    Forbidden { code, advice, forbidden_in }
}

fn is_test(path: &str) -> bool {
    path.contains("/tests/")
}

fn is_library(path: &str) -> bool {
    let programs = [
        "crates/dev/xtask/",
        "crates/course/book/",
        "crates/course/learn/",
        "crates/lockset-cli/",
        "benches/",
        "compat/",
    ];
    let parts = ["/benches/", "/examples/", "/tests/", "/build.rs"];
    !programs.iter().any(|program| path.starts_with(program))
        && !parts.iter().any(|part| path.contains(part))
}

fn is_outside_of_sync(path: &str) -> bool {
    let allowed = ["/sync/", "/sync.rs", "/lockset-sync/", "/tests/loom", "/tests/shuttle"];
    !allowed.iter().any(|part| path.contains(part))
}

fn check_file(file: &SourceFile) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut find = |line: usize, advice: &str| {
        findings.push(format!("{}:{}: {advice}", file.path, line + 1));
    };
    if !file.lines.first().is_some_and(|line| line.starts_with("//!")) {
        find(0, "begin the file with `//!`, and say what the file is for");
    }
    let orderings = Orderings::of(file);
    for (index, code) in file.code_lines.iter().enumerate() {
        for Forbidden { code: forbidden, advice, forbidden_in } in FORBIDDEN {
            if has_word(code, forbidden) && forbidden_in(&file.path) {
                find(index, &format!("`{forbidden}`: {advice}"));
            }
        }
        // `get_db` belongs to a trait of the Redis client.
        let is_usual = ["fn get_or_", "get_mut(", "fn get_db("].iter().any(|it| code.contains(it));
        if code.contains("fn get_") && !is_usual {
            find(index, "name a getter after what it returns, without `get_`");
        }
        if code.trim_start().starts_with("pub ") && has_word(code, "fn ") && takes_bool(file, index)
        {
            find(index, "a caller cannot see what `true` means: use an enum, or two functions");
        }
        if lacks_must_use(file, index) {
            find(index, "needs `#[must_use = \"why\"]`");
        }
        let near = index.saturating_sub(ORDERING_REACH)..=index;
        let is_explained = near.into_iter().any(|line| has_plain_comment(file, line));
        if !is_explained && !orderings.in_line(file, index).is_empty() && !has_notes(file, index) {
            find(
                index,
                "say why this ordering is right, here or under \"Notes about memory ordering\"",
            );
        }
    }
    findings
}

/// Returns whether "Notes about memory ordering" apply to a line. Such notes apply to the item or
/// the file that they document. The notes of a type also apply to its `impl`s.
fn has_notes(file: &SourceFile, index: usize) -> bool {
    let is_start = |code: &&String| code.starts_with(char::is_alphabetic) && *code != "where";
    let item = file.code_lines[..=index].iter().rfind(is_start);
    let comments = file.comment_lines.iter().enumerate();
    let mut notes = comments.filter(|(_, line)| line.contains("Notes about memory ordering"));
    notes.any(|(at, note)| {
        let documented = file.code_lines[at..].iter().find(is_start);
        let mut words = documented.into_iter().flat_map(|code| code.split([' ', '<', '(', ';']));
        let name = words.find(|word| ["struct", "enum"].contains(word)).and_then(|_| words.next());
        let is_of_type = item.zip(name).is_some_and(|(item, name)| has_word(item, name));
        note.starts_with("//!") || item == documented || is_of_type
    })
}

fn takes_bool(file: &SourceFile, index: usize) -> bool {
    let signature = file.code_until(index, &['{', ';']);
    // The parameters end where the return type begins.
    let parameters = signature.split_once(") ->").map_or(signature.as_str(), |(list, _)| list);
    has_word(parameters, ": bool") || has_word(parameters, ": Option<bool>")
}

fn lacks_must_use(file: &SourceFile, index: usize) -> bool {
    let Some(rest) = file.code_lines[index].trim_start().strip_prefix("pub struct ") else {
        return false;
    };
    let name = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or(rest);
    let future = format!("Future for {name}");
    let needs = MUST_USE.iter().any(|end| name.ends_with(end))
        || file.code_lines.iter().any(|line| has_word(line, &future));
    let above = file.code_lines[..index].iter().zip(&file.lines).rev();
    let mut attributes = above
        .take_while(|(code, line)| !line.trim().is_empty() && !code.ends_with([';', '{', '}']));
    needs && !attributes.any(|(code, _)| code.contains("#[must_use"))
}

fn has_plain_comment(file: &SourceFile, index: usize) -> bool {
    let comment = file.comment_lines[index].trim_start();
    comment.starts_with("//") && !comment.starts_with("///") && !comment.starts_with("//!")
}

/// Reports the files in a `src/` that no other file of their package declares as a module.
fn dead_files(files: &[SourceFile]) -> Vec<Finding> {
    let package = |path: &str| path.split_once("/src/").map(|(package, _)| package.to_owned());
    let is_declared = |file: &&SourceFile| {
        let Some((folder, inside)) = file.path.split_once("/src/") else { return true };
        let module = inside.trim_end_matches(".rs").trim_end_matches("/mod");
        let name = module.rsplit('/').next().unwrap_or(module);
        let is_root = ["lib", "main"].contains(&module) || module.starts_with("bin/");
        let (module, path) = (format!("mod {name};"), format!("{name}.rs\"]"));
        let declares = |other: &SourceFile| {
            let mut lines = other.code_lines.iter().zip(&other.lines);
            lines.any(|(code, line)| {
                has_word(code, &module) || line.contains("#[path = ") && line.ends_with(&path)
            })
        };
        let others = files.iter().filter(|other| package(&other.path).as_deref() == Some(folder));
        is_root || others.into_iter().any(declares)
    };
    let dead = files.iter().filter(|file| !is_declared(file));
    dead.map(|file| format!("{}:1: no `mod` declares this file", file.path)).collect()
}

/// Checks that a package in `crates/` has a directory named after it, and depends only on the
/// workspace crates that [`CRATES`] allows, except in tests.
fn check_package(package: &Value) -> Vec<Finding> {
    let name = package["name"].as_str().unwrap_or_default();
    let manifest = package["manifest_path"].as_str().unwrap_or_default();
    let Some((_, path)) = manifest.rsplit_once("/crates/") else { return Vec::new() };
    let allowed =
        CRATES.iter().find(|(row, _)| *row == name && path == format!("{name}/Cargo.toml"));
    let Some((_, allowed)) = allowed else {
        return vec![format!(
            "crates/{path}:1: put `{name}` into a folder of its name, and into `CRATES` in check.rs"
        )];
    };
    let dependencies = package["dependencies"].as_array().into_iter().flatten();
    let ours = dependencies.filter(|d| d["path"].is_string() && d["kind"] != "dev");
    let refused = ours.filter_map(|d| d["name"].as_str()).filter(|name| !allowed.contains(name));
    refused.map(|d| format!("crates/{path}:1: `{name}` must not depend on `{d}`")).collect()
}

/// Reports the [`HEAVY`] crates among the dependencies of a [`LIGHT`] crate. `tree` is the output
/// of `cargo tree` for `package`.
fn check_tree(package: &str, tree: &str) -> Vec<Finding> {
    let names = tree.lines().filter_map(|line| line.split(' ').next());
    let is_heavy = |name: &&str| {
        let rest = HEAVY.iter().find_map(|heavy| name.strip_prefix(heavy));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    let heavy = names.filter(is_heavy);
    heavy
        .map(|d| format!("crates/{package}/Cargo.toml:1: `{package}` must not need `{d}`"))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{SourceFile, check_file, check_package, check_tree, dead_files};

    const LIB: &str = "crates/lockset-mutex/src/lib.rs";
    const TEST: &str = "crates/lockset-mutex/tests/all/main.rs";

    fn file(path: &str, code: &str) -> SourceFile {
        SourceFile::new(path, &format!("//! What it is.\n{code}\n"))
    }

    #[test]
    fn each_rule_reports_bad_code_and_accepts_good_code() {
        let bad = [
            (LIB, "pub fn get_name() {}"),
            (LIB, "fn f() -> Result<bool, E> {}"),
            (LIB, "println!();"),
            (LIB, "#[cfg(not(lockset_loom))]"),
            (LIB, "pub fn f(a: Option<bool>) {}"),
            (LIB, "pub const fn f(\n    a: bool,\n) -> u8 {\n}"),
            (LIB, "#[derive(Debug)]\npub struct MutexGuard<'a>;"),
            (LIB, "pub struct Wait;\nimpl Future for Wait {}"),
            (LIB, "a.store(1, Ordering::Release);"),
            (LIB, "use std::sync::atomic::Ordering::*;\n/// Doc.\na.load(Acquire);"),
            (LIB, "/// # Notes about memory ordering\nenum A;\nfn f() { Ordering::Relaxed }"),
            (LIB, "let a = ('\"', '\\'', '\\u{22}'); println!(a);"),
            (LIB, "fn f<'a>(a: &'a str) { println!(a) } // it's"),
            (TEST, "std::thread::sleep(t);"),
            (TEST, "tokio::time::sleep(t).await;"),
        ];
        for (path, code) in bad {
            assert_eq!(check_file(&file(path, code)).len(), 1, "{code}");
        }
        assert_eq!(check_file(&SourceFile::new(LIB, "use std::fs;\n")).len(), 1);
        let good = [
            (LIB, "pub fn f(a: u8) -> bool {\n    let b: bool = g();\n}\nfn g(a: bool) {}"),
            (LIB, "#[must_use = \"x\"]\n/// Doc.\npub struct Permit;\npub struct GuardRail;"),
            (LIB, "// Hands over the data.\na.store(1, Ordering::Release);"),
            (LIB, "/// # Notes about memory ordering\nenum A;\nimpl A { Ordering::Relaxed }"),
            (LIB, "//! # Notes about memory ordering\nenum A;\nfn f() { Ordering::Relaxed }"),
            (LIB, "struct Acquire;\nlet a = cmp::Ordering::Less;\nstd::thread::sleep(t);"),
            (LIB, "// println!()\n/* println!( /* nested */ println!( */"),
            (LIB, "let a = \"println!( \\\" \";\nlet b = r#\" \" println!( \"#;"),
            ("crates/lockset-mutex/src/sync.rs", "#[cfg(lockset_loom)]"),
            ("crates/lockset-mutex/tests/loom/main.rs", "#![cfg(lockset_loom)]"),
            (TEST, "println!();"),
        ];
        for (path, code) in good {
            assert_eq!(check_file(&file(path, code)), Vec::<String>::new(), "{code}");
        }
    }

    #[test]
    fn a_file_that_no_mod_declares_is_reported() {
        let mut files = vec![
            file(LIB, "pub mod spin;\n#[path = \"sync/linux.rs\"]\nmod imp;"),
            file("crates/lockset-mutex/src/spin.rs", ""),
            file("crates/lockset-mutex/src/sync/linux.rs", ""),
            file(TEST, ""),
        ];
        assert!(dead_files(&files).is_empty());
        files.push(file("crates/lockset-mutex/src/queue.rs", "// mod queue;"));
        assert_eq!(dead_files(&files).len(), 1);
    }

    #[test]
    fn forbidden_dependencies_are_reported() {
        let findings = |name: &str, folder: &str, kind: Option<&str>| {
            let manifest = format!("/x/crates/{folder}/Cargo.toml");
            let dependency = json!({ "name": "lockset-sync", "kind": kind, "path": "/x" });
            check_package(
                &json!({ "name": name, "manifest_path": manifest, "dependencies": [dependency] }),
            )
            .len()
        };
        assert_eq!(findings("lockset-file", "lockset-file", None), 0);
        assert_eq!(findings("lockset-remote", "lockset-remote", Some("dev")), 0);
        assert_eq!(findings("lockset-remote", "lockset-remote", None), 1);
        assert_eq!(findings("lockset-file", "file", None), 1);
        assert_eq!(check_tree("lockset-mutex", "lock_api v0.5.0\ntokio-util v0.1.0").len(), 1);
    }
}
