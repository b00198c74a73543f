//! `cargo xtask tidy` checks the "house rules": those of the project's rules for which rustfmt,
//! clippy and rustdoc have no lint.
//!
//! The house rules match text, not syntax, which keeps their code simple. They rely on the layout
//! that rustfmt produces. Comments and the contents of literals do not count as code.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::inputs::SERVERS;
use crate::process::{cargo, files_of_the_tree, members, output_of};
use crate::releases::PUBLISHED;
use crate::report::Tally;
use crate::source::{Orderings, SourceFile, has_word};
use crate::{Result, root};

pub(crate) fn run() -> Result<Tally> {
    let mut files = Vec::new();
    for path in
        files_of_the_tree()?.iter().filter(|path| path.extension().is_some_and(|e| e == "rs"))
    {
        files.push(SourceFile::new(&path.to_string_lossy(), &fs::read_to_string(path)?));
    }
    let mut findings: Vec<Finding> = files.iter().flat_map(check_file).collect();
    findings.extend(dead_files(&files));
    findings.extend(check_copies()?);
    let map = fs::read_to_string(MAP)?;
    for member in members()? {
        findings.extend(check_package(&member));
        findings.extend(check_map(&member, &map));
    }
    for package in LIGHT {
        let args = ["tree", "--package", package, "--edges", "no-dev", "--prefix", "none"];
        findings.extend(check_tree(package, &output_of(&mut cargo(&args))?));
    }
    for finding in &findings {
        println!("{finding}");
    }
    println!("tidy: {} files, {} findings", files.len(), findings.len());
    Ok(if findings.is_empty() { Tally::PASSED } else { Tally::FAILED })
}

/// A violation, and how to fix it: `path:line: advice`.
type Finding = String;

/// For each crate, the workspace crates on which it may depend. Its tests may depend on others.
const CRATES: &[(&str, &[&str])] = &[
    ("lockset-api", &["lockset-sync"]),
    ("lockset-sync", &[]),
    ("lockset-diagnostics", &[]),
    ("lockset-mutex", &["lockset-api", "lockset-diagnostics", "lockset-sync"]),
    ("lockset-semaphore", &["lockset-api", "lockset-diagnostics", "lockset-sync"]),
    ("lockset-file", &["lockset-api", "lockset-sync"]),
    ("lockset-remote", &["lockset-api", "lockset-sync"]),
    ("lockset-checked", &["lockset-api", "lockset-semaphore"]),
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
    ("lockset-compare", &["lockset", "lockset-mutex", "lockset-semaphore", "lockset-trace"]),
    ("lockset-cli", &["lockset", "lockset-compare", "lockset-trace"]),
    ("book", &["explorer"]),
    ("explorer", &["lockset-trace"]),
    ("four-locks", &["lockset-api", "lockset-mutex", "lockset-sync"]),
    (
        "learn",
        &[
            "explorer",
            "lockset-api",
            "lockset-checked",
            "lockset-conformance",
            "lockset-mutex",
            "lockset-semaphore",
            "lockset-sync",
            "lockset-trace",
        ],
    ),
    ("compat", &["lockset", "lockset-trace", "testbed"]),
    ("fuzz", &["lockset"]),
    ("protocols", &[]),
    ("simulation", &["lockset-api", "lockset-remote"]),
    ("testbed", &[]),
    ("tour", &["lockset-cli"]),
    ("xtask", &["testbed"]),
];

/// The crates with the locks of one machine. They must not depend on any crate in [`HEAVY`].
const LIGHT: &[&str] =
    &["lockset-mutex", "lockset-semaphore", "lockset-file", "lockset-diagnostics"];

/// Runtimes, clients, TLS stacks and C code. The entry `tokio` also matches names like
/// `tokio-util`.
const HEAVY: &[&str] =
    &["tokio", "async-std", "smol", "redis", "rusqlite", "openssl", "rustls", "cc"];

/// Suffixes in the names of types that release a lock when dropped, or do nothing until polled.
const MUST_USE: &[&str] = &["Guard", "Permit", "Permits", "Lease", "Future"];

/// The comment on an ordering may be up to this many lines above the ordering, since rustfmt may
/// split a call into several lines.
const ORDERING_REACH: usize = 3;

/// The `cfg` names of the model checkers, which only `sync` modules and models may use.
const CHECKERS: &[&str] = &["lockset_loom", "lockset_shuttle"];

