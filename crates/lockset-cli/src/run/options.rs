//! The options of the subcommands `run`, `once` and `lead`, and the values derived from these
//! options: the times of a lease, and the slots of a schedule.

use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use clap::{Args, ValueEnum};
use jiff::civil::{DateTime, Time, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};
use lockset::{Deadline, Error};
use lockset_cli::error::BUSY;

use super::{Share, program};
use crate::lock::{self, refuse};

#[derive(Args)]
#[command(override_usage = "lockset run [OPTIONS] LOCK [--] COMMAND [ARG]...\n       \
                            lockset run [OPTIONS] LOCK -c SCRIPT")]
pub(crate) struct Run {
    /// Do not wait if the lock is busy
    #[arg(short = 'n', long, visible_alias = "nb", alias = "nonblocking")]
    nonblock: bool,
    /// Wait for at most this time, such as 30, 0.5, 500ms or 2m [default: without a limit]
    #[arg(short = 'w', long, visible_alias = "timeout", value_name = "SECONDS", value_parser = duration)]
    wait: Option<Duration>,
    /// The exit code if the lock is busy
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = BUSY)]
    conflict_exit_code: u8,
    /// If the lock is busy, print nothing and exit with 0
    #[arg(long, conflicts_with = "conflict_exit_code")]
    pub(super) skip_ok: bool,
    /// Share the lock with other commands that use -s (not in Redlock and MySQL)
    #[arg(short = 's', long, overrides_with = "exclusive")]
    shared: bool,
    /// Hold the lock alone; this is the default
    #[arg(short = 'x', short_alias = 'e', long)]
    exclusive: bool,
    /// Let up to N commands hold the lock at once (SQLite, Redis, etcd, ZooKeeper, leases=rows)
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

    pub(super) fn deadline(&self) -> Deadline {
        let wait = if self.is_try() { Some(Duration::ZERO) } else { self.wait };
        wait.map_or(Deadline::NEVER, Deadline::after)
    }

    pub(super) const fn busy_code(&self) -> u8 {
        if self.skip_ok { 0 } else { self.conflict_exit_code }
    }
}

#[derive(Args)]
#[command(override_usage = "lockset once --every TIME [OPTIONS] LOCK [--] COMMAND [ARG]...")]
// Runs of a job exclude each other, and only one of them at a time may record a slot.
#[command(mut_arg("shared", refused), mut_arg("permits", refused), mut_arg("exclusive", |x| x.hide(true)))]
pub(crate) struct Once {
    #[command(flatten)]
    pub(super) schedule: Schedule,
    #[command(flatten)]
    pub(super) run: Run,
}

fn refused(option: clap::Arg) -> clap::Arg {
    option.hide(true).conflicts_with("every")
}

#[derive(Args)]
#[command(override_usage = "lockset lead [OPTIONS] LOCK [--] COMMAND [ARG]...")]
pub(crate) struct Lead {
    #[command(flatten)]
    pub(super) job: Job,
}

// A lock, a command, and the options that all three subcommands have.
#[derive(Args)]
pub(super) struct Job {
    /// How long a lease lasts unless it is renewed. If this machine dies, others wait that long
    /// [default: 10, or four times --kill-after if that is more]
    #[arg(long, value_name = "SECONDS", value_parser = duration)]
    ttl: Option<Duration>,
    /// What to do with the command if the lease is lost
    #[arg(long, value_enum, value_name = "ACTION", default_value = "term")]
    pub(super) on_lost: OnLost,
    /// Send KILL if the command has not ended this long after a TERM. After the loss of a lease,
    /// the time is at most a quarter of the TTL [default: that quarter after a loss, otherwise never]
    #[arg(short = 'k', long, value_name = "SECONDS", value_parser = duration)]
    pub(super) kill_after: Option<Duration>,
    /// A text for `lockset status`, of at most 200 characters. It is written into a lock file,
    /// which must have no other content
    #[arg(long, value_name = "TEXT")]
    pub(super) note: Option<String>,
    /// Do not let the command inherit a lock file, so that processes which it leaves behind do not
    /// keep the lock
    #[arg(short = 'o', long)]
    pub(super) close: bool,
    /// Report each step on stderr
    #[arg(short = 'v', long)]
    verbose: bool,
    /// Report each step on stderr, as one line of JSON
    #[arg(long)]
    pub(super) json: bool,
    /// Run this script with `$SHELL -c`, or with /bin/sh, instead of a COMMAND
    #[arg(short = 'c', long = "command", value_name = "SCRIPT", allow_hyphen_values = true)]
    script: Option<OsString>,
    #[arg(value_name = "LOCK", help = lock::HELP)]
    pub(super) lock: OsString,
    /// The program and its arguments, which are passed on unchanged
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    #[arg(required_unless_present = "script", conflicts_with = "script")]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum OnLost {
    /// Send TERM to the command's process group, and KILL before the lease ends
    Term,
    /// Send KILL at once
    Kill,
    /// Let the command go on, although another one may get the lock
    Ignore,
}

