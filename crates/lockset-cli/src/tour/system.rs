//! What the tour needs from the operating system: it starts and pauses processes, and accesses a
//! file at a position.

pub(crate) use imp::{FileExt, pause, resume, start};

/// What a worker needs as long as it runs.
pub(crate) type Tie = imp::Tie;

#[cfg(unix)]
mod imp {
    pub(crate) use std::os::unix::fs::FileExt;
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command};
    use std::time::{Duration, Instant};
    use std::{io, thread};

    use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

    pub(crate) type Tie = ();

    /// The worker gets its own process group. Otherwise Ctrl-Z would also stop the worker, and its
    /// lease could expire. And the shell's `fg` would continue every worker, even one that must
    /// stay paused.
    pub(crate) fn start(command: &mut Command) -> io::Result<(Tie, Child)> {
        Ok(((), command.process_group(0).spawn()?))
    }

    /// Sends SIGSTOP, and returns once the process has stopped. Checks repeatedly, because a
    /// blocking `waitpid` has no time limit.
    pub(crate) fn pause(child: &Child, timeout: Duration) -> io::Result<()> {
        const LOOK_EVERY: Duration = Duration::from_millis(1);
        let pid = Pid::from_child(child);
        kill_process(pid, Signal::STOP)?;
        let deadline = Instant::now() + timeout;
        loop {
            match waitpid(Some(pid), WaitOptions::UNTRACED | WaitOptions::NOHANG)? {
                Some((_, status)) if status.stopped() => return Ok(()),
                Some(_) => return Err(io::Error::other("it has ended")),
                None if Instant::now() > deadline => {
                    return Err(io::Error::other("it does not stop"));
                }
                None => thread::sleep(LOOK_EVERY),
            }
        }
    }

    pub(crate) fn resume(child: &Child) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(child), Signal::CONT)?)
    }
}

#[cfg(windows)]
mod imp {
    use std::fs::File;
    use std::io;
    use std::os::windows::fs::FileExt as _;
    use std::process::{Child, Command};
    use std::time::Duration;

    pub(crate) use crate::windows::resume;
    use crate::windows::{Group, suspend};

    /// The group ends a paused worker when the tour ends.
    pub(crate) type Tie = Group;

    pub(crate) fn start(command: &mut Command) -> io::Result<(Tie, Child)> {
        Group::start(command)
    }

    pub(crate) fn pause(child: &Child, _timeout: Duration) -> io::Result<()> {
        suspend(child)
    }

    /// The two methods of Unix's `FileExt` that the tour uses. Windows reads or writes less than
    /// requested only at the end of the file or of the disk.
    pub(crate) trait FileExt {
        fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
        fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    }

    impl FileExt for File {
        fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
            let is_whole = self.seek_read(bytes, offset)? == bytes.len();
            if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
        }

        fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
            let is_whole = self.seek_write(bytes, offset)? == bytes.len();
            if is_whole { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
        }
    }
}
