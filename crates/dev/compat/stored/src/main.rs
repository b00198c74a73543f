//! `stored make DIR` lets this version of Lockset store data of every kind and saves it in small
//! files. `stored check DIR` loads such files, of this or an earlier version, into fresh servers,
//! and fails unless this version continues with them.

mod etcd;
mod files;
mod locks;
mod mariadb;
mod postgres;
mod quorum;
mod redis;
mod sqlite;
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
const KINDS: [(&str, Step, Step); 8] = [
    ("files, tickets, traces", files::make, files::check),
    ("SQLite, slots", sqlite::make, sqlite::check),
    ("Redis", redis::make, redis::check),
    ("a quorum of Redis servers", quorum::make, quorum::check),
    ("MariaDB", mariadb::make, mariadb::check),
    ("PostgreSQL", postgres::make, postgres::check),
    ("etcd", etcd::make, etcd::check),
    ("ZooKeeper", zookeeper::make, zookeeper::check),
];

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
        let step = if verb == "make" { make } else { check };
        // If one kind of storage fails, the others are still checked.
        let done = catch_unwind(|| step(dir).map_err(|error| eprintln!("{error:?}")));
        let is_done = matches!(done, Ok(Ok(())));
        println!("{} {verb} {name}", if is_done { "ok    " } else { "FAILED" });
        failed += u8::from(!is_done);
    }
    ExitCode::from(failed)
}
