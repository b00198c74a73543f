//! Runs a server, and ends it when the test process ends for any reason.
//!
//! A destructor is not enough: it does not run if the test process is killed, or if the server is
//! stored in a `static`. Linux can signal a child when its parent ends, but Linux sends that signal
//! as soon as the *thread* that started the child ends. In a test harness, that thread ends after a
//! single test. A pipe works in every case: when the test process ends, the kernel closes that
//! process's end of the pipe. So each server runs under a short shell script that reads from the
//! other end. When the pipe is closed, the script ends the server.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::Error;
pub(crate) use crate::wait::{poll, poll_for};

/// The supervisor script: `$0` is the private directory, the arguments are the server's command
/// line.
///
/// The script must outlive the server, so it ignores the signals that could end it. For example, if
/// the test process ends while the server is paused (SIGSTOP), the kernel sends SIGHUP to the
/// server's process group, which includes this shell. The script ends the server and its child
/// processes with KILL, because no other signal ends a stopped process. When the script reads a
/// line from the pipe, it ends the server. After the next line, it starts the server again in the
/// same directory. When the pipe is closed, the script ends the server, deletes the directory and
/// ends itself.
const SUPERVISOR: &str = r#"
exec 2>"$0/log"
while
    "$@" </dev/null >&2 &
    trap '' HUP INT TERM
    echo $!
    read -r end_it
    ended=$?
    kill -KILL $! $(cat /proc/$!/task/$!/children 2>/dev/null)
    wait
    test $ended = 0 && echo ended && read -r start_again
do :; done
rm -rf "$0"
"#;

/// A program that a Debian package provides.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Program {
    pub(crate) name: &'static str,
    pub(crate) package: &'static str,
}

/// A running server: its process, its private directory, and the shell that supervises both.
#[derive(Debug)]
pub(crate) struct Supervised {
    program: Program,
    supervisor: Child,
    /// The supervisor's answers. Each line gives the server's process id, or says that the server
    /// has ended.
    answers: BufReader<ChildStdout>,
    pid: Pid,
    life: Life,
    dir: PathBuf,
}

impl Supervised {
    /// Starts `program`. `args` gets the path of the server's private directory, and returns the
    /// program's arguments.
    pub(crate) fn start(
        program: Program,
        args: impl FnOnce(&Path) -> Result<Vec<OsString>, Error>,
    ) -> Result<Self, Error> {
        Self::start_as(program, |dir| {
            let path = find(program)?.into_os_string();
            Ok([vec![path], args(dir)?].concat())
        })
    }

    /// Like [`start`](Self::start), but `command` returns the whole command line, which begins with
    /// the path of an executable. `program` appears only in errors.
    pub(crate) fn start_as(
        program: Program,
        command: impl FnOnce(&Path) -> Result<Vec<OsString>, Error>,
    ) -> Result<Self, Error> {
        let dir = tempfile::Builder::new().prefix("testbed-").tempdir()?;
        let command = command(dir.path())?;
        let mut supervisor = isolated("/bin/sh")
            .args(["-c", SUPERVISOR])
            .arg(dir.path())
            .args(command)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // With its own process group, the supervisor does not get the terminal's Ctrl-C.
            .process_group(0)
            .spawn()?;
        // From here on the supervisor removes the directory.
        let dir = dir.keep();
        let answers = supervisor.stdout.take().map(BufReader::new);
        let answered = answers.map(|mut answers| Ok((read_pid(&mut answers)?, answers)));
        match answered.unwrap_or_else(|| Err(no_supervisor())) {
            Ok((pid, answers)) => {
                Ok(Self { program, supervisor, answers, pid, life: Life::Started, dir })
            }
            Err(error) => {
                supervisor.wait()?;
                Err(error.into())
            }
        }
    }

    /// Waits until `answers` returns true. Returns an error if the server ends or takes too long.
    /// The error contains the last lines of the server's log.
    pub(crate) fn wait_ready(&self, mut answers: impl FnMut() -> bool) -> Result<(), Error> {
        let mut ready = false;
        poll_for(LONGEST_START, || {
            ready = answers();
            ready || self.has_ended()
        });
        if ready {
            return Ok(());
        }
        Err(Error::NotReady { program: self.program.name, log: self.log_tail() })
    }

    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Pauses the process, and returns once it has stopped.
    pub(crate) fn pause(&self) -> io::Result<()> {
        stop(self.living()?)
    }

