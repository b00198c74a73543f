//! The program `lockset`. Its code is in the library, which `cargo run` shares for the tour.

fn main() -> std::process::ExitCode {
    lockset_cli::main()
}
