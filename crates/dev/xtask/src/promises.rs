//! Checks what users rely on: programs, scripts and data of earlier releases still work, every
//! public item is kept, and a program can be built with the packages.
//!
//! `compat/README.md` says what is checked, and what to do at a release.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::Result;
use crate::packages::{FOR_PROMISES, ensure};
use crate::process::{cargo, ensure_tool, output_of, run as run_command, target_dir};
use crate::programs::{Tally, processors, side_by_side};

/// Every later revision must keep the public API of this commit.
const BASELINE: &str = "627fd0293fd6ef30c67ee3822503faf7ddcf79c2";

const LIBRARIES: &[&str] = &[
    "lockset",
    "lockset-api",
    "lockset-checked",
    "lockset-compare",
    "lockset-conformance",
    "lockset-file",
    "lockset-mutex",
    "lockset-remote",
    "lockset-semaphore",
    "lockset-sync",
    "lockset-trace",
];

/// The features of [`BASELINE`] whose public items are compared. `zookeeper-tls` is left out,
/// because it would build another cryptography library. It adds only one public method, which
/// `compat/api` calls.
const FEATURES: &str =
    "asymmetric,etcd-tls,metrics,mysql-tls,postgres-tls,redis-tls,redlock,tracing,zookeeper";

/// A program that depends on Lockset's packages, as a user's program does. Its manifest expects the
/// packages' directories next to the program's directory.
const USER: &str = "compat/user";

/// Crates that only Lockset's own tests need. Users must not have to build them.
const CHECKERS: &[&str] = &["loom", "shuttle"];

/// Runs the programs and scripts of earlier releases, and checks that this version can use the data
/// that those releases stored.
pub(crate) fn run() -> Result<Tally> {
    ensure(FOR_PROMISES)?;
    // Share the workspace's target directory and `Cargo.lock` to build most dependencies once.
    let target = target_dir()?;
    fs::copy("Cargo.lock", "compat/Cargo.lock")?;
    let mut build = cargo(&["build", "--manifest-path", "compat/Cargo.toml"]);
    run_command(build.env("CARGO_TARGET_DIR", &target))?;
    // The build of the tests includes the command, and is usually there already.
    crate::test::build(crate::test::FEATURES)?;

    let built = |name| target.join("debug").join(name);
    let mut checks: Vec<(PathBuf, Vec<OsString>)> =
        vec![(built("api"), Vec::new()), ("compat/cli.sh".into(), vec![built("lockset").into()])];
    for release in fs::read_dir("compat/data")? {
        checks.push((built("stored"), vec!["check".into(), release?.path().into()]));
    }
    let tallies = side_by_side(vec![(); processors()], &checks, |(), (program, args)| {
        let output = Command::new(program).args(args).env("RUST_BACKTRACE", "0").output();
        let (is_kept, text) = output.map_or_else(
            |error| (false, format!("{}: {error}\n", program.display())),
            |output| (output.status.success(), text(&output.stdout) + &text(&output.stderr)),
        );
        // Printed in one piece, since other checks print at the same time.
        print!("{text}");
        let count = |word| text.lines().filter(|line| line.starts_with(word)).count() as u32;
        let tally = Tally { passed: count("ok "), failed: count("FAILED ") };
        if is_kept || tally.failed > 0 { tally } else { Tally::FAILED }
    });
    Ok(tallies.into_iter().sum())
}

