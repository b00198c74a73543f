//! Tests the command `lockset` by running it as its users do.
#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "some tests need Linux"))]

mod bad_input;
mod common;
mod counter;
// Not on Windows: it reads the header of an ELF file.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod hardening;
mod tour;
mod windows;

use std::fs;
use std::path::Path;
use std::process::Command;

use common::lockset;
use serde_json::Value;

/// Runs a very small comparison of locks. Returns the printed text and the measured figures.
fn compare(out: &Path, more: &[&str]) -> (String, Value) {
    let words = "compare --only file --against std --scenario uncontended --seed 1 --out";
    let words: Vec<_> = words.split(' ').collect();
    let done = lockset(&[&words[..], &[out.to_str().unwrap()], more].concat());
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{stderr}");
    let figures = fs::read_to_string(out.join("figures.json")).unwrap();
    (String::from_utf8(done.stdout).unwrap(), serde_json::from_str(&figures).unwrap())
}

#[test]
#[cfg_attr(windows, ignore = "under Wine, `File::unlock` of std fails")]
fn a_comparison_can_be_the_baseline_of_the_next() {
    let out = tempfile::tempdir().unwrap();
    let (first, second) = (out.path().join("first"), out.path().join("second"));
    let (table, figures) = compare(&first, &[]);
    assert!(table.contains("File locks: uncontended"), "{table}");
    for name in ["FileLock", "FileLock (again)", "std"] {
        let mut locks = figures["locks"].as_array().unwrap().iter();
        assert!(locks.any(|lock| lock["name"] == name), "no {name}: {figures:#}");
    }
    assert_eq!(figures["seed"], 1);
    for lock in figures["locks"].as_array().unwrap() {
        assert!(lock["fault"].is_null(), "{lock:#}");
        let rows = lock["rows"].as_array().unwrap();
        let rounds = figures["rounds"].as_u64().unwrap() as usize;
        assert!(!rows.is_empty(), "{lock:#}");
        assert!(rows.iter().all(|row| row["rate"].as_array().unwrap().len() == rounds));
    }
    let page = fs::read_to_string(first.join("index.html")).unwrap();
    assert!(page.contains("<figcaption>File locks: uncontended"));
    assert!(page.ends_with("</html>\n"));
    let plot = fs::read_to_string(first.join("progression.svg")).unwrap();
    assert!(plot.contains(">FileLock<"));

    let baseline = first.join("figures.json");
    let (table, _) = compare(&second, &["--baseline", baseline.to_str().unwrap()]);
    assert!(table.contains("Against the baseline"), "{table}");
    assert!(table.contains("figures changed by more than noise"), "{table}");
}

#[test]
// Not on Windows: the line is for a shell of Unix.
#[cfg(unix)]
fn the_command_of_the_readme_runs_as_printed() {
    let readme = fs::read_to_string("../../README.md").unwrap();
    let line = readme.lines().find(|line| line.starts_with("lockset ")).unwrap();
    let folder = Path::new(env!("CARGO_BIN_EXE_lockset")).parent().unwrap();
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let dir = tempfile::tempdir().unwrap();
    let done = Command::new("sh").args(["-c", line]).env("PATH", path).current_dir(&dir).output();
    let done = done.unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    assert_eq!(done.stdout, b"deploying\n");
}

fn printed(args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    // Otherwise the width of the help would depend on the terminal.
    let done = command.args(args).env("COLUMNS", "100").output().unwrap();
    assert!(done.status.success(), "{args:?}");
    String::from_utf8(done.stdout).unwrap()
}

#[test]
fn short_help_fits_on_one_screen() {
    for verb in ["", "run", "once", "lead", "status", "unlock", "list", "tour", "compare"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
        let done = command.args(verb.split_whitespace()).arg("-h").env("COLUMNS", "80").output();
        let help = String::from_utf8(done.unwrap().stdout).unwrap();
        assert!((5..=24).contains(&help.lines().count()), "{help}");
    }
}

#[test]
fn without_a_verb_it_prints_the_help_and_fails() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let done = command.current_dir(&dir).env("COLUMNS", "100").output().unwrap();
    assert_eq!(String::from_utf8(done.stdout).unwrap(), printed(&["-h"]));
    assert_eq!(done.status.code(), Some(2));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}

/// With `LOCKSET_WRITE=1`, this test writes the page `docs/src/options.md`.
// Not on Windows: it compares a page of the book, which Linux writes.
#[cfg(target_os = "linux")]
#[test]
fn page_manual_and_completions_have_every_option() {
    let (manual, completions) = (printed(&["man"]), printed(&["completions", "bash"]));
    let mut page = String::from(
        "# Options of the CLI\n\nThis is the text of `lockset help VERB`, with each option only under the \
         first verb that has it.\n`lockset man` also has the verbs `tour` and `compare`. [Run a \
         command under a lock](run.md) is the guide.\n",
    );
    let mut shown = std::collections::HashSet::new();
    for verb in ["run", "once", "lead", "status", "unlock", "list", "tour", "compare"] {
        let help = printed(&["help", verb]);
        for option in help.split_whitespace().filter(|word| word.starts_with("--")) {
            let option = option.trim_end_matches([']', '.', ',']);
            assert!(completions.contains(option), "no completion for {option}");
        }
        assert!(manual.contains(&format!(".SH \"LOCKSET {}\"", verb.to_uppercase())), "{verb}");
        if !["tour", "compare"].contains(&verb) {
            page +=
                &format!("\n## lockset {verb}\n\n```text\n{}```\n", only_new(&help, &mut shown));
        }
    }
    let path = "../../docs/src/options.md";
    if std::env::var_os("LOCKSET_WRITE").is_some() {
        fs::write(path, &page).unwrap();
    }
    assert!(fs::read_to_string(path).unwrap() == page, "run this test with LOCKSET_WRITE=1");
}

/// Returns a help in which a line names the options that are in `shown`, and adds the others there.
#[cfg(target_os = "linux")]
fn only_new(help: &str, shown: &mut std::collections::HashSet<String>) -> String {
    let mut parts: Vec<String> = Vec::new();
    for line in help.lines().map(str::trim_end) {
        // The text of an option is indented further than its name.
        match parts.last_mut() {
            Some(part) if line.is_empty() || line.starts_with("        ") => {
                *part += &format!("{line}\n")
            }
            _ => parts.push(format!("{line}\n")),
        }
    }
    let words = |part: &str| part.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut known = Vec::new();
    parts.retain(|part| {
        let is_new = !part.starts_with(' ') || shown.insert(words(part));
        let option = part.split_whitespace().take(2).find(|word| word.starts_with("--"));
        known.extend(option.filter(|_| !is_new).map(str::to_owned));
        is_new
    });
    let lines = known.chunks(8).map(|options| format!("  As above: {}\n", options.join(" ")));
    let gap = if known.is_empty() { "" } else { "\n" };
    let heading = format!("Options:\n{}{gap}", lines.collect::<String>());
    let help = parts.concat().replace("Arguments:\nOptions:", "Options:");
    help.replace("Options:\n", &heading).trim_end().to_owned() + "\n"
}
