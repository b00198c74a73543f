//! Follows the README as it is printed, from the root of a stand-in for a clone.
//!
//! | block | what the test does |
//! |---|---|
//! | `sh`, `console` | runs each command that is not [`LEFT_OUT`] |
//! | `console` | also looks for the lines below the command in its output |
//! | `rust` | saves the block as the reader's program, and runs that |
#![cfg(target_os = "linux")]

use std::fs;
use std::io::{BufRead, BufReader, pipe};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// The commands that take minutes or open a browser. The tests of the command `lockset` run the
/// last one.
const LEFT_OUT: &[&str] = &[
    "cargo run --release",
    "cargo xtask test",
    "cargo book",
    "cargo learn",
    "cargo compare --threads 8 --section 2us",
    "cargo bench",
    "cargo xtask test --loom",
    "cargo xtask test --servers redis",
    "cargo xtask test --servers",
    "cargo doc --open --package lockset",
    "cargo install --locked --path crates/lockset-cli",
    "lockset run 'sqlite:locks.db#deploy' -- echo deploying",
];

/// Ends the output of a command that hangs on purpose.
const GOES_ON: &str = "...";

#[test]
fn the_quick_commands_and_the_examples_run_as_printed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    // Below `target/`, the reader's crate would join the workspace.
    let home = tempfile::tempdir().unwrap();
    let clone = home.path().join("lockset");
    fs::create_dir(&clone).unwrap();
    for name in [".cargo", "Cargo.toml", "Cargo.lock", "benches", "crates", "docs"] {
        symlink(root.join(name), clone.join(name)).unwrap();
    }

    let readme = fs::read_to_string(root.join("README.md")).unwrap();
    let mut left_out = Vec::new();
    for block in readme.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("sh", text) => {
                for command in text.lines().map(|line| line.split(" #").next().unwrap().trim()) {
                    if LEFT_OUT.contains(&command) {
                        left_out.push(command);
                    } else {
                        run(command, "", &clone);
                    }
                }
            }
            ("console", text) => {
                let (command, shown) = text.strip_prefix("$ ").unwrap().split_once('\n').unwrap();
                run(command, shown, &clone);
            }
            ("rust" | "rust,no_run", program) => {
                let hello = home.path().join("hello");
                fs::write(hello.join("src/main.rs"), program).unwrap();
                // These versions are in Cargo's cache, so the build needs no network.
                fs::copy(root.join("Cargo.lock"), hello.join("Cargo.lock")).unwrap();
                run("cargo run --manifest-path ../hello/Cargo.toml", "", &clone);
            }
            (language, _) => panic!("cannot follow a block of {language:?}"),
        }
    }
    left_out.sort_by_key(|command| LEFT_OUT.iter().position(|known| known == command));
    assert_eq!(left_out, LEFT_OUT);
}

/// Runs `command` in `clone`. Its output has to contain the lines of `shown`, in any order.
fn run(command: &str, shown: &str, clone: &Path) {
    println!("$ {command}");
    let (output, writer) = pipe().unwrap();
    // The limit ends a program that hangs without printing what it should.
    let mut shell = Command::new("timeout")
        .args(["600", "sh", "-c", command])
        .current_dir(clone)
        // The next run reuses the builds of the dependencies.
        .env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("readme"))
        .env("CARGO_NET_OFFLINE", "true")
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(writer.try_clone().unwrap())
        .stderr(writer)
        .spawn()
        .unwrap();

    let hangs = shown.lines().last() == Some(GOES_ON);
    let mut missing: Vec<_> = shown.lines().filter(|line| *line != GOES_ON).map(fixed).collect();
    for line in BufReader::new(output).lines().map(Result::unwrap) {
        println!("{line}");
        if let Some(at) = missing.iter().position(|wanted| *wanted == fixed(&line)) {
            missing.remove(at);
        }
        if hangs && missing.is_empty() {
            // `timeout` passes the signal on to all that the command has started.
            Command::new("sh").args(["-c", &format!("kill {}", shell.id())]).status().unwrap();
            break;
        }
    }
    let status = shell.wait().unwrap();
    assert_eq!(missing, [""; 0], "the output of `{command}` lacks lines");
    assert!(hangs || status.success(), "`{command}` has failed");
}

/// Returns a line without what differs from run to run: addresses, numbers of threads, and times.
fn fixed(line: &str) -> String {
    let mut previous = "";
    let mut words = Vec::new();
    for word in line.split(' ') {
        let is_figure = word.starts_with(|first: char| first.is_ascii_digit());
        if !(is_figure && ["Mutex", "thread", "for"].contains(&previous)) {
            words.push(word);
        }
        previous = word;
    }
    words.join(" ")
}
