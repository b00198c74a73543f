//! Checks that each feature of a package builds alone, without warnings.
//!
//! The tests enable nearly all features at once. So they do not notice if one feature needs code
//! that only another feature enables.

use crate::Result;
use crate::process::{cargo, members, run as run_command};
use crate::report::Tally;

/// Checks the packages in `selected`, first without any feature, and then with each one.
pub(crate) fn each_alone(selected: &[&str]) -> Result<Tally> {
    let mut tally = Tally::default();
    for member in members()? {
        let package = member["name"].as_str().unwrap_or_default();
        if !selected.contains(&package) {
            continue;
        }
        let features = member["features"].as_object().into_iter().flatten();
        for feature in [""].into_iter().chain(features.map(|(name, _)| name.as_str())) {
            let mut clippy = cargo(&["clippy", "--quiet", "--package", package]);
            clippy.args(["--no-default-features", "--features", feature, "--", "-D", "warnings"]);
            tally += run_command(&mut clippy).map_or(Tally::FAILED, |()| Tally::PASSED);
        }
    }
    Ok(tally)
}