    /// Lets a paused process continue.
    pub(crate) fn resume(&self) -> io::Result<()> {
        Ok(kill_process(self.living()?, Signal::CONT)?)
    }

    /// Kills the process, and returns once it has ended. Its directory stays.
    pub(crate) fn kill(&mut self) -> io::Result<()> {
        if self.life == Life::Killed {
            return Ok(());
        }
        self.order()?;
        let mut line = String::new();
        match self.answers.read_line(&mut line)? {
            0 => Err(no_supervisor()),
            _ => {
                self.life = Life::Killed;
                Ok(())
            }
        }
    }

    /// Kills the process and starts it again, with the same arguments in the same directory.
    pub(crate) fn start_again(&mut self) -> io::Result<()> {
        self.kill()?;
        self.order()?;
        self.pid = read_pid(&mut self.answers)?;
        self.life = Life::Started;
        Ok(())
    }

    /// Sends a line to the supervisor, which alternately ends and starts the server.
    fn order(&mut self) -> io::Result<()> {
        self.supervisor.stdin.as_mut().ok_or_else(no_supervisor)?.write_all(b"\n")
    }

    /// Returns the process id. Returns an error if the process was killed, because another process
    /// may have that id by now.
    fn living(&self) -> io::Result<Pid> {
        match self.life {
            Life::Started => Ok(self.pid),
            Life::Killed => Err(io::Error::new(io::ErrorKind::NotFound, "it has been killed")),
        }
    }

    fn has_ended(&self) -> bool {
        has_ended(self.pid)
    }

    fn log_tail(&self) -> String {
        let log = fs::read(self.dir.join("log")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        // `wait` first closes the pipe to the supervisor, which makes the supervisor end the
        // server. A destructor cannot handle a failure.
        let _ = self.supervisor.wait();
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Life {
    /// The server was started and not killed. It may have ended by itself.
    Started,
    Killed,
}

/// How many lines of the log an error contains.
const LOG_TAIL_LINES: usize = 20;

/// The time limit of one exchange: far longer than a working server needs, even on a busy machine.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(5);

/// A shorter time limit, for an exchange that is repeated if it fails. A paused server does not
/// answer, so each attempt to reach such a server takes this long.
pub(crate) const GLANCE: Duration = Duration::from_secs(1);

/// The time limit for a server's start, against hangs. A start takes seconds of processor time, and
/// several servers may start at once on a busy machine.
const LONGEST_START: Duration = Duration::from_secs(120);

pub(crate) fn has_ended(pid: Pid) -> bool {
    matches!(state(pid), None | Some('Z' | 'X'))
}

/// Stops a process (SIGSTOP), and returns once it has stopped.
///
/// Sending the signal is not enough: on a busy machine, the threads of the process run on for a
/// while.
///
/// # Errors
///
/// If there is no such process, or it does not stop within 30 seconds.
pub fn stop(process: Pid) -> io::Result<()> {
    kill_process(process, Signal::STOP)?;
    match poll(|| has_stopped(process)) {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::TimedOut, "the process did not stop")),
    }
}

/// Whether all threads of a process have stopped.
fn has_stopped(process: Pid) -> bool {
    let threads = fs::read_dir(format!("/proc/{process}/task"));
    threads
        .is_ok_and(|threads| threads.flatten().all(|thread| state_in(&thread.path()) == Some('T')))
}

/// Returns the state letter of proc_pid_stat(5), or `None` if there is no such process.
pub(crate) fn state(pid: Pid) -> Option<char> {
    state_in(Path::new(&format!("/proc/{pid}")))
}

/// Like [`state`], for the directory of a process or of a thread.
fn state_in(directory: &Path) -> Option<char> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    // The field before the state is the program's name in parentheses. The name may itself contain
    // parentheses.
    let (_, after_name) = stat.rsplit_once(") ")?;
    after_name.chars().next()
}

/// Returns a command that gets only the variables which say where programs and files are.
///
/// Servers and their tools take settings from many other variables, such as `PGSSLMODE`,
/// `ETCD_NAME`, `JAVA_TOOL_OPTIONS` and `https_proxy`. The caller has set those for other servers.
pub(crate) fn isolated(program: impl AsRef<OsStr>) -> Command {
    let kept = ["JAVA_HOME", "LD_LIBRARY_PATH", "PATH", "TMPDIR"];
    let mut command = Command::new(program);
    command.env_clear().envs(kept.iter().filter_map(|name| Some((name, env::var_os(name)?))));
    command
}

