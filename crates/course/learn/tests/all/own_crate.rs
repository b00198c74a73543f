//! Follows three pages as they are printed: the chapter "Test and measure your own lock", and the
//! guides "Test with loom" and "Benchmark your own lock".
//!
//! | block | what the test does |
//! |---|---|
//! | `console` | runs each command, and looks for the lines below it in its output |
//! | `rs` | saves the block as the file that its first line names |
//! | `diff` | changes a line of the code |
//! | `toml` | appends the block to the manifest, unless its first line names a file |

use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs};

use learn::compile;

use crate::solution;

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_printed_steps_test_and_measure_the_solution() {
    let page = compile::root().join("docs/src/course/09-test-and-measure.md");
    let page = fs::read_to_string(page).unwrap();
    let page = page.replace("--path ", &format!("--path {}/", compile::root().display()));
    // Below `target/`, the new crate would join the workspace.
    let home = env::temp_dir().join(format!("lockset-own-crate-{}", process::id()));
    let mut folder = home.join("lockset");
    fs::create_dir_all(folder.join("exercises")).unwrap();
    fs::write(folder.join("exercises/08-mutex.rs"), solution("08-mutex")).unwrap();

    follow(&page, &mut folder, "src/mutex.rs");

    let report = folder.join(page.split('`').find(|span| span.ends_with("index.html")).unwrap());
    assert!(report.is_file(), "{}", report.display());
    let plot = fs::read_to_string(report.with_file_name("lines.svg")).unwrap();
    for name in ["mine", "std", "parking_lot"] {
        assert!(plot.contains(name), "the plot lacks {name}");
    }

    // The mistake that the page suggests.
    let hasty = |code: String| code.replace("deadline.has_passed()", "deadline != Deadline::NEVER");
    edit(&folder.join("src/mutex.rs"), hasty);
    run("LOOM_MAX_PREEMPTIONS=2 cargo test --lib\n1 passed", &mut folder);
    run("cargo test --test conformance\nat_its_deadline_and_not_before ... FAILED", &mut folder);
    fs::remove_dir_all(home).unwrap();
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_printed_steps_let_loom_find_a_users_lost_update() {
    let root = compile::root();
    let page = fs::read_to_string(root.join("docs/src/loom.md")).unwrap();
    let page = page.replace("LOCKSET/", &format!("{}/", root.display()));
    let mut folder = env::temp_dir().join(format!("lockset-loom-{}", process::id()));
    fs::create_dir_all(folder.join("tests")).unwrap();
    run("cargo init --lib --vcs none\n", &mut folder);
    follow(&page, &mut folder, "tests/loom.rs");
    fs::remove_dir_all(folder).unwrap();
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_printed_steps_add_locks_to_a_benchmark_and_a_broken_one_gets_no_figure() {
    let page = fs::read_to_string(compile::root().join("docs/src/own-lock.md")).unwrap();
    let page = page.replace("--path ", &format!("--path {}/", compile::root().display()));
    let home = env::temp_dir().join(format!("lockset-own-lock-{}", process::id()));
    let mut folder = home.join("lockset");
    fs::create_dir_all(&folder).unwrap();
    follow(&page, &mut folder, "benches/locks.rs");

    let crates = run("cargo tree --prefix none\ncriterion", &mut folder);
    for client in ["sqlite", "redis"] {
        assert!(!crates.contains(client), "{crates}");
    }
    let plot = folder.join("target/criterion/own-lock_uncontended/report/violin.svg");
    let shows = |lock: &str| fs::read_to_string(&plot).unwrap().contains(&format!("\n{lock}: "));
    let ranking = fs::read_to_string(folder.join("lockset-compare/table.txt")).unwrap();
    for lock in ["Lockset Mutex", "std", "parking_lot", "teaching mutex", "fair mutex", "spin"] {
        assert!(shows(lock), "the plot lacks {lock}");
        assert!(ranking.contains(&format!(" {}  ", lock.replace("Lockset ", ""))), "{ranking}");
    }

    // The lock had figures in the earlier runs, and would pass a run without contention.
    let broken = |code: String| code.replace("holding(it.lock())", "holding(it.try_lock())");
    edit(&folder.join("benches/locks.rs"), broken);
    for command in ["cargo bench --bench locks -- uncontended", "cargo compare --threads 2"] {
        let error = "error: the lock \"spin\" has no figures: broken: it does not exclude";
        let output = run(&format!("! {command}\n{error}"), &mut folder);
        let has_row = |lock| output.lines().any(|line| line.trim_start().starts_with(lock));
        assert!(has_row("teaching mutex  "), "{output}");
        assert!(!has_row("spin  "), "{output}");
    }
    assert!(shows("std"));
    assert!(!shows("spin"));
    fs::remove_dir_all(home).unwrap();
}

/// Follows each block of `page`, beginning in `folder`. A `diff` is for the file `changed`.
fn follow(page: &str, folder: &mut PathBuf, changed: &str) {
    for block in page.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("console", text) => text.split("$ ").skip(1).for_each(|step| _ = run(step, folder)),
            ("rs", text) => {
                let file = text.lines().next().unwrap().strip_prefix("// ").unwrap();
                fs::write(folder.join(file), text).unwrap();
            }
            ("diff", text) => edit(&folder.join(changed), |code| {
                let (old, new) = text[1..].trim_end().split_once("\n+").unwrap();
                let old = old.replace("\n-", "\n");
                assert_eq!(code.matches(&old).count(), 1, "{old}");
                code.replace(&old, new)
            }),
            ("toml", text) if text.starts_with("# ") => {
                fs::write(folder.join(&text.lines().next().unwrap()[2..]), text).unwrap();
            }
            ("toml", text) => edit(&folder.join("Cargo.toml"), |manifest| manifest + text),
            (language, _) => panic!("cannot follow a block of {language:?}"),
        }
    }
}

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    fs::write(path, change(fs::read_to_string(path).unwrap())).unwrap();
}

/// Runs the first line of `step`. The other lines are a part of its output, which is returned.
fn run(step: &str, folder: &mut PathBuf) -> String {
    let (line, shown) = step.split_once('\n').unwrap();
    if let Some(path) = line.strip_prefix("cd ") {
        folder.push(path);
        return String::new();
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(folder).env_remove("CARGO_TARGET_DIR");
    // The next run reuses the builds of the dependencies.
    shell.env("CARGO_BUILD_BUILD_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("own-crate"));
    let output = shell.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    println!("$ {line}\n{text}");
    assert_eq!(output.status.success(), !shown.contains("FAILED"), "{line}");
    for expected in shown.lines().filter(|line| *line != "...") {
        // Times stand in brackets, and differ from run to run.
        let fixed = expected.split('[').next().unwrap();
        assert!(text.contains(fixed), "the output lacks {fixed:?}");
    }
    text
}
