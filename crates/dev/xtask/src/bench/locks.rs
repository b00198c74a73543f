//! Compares every lock with those of other libraries. The package [`PACKAGE`] measures them, and
//! this module installs the servers and the libraries that it needs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use clap::ValueEnum;

use super::{Bench, Part, out_dir, pages};
use crate::Result;
use crate::packages::{self, ensure};
use crate::process::{cargo, run as run_command, target_dir};

/// The package that measures the locks. Its manifest says why other builds exclude the package.
pub(crate) const PACKAGE: &str = "lockset-bench-leases";

/// Compares the locks of these kinds, or all locks if `only` is empty.
pub(super) fn compare(args: &Bench, only: &[Part]) -> Result<()> {
    let has_leases = args.agree.is_empty() && (only.is_empty() || only.contains(&Part::Lease));
    let is_full = has_leases && !args.quick;
    if is_full {
        ensure(packages::FOR_BUILDS)?;
        ensure(packages::SERVERS)?;
    } else if has_leases {
        ensure(&[packages::REDIS])?;
    }
    let package = [
        "--release",
        "--package",
        PACKAGE,
        "--features",
        if is_full { "servers" } else { "redis" },
    ];
    run_command(cargo(&["build"]).args(package))?;
    // While the build's output is being written to disk, a server may be silent for seconds.
    #[cfg(target_os = "linux")]
    rustix::fs::sync();
    let mut program = cargo(&["run"]);
    program.args(package).arg("--");
    if is_full {
        program.env("LOCKSET_RIVALS", rivals()?);
    }
    program.args((!args.quick).then_some("--full"));
    for part in only {
        program.args(part.to_possible_value().map(|part| format!("--only={}", part.get_name())));
    }
    let out = out_dir(args)?;
    let seed = args.seed.map(|seed| seed.to_string());
    for (flag, value) in
        [("--scenario", &args.scenario), ("--against", &args.against), ("--seed", &seed)]
    {
        program.args(value.as_ref().map(|value| format!("{flag}={value}")));
    }
    for (flag, paths) in [
        ("--baseline", args.baseline.as_slice()),
        ("--agree", &args.agree),
        ("--out", std::slice::from_ref(&out)),
    ] {
        program.args((!paths.is_empty()).then_some(flag)).args(paths);
    }
    run_command(&mut program)?;
    if args.write {
        pages::write_run(&out)?;
    }
    Ok(())
}

/// The rivals in languages other than Rust. Each entry has the directory for one language's
/// packages, the command that installs the packages, and the list of packages.
const RIVALS: &[(&str, &[&str], &[&str])] = &[
    (
        "python",
        &["python3", "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--target"],
        &["redis==8.1.0", "python-redis-lock==4.0.1", "pottery==3.0.1"],
    ),
    (
        "node",
        &["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"],
        &["redlock@5.0.0-beta.2", "ioredis@5.11.1"],
    ),
];

/// Installs the packages of [`RIVALS`], and returns the directory that has a subdirectory for each
/// language. A language whose packages cannot be installed is reported and left out.
fn rivals() -> Result<PathBuf> {
    ensure(packages::FOR_LEASES)?;
    let home = target_dir()?.join("rivals");
    for (language, install, packages) in RIVALS {
        let (dir, wanted) = (home.join(language), packages.join("\n"));
        let list = dir.join("installed");
        if fs::read_to_string(&list).is_ok_and(|installed| installed == wanted) {
            continue;
        }
        fs::create_dir_all(&dir)?;
        let mut command = Command::new(install[0]);
        match run_command(command.args(&install[1..]).arg(&dir).args(*packages)) {
            Ok(()) => fs::write(list, wanted)?,
            Err(error) => {
                eprintln!("xtask: the rivals for {language} are left out: {error}");
                fs::remove_dir_all(&dir)?;
            }
        }
    }
    Ok(home)
}