/// The interface between the lease engine and its backends, and the modules that are built on it.
const STORE: &str = "crates/lockset-remote/src/store";
const ABOVE_STORE: &[&str] = &["engine", "lease", "list", "lock", "locks", "servers"];

/// The page whose map shows every crate.
const MAP: &str = "ARCHITECTURE.md";

/// Checks the files that several packages need. They are copies, because a package has only the
/// files of its own folder, and a clone on Windows has no symbolic links.
fn check_copies() -> Result<Vec<Finding>> {
    let mut copies = Vec::new();
    for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
        copies.extend(PUBLISHED.iter().map(|name| (licence, format!("crates/{name}/{licence}"))));
    }
    let mut findings = Vec::new();
    for (original, copy) in copies {
        if fs::read(&copy).ok() != Some(fs::read(original)?) {
            findings.push(format!("{copy}:1: make this file a copy of {original}"));
        }
    }
    for link in files_of_the_tree()?.iter().filter(|file| file.is_symlink()) {
        findings.push(format!("{}:1: replace this symbolic link by a copy", link.display()));
    }
    Ok(findings)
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
        if is_outside_of_sync(&file.path) && CHECKERS.iter().any(|cfg| has_word(code, cfg)) {
            find(index, "only `sync` modules know the model checkers");
        }
        let names_engine = has_word(code, "engine") && !code.contains("base64::engine");
        if names_engine && file.path.starts_with(SERVERS) {
            find(index, "a backend knows `LeaseStore`, but not the engine");
        }
        let is_above = |module: &&str| code.contains(&format!("{module}::"));
        if file.path.starts_with(STORE) && ABOVE_STORE.iter().any(is_above) {
            find(index, "the store's interface imports nothing from above it");
        }
        let is_usual = ["fn get_or_", "get_mut(", "get_async("].iter().any(|it| code.contains(it));
        if code.contains("fn get_") && !is_usual {
            find(index, "name a getter after what it returns, without `get_`");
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

/// Checks that a package in `crates/` is in the right folder, and depends only on the workspace
/// crates that [`CRATES`] allows, except in tests.
fn check_package(package: &Value) -> Vec<Finding> {
    let name = package["name"].as_str().unwrap_or_default();
    let manifest = package["manifest_path"].as_str().unwrap_or_default();
    let manifest = Path::new(manifest).strip_prefix(root()).unwrap_or(Path::new(manifest));
    let Ok(path) = manifest.strip_prefix("crates") else { return Vec::new() };
    let finding = |advice: String| format!("{}:1: {advice}", manifest.display());
    // `publish = false` is an empty list of registries.
    let is_published = package["publish"].is_null();
    let parents: &[&str] = if is_published { &[""] } else { &["course", "dev"] };
    let is_placed =
        parents.iter().any(|parent| path == Path::new(parent).join(name).join("Cargo.toml"));
    if !is_placed || is_published != PUBLISHED.contains(&name) {
        return vec![finding(format!(
            "put `{name}` into `crates/{name}` and `PUBLISHED`, or say `publish = false` and put \
             it into `crates/course/{name}` or `crates/dev/{name}`"
        ))];
    }
    let Some((_, allowed)) = CRATES.iter().find(|(row, _)| *row == name) else {
        return vec![finding(format!("add `{name}` to `CRATES` in tidy.rs"))];
    };
    let mut findings = Vec::new();
    let dependencies = package["dependencies"].as_array().into_iter().flatten();
    for ours in dependencies.filter(|it| it["path"].is_string() && it["kind"] != "dev") {
        let sibling = ours["name"].as_str().unwrap_or_default();
        if !allowed.contains(&sibling) {
            findings.push(finding(format!("`{name}` must not depend on `{sibling}`")));
        }
        if is_published && !ours["req"].as_str().is_some_and(|req| req.starts_with('=')) {
            findings.push(finding(format!("require the exact version of `{sibling}`, with `=`")));
        }
    }
    findings
}

/// Checks that the map names a package, or the folder of a package whose name differs from it.
fn check_map(package: &Value, page: &str) -> Option<Finding> {
    let manifest = Path::new(package["manifest_path"].as_str()?);
    let folder = manifest.parent()?.file_name()?.to_str()?;
    let map = page.split("```").nth(1).unwrap_or_default();
    let is_shown = map.split([' ', '\n', '/']).any(|word| word == folder);
    (!is_shown).then(|| format!("{MAP}:1: add `{folder}` to the map"))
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

    use super::{SourceFile, check_file, check_map, check_package, check_tree, dead_files};

    const LIB: &str = "crates/lockset-mutex/src/lib.rs";
    const TEST: &str = "crates/lockset-mutex/tests/all/main.rs";

    fn file(path: &str, code: &str) -> SourceFile {
        SourceFile::new(path, &format!("//! What it is.\n{code}\n"))
    }

    #[test]
    fn each_rule_reports_bad_code_and_accepts_good_code() {
        let bad = [
            (LIB, "pub fn get_name() {}"),
            ("crates/lockset-remote/src/servers/redis.rs", "use crate::{Mode, engine::Engine};"),
            ("crates/lockset-remote/src/store.rs", "use crate::list::Listing;"),
            (LIB, "#[cfg(not(lockset_loom))]"),
            (LIB, "#[derive(Debug)]\npub struct MutexGuard<'a>;"),
            (LIB, "pub struct Wait;\nimpl Future for Wait {}"),
            (LIB, "a.store(1, Ordering::Release);"),
            (LIB, "use std::sync::atomic::Ordering::*;\n/// Doc.\na.load(Acquire);"),
            (LIB, "/// # Notes about memory ordering\nenum A;\nfn f() { Ordering::Relaxed }"),
            (LIB, "let a = ('\"', '\\'', '\\u{22}'); cfg!(lockset_loom);"),
            (LIB, "fn f<'a>(a: &'a str) { cfg!(lockset_loom) } // it's"),
        ];
        for (path, code) in bad {
            assert_eq!(check_file(&file(path, code)).len(), 1, "{code}");
        }
        assert_eq!(check_file(&SourceFile::new(LIB, "use std::fs;\n")).len(), 1);
        let good = [
            (LIB, "#[must_use = \"x\"]\n/// Doc.\npub struct Permit;\npub struct GuardRail;"),
            (LIB, "// Hands over the data.\na.store(1, Ordering::Release);"),
            (LIB, "/// # Notes about memory ordering\nenum A;\nimpl A { Ordering::Relaxed }"),
            (LIB, "//! # Notes about memory ordering\nenum A;\nfn f() { Ordering::Relaxed }"),
            (LIB, "struct Acquire;\nlet a = cmp::Ordering::Less;"),
            (LIB, "// lockset_loom\n/* lockset_loom /* nested */ lockset_loom */"),
            (LIB, "let a = \"lockset_loom \\\" \";\nlet b = r#\" \" lockset_loom \"#;"),
            ("crates/lockset-mutex/src/sync.rs", "#[cfg(lockset_loom)]"),
            ("crates/lockset-mutex/tests/loom/main.rs", "#![cfg(lockset_loom)]"),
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
    fn misplaced_crates_and_forbidden_dependencies_are_reported() {
        let findings = |name: &str, folder: &str, kind: Option<&str>, version: &str| {
            let manifest = format!("crates/{folder}/Cargo.toml");
            let sync =
                json!({ "name": "lockset-sync", "kind": kind, "path": "/x", "req": version });
            check_package(
                &json!({ "name": name, "manifest_path": manifest, "dependencies": [sync] }),
            )
            .len()
        };
        assert_eq!(findings("lockset-file", "lockset-file", None, "=1"), 0);
        assert_eq!(findings("lockset-file", "lockset-file", None, "^1"), 1);
        assert_eq!(findings("lockset-trace", "lockset-trace", Some("dev"), "*"), 0);
        assert_eq!(findings("lockset-trace", "lockset-trace", None, "=1"), 1);
        assert_eq!(findings("lockset-file", "file", None, "=1"), 1);
        // This package does not say `publish = false`.
        assert_eq!(findings("testbed", "dev/testbed", Some("dev"), "*"), 1);
        assert_eq!(check_tree("lockset-mutex", "lock_api v0.5.0\ntokio-util v0.1.0").len(), 1);
    }

    #[test]
    fn a_crate_that_the_map_lacks_is_reported() {
        let package = json!({ "manifest_path": "/x/crates/dev/fuzz/Cargo.toml" });
        assert_eq!(check_map(&package, "```\n  fuzz  targets\n```"), None);
        assert!(check_map(&package, "```\n  xtask\n```\n fuzz ").is_some());
    }
}
