//! Checks that Rust and a C compiler are enough to install the command: from the checkout, from a
//! git URL, and as the archive of [`dist`].

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::{env, fs, iter};

use crate::process::{cargo, empty_dir, output_of, run, target_dir};
use crate::report::Tally;
use crate::{Result, dist};

/// The folder of the command's package.
pub(crate) const PACKAGE: &str = "crates/lockset-cli";

/// The crates that run a tool which a user may lack, and that tool.
const TOOLS: &[(&str, &str)] = &[
    ("prost-build", "protoc"),
    ("protobuf-codegen", "protoc"),
    ("bindgen", "libclang"),
    ("cmake", "cmake"),
];

/// Checks, without a build, that the CLI needs none of [`TOOLS`] on any system.
pub(crate) fn needs_no_tool() -> Result<Tally> {
    let mut tree = cargo(&["tree", "--package", "lockset-cli"]);
    let tree = output_of(tree.args(["--target", "all", "--edges", "no-dev", "--prefix", "none"]))?;
    let is_built = |name: &str| tree.lines().any(|line| line.split(' ').next() == Some(name));
    match TOOLS.iter().find(|(name, _)| is_built(name)) {
        Some((name, tool)) => Err(format!(
            "the CLI needs {tool} to build; `cargo tree --package lockset-cli --invert {name}` \
             shows why"
        )
        .into()),
        None => Ok(Tally::PASSED),
    }
}

/// Returns the command that installs into `root`, without a source.
pub(crate) fn cargo_install(root: &Path) -> Command {
    let mut install = cargo(&["install", "--locked", "--no-track", "--root"]);
    // Cargo has set this from `.cargo/config.toml`, which it does not read for a git URL.
    install.arg(root).env_remove("LIBSQLITE3_FLAGS");
    install
}

/// Installs the command in each way, with this profile of Cargo, and lets it lock in etcd.
pub(crate) fn prove(profile: &str) -> Result<Tally> {
    let home = empty_dir(target_dir()?.join("install"))?;
    // No other build uses this folder, so it has nothing that `protoc` has made.
    let builds = target_dir()?.join("without-protoc");
    let path = path_without_protoc(&home)?;
    let install = |name: &str, source: &[&str]| {
        let root = home.join(name);
        let mut install = cargo_install(&root);
        install.args(source).args(["--profile", profile]).arg("--target-dir").arg(&builds);
        run(install.env("PATH", &path).env_remove("PROTOC")).map(|()| root.join(dist::PROGRAM))
    };

    let from_checkout = install("checkout", &["--path", PACKAGE])?;
    let mut tally = locks_in_etcd(&from_checkout)?;
    let from_git = install("git", &["--git", &snapshot(&home)?, "lockset-cli"])?;
    tally += locks_in_etcd(&from_git)?;

    let unpacked = empty_dir(home.join("unpacked"))?;
    unpack(&dist::pack(&from_checkout, &home)?, &unpacked)?;
    tally += is_complete(&unpacked)?;
    tally += locks_in_etcd(&unpacked.join(dist::PROGRAM))?;
    Ok(tally)
}

/// Returns a `PATH` whose `protoc` always fails.
fn path_without_protoc(home: &Path) -> Result<OsString> {
    let first = empty_dir(home.join("path"))?;
    fs::copy("/usr/bin/false", first.join("protoc"))?;
    let rest = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(iter::once(first).chain(env::split_paths(&rest)))?)
}

/// Commits the working tree to a new repository in `home`, and returns that repository's URL. So the
/// check includes changes that are not committed yet.
fn snapshot(home: &Path) -> Result<String> {
    let repository = home.join("lockset.git");
    output_of(Command::new("git").args(["init", "--quiet", "--bare"]).arg(&repository))?;
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=xtask", "-c", "user.email=xtask@example.invalid"]);
        output_of(git.arg("--git-dir").arg(&repository).arg("--work-tree=.").args(words))
    };
    git(&["add", "--all"])?;
    git(&["commit", "--quiet", "--no-gpg-sign", "--no-verify", "--message", "The working tree"])?;
    Ok(format!("file://{}", repository.display()))
}

/// Takes a lock twice in a real etcd, without and with TLS. The fence has to rise.
#[cfg(target_os = "linux")]
fn locks_in_etcd(program: &Path) -> Result<Tally> {
    let plain = testbed::Etcd::start()?;
    let secure = testbed::EtcdTls::start()?;
    for server in [plain.url(), format!("{}?cacert={}", secure.url(), secure.authority().display())]
    {
        let fence = || -> Result<u64> {
            let mut run = Command::new(program);
            run.args(["run", &format!("{server}#job"), "--", "printenv", "LOCKSET_FENCE"]);
            Ok(output_of(&mut run)?.trim().parse()?)
        };
        let first = fence()?;
        if fence()? <= first {
            return Err(
                format!("{}: the fence of {server} has not risen", program.display()).into()
            );
        }
    }
    Ok(Tally::PASSED)
}

#[cfg(not(target_os = "linux"))]
fn locks_in_etcd(_: &Path) -> Result<Tally> {
    Err(crate::packages::NEEDS_LINUX.into())
}

/// Verifies the checksum of an archive, and unpacks the archive into `prefix` as the book says.
fn unpack(archive: &Path, prefix: &Path) -> Result<()> {
    let home = archive.parent().ok_or("the archive is in no folder")?;
    run(dist::sha256sum().arg("-c").arg(dist::checksum_of(archive)).current_dir(home))?;
    run(Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(prefix)
        .arg("--strip-components=1"))
}

/// Checks that an unpacked archive has all its texts, and completions for every shell.
fn is_complete(prefix: &Path) -> Result<Tally> {
    let mut help = Command::new(prefix.join(dist::PROGRAM));
    let help = output_of(help.args(["completions", "--help"]))?;
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let shells: Vec<_> = dist::COMPLETIONS.iter().map(|(shell, _)| *shell).collect();
    if !help.contains(&format!("[possible values: {}]", shells.join(", "))) {
        return Err(format!("the archive has completions for {shells:?}, but: {help}").into());
    }
    let completions = dist::COMPLETIONS.iter().map(|(_, file)| prefix.join(file));
    let texts = dist::TEXTS.iter().map(|text| prefix.join(dist::DOCS).join(text));
    for file in completions.chain(texts).chain([prefix.join(dist::MANUAL)]) {
        if !fs::read(&file).is_ok_and(|content| !content.is_empty()) {
            return Err(format!("{} is missing or empty", file.display()).into());
        }
    }
    Ok(Tally::PASSED)
}
