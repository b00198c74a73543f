//! Follows the pages that make a new crate, as they are printed: chapter 9, a section of chapters 7
//! and 21 each, and the guides "Test with loom" and "Benchmark your own lock".
//!
//! | block | what the test does |
//! |---|---|
//! | `console` | runs each command, and looks for the lines below it in its output |
//! | `console`, with "Stop it with Ctrl-C" | starts the command, and waits until it prints those lines |
//! | `rs` | saves the block as the file that its first line names |
//! | `rust` | nothing: the tests of the book run it |
//! | `diff` | changes a line of the code |
//! | `toml` | appends the block to the manifest, unless its first line names a file |

use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use learn::course::{EXERCISES, Version};
use learn::{compile, four_locks};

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

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_printed_steps_find_a_real_deadlock_and_mend_it() {
    let page = section("07-deadlock", "Find a real deadlock");
    let home = env::temp_dir().join(format!("lockset-deadlock-{}", process::id()));
    let mut folder = home.join("lockset");
    fs::create_dir_all(&folder).unwrap();
    follow(&page, &mut folder, "src/main.rs");
    fs::remove_dir_all(home).unwrap();
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_printed_steps_put_four_locks_behind_one_trait() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let learn = format!("$ {} --folder exercises ", env!("CARGO_BIN_EXE_learn"));
    let page = section("21-choosing", "All four behind one trait")
        .replace("$ cargo learn ", &learn)
        .replace("6390", &port.to_string())
        // These blocks quote our answers, which `the_last_chapter_quotes_its_crate` checks.
        .replace("```rs\n", "```rust\n");
    let (setup, work) = page.split_once("\n### The job\n").unwrap();
    let home = env::temp_dir().join(format!("lockset-four-locks-{}", process::id()));
    let mut folder = home.join("lockset");
    fs::create_dir_all(folder.join("exercises")).unwrap();
    for exercise in EXERCISES {
        fs::write(folder.join("exercises").join(exercise.file), exercise.solution()).unwrap();
    }
    let solved: Vec<_> = EXERCISES.iter().map(|exercise| exercise.name()).collect();
    fs::write(folder.join("exercises/solved.txt"), solved.join("\n")).unwrap();

    follow(setup, &mut folder, "src/main.rs");
    run("! cargo run\nnot yet implemented", &mut folder);
    for file in ["src/main.rs", "src/locks.rs"] {
        let solution = Version::Solved.of(&four_locks::original(file).unwrap());
        fs::write(folder.join(file), solution).unwrap();
    }
    follow(work, &mut folder, "src/main.rs");

    let plot = folder.join("target/criterion/own-lock_uncontended/report/violin.svg");
    let shows = |lock: &str| fs::read_to_string(&plot).unwrap().contains(&format!("\n{lock}: "));
    let without_server = ["my mutex", "my semaphore", "my file lock", "Lockset Mutex", "std"];
    for lock in without_server.into_iter().chain(["my Redis lock"]) {
        assert!(shows(lock), "the plot lacks {lock}");
    }

    // The server has been stopped.
    fs::remove_dir_all(folder.join("target/criterion")).unwrap();
    run("cargo bench --bench locks -- uncontended\n", &mut folder);
    for lock in without_server {
        assert!(shows(lock), "without a server, the plot lacks {lock}");
    }
    assert!(!shows("my Redis lock"));

    // The suite can fail: this semaphore gives a permit back twice.
    let generous = |code: String| code.replace("release(self.count)", "release(self.count + 1)");
    edit(&folder.join("src/parts.rs"), generous);
    run("cargo test --test conformance all_or_none\nall_or_none ... FAILED", &mut folder);
    fs::remove_dir_all(home).unwrap();
}

