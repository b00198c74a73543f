//! The guided tour, which `cargo run` starts at the root of the workspace.

fn main() -> std::process::ExitCode {
    lockset_cli::tour_main()
}
