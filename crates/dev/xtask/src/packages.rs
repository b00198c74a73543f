//! Lists the Debian packages that tests and benchmarks need, and installs them if permitted.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;
use crate::process::{is_installed, run};

/// A Debian package, and the program, file or module that is needed from it.
#[derive(Clone, Copy)]
pub(crate) struct Requirement(&'static str, Needed);

/// What a build with all features needs, because the library's feature `etcd` builds etcd-client.
pub(crate) const FOR_BUILDS: &[Requirement] = &[
    Requirement("protobuf-compiler", Needed::Program("protoc")),
    Requirement("libprotobuf-dev", Needed::File("/usr/include/google/protobuf/descriptor.proto")),
];

/// The only server that `cargo xtask bench --quick` needs.
pub(crate) const REDIS: &[Requirement] =
    &[Requirement("redis-server", Needed::Program("redis-server"))];

/// The server of the book's transcripts.
pub(crate) const POSTGRES: &[Requirement] = &[Requirement("postgresql", Needed::Postgres)];

/// What the check of an installed command needs: etcd, and certificates for it.
pub(crate) const FOR_INSTALLS: &[Requirement] = &[
    Requirement("etcd-server", Needed::Program("etcd")),
    Requirement("openssl", Needed::Program("openssl")),
];

/// A server of each kind that can keep leases.
pub(crate) const SERVERS: &[Requirement] = &[
    Requirement("etcd-server", Needed::Program("etcd")),
    Requirement("redis-server", Needed::Program("redis-server")),
    Requirement("mariadb-server", Needed::Program("mariadbd")),
    Requirement("zookeeper", Needed::File("/usr/share/java/zookeeper.jar")),
    Requirement("postgresql", Needed::Postgres),
];

/// What the tests need besides [`SERVERS`].
pub(crate) const FOR_TESTS: &[Requirement] = &[
    Requirement("faketime", Needed::Program("faketime")),
    Requirement("openssl", Needed::Program("openssl")),
    Requirement("pgbouncer", Needed::Program("pgbouncer")),
    Requirement("python3-filelock", Needed::PythonModule("filelock")),
    Requirement("python3-redis", Needed::PythonModule("redis")),
    Requirement("strace", Needed::Program("strace")),
    Requirement("tzdata", Needed::File("/usr/share/zoneinfo/Europe/Berlin")),
];

/// The browser that shows the book and the pages of the tour and of the comparison.
pub(crate) const BROWSER: &[Requirement] =
    &[Requirement("chromium-headless-shell", Needed::Program("chromium-headless-shell"))];

/// What the compatibility checks need besides [`SERVERS`].
pub(crate) const FOR_PROMISES: &[Requirement] = &[
    Requirement("jq", Needed::Program("jq")),
    Requirement("tzdata", Needed::File("/usr/share/zoneinfo/Europe/Berlin")),
];

pub(crate) const FOR_INSTRUCTIONS: &[Requirement] =
    &[Requirement("valgrind", Needed::Program("valgrind"))];

/// What the benchmarks need to run other projects' locks in Python and JavaScript.
pub(crate) const FOR_LEASES: &[Requirement] = &[
    Requirement("python3-pip", Needed::PythonModule("pip")),
    Requirement("nodejs", Needed::Program("node")),
    Requirement("npm", Needed::Program("npm")),
];

/// The error of all that needs a Debian package, on other systems.
pub(crate) const NEEDS_LINUX: &str = "real servers and their tools need Linux; on this system, run \
    `cargo test`, `cargo xtask test --loom` or `cargo bench`";

/// Installs missing packages where permitted.
pub(crate) fn ensure(requirements: &[Requirement]) -> Result<()> {
    if !cfg!(target_os = "linux") && !requirements.is_empty() {
        return Err(NEEDS_LINUX.into());
    }
    let missing_now = || missing(requirements);
    let missing = missing_now();
    if missing.is_empty() {
        return Ok(());
    }
    let list = missing.join(" ");
    let install = format!("apt-get update && apt-get install -y --no-install-recommends {list}");
    println!("These packages are needed: {list}\nTo install them: {install}");

    let Some(prefix) = privilege().filter(|_| is_installed("apt-get")) else {
        return Err(format!("packages are missing; please run: sudo sh -c '{install}'").into());
    };
    let apt = |args: &[&str]| {
        let mut words = prefix.iter().chain(&["env", "DEBIAN_FRONTEND=noninteractive", "apt-get"]);
        let program = words.next().unwrap_or(&"env");
        run(Command::new(program).args(words).args(args))
    };
    apt(&["update"])?;
    apt(&[&["install", "-y", "--no-install-recommends"], missing.as_slice()].concat())?;

    let missing = missing_now();
    if !missing.is_empty() {
        return Err(format!("installed, but not found: {}", missing.join(" ")).into());
    }
    Ok(())
}

fn missing(requirements: &[Requirement]) -> Vec<&'static str> {
    let missing = requirements.iter().filter(|Requirement(_, needed)| !needed.is_there());
    missing.map(|Requirement(package, _)| *package).collect()
}

#[derive(Clone, Copy)]
enum Needed {
    /// A program in `PATH`.
    Program(&'static str),
    /// PostgreSQL, whose programs are in `PATH` or in a separate directory for each version.
    Postgres,
    /// A file at a fixed path.
    File(&'static str),
    /// A Python module. It may be installed for the `python3` in `PATH` or for Debian's `python3`,
    /// which can be two different installations.
    PythonModule(&'static str),
}

impl Needed {
    fn is_there(&self) -> bool {
        match self {
            Self::Program(program) => is_installed(program),
            Self::Postgres => {
                let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
                let mut programs = versions.map(|version| version.path().join("bin/postgres"));
                is_installed("postgres") || programs.any(|program| program.is_file())
            }
            Self::File(path) => Path::new(path).is_file(),
            Self::PythonModule(module) => {
                let import = format!("import {module}");
                let mut pythons = ["python3", "/usr/bin/python3"].into_iter();
                pythons.any(|python| succeeds(Command::new(python).args(["-c", &import])))
            }
        }
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|s| s.success())
}

/// Returns the prefix that runs a command as root without a password prompt, if one exists.
fn privilege() -> Option<&'static [&'static str]> {
    if succeeds(Command::new("sh").args(["-c", "test $(id -u) = 0"])) {
        Some(&[])
    } else if succeeds(Command::new("sudo").args(["-n", "true"])) {
        Some(&["sudo", "-n"])
    } else {
        None
    }
}
