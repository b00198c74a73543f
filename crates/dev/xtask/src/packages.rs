//! Lists the Debian packages that tests and benchmarks need, and installs them if permitted.

use std::fs;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;
use crate::process::{is_installed, run};

/// A Debian package, and the program, file or module that is needed from it.
#[derive(Clone, Copy)]
pub(crate) struct Requirement(&'static str, Needed);

/// What a build with all features needs, because of the crate etcd-client.
pub(crate) const FOR_BUILDS: &[Requirement] = &[
    Requirement("protobuf-compiler", Needed::Program("protoc")),
    Requirement("libprotobuf-dev", Needed::File("/usr/include/google/protobuf/descriptor.proto")),
];

pub(crate) const ETCD: Requirement = Requirement("etcd-server", Needed::Program("etcd"));
pub(crate) const MARIADB: Requirement = Requirement(
    "mariadb-server",
    Needed::All(&[Needed::Program("mariadbd"), Needed::Program("mariadb-install-db")]),
);
pub(crate) const POSTGRES: Requirement = Requirement("postgresql", Needed::Postgres);
pub(crate) const PGBOUNCER: Requirement = Requirement("pgbouncer", Needed::Program("pgbouncer"));
pub(crate) const REDIS: Requirement = Requirement("redis-server", Needed::Program("redis-server"));
pub(crate) const ZOOKEEPER: Requirement = Requirement(
    "zookeeper",
    Needed::All(&[Needed::Program("java"), Needed::File("/usr/share/java/zookeeper.jar")]),
);

/// What the check of an installed command needs: etcd, and certificates for it.
pub(crate) const FOR_INSTALLS: &[Requirement] =
    &[ETCD, Requirement("openssl", Needed::Program("openssl"))];

/// A server of each kind that can keep leases.
pub(crate) const SERVERS: &[Requirement] = &[ETCD, REDIS, MARIADB, ZOOKEEPER, POSTGRES];

/// What the tests need besides [`SERVERS`].
pub(crate) const FOR_TESTS: &[Requirement] = &[
    Requirement("faketime", Needed::Program("faketime")),
    Requirement("openssl", Needed::Program("openssl")),
    PGBOUNCER,
    Requirement("python3-filelock", Needed::PythonModule("filelock")),
    Requirement("python3-redis", Needed::PythonModule("redis")),
    Requirement("strace", Needed::Program("strace")),
    Requirement("tzdata", Needed::File("/usr/share/zoneinfo/Europe/Berlin")),
];

/// The browser that shows the book and the pages of the tour and of the comparison, and the
/// widest font with which the pictures have to fit.
pub(crate) const BROWSER: &[Requirement] = &[
    Requirement("chromium-headless-shell", Needed::Program("chromium-headless-shell")),
    Requirement(
        "fonts-dejavu-core",
        Needed::File("/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf"),
    ),
];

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
    `cargo xtask test` or `cargo bench`";

/// The script that installs packages, and keeps their services from starting.
pub(crate) const APT: &str = "crates/dev/xtask/apt.sh";

/// Installs missing packages where permitted. Leaves none of their services started or enabled.
pub(crate) fn ensure(requirements: &[Requirement]) -> Result<()> {
    let packages = missing(requirements)?;
    if packages.is_empty() {
        return Ok(());
    }
    let list = packages.join(" ");
    let Some(mut shell) = is_installed("apt-get").then(shell_of_root).flatten() else {
        return Err(complaint(&packages, &format!("run as root: sh {APT} {list}")).into());
    };
    println!("These Debian packages are missing: {list}");
    run(shell.arg(APT).args(packages))?;

    let packages = missing(requirements)?;
    if !packages.is_empty() {
        return Err(format!("installed, but not found: {}", packages.join(" ")).into());
    }
    Ok(())
}

/// Says which packages are missing. `advice` is the way to install them with apt-get.
pub(crate) fn complaint(packages: &[&str], advice: &str) -> String {
    let without_apt = "this system has no apt-get, so install its own packages of these programs";
    let advice = if is_installed("apt-get") { advice } else { without_apt };
    format!("these Debian packages are missing: {}; {advice}", packages.join(" "))
}

/// Returns the packages that are missing.
pub(crate) fn missing(requirements: &[Requirement]) -> Result<Vec<&'static str>> {
    if !cfg!(target_os = "linux") && !requirements.is_empty() {
        return Err(NEEDS_LINUX.into());
    }
    let missing = requirements.iter().filter(|Requirement(_, needed)| !needed.is_there());
    Ok(missing.map(|Requirement(package, _)| *package).collect())
}

/// Debian installs some servers in these directories, which only root has in `PATH`. The testbed
/// searches them, too.
const SYSTEM_DIRECTORIES: [&str; 2] = ["/usr/local/sbin", "/usr/sbin"];

#[derive(Clone, Copy)]
enum Needed {
    /// A program in `PATH` or in [`SYSTEM_DIRECTORIES`].
    Program(&'static str),
    /// PostgreSQL, whose programs are in `PATH` or in a separate directory for each version.
    Postgres,
    /// A file at a fixed path.
    File(&'static str),
    /// A Python module. It may be installed for the `python3` in `PATH` or for Debian's `python3`,
    /// which can be two different installations.
    PythonModule(&'static str),
    All(&'static [Self]),
}

impl Needed {
    fn is_there(&self) -> bool {
        match self {
            Self::Program(program) => {
                let has_it = |directory| Path::new(directory).join(program).is_file();
                is_installed(program) || SYSTEM_DIRECTORIES.into_iter().any(has_it)
            }
            Self::Postgres => {
                let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
                let mut programs = versions.map(|version| version.path().join("bin/postgres"));
                is_installed("postgres") || programs.any(|program| program.is_file())
            }
            Self::All(parts) => parts.iter().all(Self::is_there),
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

/// Returns a shell that runs as root, if this user can have one. Only on a terminal does sudo ask
/// for a password.
fn shell_of_root() -> Option<Command> {
    if succeeds(Command::new("sh").args(["-c", "test $(id -u) = 0"])) {
        return Some(Command::new("sh"));
    }
    let may_ask = io::stdin().is_terminal() && is_installed("sudo");
    (may_ask || succeeds(Command::new("sudo").args(["-n", "true"]))).then(|| {
        let mut sudo = Command::new("sudo");
        sudo.arg("sh");
        sudo
    })
}
