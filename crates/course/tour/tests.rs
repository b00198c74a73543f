//! Tests the arguments of `cargo run`.

use std::process::{Command, Output};

/// Runs the program as `cargo run` does, which sets the variable `CARGO`.
fn run(words: &str) -> (Output, String) {
    let mut tour = Command::new(env!("CARGO_BIN_EXE_tour"));
    tour.args(words.split(' ')).env("CARGO", "no/such/cargo");
    let done = tour.current_dir(env!("CARGO_TARGET_TMPDIR")).output().unwrap();
    let stderr = String::from_utf8(done.stderr.clone()).unwrap();
    (done, stderr)
}

#[test]
fn help_lists_the_options() {
    for words in ["--help", "-h", "help", "help tour", "tour --help", "tour --url x --help"] {
        let (done, stderr) = run(words);
        assert!(done.status.success(), "{words}: {stderr}");
        assert!(String::from_utf8(done.stdout).unwrap().contains("--ledger <FILE>"), "{words}");
    }
    let version = format!("lockset {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8(run("--version").0.stdout).unwrap(), version);
}

#[test]
fn wrong_arguments_get_an_example() {
    for words in ["tuor", "--ledger a.csv", "tour spinlock", "tour --url x --fast", "help tuor"] {
        let (done, stderr) = run(words);
        assert_eq!(done.status.code(), Some(2), "{words}: {stderr}");
        assert!(stderr.contains("as in `cargo run --release -- tour "), "{words}: {stderr}");
    }
}

#[test]
fn other_verbs_and_servers_name_the_command_that_installs_them() {
    for words in ["run a.lock true", "compare --help", "help run", "tour --url=redis://127.0.0.1:1"]
    {
        let (done, stderr) = run(words);
        assert_eq!(done.status.code(), Some(2), "{words}: {stderr}");
        assert!(stderr.contains("cargo install --locked --path"), "{words}: {stderr}");
    }
}

#[test]
fn the_tour_leads_to_the_tests() {
    let (done, stderr) = run("tour remote --url sqlite:leases.db");
    assert!(done.status.success(), "{stderr}");
    assert!(String::from_utf8(done.stdout).unwrap().ends_with(": cargo xtask test\n"));
}