/// Returns a section of a chapter, in which `--path` leads into this repository from any folder.
fn section(chapter: &str, title: &str) -> String {
    let page = compile::root().join(format!("docs/src/course/{chapter}.md"));
    let page = fs::read_to_string(page).unwrap();
    let (_, rest) = page.split_once(&format!("\n## {title}\n")).unwrap();
    let (text, _) = rest.split_once("\n## ").unwrap();
    text.replace("--path ", &format!("--path {}/", compile::root().display()))
}

/// Follows each block of `page`, beginning in `folder`. A `diff` is for the file `changed`.
fn follow(page: &str, folder: &mut PathBuf, changed: &str) {
    // A program runs until the next one starts, or the page ends.
    let mut running = None;
    for block in page.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("console", text) if text.contains(ENDLESS) => {
                drop(running.take());
                running = Some(start(text, folder));
            }
            ("console", text) => text.split("$ ").skip(1).for_each(|step| _ = run(step, folder)),
            ("rs", text) => {
                let file = text.lines().next().unwrap().strip_prefix("// ").unwrap();
                fs::write(folder.join(file), text).unwrap();
            }
            ("rust", _) => {}
            ("diff", text) => edit(&folder.join(changed), |code| {
                let (old, new) = text[1..].trim_end().split_once("\n+").unwrap();
                let old = old.replace("\n-", "\n");
                assert_eq!(code.matches(&old).count(), 1, "{old}");
                code.replace(&old, &new.replace("\n+", "\n"))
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
    let output = shell(line, folder).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    println!("$ {line}\n{text}");
    assert_eq!(output.status.success(), !shown.contains("FAILED"), "{line}");
    for expected in shown.lines().filter(|line| *line != "...") {
        let fixed = fixed_part(expected);
        assert!(text.contains(fixed), "the output lacks {fixed:?}");
    }
    text
}

/// Ends a command that does not end by itself.
const ENDLESS: &str = " # Stop it with Ctrl-C.\n";

/// How long such a command may take to print its lines. That includes its build.
const PATIENCE: Duration = Duration::from_secs(600);

/// A program that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts the command of `block`, and returns when it has printed the other lines, in any order.
fn start(block: &str, folder: &Path) -> Running {
    let (line, shown) = block.strip_prefix("$ ").unwrap().split_once(ENDLESS).unwrap();
    let (output, input) = io::pipe().unwrap();
    // The shell, `env` and Cargo each replace themselves, so the child is the program itself.
    let mut command = shell(&format!("exec env {line}"), folder);
    let running =
        Running(command.stdout(input.try_clone().unwrap()).stderr(input).spawn().unwrap());
    drop(command);
    let (lines, printed) = mpsc::channel();
    thread::spawn(move || {
        // The program must be able to write after the last line that the test waits for.
        BufReader::new(output).lines().map_while(Result::ok).for_each(|line| _ = lines.send(line));
    });
    let mut missing: Vec<_> = shown.lines().filter(|line| *line != "...").map(fixed_part).collect();
    let deadline = Instant::now() + PATIENCE;
    while !missing.is_empty() {
        let left = deadline.checked_duration_since(Instant::now());
        let next = left.and_then(|left| printed.recv_timeout(left).ok());
        let next = next.unwrap_or_else(|| panic!("the output of {line:?} lacks {missing:?}"));
        println!("{next}");
        missing.retain(|expected| !next.contains(expected));
    }
    running
}

fn shell(line: &str, folder: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(folder);
    shell.env_remove("CARGO_TARGET_DIR").env_remove("REDIS_URL");
    // The next run reuses the builds of the dependencies.
    shell.env("CARGO_BUILD_BUILD_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("own-crate"));
    shell
}

/// Returns the start of a printed line, up to the first thing that differs from run to run: a time,
/// an address, or the number of a thread.
fn fixed_part(line: &str) -> &str {
    if line.ends_with(" ns") || line.ends_with(" µs") {
        return line.split("  ").next().unwrap();
    }
    let end = ["[", "0x", " by thread"].iter().filter_map(|mark| line.find(mark)).min();
    &line[..end.unwrap_or(line.len())]
}
