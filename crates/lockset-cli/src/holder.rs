//! What a wrapper records about itself with its lease, and what `status` and `unlock` conclude
//! from that.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use lockset::remote::holder::{self, SPACE, START, detail};

use crate::daemon::Daemons;
use crate::process::{Life, Process};

/// The TTL in milliseconds. Only a wrapper with a guard records it.
const TTL: &str = "ttl";
/// The milliseconds from TERM to KILL after a loss. Only a wrapper with a guard records them.
const GRACE: &str = "grace";
/// Is 1 if the wrapper's command goes on after a loss.
const IGNORES: &str = "ignores";
/// The wrapper's session, in which its job runs too.
const SESSION: &str = "session";
/// Is 1 if the wrapper has `-o`.
const CLOSES: &str = "closes";

/// Describes this process as a wrapper that runs `program`. `grace` is `None` if the command goes
/// on after the loss of the lease.
pub(crate) fn describe(
    program: &OsStr,
    ttl: Duration,
    grace: Option<Duration>,
    daemons: Daemons,
) -> String {
    let name = Path::new(program).file_name().unwrap_or(program).to_string_lossy();
    let millis = |time: Duration| time.as_millis() as u64;
    let mut more = match grace {
        // On Windows, no guard ends the command of a paused wrapper.
        Some(_) if cfg!(windows) => vec![],
        Some(grace) => vec![(TTL, millis(ttl)), (GRACE, millis(grace))],
        None => vec![(IGNORES, 1)],
    };
    more.extend(Process::own().map(|own| (SESSION, own.session.into())));
    more.extend((daemons == Daemons::All).then_some((CLOSES, 1)));
    holder::describe(&name, &more)
}

/// What the holder of a lease has recorded.
#[derive(Default)]
pub(crate) struct Details {
    /// The holder's pid and start time, if they mean the same to this process as to the holder.
    pub(crate) here: Option<(u32, u64)>,
    pub(crate) session: Option<u32>,
    pub(crate) daemons: Daemons,
    pub(crate) after_loss: AfterLoss,
    /// Whether there are no details at all, as for most readers in PostgreSQL.
    pub(crate) are_missing: bool,
}

/// What happens to a holder's job when its lease is lost.
#[derive(Clone, Copy, Default)]
pub(crate) enum AfterLoss {
    /// The holder uses the library, or is a wrapper that does not say.
    #[default]
    Unknown,
    /// The job gets `grace` to end, and has ended within `ttl` after the latest renewal.
    Ends {
        ttl: Duration,
        grace: Duration,
    },
    GoesOn,
}

impl Details {
    pub(crate) fn read(pid: Option<u32>, details: &str) -> Self {
        static OWN_SPACE: LazyLock<Option<u64>> = LazyLock::new(holder::space);

        let is_here = detail(details, SPACE).is_some_and(|space| Some(space) == *OWN_SPACE);
        let here = pid.zip(detail(details, START)).filter(|_| is_here);
        let number = |key| u32::try_from(detail(details, key)?).ok();
        let time = |key| number(key).map(|millis| Duration::from_millis(millis.into()));
        let after_loss = match (time(TTL).zip(time(GRACE)), number(IGNORES)) {
            (Some((ttl, grace)), _) => AfterLoss::Ends { ttl, grace },
            (None, Some(1)) => AfterLoss::GoesOn,
            (None, _) => AfterLoss::Unknown,
        };
        let daemons = if number(CLOSES) == Some(1) { Daemons::All } else { Daemons::WithOwnOutput };
        Self {
            here,
            session: number(SESSION),
            daemons,
            after_loss,
            are_missing: details.is_empty(),
        }
    }

    pub(crate) fn life(&self) -> Life {
        self.here.map_or(Life::Unknown, |(pid, start)| Life::of(pid, start))
    }
}