/// Compares the public API of the libraries with their API at [`BASELINE`].
pub(crate) fn semver() -> Result<Tally> {
    let home = target_dir()?.join("semver");
    let source = home.join("source");
    if source.exists() {
        fs::remove_dir_all(&source)?;
    }
    fs::create_dir_all(&source)?;
    let archive = home.join("source.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(&archive).arg(BASELINE).stderr(Stdio::null());
    if !git.status()?.success() {
        // A shallow clone has no history to compare with, which is neither a pass nor a failure.
        println!(
            "NOT COMPARED: {BASELINE} is not in this clone; `git fetch --unshallow` brings it"
        );
        return Ok(Tally::default());
    }
    run_command(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;
    ensure_tool("cargo-semver-checks")?;
    // With the same `Cargo.lock`, the baseline and this tree share their compiled dependencies.
    fs::copy("Cargo.lock", source.join("Cargo.lock"))?;
    let (earlier, current) = (describe(&source, &home)?, describe(Path::new("."), &home)?);

    let mut tally = Tally::default();
    for library in LIBRARIES {
        let file = format!("{}.json", library.replace('-', "_"));
        let mut check = cargo(&["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(earlier.join(&file));
        check.arg("--current-rustdoc").arg(current.join(&file));
        tally += run_command(&mut check).map_or(Tally::FAILED, |()| Tally::PASSED);
    }
    Ok(tally)
}

/// Packages the workspace, and builds and runs a program that depends on the packages as users get
/// them: unpacked, and outside the workspace.
pub(crate) fn packages() -> Result<Tally> {
    let target = target_dir()?;
    let packages = target.join("package");
    if packages.exists() {
        fs::remove_dir_all(&packages)?;
    }
    // Cargo would verify each package by building it, which takes many minutes. The program below
    // builds only the packages that it needs, and each of them once.
    run_command(&mut cargo(&[
        "package",
        "--workspace",
        "--allow-dirty",
        "--no-verify",
        "--quiet",
    ]))?;

    let home = target.join("user");
    if home.exists() {
        fs::remove_dir_all(&home)?;
    }
    fs::create_dir_all(&home)?;
    for file in fs::read_dir(packages)? {
        unpack(&file?.path(), &home)?;
    }
    run_command(Command::new("cp").args(["-R", USER]).arg(&home))?;
    let user = home.join("user");
    // The program uses the versions that the workspace is tested with. Cargo removes unneeded
    // packages from this copy of `Cargo.lock`.
    fs::copy("Cargo.lock", user.join("Cargo.lock"))?;
    run_command(cargo(&["run"]).current_dir(&user).env("CARGO_TARGET_DIR", &target))?;

    let lock = fs::read_to_string(user.join("Cargo.lock"))?;
    for name in CHECKERS {
        if lock.contains(&format!("name = \"{name}\"\n")) {
            return Err(format!("users have to build `{name}`: see {}", user.display()).into());
        }
    }
    Ok(Tally::PASSED)
}

/// Makes rustdoc describe the libraries of the workspace at `tree` as JSON, and returns the
/// directory with these files. cargo-semver-checks can also do this, but would build all
/// dependencies again for each library.
fn describe(tree: &Path, home: &Path) -> Result<PathBuf> {
    let mut doc = cargo(&["doc", "--quiet", "--no-deps", "--lib", "--features", FEATURES]);
    doc.args(LIBRARIES.iter().flat_map(|library| ["--package", library]));
    doc.current_dir(tree).env("CARGO_TARGET_DIR", home);
    // The JSON format is unstable. With `RUSTC_BOOTSTRAP`, the stable compiler writes it, too.
    doc.env("RUSTC_BOOTSTRAP", "1").env(
        "RUSTDOCFLAGS",
        "-Z unstable-options --output-format=json --document-private-items \
         --document-hidden-items --cap-lints=allow",
    );
    run_command(&mut doc)?;
    let described = home.join(if tree == Path::new(".") { "current" } else { "earlier" });
    if described.exists() {
        fs::remove_dir_all(&described)?;
    }
    fs::rename(home.join("doc"), &described)?;
    Ok(described)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Unpacks `NAME-VERSION.crate` into the directory `NAME`, and ignores other files.
fn unpack(file: &Path, home: &Path) -> Result<()> {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let (Some("crate"), Some((name, _))) =
        (file.extension().and_then(|extension| extension.to_str()), stem.rsplit_once('-'))
    else {
        return Ok(());
    };
    let folder = home.join(name);
    fs::create_dir_all(&folder)?;
    let mut tar = Command::new("tar");
    tar.arg("-xf").arg(file).arg("-C").arg(folder).arg("--strip-components=1");
    output_of(&mut tar).map(drop)
}