/// Debian installs some servers in these directories, which only root has in `PATH`.
const SYSTEM_DIRECTORIES: [&str; 2] = ["/usr/local/sbin", "/usr/sbin"];

/// Returns the path of a program in `PATH` or in [`SYSTEM_DIRECTORIES`].
pub(crate) fn find(program: Program) -> Result<PathBuf, Error> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path)
        .chain(SYSTEM_DIRECTORIES.map(PathBuf::from))
        .map(|dir| dir.join(program.name))
        .find(|file| file.is_file())
        .ok_or(Error::Missing { program: program.name, package: program.package })
}

fn read_pid(answers: &mut impl BufRead) -> io::Result<Pid> {
    let mut line = String::new();
    answers.read_line(&mut line)?;
    line.trim().parse().ok().and_then(Pid::from_raw).ok_or_else(no_supervisor)
}

fn no_supervisor() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the supervising shell has ended")
}

/// Defines the methods that pause, resume and kill a server. The server has to be a single process,
/// in the field `process`.
macro_rules! faults_of_a_process {
    ($server:ty) => {
        impl $server {
            /// Stops the server (SIGSTOP), like a long pause of its machine: its connections stay
            /// open and new ones are accepted, but nothing is answered.
            ///
            /// # Errors
            ///
            /// If the server has ended, or does not stop within 30 seconds.
            pub fn pause(&self) -> std::io::Result<()> {
                self.process.pause()
            }

            /// Ends a pause (SIGCONT). The server then answers everything that was sent to it
            /// meanwhile.
            ///
            /// # Errors
            ///
            /// If the server has been killed.
            pub fn resume(&self) -> std::io::Result<()> {
                self.process.resume()
            }

            /// Kills the server (SIGKILL), even if it is paused. Its connections break, and its
            /// port refuses new connections.
            ///
            /// # Errors
            ///
            /// If the supervising shell does not confirm that the server has ended.
            pub fn kill(&mut self) -> std::io::Result<()> {
                self.process.kill()
            }
        }
    };
}
pub(crate) use faults_of_a_process;

/// Defines what all servers have in common. `$kept` says what a restart keeps. The server has to
/// have the fields `process` and `addr`, and the methods `kill` and `wait_ready`.
macro_rules! methods_of_a_server {
    ($server:ty, $kept:literal) => {
        impl $server {
            /// Returns the address that the server listens on.
            #[must_use]
            pub fn addr(&self) -> std::net::SocketAddr {
                self.addr
            }

            /// Returns the id of the server's main process. After a kill, this is the id that the
            /// process had.
            #[must_use]
            pub fn pid(&self) -> u32 {
                self.process.pid().as_raw_nonzero().get().unsigned_abs()
            }

            /// Returns the server's private directory, which is removed when this value is dropped.
            /// The server's log is the file `log` there.
            #[must_use]
            pub fn dir(&self) -> &std::path::Path {
                self.process.dir()
            }

            /// Kills the server and starts it again on the same port.
            #[doc = $kept]
            ///
            /// # Errors
            ///
            /// As [`start`](Self::start); also if another process took the port in between.
            pub fn restart(&mut self) -> Result<(), crate::Error> {
                self.kill()?;
                self.process.start_again()?;
                self.wait_ready()
            }
        }
    };
}
pub(crate) use methods_of_a_server;

/// The number of servers in a cluster: the smallest number that lets a cluster survive the failure
/// of one server.
pub(crate) const NODES: usize = 3;

/// Defines the methods that give access to a cluster's servers. The cluster must keep them in its
/// field `nodes`.
macro_rules! nodes_of_a_cluster {
    ($cluster:ty, $server:ident) => {
        impl $cluster {
            /// Returns the servers' addresses.
            #[must_use]
            pub fn addrs(&self) -> [std::net::SocketAddr; NODES] {
                self.nodes.each_ref().map($server::addr)
            }

            /// Returns a server, so that the caller can pause and resume it.
            ///
            /// # Panics
            ///
            /// If the index is not 0, 1 or 2.
            #[must_use]
            pub fn node(&self, index: usize) -> &$server {
                &self.nodes[index]
            }

            /// Returns a server, so that the caller can kill and restart it.
            ///
            /// # Panics
            ///
            /// As [`node`](Self::node).
            #[must_use]
            pub fn node_mut(&mut self, index: usize) -> &mut $server {
                &mut self.nodes[index]
            }
        }
    };
}
pub(crate) use nodes_of_a_cluster;
