//! Tells criterion where Cargo's target directory is. Otherwise criterion asks `cargo metadata`,
//! which downloads the dependencies of the whole workspace for all systems.

use std::env;
use std::path::{Path, PathBuf};

fn main() {
    println!("cargo::rerun-if-changed=harness/build.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let profile = env::var_os("PROFILE").unwrap_or_default();
    if let Some(target) = out.ancestors().find(|dir| dir.ends_with(&profile)).and_then(Path::parent)
    {
        // Cargo also sets this variable when it runs a benchmark.
        println!("cargo::rustc-env=CARGO_TARGET_DIR={}", target.display());
    }
}
