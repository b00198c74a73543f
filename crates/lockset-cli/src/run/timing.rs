//! The times of a lease, and of the signals that end its command.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::options::duration;

#[derive(Args)]
pub(super) struct Timing {
    /// How long a lease lasts unless it is renewed
    ///
    /// If this machine dies, others wait that long [default: 10, or four times --kill-after if that
    /// is more]
    #[arg(long, value_name = "SECONDS", value_parser = duration)]
    ttl: Option<Duration>,
    /// What to do with the command if the lease is lost
    #[arg(long, value_enum, value_name = "ACTION", default_value = "term", hide_short_help = true)]
    pub(super) on_lost: OnLost,
    /// Send KILL if the command and its children have not ended this long after a TERM. After the
    /// loss of a lease, the time is at most a quarter of the TTL [default: that quarter after a
    /// loss, 10 when a leader's command has ended by itself, otherwise never]
    #[arg(short = 'k', long, value_name = "SECONDS", value_parser = duration, hide_short_help = true)]
    pub(super) kill_after: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum OnLost {
    /// Send TERM to the command and its children, and KILL before the lease ends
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
impl Timing {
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
