//! Checks that the programs in the user docs of the last release pass on today's crates.
//!
//! A copy of the workspace gets the docs of that release, and then the upgrade steps of the
//! changelog as a patch. The tests that check today's docs then check those.

use std::path::Path;

use crate::Result;
use crate::copy::Copy;
use crate::process::{cargo, count_tests, without_settings_of_clients};
use crate::releases::unpack_last_release;
use crate::report::Tally;

/// The upgrade steps of the changelog, as far as they change a program in [`DOCS`]. The name
/// does not end with `.patch`, because `cargo xtask check` tries such files on today's code.
pub(crate) const PATCH: &str = "crates/dev/compat/upgrade.diff";

/// The user docs, the programs that they quote, the files that they tell a reader to copy, and the
/// tests that follow their steps.
const DOCS: &[&str] = &[
    "README.md",
    "docs",
    "crates/lockset*/README.md",
    "crates/lockset*/examples/*",
    "crates/lockset/tests/servers",
    "crates/lockset-remote/tests/servers/postgres/sqlx.rs",
    "crates/lockset-remote/tests/servers/redis/client.rs",
    "crates/course/learn/solutions",
    "crates/course/learn/src/real_sync.rs",
    "crates/course/learn/tests/all/own_crate.rs",
];

/// The packages whose READMEs have programs, or whose tests the book quotes.
const PACKAGES: &[&str] = &[
    "lockset-docs",
    "lockset",
    "lockset-api",
    "lockset-checked",
    "lockset-conformance",
    "lockset-file",
    "lockset-mutex",
    "lockset-remote",
    "lockset-semaphore",
    "lockset-trace",
];

const FEATURES: &str = "_server-tests,_system-tests,etcd-client,mysql,postgres,redis,\
    sqlx-postgres,zookeeper";

/// Each selects some tests of [`PACKAGES`], and fails if it finds none.
const TESTS: &[&[&str]] = &[
    // The snippets of the book, and those of the READMEs.
    &["--doc", "--", "docs/"],
    &["--doc", "--", "readme"],
    // The programs of the guides, and the commands of the README.
    &["--test", "guides", "--test", "readme"],
    // The programs that need a server.
    &["--test", "servers", "--", "beside::"],
    &["--test", "servers", "--", "example_of_the_book"],
];

pub(crate) fn run() -> Result<Tally> {
    let copy = Copy::new(0)?;
    unpack_last_release(DOCS, &copy.tree)?;
    copy.apply(Path::new(PATCH))?;

    let in_copy = |args: &[&str]| {
        let mut command = cargo(args);
        command.current_dir(&copy.tree).env("CARGO_TARGET_DIR", &copy.target_dir);
        without_settings_of_clients(&mut command);
        command
    };
    let of_packages = |verb| {
        let mut command = in_copy(&[verb, "--features", FEATURES]);
        command.args(PACKAGES.iter().flat_map(|package| ["--package", package]));
        command
    };
    let mut tally = Tally::of_command(of_packages("build").arg("--examples"))?;
    for tests in TESTS {
        tally +=
            count_tests(of_packages("test").arg("--no-fail-fast").args(*tests))?.unless_empty()?;
    }
    // These tests follow the pages on which the reader makes a new crate.
    let own_crates =
        ["test", "--package", "learn", "--test", "all", "--", "--ignored", "own_crate::"];
    tally += count_tests(&mut in_copy(&own_crates))?.unless_empty()?;
    Ok(tally)
}
