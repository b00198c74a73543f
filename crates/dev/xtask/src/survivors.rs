//! Finds changes to a lock that no test notices.
//!
//! The patches of [`mutants`](crate::mutants) are bugs that an author thought of. Here, the tool
//! `cargo mutants` makes the changes: it replaces functions by constants, changes operators, and
//! removes match arms. A change that survives all tests is either harmless, or a bug that the tests
//! miss. Reviewers list the harmless changes, with the reason, in
//! `crates/*/mutants/accepted-survivors.txt`.

use std::fs;
use std::process::Command;

use crate::Result;
use crate::models::QUIET;
use crate::mutants::Copy;
use crate::orderings::algorithms_of;
use crate::process::say;
use crate::report::Tally;
use crate::tools::ensure_tool;

/// The crates whose code is mutated.
pub(crate) const PACKAGES: &[&str] = &["lockset-mutex", "lockset-semaphore"];

/// The exit codes of `cargo mutants` if some mutants (changes) survive the tests or make them hang.
const FOUND_SOME: &[i32] = &[2, 3];

/// One round of tests. It runs on the mutants that survived the earlier rounds. The first rounds
/// are fast, and catch nearly all mutants.
struct Round {
    /// The arguments for `cargo test`.
    build: &'static [&'static str],
    /// The arguments for the tests.
    run: &'static [&'static str],
    /// The model checker for which the locks are built; `None` for real threads.
    checker: Option<&'static str>,
    /// The time limit for the tests of one mutant, in seconds. It suffices even on a busy machine.
    limit: u32,
}

const ROUNDS: &[Round] = &[
    Round { build: &["--test=loom"], run: &[], checker: Some("lockset_loom"), limit: 300 },
    Round { build: &["--lib", "--test=all"], run: &[], checker: None, limit: 120 },
    Round { build: &["--test=shuttle"], run: &[], checker: Some("lockset_shuttle"), limit: 300 },
    Round {
        build: &["--test=loom"],
        run: &["--ignored"],
        checker: Some("lockset_loom"),
        limit: 900,
    },
];

/// Mutates the source files whose path contains `only`. A mutant counts as passed if a test notices
/// it, or if a reviewer has accepted it.
pub(crate) fn run(only: &str) -> Result<Tally> {
    ensure_tool("cargo-mutants")?;
    let copy = Copy::new(0)?;
    let reviews = Reviews::read("survivors", PACKAGES, only)?;
    let (mut tally, mut survivors) = (Tally::default(), Vec::new());
    for package in PACKAGES {
        for file in algorithms_of(package)?.iter().filter(|file| file.contains(only)) {
            tally.passed += mutate(&copy, package, file, &reviews, &mut survivors)?;
        }
    }
    tally += reviews.judge(&survivors);
    Ok(tally)
}

/// Adds the survivors of all rounds to `survivors`; returns how many mutants were killed.
fn mutate(
    copy: &Copy,
    package: &str,
    file: &str,
    reviews: &Reviews,
    survivors: &mut Vec<(String, String)>,
) -> Result<u32> {
    let out = copy.target_dir.join("survivors");
    fs::create_dir_all(&out)?;
    let (mut killed, mut missed) = (0, Vec::new());
    for (number, round) in ROUNDS.iter().enumerate() {
        let is_accepted = |what: &String| reviews.reason(file, what).is_some();
        if number > 0 && missed.iter().all(is_accepted) {
            break;
        }
        let mut mutants = Command::new("cargo-mutants");
        mutants.args(["mutants", "--in-place", "--all-features", "--package", package]);
        mutants.args(["--timeout", &round.limit.to_string(), "--no-shuffle", "--colors", "never"]);
        mutants.args(["--file", file]).arg("--output").arg(&out);
        let cfg = round.checker.map(|checker| format!("--cfg {checker} ")).unwrap_or_default();
        mutants.env("RUSTFLAGS", cfg + QUIET).env("CARGO_TARGET_DIR", &copy.target_dir);
        if round.checker.is_some() {
            // A mutant changes only one function, so incremental builds are fast.
            mutants.args(["--profile=release"]).env("CARGO_PROFILE_RELEASE_INCREMENTAL", "true");
        }
        if number > 0 {
            // Accepted mutants are known to survive, so only the first round tries them.
            let accepted =
                reviews.accepted_in(file).map(|what| format!("--exclude-re={}", escaped(what)));
            mutants.arg("--iterate").args(accepted);
        }
        mutants.args(round.build.iter().map(|target| format!("--cargo-arg={target}")));
        // One `--` ends cargo-mutants' arguments, and the next ends `cargo test`'s arguments.
        mutants.args(["--", "--"]).args(round.run);
        say(&mutants);
        let status = mutants.current_dir(&copy.tree).status()?;
        if !status.success() && !status.code().is_some_and(|code| FOUND_SOME.contains(&code)) {
            return Err(format!("cargo-mutants could not try {file}: {status}").into());
        }
        let read = |list: &str| fs::read_to_string(out.join("mutants.out").join(list));
        let mut caught = read("caught.txt")?;
        let mut unnoticed = read("missed.txt")?;
        // On real threads, a lost wake-up shows only as a hang. A checker reports it instead, so a
        // model that runs out of time has noticed nothing.
        match round.checker {
            None => caught += &read("timeout.txt")?,
            Some(_) => unnoticed += &read("timeout.txt")?,
        }
        killed += u32::try_from(caught.lines().count())?;
        // The next round skips the caught mutants.
        fs::write(out.join("mutants.out/caught.txt"), caught)?;
        let accepted = missed.into_iter().filter(is_accepted).collect::<Vec<_>>();
        missed = unnoticed.lines().map(without_place).chain(accepted).collect();
    }
    survivors.extend(missed.into_iter().map(|what| (file.to_owned(), what)));
    Ok(killed)
}

