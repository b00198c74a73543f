//! The lists `crates/*/mutants/accepted-*.txt`: what no test checks, and why that does no harm.

use std::fs;

use crate::Result;
use crate::report::Tally;

/// The accepted changes to the selected files: no test notices them, but they count as harmless.
pub(crate) struct Reviews(Vec<Review>);

impl Reviews {
    /// Reads the list `accepted-TOOL.txt` of each package, if there is one. The tool is
    /// `orderings`, `survivors` or `unreached`.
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

    /// Prints why each survivor is accepted. A survivor without a review is a failure. A review
    /// also fails if its count differs from the number of survivors that it matches.
    pub(crate) fn judge(&self, survivors: &[(String, String)]) -> Tally {
        let mut tally = Tally::default();
        for (file, what) in survivors {
            let reason = self.reason(file, what);
            println!("{file}: {what} ... {}", reason.unwrap_or("NOT REVIEWED"));
            tally += if reason.is_some() { Tally::PASSED } else { Tally::FAILED };
        }
        for review in &self.0 {
            let is_about = |(file, what): &&(String, String)| review.is_about(file, what);
            let count = survivors.iter().filter(is_about).count();
            if count != review.count {
                let Review { file, count: listed, what, .. } = review;
                println!("{file}: {what} ... the list has {listed}, but there are {count}");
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
            reviews.push(Review { file: file.into(), count, what: what.into(), why: why.into() });
        }
    }
    reviews
}

#[cfg(test)]
mod tests {
    use super::{Reviews, parse};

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
