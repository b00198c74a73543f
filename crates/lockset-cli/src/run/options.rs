//! The options that the subcommands `run`, `once` and `lead` share.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::Args;
use clap::builder::Resettable;
use jiff::{Span, SpanRelativeTo};
use lockset::file::{self, NetworkFs};
use lockset::{Deadline, Error};

use super::acquire::Share;
use super::program;
use super::timing::{OnLost, Timing};
use crate::arguments;
use crate::daemon::Daemons;
use crate::exit::BUSY;
use crate::lock::{self, refuse};

// The options of `lockset run`.
#[derive(Args)]
#[command(override_usage = "lockset run [OPTIONS] LOCK [--] COMMAND [ARG]...\n       \
                            lockset run [OPTIONS] LOCK -c SCRIPT\n       \
                            lockset run [OPTIONS] DESCRIPTOR")]
// As in flock(1), an option may be repeated, and a descriptor needs no command.
#[command(args_override_self = true)]
#[command(mut_arg("command", |command| command.required_unless_present(Resettable::Reset)))]
pub(crate) struct Call {
    #[command(flatten)]
    pub(super) run: Run,
    /// Replace this process with the command, which then holds the lock file (Unix)
    #[arg(short = 'F', long, conflicts_with_all = ["close", "note", "kill_after"], hide_short_help = true)]
    pub(super) no_fork: bool,
    /// Release the lock of DESCRIPTOR, the number of a file that the shell has opened (Unix)
    #[arg(short = 'u', long, conflicts_with_all = ["command", "script"], hide_short_help = true)]
    pub(super) unlock: bool,
}

// The options that `run` and `once` have.
#[derive(Args)]
pub(crate) struct Run {
    /// Do not wait if the lock is busy
    #[arg(short = 'n', long, visible_alias = "nb", alias = "nonblocking")]
    nonblock: bool,
    /// Wait for at most this time
    ///
    /// Such as 30, 0.5, 500ms or 2m [default: without a limit]
    #[arg(short = 'w', long, visible_alias = "timeout", value_name = "SECONDS", value_parser = duration)]
    wait: Option<Duration>,
    /// If the server is not there yet, wait for it, within the time of -w, even with -n [default: exit with 69]
    #[arg(long, hide_short_help = true)]
    pub(super) wait_for_server: bool,
    /// The exit code if the lock is busy
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = BUSY, hide_short_help = true)]
    conflict_exit_code: u8,
    /// If the lock is busy, exit with 0
    ///
    /// The call prints nothing. But it fails with 75 if only the processes that a command has left
    /// behind hold the lock
    #[arg(long, conflicts_with = "conflict_exit_code")]
    pub(super) skip_ok: bool,
    /// Share the lock with other commands that use -s
    ///
    /// Not in Redlock and MySQL
    #[arg(short = 's', long, overrides_with = "exclusive")]
    shared: bool,
    /// Hold the lock alone; this is the default
    #[arg(short = 'x', short_alias = 'e', long, hide_short_help = true)]
    exclusive: bool,
    /// Let up to N commands hold the lock at once
    ///
    /// In SQLite, Redis, etcd and ZooKeeper, and with leases=rows
    #[arg(long, value_name = "N", conflicts_with_all = ["shared", "exclusive"])]
    permits: Option<u32>,
    #[command(flatten)]
    pub(super) job: Job,
}

impl Run {
    pub(super) fn share(&self) -> Share {
        self.permits
            .map_or(if self.shared { Share::Shared } else { Share::Whole }, Share::OnePermitOf)
    }

    pub(super) fn is_try(&self) -> bool {
        self.nonblock || self.wait == Some(Duration::ZERO)
    }

    /// Returns whether `-w` gives a time to wait for the lock.
    pub(super) const fn has_timeout(&self) -> bool {
        self.wait.is_some() && !self.nonblock
    }

    /// Returns whether `-n` is given.
    pub(super) const fn never_waits(&self) -> bool {
        self.nonblock
    }

    /// Returns for how long a database that refuses to be opened is tried again.
    pub(super) fn wait_for_opening(&self) -> Duration {
        if self.wait_for_server {
            return self.wait.unwrap_or(Duration::MAX);
        }
        self.wait.filter(|_| self.has_timeout()).unwrap_or_default()
    }

    /// Returns the end of the wait for the lock, of which the time `used` is over already.
    pub(super) fn deadline_after(&self, used: Duration) -> Deadline {
        let wait = if self.is_try() { Some(Duration::ZERO) } else { self.wait };
        wait.map_or(Deadline::NEVER, |wait| Deadline::after(wait.saturating_sub(used)))
    }

    /// Returns the end of the wait for a server, given the end of the wait for the lock. `-n` is only
    /// about a busy lock, so it does not shorten the wait for a server.
    pub(super) fn server_deadline(&self, deadline: Deadline) -> Deadline {
        if self.nonblock { self.wait.map_or(Deadline::NEVER, Deadline::after) } else { deadline }
    }

    pub(super) const fn reports_busy(&self) -> bool {
        !self.skip_ok || self.job.is_verbose()
    }

    pub(super) const fn busy_code(&self) -> u8 {
        if self.skip_ok { 0 } else { self.conflict_exit_code }
    }
}