fn escaped(text: &str) -> String {
    let one = |c: char| if r"\.+*?()|[]{}^$".contains(c) { format!(r"\{c}") } else { c.into() };
    text.chars().map(one).collect()
}

/// Returns the part `what` of a line `file:line:column: what`. The position is left out because it
/// changes with every edit.
fn without_place(line: &str) -> String {
    line.splitn(4, ':').nth(3).unwrap_or(line).trim().to_owned()
}

/// The accepted changes to the selected files: no test notices them, but they count as harmless.
pub(crate) struct Reviews(Vec<Review>);

impl Reviews {
    /// Reads the list `accepted-TOOL.txt` of each package, if there is one. The tool is `orderings`
    /// or `survivors`.
    pub(crate) fn read(tool: &str, packages: &[&str], only: &str) -> Result<Self> {
        let mut reviews = Vec::new();
        for package in packages {
            let list = format!("crates/{package}/mutants/accepted-{tool}.txt");
            reviews.extend(parse(&fs::read_to_string(list).unwrap_or_default()));
        }
        reviews.retain(|review| review.file.contains(only));
        Ok(Self(reviews))
    }

    /// Returns why this change to the file is accepted.
    pub(crate) fn reason(&self, file: &str, what: &str) -> Option<&str> {
        let review = self.0.iter().find(|review| review.is_about(file, what));
        review.map(|review| review.why.as_str())
    }

    /// Returns the accepted changes to the file, in the words of cargo-mutants.
    pub(crate) fn accepted_in<'a>(&'a self, file: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |review| review.file == file).map(|review| review.what.as_str())
    }

    /// Prints why each survivor is accepted. A survivor without a review is a failure. A review
    /// also fails if its count differs from the number of survivors that it matches.
    pub(crate) fn judge(&self, survivors: &[(String, String)]) -> Tally {
        let mut tally = Tally::default();
        for (file, what) in survivors {
            let reason = self.reason(file, what);
            println!("{file}: {what} ... {}", reason.unwrap_or("SURVIVED without a review"));
            tally += if reason.is_some() { Tally::PASSED } else { Tally::FAILED };
        }
        for review in &self.0 {
            let is_about = |(file, what): &&(String, String)| review.is_about(file, what);
            let count = survivors.iter().filter(is_about).count();
            if count != review.count {
                let Review { file, count: listed, what, .. } = review;
                println!("{file}: {what} ... the list has {listed}, but {count} survive");
                tally += Tally::FAILED;
            }
        }
        tally
    }
}

/// One line of a list `crates/PACKAGE/mutants/accepted-*.txt`.
struct Review {
    file: String,
    count: usize,
    what: String,
    why: String,
}

impl Review {
    fn is_about(&self, file: &str, what: &str) -> bool {
        self.file == file && what.contains(&self.what)
    }
}

/// Reads a list of reviews. A line that is a path begins the reviews of that file. A review is a
/// line `COUNT WHAT -- WHY`. All other lines are prose.
fn parse(list: &str) -> Vec<Review> {
    let mut file = "";
    let mut reviews = Vec::new();
    for line in list.lines() {
        if line.starts_with("crates/") {
            file = line;
        }
        let parts = line.split_once(' ').and_then(|(count, rest)| {
            Some((count.parse::<usize>().ok()?, rest.split_once(" -- ")?))
        });
        if let Some((count, (what, why))) = parts {
            let (file, what, why) = (file.to_owned(), what.to_owned(), why.to_owned());
            reviews.push(Review { file, count, what, why });
        }
    }
    reviews
}

#[cfg(test)]
mod tests {
    use super::{Reviews, escaped, parse, without_place};

    #[test]
    fn a_mutant_is_named_without_its_position_and_matched_literally() {
        let line = "src/a.rs:66:9: replace <impl A for B>::c -> Option<D> with None";
        assert_eq!(without_place(line), "replace <impl A for B>::c -> Option<D> with None");
        assert_eq!(escaped("replace | with ^ in a"), r"replace \| with \^ in a");
    }

    #[test]
    fn an_unreviewed_survivor_and_a_wrong_count_fail() {
        let list = "Prose.\n\ncrates/a/src/x.rs\n2 replace | with ^ -- No bit in common.\n";
        let reviews = Reviews(parse(list));
        let survivor = |what: &str| ("crates/a/src/x.rs".to_owned(), what.to_owned());
        let known = [survivor("replace | with ^ in f"), survivor("replace | with ^ in g")];
        assert_eq!(reviews.judge(&known).failed, 0);
        assert_eq!(reviews.judge(&known[..1]).failed, 1);
        assert_eq!(reviews.judge(&[&known[..], &[survivor("delete !")]].concat()).failed, 1);
    }
}
