//! `stored make DIR` lets this version of Lockset store data of every kind and saves it in small
//! files. `stored check DIR` loads such files, of this or an earlier version, into fresh servers,
//! and fails unless this version continues with them. The folder is named after its version.

#![allow(clippy::disallowed_methods, reason = "other processes send no notification")]

mod etcd;
mod files;
mod forms;
mod locks;
mod mariadb;
mod plain_keys;
mod postgres;
mod postgres_rows;
mod quorum;
mod redis;
mod slots;
mod sqlite;
mod sqlite_holders;
mod table;
mod zookeeper;

use std::env;
use std::error::Error;
use std::panic::catch_unwind;
use std::path::Path;
use std::process::ExitCode;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Step = fn(&Path) -> Result;

/// Every kind of storage, with the functions that make and check its data.
const KINDS: [(&str, Step, Step); 12] = [
    ("files, tickets, traces", files::make, files::check),
    ("values of serde", forms::make, forms::check),
    ("SQLite, slots", sqlite::make, sqlite::check),
    ("holders in SQLite", sqlite_holders::make, sqlite_holders::check),
    ("Redis", redis::make, redis::check),
    ("plain keys of Redis", plain_keys::make, plain_keys::check),
    ("a quorum of Redis servers", quorum::make, quorum::check),
    ("MariaDB", mariadb::make, mariadb::check),
    ("PostgreSQL", postgres::make, postgres::check),
    ("rows of PostgreSQL", postgres_rows::make, postgres_rows::check),
    ("etcd", etcd::make, etcd::check),
    ("ZooKeeper", zookeeper::make, zookeeper::check),
];

/// The kinds that 0.1.0 did not store.
const SINCE_SECOND_RELEASE: [&str; 2] = ["values of serde", "holders in SQLite"];
/// The kinds that neither 0.1.0 nor 0.1.1 stored.
const SINCE_THIRD_RELEASE: [&str; 2] = ["plain keys of Redis", "rows of PostgreSQL"];

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    let (verb, dir) = match &args[..] {
        [verb, dir] if ["make", "check"].contains(&&**verb) => (verb, Path::new(dir)),
        _ => {
            eprintln!("usage: stored make DIR | stored check DIR");
            return ExitCode::from(2);
        }
    };
    let mut failed = 0;
    for (name, make, check) in KINDS {
        if is_first_release(dir) && SINCE_SECOND_RELEASE.contains(&name) {
            continue;
        }
        if is_before_third_release(dir) && SINCE_THIRD_RELEASE.contains(&name) {
            continue;
        }
        let step = if verb == "make" { make } else { check };
        // If one kind of storage fails, the others are still checked.
        let done = catch_unwind(|| step(dir).map_err(|error| eprintln!("{error:?}")));
        let is_done = matches!(done, Ok(Ok(())));
        println!("{} {verb} {name}", if is_done { "ok    " } else { "FAILED" });
        failed += u8::from(!is_done);
    }
    ExitCode::from(failed)
}

/// Returns whether the data is that of 0.1.0. The name of the folder decides, and not its content,
/// so that data that is missing from a later release fails the check.
fn is_first_release(dir: &Path) -> bool {
    dir.ends_with("0.1.0")
}

fn is_before_third_release(dir: &Path) -> bool {
    is_first_release(dir) || dir.ends_with("0.1.1")
}

/// Returns whether the data is from before 0.2.0, whose leases in PostgreSQL had no records.
fn lacks_records(dir: &Path) -> bool {
    dir.file_name().is_some_and(|version| version.to_string_lossy().starts_with("0.1."))
}