/// A lease's time is divided as follows. The lease is renewed after a third of the TTL. If the
/// renewals fail, the lease counts as lost when its remaining time has shrunk to the
/// [`margin`](Self::margin). The command then gets TERM. KILL follows after the
/// [`grace`](Self::grace) period. The time that remains of the lease after KILL is the
/// [`reserve`](Self::reserve).
impl Job {
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.note.as_ref().is_some_and(|note| note.chars().count() > 200) {
            return Err(refuse("a note has at most 200 characters"));
        }
        // In `lockset run -- nice job`, LOCK is missing, and `nice` must not be mistaken for LOCK.
        let after_dashes: Vec<_> = env::args_os().skip_while(|word| word != "--").skip(1).collect();
        if after_dashes.split_first() == Some((&self.lock, &self.command[..])) {
            return Err(refuse("LOCK is missing: it comes before the `--`"));
        }
        // The program's name appears in messages and on the server, so the name must not be a URL,
        // which may contain a password.
        if self.program().to_string_lossy().contains("://") {
            return Err(refuse("the command is a URL; write LOCK first, and then the command"));
        }
        Ok(())
    }

    pub(super) const fn is_verbose(&self) -> bool {
        self.verbose || self.json
    }

    pub(super) fn program(&self) -> OsString {
        self.command.first().cloned().unwrap_or_else(program::shell)
    }

    /// Checks that the program exists and may be run, without running it.
    pub(super) fn find_program(&self) -> io::Result<()> {
        program::find(&self.program())
    }

    pub(super) fn command(&self) -> Command {
        if let Some(script) = &self.script {
            return program::script(script);
        }
        let mut command = program::command(&self.command[0]);
        command.args(&self.command[1..]);
        command
    }

    pub(super) fn ttl(&self) -> Duration {
        const DEFAULT: Duration = Duration::from_secs(10);
        const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);
        self.ttl
            .unwrap_or_else(|| (self.kill_after.unwrap_or_default() * 4).clamp(DEFAULT, LONGEST))
    }

    /// Returns the time from TERM to KILL for a command under a lease.
    pub(super) fn grace(&self) -> Duration {
        let most = if self.on_lost == OnLost::Kill { Duration::ZERO } else { self.ttl() / 4 };
        self.kill_after.map_or(most, |wanted| wanted.min(most))
    }

    /// Returns the time from KILL to the end of the lease. This time allows for delays on a busy
    /// machine.
    pub(super) fn reserve(&self) -> Duration {
        self.ttl() / 12
    }

    pub(super) fn margin(&self) -> Duration {
        if self.on_lost == OnLost::Ignore { Duration::ZERO } else { self.grace() + self.reserve() }
    }
}

#[derive(Args)]
pub(super) struct Schedule {
    /// The length of a slot, such as 15m, 6h, 1d or 1w. A week begins on Monday
    #[arg(long, value_name = "TIME", value_parser = length)]
    every: Duration,
    /// A time of day at which a slot begins
    #[arg(long, value_name = "HH:MM", default_value = "00:00", value_parser = time_of_day)]
    at: Time,
    /// The time zone of the slots, such as Europe/Berlin. All machines must give the same
    #[arg(long, value_name = "ZONE", default_value = "UTC", value_parser = zone)]
    zone: TimeZone,
}