// A lock, a command, and the options that all three subcommands have.
#[derive(Args)]
pub(super) struct Job {
    #[command(flatten)]
    pub(super) timing: Timing,
    /// A text for `lockset status`
    ///
    /// It has at most 200 characters. It is written into a lock file, which must have no other
    /// content
    #[arg(long, value_name = "TEXT")]
    pub(super) note: Option<String>,
    /// Do not keep the lock for background processes
    ///
    /// The lock is released when the command ends by itself, even if it leaves processes behind.
    /// The command does not inherit a lock file
    #[arg(short = 'o', long)]
    pub(super) close: bool,
    /// Accept a lock file on a network file system. Whether it excludes other machines depends on the
    /// mount
    #[arg(long, hide_short_help = true)]
    network_fs: bool,
    /// Report each step on stderr
    #[arg(short = 'v', long)]
    verbose: bool,
    /// Report each step on stderr, as one line of JSON
    #[arg(long, hide_short_help = true)]
    pub(super) json: bool,
    /// Run this script instead of a COMMAND
    ///
    /// It runs with `$SHELL -c`, or with /bin/sh
    #[arg(short = 'c', long = "command", value_name = "SCRIPT", allow_hyphen_values = true)]
    script: Option<OsString>,
    #[arg(value_name = "LOCK", help = lock::SUMMARY, long_help = lock::HELP)]
    pub(super) lock: OsString,
    /// The program and its arguments, which are passed on unchanged
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    #[arg(required_unless_present = "script", conflicts_with = "script")]
    command: Vec<OsString>,
    /// Whether the verb is `lead`, whose job ends together with its command.
    #[arg(skip)]
    pub(super) is_leader: bool,
}

impl Job {
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.note.as_ref().is_some_and(|note| note.chars().count() > 200) {
            return Err(refuse("a note has at most 200 characters"));
        }
        // In `lockset run -- nice job`, LOCK is missing, and `nice` must not be mistaken for LOCK.
        let after_dashes = arguments::given().iter().skip_while(|word| *word != "--").skip(1);
        if after_dashes.eq([&self.lock].into_iter().chain(&self.command)) {
            return Err(refuse("LOCK is missing: it comes before the `--`"));
        }
        // The program's name appears in messages and on the server, so the name must not be a URL,
        // which may contain a password.
        if self.program().to_string_lossy().contains("://") {
            return Err(refuse("the command is a URL; write LOCK first, and then the command"));
        }
        if self.is_leader && self.timing.on_lost == OnLost::Ignore {
            return Err(refuse(
                "a leader has to stop when it loses the lock: leave out --on-lost ignore",
            ));
        }
        Ok(())
    }

    pub(super) const fn has_command(&self) -> bool {
        self.script.is_some() || !self.command.is_empty()
    }

    pub(super) const fn daemons(&self) -> Daemons {
        if self.close { Daemons::All } else { Daemons::WithOwnOutput }
    }

    pub(super) const fn is_script(&self) -> bool {
        self.script.is_some()
    }

    /// Returns the options with which a lock file is opened.
    pub(super) fn file_options(&self) -> file::Options {
        let network = if self.network_fs { NetworkFs::Allow } else { NetworkFs::Refuse };
        let options = file::Options::new().network(network);
        match &self.note {
            Some(note) => options.record(note),
            None => options,
        }
    }

    pub(super) const fn is_verbose(&self) -> bool {
        self.verbose || self.json
    }

    pub(super) fn program(&self) -> OsString {
        self.command.first().cloned().unwrap_or_else(program::shell)
    }

    /// Returns the program and its arguments. For a script, the machine's shell is left out.
    pub(super) fn words(&self) -> Vec<OsString> {
        self.script
            .as_ref()
            .map_or_else(|| self.command.clone(), |script| vec!["-c".into(), script.clone()])
    }

    /// Returns the program's file, if it exists and may be run.
    pub(super) fn find_program(&self) -> io::Result<PathBuf> {
        program::find(&self.program())
    }

    pub(super) fn command(&self) -> Command {
        if let Some(script) = &self.script {
            return program::script(script);
        }
        let mut command = program::command(&self.command[0]);
        command.args(self.is_plain_setsid().then_some("-w")).args(&self.command[1..]);
        command
    }

    /// Returns whether the command is `setsid JOB`. As the leader of its group, setsid(1) forks, and
    /// would leave JOB running without the lock. Links to BusyBox are left out, because it lacks `-w`.
    fn is_plain_setsid(&self) -> bool {
        let [program, job, ..] = &self.command[..] else { return false };
        let file = || self.find_program()?.canonicalize();
        cfg!(target_os = "linux")
            && Path::new(program).ends_with("setsid")
            && !job.as_encoded_bytes().starts_with(b"-")
            && file().is_ok_and(|file| file.ends_with("setsid"))
    }
}

/// Parses a number of seconds, or a time with units.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    const YEAR: Duration = Duration::from_secs(366 * 24 * 60 * 60);
    let with_units = || {
        let span = text.trim().parse::<Span>().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    let parsed =
        text.trim().parse().map_or_else(|_| with_units(), |s| Duration::try_from_secs_f64(s).ok());
    let form = "write seconds, such as 30 or 0.5, or a time such as 500ms, 2m or 1d; at most 366d";
    parsed.filter(|time| *time <= YEAR).ok_or_else(|| form.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_or_refused() {
        for (text, millis) in
            [("0", 0), (".5", 500), ("2\r", 2000), ("500ms", 500), ("1h30m", 5_400_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "-1", "-1s", "nan", "inf", "1e300", "1,5", "1 month", "soon", "400d"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
