//! Counts tests by the kind of lock that they check.

use std::ops::AddAssign;

use super::Tally;

/// The package of each kind of lock, and its row in the summary.
const KINDS: [(&str, &str); 4] = [
    ("lockset-mutex", "mutexes"),
    ("lockset-semaphore", "semaphores"),
    ("lockset-file", "file locks"),
    ("lockset-remote", "leases"),
];

/// How many tests of each of the [`KINDS`] passed and failed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Kinds {
    passed: [u32; KINDS.len()],
    failed: [u32; KINDS.len()],
}

impl Kinds {
    pub(super) const NONE: Self = Self { passed: [0; _], failed: [0; _] };

    /// Counts the tests of a package. Counts nothing if it is not one of the [`KINDS`].
    pub(super) fn of(package: &str, tally: Tally) -> Self {
        let only = |count| KINDS.map(|(name, _)| if name == package { count } else { 0 });
        Self { passed: only(tally.passed), failed: only(tally.failed) }
    }

    /// Reads a line like `test crates/lockset-file/src/lib.rs - (line 3) ... ok`.
    pub(crate) fn of_doc_test(line: &str) -> Self {
        let package = line.strip_prefix("test crates").and_then(|it| it.split(['/', '\\']).nth(1));
        match (package, line.rsplit(" ... ").next()) {
            (Some(package), Some("ok")) => Self::of(package, Tally::PASSED),
            (Some(package), Some("FAILED")) => Self::of(package, Tally::FAILED),
            _ => Self::NONE,
        }
    }
}

impl AddAssign for Kinds {
    fn add_assign(&mut self, more: Self) {
        for kind in 0..KINDS.len() {
            self.passed[kind] += more.passed[kind];
            self.failed[kind] += more.failed[kind];
        }
    }
}

/// Returns a table with a row for each kind that has tests, and a row for all other tests.
pub(super) fn table(total: Tally) -> String {
    let Kinds { passed, failed } = total.kinds;
    let rest = |all: u32, kinds: &[u32]| all.saturating_sub(kinds.iter().sum());
    let others = ("traits and the rest", rest(total.passed, &passed), rest(total.failed, &failed));
    let rows = (0..KINDS.len()).map(|kind| (KINDS[kind].1, passed[kind], failed[kind]));
    let mut table = format!("{:20} passed failed", "");
    for (name, passed, failed) in rows.chain([others]) {
        if passed + failed > 0 {
            table += &format!("\n{name:20} {passed:6} {failed:6}");
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::{Kinds, Tally, table};

    #[test]
    fn each_test_is_in_one_row() {
        let mut total = Tally::new(5, 1).in_package("lockset-mutex");
        total += Tally::new(7, 0).in_package("lockset");
        total += Tally::new(1, 1);
        for line in [
            "test crates/lockset-mutex/src/lib.rs - (line 3) ... ok",
            "test crates/lockset-file/src/lib.rs - (line 3) ... ignored",
            r"test crates\lockset-remote\src\lib.rs - (line 9) ... FAILED",
        ] {
            total.kinds += Kinds::of_doc_test(line);
        }
        let expected = [
            "                     passed failed",
            "mutexes                   6      1",
            "leases                    0      1",
            "traits and the rest       7      0",
        ];
        assert_eq!(table(total), expected.join("\n"));
    }
}
