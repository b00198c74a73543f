//! Tests that a server ends with the process that started it, however that process ends.
//!
//! Each test starts such a process: it runs this binary again, and selects only
//! [`parent_entry_point`]. That function starts a server, and then returns or waits to be killed.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::OnceLock;
use std::{env, io};

use testbed::{Redis, eventually};

/// The environment variable that marks the second run of this binary. Its value says what the
/// parent does once the server runs.
const ROLE: &str = "TESTBED_PARENT";

/// A static is never dropped, so no destructor ends the server. `testbed` runs each server under a
/// shell script, and only that script can end this server.
static SERVER: OnceLock<Redis> = OnceLock::new();

#[test]
#[ignore = "the entry point of a child process"]
fn parent_entry_point() {
    let Ok(role) = env::var(ROLE) else { return };
    let server = SERVER.get_or_init(|| Redis::start().expect("the server should start"));
    if role == "pauses" {
        server.pause().expect("the server should pause");
    }
    println!("\nserver {} {}", server.pid(), server.dir().display());
    if role != "returns" {
        // The test keeps the other end of this pipe open and never writes. So the read blocks until
        // the test kills this process.
        let _ = io::stdin().read(&mut [0]);
    }
}

#[test]
fn server_ends_with_killed_parent() {
    for role in ["waits", "pauses"] {
        println!("the server's parent {role}");
        let mut parent = Parent::start(role);
        parent.process.kill().expect("the parent should be killed");
        parent.process.wait().expect("the parent should end");
        parent.has_left_nothing();
    }
}

#[test]
fn server_in_static_ends_with_parent() {
    let mut parent = Parent::start("returns");
    assert!(parent.process.wait().expect("the parent should end").success());
    parent.has_left_nothing();
}

struct Parent {
    process: Child,
    /// Kept open, so that the test harness in that process can still print its results.
    _stdout: BufReader<ChildStdout>,
    server: u32,
    dir: PathBuf,
}

impl Parent {
    fn start(role: &str) -> Self {
        let mut process = Command::new(env::current_exe().expect("this binary has a path"))
            .args(["parent_death::parent_entry_point", "--exact", "--ignored", "--nocapture"])
            .env(ROLE, role)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the parent should start");
        let mut stdout = BufReader::new(process.stdout.take().expect("stdout should be piped"));
        let line = stdout
            .by_ref()
            .lines()
            .map(|line| line.expect("the output should be text"))
            .find(|line| line.starts_with("server "))
            .expect("the parent should name its server");
        let mut words = line.split(' ').skip(1);
        let server = words.next().and_then(|pid| pid.parse().ok()).expect("a process id");
        let dir = words.next().expect("a directory").into();
        Self { process, _stdout: stdout, server, dir }
    }

    fn has_left_nothing(&self) {
        let server = format!("/proc/{}", self.server);
        eventually("the server is gone", || !Path::new(&server).exists());
        eventually("its directory is gone", || !self.dir.exists());
    }
}
