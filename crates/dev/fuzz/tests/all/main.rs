//! Replays the seeds and the kept findings of each fuzz target.

use std::path::Path;
use std::{fs, panic};

use fuzz::urls::confine;

#[test]
fn fenced_files() {
    replay("fenced_files", fuzz::fenced_files::check);
}

/// The check overwrites a file that is locked, which not every system allows.
#[cfg(unix)]
#[test]
fn holder_records() {
    replay("holder_records", fuzz::holder_records::check);
}

#[test]
fn slot_files() {
    replay("slot_files", fuzz::slot_files::check);
}

#[test]
fn tickets() {
    replay("tickets", fuzz::tickets::check);
}

#[test]
fn urls() {
    replay("urls", fuzz::urls::check);
}

#[test]
fn no_url_reaches_a_file_of_its_choice() {
    let confined = |url| confine(url, Path::new("m"));
    assert_eq!(confined(" File:/a").unwrap(), " File:m%2F/a");
    assert_eq!(
        confined("redlock:sqlite://a,sqlite:b").unwrap(),
        "redlock:sqlite://m%2Fa,sqlite:m%2Fb"
    );
    for url in [
        "sqlite:.%2E/a",
        "postgres://h?sslrootcert=a",
        "postgres://h?%73slrootcert=a",
        "postgres://h?sslrootcert=system%26a",
        "postgres://h?sslrootcert=system&sslrootcert=a",
    ] {
        assert_eq!(confined(url), None, "{url}");
    }
}

fn replay(target: &str, check: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("inputs").join(target);
    let paths: Vec<_> = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!paths.is_empty(), "{target} has no inputs");
    let fails = |path: &&_| {
        let input = fs::read(path).unwrap();
        panic::catch_unwind(|| check(&input)).is_err()
    };
    let failed: Vec<_> = paths.iter().filter(fails).collect();
    assert!(failed.is_empty(), "these inputs fail: {failed:#?}");
}
