//! Tests which arguments of `cargo run` start the build of the full command.

use std::process::{Command, Output};

/// Runs the program with a Cargo that does not exist, so that it can build nothing.
fn run(words: &str) -> (Output, String) {
    let mut tour = Command::new(env!("CARGO_BIN_EXE_tour"));
    tour.args(words.split(' ')).env("CARGO", "no/such/cargo");
    let done = tour.current_dir(env!("CARGO_TARGET_TMPDIR")).output().unwrap();
    let stderr = String::from_utf8(done.stderr.clone()).unwrap();
    (done, stderr)
}

#[test]
fn help_needs_no_build() {
    for words in ["--help", "-h", "help", "help tour", "tour --help", "tour --url x --help"] {
        let (done, stderr) = run(words);
        assert!(done.status.success(), "{words}: {stderr}");
        assert!(String::from_utf8(done.stdout).unwrap().contains("--ledger <FILE>"), "{words}");
    }
    let version = format!("lockset {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8(run("--version").0.stdout).unwrap(), version);
}

#[test]
fn wrong_arguments_need_no_build() {
    for words in ["tuor", "--ledger a.csv", "tour spinlock", "tour --url x --fast", "help tuor"] {
        let (done, stderr) = run(words);
        assert_eq!(done.status.code(), Some(2), "{words}: {stderr}");
        assert!(stderr.contains("as in `cargo run --release -- tour "), "{words}: {stderr}");
    }
}

#[test]
fn a_build_is_announced() {
    for words in ["run a.lock true", "compare --help", "help run", "tour --url=redis://cache"] {
        let (_, stderr) = run(words);
        let places = ["takes several minutes", "cannot start cargo"];
        assert!(places.map(|text| stderr.find(text).expect(&stderr)).is_sorted(), "{words}");
    }
}

#[test]
fn the_tour_needs_no_build_and_leads_to_the_tests() {
    let (done, stderr) = run("tour remote --url sqlite:leases.db");
    assert!(done.status.success(), "{stderr}");
    assert!(String::from_utf8(done.stdout).unwrap().ends_with(": cargo xtask test\n"));
}
