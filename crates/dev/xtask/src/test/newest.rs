//! Runs the quick tests of leases on the newest servers that conda-forge or Debian's unstable release
//! has. All other tests use the servers of Debian's stable release, which are years older, and which
//! include neither Valkey nor MySQL.

use std::env;
use std::iter::once;
use std::process::Command;

use super::schedule::run_in_real_time;
use super::servers::{Server, build_one};
use super::sid;
use crate::Result;
use crate::process::{is_installed, output_of, target_dir};
use crate::programs::Selection;
use crate::report::Tally;
use crate::tools::install_from_conda_forge;

/// A server. The testbed finds it through `PATH`, or through `variable`.
struct Newest {
    package: &'static str,
    source: Source,
    /// The program that tells the version. ZooKeeper has none.
    program: Option<&'static str>,
    tests: Server,
    /// A variable that tells the testbed to start this server instead of a similar one. Its value
    /// is the folder of the server's programs.
    variable: Option<&'static str>,
    left_out: &'static [&'static str],
}

enum Source {
    CondaForge,
    /// Debian's unstable release. The field is the package's folder of programs.
    Sid(&'static str),
}

const REDIS: Newest = Newest {
    package: "redis-server",
    source: Source::CondaForge,
    program: Some("redis-server"),
    tests: Server::Redis,
    variable: None,
    left_out: &[],
};

const SERVERS: [Newest; 6] = [
    REDIS,
    // Valkey's package also installs its server under the name of Redis's.
    Newest { package: "valkey-server", ..REDIS },
    Newest { package: "postgresql", program: Some("postgres"), tests: Server::Postgres, ..REDIS },
    Newest {
        package: "mysql-server",
        source: Source::CondaForge,
        program: Some("mysqld"),
        tests: Server::Mysql,
        variable: Some("LOCKSET_MYSQL"),
        left_out: ONLY_FOR_MARIADB,
    },
    Newest {
        package: "etcd-server",
        source: Source::Sid("usr/bin"),
        program: Some("etcd"),
        tests: Server::Etcd,
        // It renews with the permission to read, which newer servers refuse.
        left_out: &["etcd::access::refused_removal_is_repeated"],
        ..REDIS
    },
    // It runs with the installed Java and libraries.
    Newest {
        package: "libzookeeper-java",
        source: Source::Sid("usr/share/java"),
        program: None,
        tests: Server::Zookeeper,
        variable: Some("LOCKSET_ZOOKEEPER"),
        left_out: &[],
    },
];

const ONLY_FOR_MARIADB: &[&str] = &[
    // These test MariaDB's login methods.
    "mysql::logins::nonce_that_ends_with_a_zero_denies_no_login",
    "mysql::logins::other_methods_are_refused_by_name",
    "mysql::logins::supported_methods_log_in",
    "rotation::mysql::password_rotates",
    // MySQL ends a wait only after whole seconds. The tests in `whole_seconds` cover that.
    "mysql::queue::timed_out_waits_need_no_connection",
    // These use MariaDB's own tables or settings to prepare the server, or to watch it.
    "mysql::access::late_denial_is_not_repeated",
    "mysql::growth::names_are_forgotten",
    "mysql::list::many_locks_are_listed",
    "mysql::queue::next_waiter_does_not_block_renewals",
    "mysql::queue::waiter_outlasts_read_only_time",
    "mysql::server_settings_do_not_break_locks",
];

pub(crate) fn run() -> Result<Tally> {
    if !is_installed("micromamba") {
        return Err("micromamba is missing; install it to fetch the newest servers".into());
    }
    SERVERS.iter().map(Newest::test).sum()
}

impl Newest {
    fn test(&self) -> Result<Tally> {
        let newest = target_dir()?.join("newest");
        let folder = newest.join(self.package);
        let programs = match self.source {
            Source::CondaForge => {
                install_from_conda_forge(self.package, &folder)?;
                folder.join("bin")
            }
            Source::Sid(programs) => {
                self.tests.install_packages()?;
                sid::unpack(self.package, &newest.join("apt"), &folder)?;
                folder.join(programs)
            }
        };
        if let Some(program) = self.program {
            print!("{}", output_of(Command::new(programs.join(program)).arg("--version"))?);
        }
        let path = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths(once(programs.clone()).chain(env::split_paths(&path)))?;

        let mut tests = build_one(self.tests.features().ok_or("no tests of a single server")?)?;
        for program in &mut tests {
            program.variables.push(("PATH", path.clone()));
            program.variables.extend(self.variable.map(|name| (name, programs.clone().into())));
            program.left_out = self.left_out;
        }
        run_in_real_time(&tests, Selection::Quick)?.unless_empty()
    }
}
