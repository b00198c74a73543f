//! The comparison as a program of its own. In a clone, `cargo compare` runs it.

use std::process::ExitCode;

fn main() -> ExitCode {
    lockset_compare::main(lockset_compare::everything)
}