impl Schedule {
    /// Returns the number of the slot that contains `now`, and the local time at which it began.
    ///
    /// Slots follow local wall-clock time, as cron does. So a daily job has one slot for each date,
    /// even if its time of day is skipped or repeated when the clocks change. The number of a slot
    /// is its start in seconds since 1970, so slot numbers rise even if the schedule is changed.
    pub(super) fn slot_at(&self, now: Timestamp) -> Result<(u64, String), Error> {
        let (offset, every) = (self.zone.to_offset(now), self.every.as_secs().cast_signed());
        let first_monday = date(1970, 1, 5).to_datetime(self.at);
        let local = offset.to_datetime(now);
        let passed = local.duration_since(first_monday).as_secs();
        let start: DateTime =
            first_monday + SignedDuration::from_secs(passed - passed.rem_euclid(every));
        // When the clocks go back, an hour occurs twice, and a job with short slots has to run both
        // times. So the number of a short slot is based on UTC.
        let shift = if every <= 3600 { offset.seconds().into() } else { 0 };
        let number = start.duration_since(date(1970, 1, 1).into()).as_secs() - shift;
        let number =
            number.try_into().map_err(|_| refuse("slots count from 1970; check the clock"))?;
        Ok((number, start.to_string()))
    }
}

/// Parses a number of seconds, or a time with units.
fn duration(text: &str) -> Result<Duration, String> {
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

fn length(text: &str) -> Result<Duration, String> {
    let is_whole = |time: &Duration| time.as_secs() > 0 && time.subsec_nanos() == 0;
    Some(duration(text)?).filter(is_whole).ok_or_else(|| "a slot lasts for whole seconds".into())
}

fn time_of_day(text: &str) -> Result<Time, String> {
    let parse = |form| Time::strptime(form, text.trim());
    parse("%H:%M").or_else(|_| parse("%H:%M:%S")).map_err(|_| "write a time such as 01:30".into())
}

fn zone(name: &str) -> Result<TimeZone, String> {
    if name == "UTC" {
        return Ok(TimeZone::UTC);
    }
    let advice =
        "this system has no such zone: write a name such as Europe/Berlin, or install tzdata";
    TimeZone::get(name.trim()).map_err(|_| advice.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn schedule(every: &str, at: &str) -> Schedule {
        // The rules of Europe/Berlin.
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Schedule { every: length(every).unwrap(), at: time_of_day(at).unwrap(), zone }
    }

    fn start(schedule: &Schedule, now: &str) -> String {
        schedule.slot_at(now.parse().unwrap()).unwrap().1
    }

    #[test]
    fn slot_begins_at_the_local_time() {
        let nightly = schedule("1d", "1:30");
        assert_eq!(start(&nightly, "2027-01-10T01:29:59+01"), "2027-01-09T01:30:00");
        assert_eq!(start(&nightly, "2027-01-10T01:30:00+01"), "2027-01-10T01:30:00");
        assert_eq!(start(&nightly, "2027-07-10T01:30:00+02"), "2027-07-10T01:30:00");
        assert_eq!(start(&schedule("1w", "06:00"), "2027-01-10T12:00+01"), "2027-01-04T06:00:00");
        // The clocks skip 02:30, so cron starts the job at 03:00.
        assert_eq!(start(&schedule("1d", "02:30"), "2027-03-28T03:00+02"), "2027-03-28T02:30:00");
    }

    #[test]
    fn no_slot_of_a_year_is_skipped_or_repeated() {
        let first: Timestamp = "2027-01-01T02:30+01".parse().unwrap();
        for (every, count) in [("1d", 365), ("6h", 365 * 4), ("1h", 365 * 24), ("15m", 365 * 96)] {
            let schedule = schedule(every, "02:30");
            let times =
                (0..365 * 96).map(|quarter| first + SignedDuration::from_mins(quarter * 15));
            let slots: BTreeSet<_> = times.map(|now| schedule.slot_at(now).unwrap().0).collect();
            assert_eq!(slots.len(), count, "{every}");
        }
    }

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
