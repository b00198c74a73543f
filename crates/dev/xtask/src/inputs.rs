//! Decides whether a change can affect a proof, for `cargo xtask prove --since`.
//!
//! A proof names the packages that it builds, and Cargo says on which others those depend. So a new
//! dependency needs no entry here. A proof also names the files outside of packages that it reads,
//! the test programs that it runs, and its modules in xtask.

mod modules;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::process::{cargo, output_of};
use crate::{Result, root};

/// These files decide how every proof is built or run.
const OF_ALL: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    ".cargo",
    "rust-toolchain.toml",
    "rust-toolchain",
    "crates/dev/xtask/Cargo.toml",
    "crates/dev/xtask/src/main.rs",
    "crates/dev/xtask/src/prove.rs",
];

/// The files of a package that only some of its proofs use: see [`Inputs::using`].
const OPTIONAL: &[&str] = &[
    "README.md",
    "examples",
    "tests/all",
    "tests/common",
    "tests/loom",
    "tests/servers",
    "tests/shuttle",
    "tests/tsan.rs",
];

/// The files of a package that the packages depending on it do not use.
const NOT_OF_DEPENDENTS: &[&str] = &["tests", "examples", "README.md"];

/// The crates that `lockset` re-exports. Only the examples in their docs depend on `lockset`.
pub(crate) const RE_EXPORTED: &[&str] = &[
    "lockset-api",
    "lockset-checked",
    "lockset-diagnostics",
    "lockset-file",
    "lockset-mutex",
    "lockset-remote",
    "lockset-semaphore",
];

/// The folder of a package that only the proofs which plant bugs read.
const MUTANTS: &str = "mutants";

/// The folder of the backends, and those backends that need a feature. Its name begins with theirs.
pub(crate) const SERVERS: &str = "crates/lockset-remote/src/servers";
const BACKENDS: &[&str] = &["etcd", "mysql", "postgres", "redis", "redlock", "sqlite", "zookeeper"];

/// The files that differ from a commit, including new files and changes that are not committed.
pub(crate) struct Changes(Vec<PathBuf>);

impl Changes {
    pub(crate) fn since(revision: &str) -> Result<Self> {
        let mut parse = Command::new("git");
        parse.args(["rev-parse", "--verify", "--quiet", "--end-of-options"]);
        let commit = parse.arg(format!("{revision}^{{commit}}")).stderr(Stdio::null()).output()?;
        if !commit.status.success() {
            return Err(format!(
                "--since: {revision:?} is not a commit of this clone; name one that `git log` \
                 shows, or fetch it first"
            )
            .into());
        }
        let commit = String::from_utf8(commit.stdout)?;
        let git = |args: &[&str]| output_of(Command::new("git").args(args));
        // A renamed file counts at its old and at its new path.
        let changed = git(&["diff", "--name-only", "--no-renames", "-z", commit.trim(), "--"])?;
        let new = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
        Ok(Self((changed + &new).split_terminator('\0').map(PathBuf::from).collect()))
    }

    #[cfg(test)]
    pub(crate) fn of(file: &str) -> Self {
        Self(vec![file.into()])
    }

    /// Returns a changed file that is one of these inputs.
    pub(crate) fn first_in(&self, inputs: &Inputs) -> Option<&Path> {
        self.0.iter().map(PathBuf::as_path).find(|file| inputs.contain(file))
    }
}

/// The files that a proof depends on.
pub(crate) struct Inputs {
    /// Files and folders, relative to the workspace's root.
    paths: Vec<PathBuf>,
    /// The files and folders within `paths` that the proof does not use. If both lists cover a
    /// file, the longer path decides, and `paths` wins a tie.
    except: Vec<PathBuf>,
    /// The folders of the packages that the proof names.
    named: Vec<PathBuf>,
}

