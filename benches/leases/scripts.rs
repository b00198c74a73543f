//! Locks of Python and Node libraries. For each language, a script calls the libraries. The
//! benchmark sends the commands `lock` and `unlock` to the script over a socket. So the benchmark
//! can measure these locks in the same way as all other locks.
//!
//! A command and its answer take about 50 µs. That is little compared with a round trip to the
//! servers, which takes at least 2 ms.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use lockset_compare::{Entry, Origin, Place, Rival, Server};

use crate::entry;
use crate::redis_rs::THERE;

/// The environment variable that says where the scripts' packages are installed. That directory has
/// a subdirectory for each language. `cargo xtask bench` installs the packages and sets the
/// variable.
const PACKAGES: &str = "LOCKSET_RIVALS";

/// The scheme in a script's URL, which distinguishes scripts from servers.
const SCHEME: &str = "script";

/// A script that offers the locks of one language.
struct Language {
    name: &'static str,
    program: &'static str,
    /// The environment variable in which the language expects the directory of its packages.
    variable: &'static str,
    script: &'static str,
    /// The name of each lock, with a flag. `true` means that the lock is measured on a quorum, and
    /// `false` means that it is measured on one server.
    locks: &'static [(&'static str, bool)],
}

const LANGUAGES: &[Language] = &[
    Language {
        name: "python",
        program: "python3",
        variable: "PYTHONPATH",
        script: "rivals.py",
        locks: &[("redis-py", false), ("python-redis-lock", false), ("pottery", true)],
    },
    Language {
        name: "node",
        program: "node",
        variable: "NODE_PATH",
        script: "rivals.js",
        locks: &[("redlock 5", false), ("redlock 5", true)],
    },
];

/// Starts the scripts whose packages are installed. Returns their processes and addresses. A script
/// ends when its `Child` is dropped, because dropping the `Child` closes the script's stdin.
pub(crate) fn start() -> io::Result<(Vec<Child>, Vec<Server>)> {
    let (mut children, mut servers) = (Vec::new(), Vec::new());
    let Some(home) = env::var_os(PACKAGES) else { return Ok((children, servers)) };
    for Language { name, program, variable, script, .. } in LANGUAGES {
        let packages = Path::new(&home).join(name);
        if !packages.is_dir() {
            eprintln!("compare: no locks of {name}: {} does not exist", packages.display());
            continue;
        }
        let modules = packages.join("node_modules");
        let modules = if modules.is_dir() { modules } else { packages };
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(script);
        let mut command = Command::new(program);
        command.arg(script).env(variable, modules).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let mut port = String::new();
        if let Some(stdout) = &mut child.stdout {
            BufReader::new(stdout).read_line(&mut port)?;
        }
        let url = format!("{SCHEME}://127.0.0.1:{}", port.trim());
        servers.push(Server::new(*name, url, Duration::ZERO));
        children.push(child);
    }
    Ok((children, servers))
}

/// Returns whether `server` stands for a script rather than for a server that keeps locks.
pub(crate) fn is_script(server: &Server) -> bool {
    server.scheme() == SCHEME
}

/// Returns the script's locks for `server`, which is one Redis server or a quorum.
pub(crate) fn locks(script: &Server, server: &Server) -> Vec<Entry> {
    let known = LANGUAGES.iter().find(|language| language.name == script.name);
    let locks = known.map_or(&[][..], |language| language.locks).iter();
    let fitting = locks.filter(|(_, is_for_quorums)| *is_for_quorums == server.is_quorum());
    let entries = fitting.map(|(lock, _)| {
        let name = format!("{lock} ({})", script.name);
        let mut asked = server.clone();
        asked.url = format!("{} {lock}\t{}", Server::address(&script.url), server.url);
        entry::<Script>(&name, Origin::Rival, server).kept_by(&asked)
    });
    entries.collect()
}

/// A lock in a script. Each contender has its own connection to the script, and its own library
/// client inside the script.
struct Script(BufReader<TcpStream>, Place);

impl Script {
    fn say(&mut self, order: &str) {
        writeln!(self.0.get_mut(), "{order}").expect(THERE);
        let mut answer = String::new();
        self.0.read_line(&mut answer).expect(THERE);
        assert_eq!(answer, "done\n", "the script failed");
    }
}

impl Rival for Script {
    fn open(place: &Place) -> Self {
        let (address, lock) = place.url.split_once(' ').expect("an address and a lock");
        let stream = TcpStream::connect(address).expect(THERE);
        stream.set_nodelay(true).expect("it is a TCP socket");
        let mut script = Self(BufReader::new(stream), place.clone());
        script.say(&format!("{lock}\t{}", place.name));
        script
    }
    fn another(&self) -> Self {
        Self::open(&self.1)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.say("lock");
        let done = inside();
        self.say("unlock");
        done
    }
}
