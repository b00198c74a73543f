//! The target `plain`. It runs `../plain.rs`, and adds the table with which every target ends. So
//! that file needs nothing but criterion, and a user can copy it.

#[path = "../plain.rs"]
mod plain;

fn main() -> std::process::ExitCode {
    lockset_compare::internal::with_summary(plain::main, "plain", &["Lockset", "std"])
}