impl Inputs {
    /// Returns the inputs of a proof that builds and tests `packages`, and reads `paths`. A path
    /// that begins with `*` stands for all files with that ending.
    pub(crate) fn new(packages: &[&str], paths: &[&str]) -> Result<Self> {
        let paths = OF_ALL.iter().chain(paths).map(PathBuf::from).collect();
        let mut inputs = Self { paths, except: Vec::new(), named: Vec::new() };
        let (re_exported, others): (Vec<&str>, Vec<&str>) =
            packages.iter().partition(|package| RE_EXPORTED.contains(package));
        let tree = tree_of(&re_exported, &["--prune", "lockset"])? + &tree_of(&others, &[])?;
        let members: Vec<_> = tree.lines().filter_map(Member::from_line).collect();
        for Member { name, folder, .. } in &members {
            inputs.paths.push(folder.to_path_buf());
            inputs.except.push(folder.join(MUTANTS));
            if packages.contains(name) {
                inputs.named.push(folder.to_path_buf());
            } else {
                inputs.except.extend(NOT_OF_DEPENDENTS.iter().map(|part| folder.join(part)));
            }
        }
        let remote = members.iter().filter(|member| member.name == "lockset-remote");
        let features: Vec<_> = remote.flat_map(|member| member.features.split(',')).collect();
        let is_built = |backend: &str| features.iter().any(|feature| feature.starts_with(backend));
        for backend in BACKENDS.iter().filter(|backend| !is_built(backend)) {
            let module = Path::new(SERVERS).join(backend);
            inputs.except.extend([module.with_extension("rs"), module]);
        }
        Ok(inputs)
    }

    /// Adds the patches and reviews of the packages.
    pub(crate) fn with_mutants(mut self) -> Self {
        self.except.retain(|path| !path.ends_with(MUTANTS));
        self
    }

    /// Removes the [`OPTIONAL`] files of the named packages, except for `used`.
    pub(crate) fn using(mut self, used: &[&str]) -> Self {
        for unused in OPTIONAL.iter().filter(|part| !used.contains(part)) {
            self.except.extend(self.named.iter().map(|folder| folder.join(unused)));
        }
        self
    }

    /// Removes these files and folders.
    pub(crate) fn without(mut self, paths: &[impl AsRef<Path>]) -> Self {
        self.except.extend(paths.iter().map(|path| path.as_ref().to_owned()));
        self
    }

    /// Adds these modules of xtask, and all that they use.
    pub(crate) fn run_by(mut self, modules: &[&str]) -> Result<Self> {
        self.paths.extend(modules::files_of(modules)?);
        Ok(self)
    }

    /// Adds a file.
    pub(crate) fn reading(mut self, file: impl Into<PathBuf>) -> Self {
        self.paths.push(file.into());
        self
    }

    fn contain(&self, file: &Path) -> bool {
        let mut endings = self.paths.iter().filter_map(|path| path.to_str()?.strip_prefix('*'));
        let longest = |paths: &[PathBuf]| {
            paths.iter().filter(|path| file.starts_with(path)).map(|path| path.iter().count()).max()
        };
        endings.any(|ending| file.to_string_lossy().ends_with(ending))
            || longest(&self.paths).is_some_and(|depth| Some(depth) >= longest(&self.except))
    }
}

/// Returns the packages and their dependencies, in lines that [`Member::from_line`] reads.
fn tree_of(packages: &[&str], options: &[&str]) -> Result<String> {
    if packages.is_empty() {
        return Ok(String::new());
    }
    let mut tree = cargo(&["tree", "--all-features", "--target", "all", "--prefix", "none"]);
    tree.args(["--format", "{p}|{f}|"]).args(options);
    output_of(tree.args(packages.iter().flat_map(|package| ["--package", package])))
}

/// A member of the workspace, as `cargo tree` prints it.
struct Member<'a> {
    name: &'a str,
    /// Relative to the workspace's root.
    folder: &'a Path,
    /// The enabled features, separated by commas.
    features: &'a str,
}

impl<'a> Member<'a> {
    /// Reads `NAME VERSION (FOLDER)|FEATURES|`. Returns `None` for a crate of other authors.
    fn from_line(line: &'a str) -> Option<Self> {
        let (line, _) = line.rsplit_once('|')?;
        let (package, features) = line.rsplit_once(")|")?;
        let (name, _) = package.split_once(' ')?;
        let (_, folder) = package.split_once(" (")?;
        Some(Self { name, folder: Path::new(folder).strip_prefix(root()).ok()?, features })
    }
}
