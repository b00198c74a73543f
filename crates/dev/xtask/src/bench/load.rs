//! Runs the two programs of `benches/load`: locks under load, and the cost of `diagnostics`.

use std::{env, fs};

use super::{Bench, out_dir, pages};
use crate::Result;
use crate::packages::{self, ensure};
use crate::process::{cargo, run as run_command, target_dir};

/// Runs the scenarios of `benches/load`.
pub(super) fn run(args: &Bench) -> Result<()> {
    ensure(packages::SERVERS)?;
    let mut program =
        cargo(&["run", "--release", "--package=lockset-bench-load", "--features=all"]);
    let out = out_dir(args)?;
    run_command(program.arg("--").arg(&out).args(&args.scenario))?;
    if args.write {
        pages::write(&fs::read_to_string(out.join("load.md"))?)?;
    }
    Ok(())
}

/// Builds one program without the feature `diagnostics` and with it, and lets it compare the two.
pub(super) fn diagnostics(args: &Bench) -> Result<()> {
    let program = ["--release", "--package=lockset-bench-load", "--bin=diagnostics"];
    run_command(cargo(&["build", "--features=local"]).args(program))?;
    let release = target_dir()?.join("release");
    let [built, plain] = ["diagnostics", "no-diagnostics"]
        .map(|name| release.join(name).with_extension(env::consts::EXE_EXTENSION));
    fs::copy(built, &plain)?;
    let out = out_dir(args)?;
    run_command(cargo(&["run", "--features=diagnostics"]).args(program).args([&plain, &out]))?;
    if args.write {
        pages::write(&fs::read_to_string(out.join("diagnostics.md"))?)?;
    }
    Ok(())
}
