//! The guard's own process. Its main thread starts the command and reaps the job's processes. A
//! second thread watches the wrapper.

use std::os::fd::{FromRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::process::{self, Command};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, io, thread};

use nix::libc;
use nix::sys::signal::Signal::SIGCHLD;
use nix::sys::signal::kill;
use nix::unistd::{Pid, getppid};
use rustix::io::{FdFlags, fcntl_setfd};

use super::{Channel, Plan, Report, SOCKET, Update, clock};
use crate::run::unix::signals::{ENDING, Signals};
use crate::run::unix::tree::{self, Tree};

/// The main function of the guard process. It returns only if no command has started.
pub(crate) fn main() -> u8 {
    let wrapper = getppid();
    let signals = Signals::block();
    let Some(mut channel) = inherited_socket().map(Channel::new) else { return 1 };
    let Ok(plan) = channel.receive::<Plan>() else { return 1 };
    let Ok(writer) = channel.socket().try_clone().map(Channel::new) else { return 1 };
    let report = |report: Report| {
        if writer.send(&report).is_ok() {
            let _ = kill(wrapper, SIGCHLD);
        }
    };
    if plan.deadline.is_some_and(|deadline| deadline <= clock()) || getppid() != wrapper {
        report(Report::TooLate);
        return 1;
    }
    let command = match start(&plan, channel) {
        Ok(command) => command,
        Err(error) => {
            report(Report::Failed(error.raw_os_error().unwrap_or(libc::EINVAL)));
            return 1;
        }
    };
    report(Report::Started(command.as_raw()));
    let mut has_children = true;
    loop {
        if has_children {
            let mut changes = Vec::new();
            has_children =
                tree::reap(|pid, status| changes.extend((pid == command).then_some(status)));
            // This comes first, so that the wrapper need not search for the rest of the job.
            if !has_children {
                report(Report::Childless);
            }
            changes.into_iter().map(Report::Changed).for_each(report);
        }
        // A signal to the command's parent, or to the wrapper's child, is meant for the job.
        let (signal, _) = signals.next(None);
        if ENDING.contains(&signal) && getppid() == wrapper {
            let _ = kill(wrapper, signal);
        }
    }
}

/// Starts the command, and the thread that watches the wrapper.
fn start(plan: &Plan, channel: Channel) -> io::Result<Pid> {
    // The thread comes first, so that no command runs if the system has no thread to spare.
    let (sender, receiver) = mpsc::channel();
    let deadline = plan.deadline;
    thread::Builder::new().spawn(move || {
        if let Ok(tree) = receiver.recv() {
            watch(channel, deadline, tree);
            process::exit(0);
        }
    })?;
    let (program, arguments) = plan.words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    command.args(arguments).env_remove(SOCKET);
    let mut tree = Tree::new(plan.daemons);
    let command = plan.launch.start(command)?;
    tree.group = Some(command);
    let _ = sender.send(tree);
    Ok(command)
}

/// Kills the job if its deadline passes, or if it has a deadline and the wrapper ends. Returns when
/// the wrapper has ended.
fn watch(mut channel: Channel, mut deadline: Option<Duration>, mut tree: Tree) {
    let is_guarded = deadline.is_some();
    loop {
        // A timeout of zero is not allowed.
        let left = deadline.map(|at| at.saturating_sub(clock()).max(Duration::from_micros(1)));
        // Linux rounds long timeouts of sockets up by as much as an eighth.
        let _ = channel.socket().set_read_timeout(left.map(|left| left.min(LONGEST_READ)));
        match channel.receive() {
            Ok(Update::Deadline(next)) => deadline = Some(next),
            Ok(Update::Sessions(sessions)) => tree.sessions = sessions,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                if deadline.take_if(|at| *at <= clock()).is_some() {
                    tree.kill();
                }
            }
            Err(_) => break,
        }
        tree.has_group();
    }
    if is_guarded {
        tree.kill();
    }
}

/// The longest timeout of a read from the socket.
const LONGEST_READ: Duration = Duration::from_millis(200);

/// Takes the socket that the wrapper has passed on. The command will not inherit it.
#[allow(unsafe_code, reason = "std cannot know who owns an inherited descriptor")]
fn inherited_socket() -> Option<UnixStream> {
    let descriptor: RawFd = env::var(SOCKET).ok()?.parse().ok().filter(|number| *number > 2)?;
    // SAFETY: the call takes no pointer, and fails if the descriptor is not open.
    if unsafe { libc::fcntl(descriptor, libc::F_GETFD) } < 0 {
        return None;
    }
    // SAFETY: the descriptor is open. It has no owner, because this process has opened nothing yet.
    let socket = unsafe { UnixStream::from_raw_fd(descriptor) };
    fcntl_setfd(&socket, FdFlags::CLOEXEC).ok().map(|()| socket)
}
