//! The forms that the feature `serde` gives to values, which programs store and send to each other.

use std::fs;
use std::path::Path;
use std::time::Duration;

use lockset::file::{self, Options, Scope};
use lockset::recipes::{Election, JobState, Leader, Recorded, Slot};
use lockset::remote::backend::Mode;
use lockset::remote::{SlotState, Status, Ticket, Withdrawn};
use lockset::{End, ErrorKind, ErrorReason, Fence, Locks, Loss, Name, Renewal, StaleFence};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Result;
use crate::locks::{self, DAY, HELD, NOTE};

const FORMS: &str = "serde.json";
const HOLDER: &str = "backup (pid 7) on example";
const REASONS: [ErrorReason; 3] =
    [ErrorReason::Timeout, ErrorReason::Temporary, ErrorReason::Login];

#[derive(Serialize, Deserialize)]
struct Forms {
    constants: Constants,
    /// Since 0.1.6.
    reasons: Option<[ErrorReason; 3]>,
    status: Status,
    leader: Leader,
    file_status: file::Status,
    ticket: Ticket,
}

/// A value of each plain type, and each variant of each enum.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Constants {
    name: Name,
    slot: Slot,
    stale_fence: StaleFence,
    ends: [End; 3],
    error_kinds: [ErrorKind; 9],
    file_modes: [file::Mode; 2],
    job_states: [JobState; 2],
    modes: [Mode; 3],
    recorded: [Recorded; 2],
    released: [Released; 2],
    renewals: [Renewal; 3],
    scopes: [Scope; 2],
    slot_states: [SlotState; 2],
    withdrawn: [Withdrawn; 2],
}

pub(crate) fn make(dir: &Path) -> Result {
    let locks = Locks::in_memory().with_holder(HOLDER);
    let lock = locks.mutex(HELD)?.with_ttl(DAY)?.with_note(NOTE);
    let lease = lock.lock()?;
    let waits = locks::wait_in_line(&locks)?;
    let status = locks.inspect(HELD)?;
    let leader = Election::new(lock).leader()?.ok_or("the lock is held")?;
    drop(waits);

    let temp = tempfile::tempdir()?;
    let file = Options::new().record(NOTE).open(temp.path().join("held.lock"))?;
    let guard = file.lock()?;
    let mut file_status = file.status()?;
    drop(guard);
    // The real command line has paths of this machine.
    file_status.holders[0].command = "backup".into();

    let ticket = lease.into_ticket();
    let reasons = Some(REASONS);
    let forms = Forms { constants: constants()?, reasons, status, leader, file_status, ticket };
    fs::write(dir.join(FORMS), serde_json::to_string_pretty(&forms)? + "\n")?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let text = fs::read_to_string(dir.join(FORMS))?;
    let forms: Forms = serde_json::from_str(&text)?;
    assert_eq!(forms.constants, constants()?);
    assert_eq!(forms.reasons.unwrap_or(REASONS), REASONS);
    assert_eq!(forms.status.holders[0].holder, HOLDER);
    assert_eq!(forms.status.holders[0].note.as_deref(), Some(NOTE));
    assert_eq!(forms.status.waiters.len(), 1);
    assert_eq!(forms.status.fence, Some(forms.ticket.fence()));
    assert_eq!(forms.leader.term, forms.ticket.fence());
    assert_eq!(forms.file_status.holders[0].note.as_deref(), Some(NOTE));

    // A program of the earlier version must find its fields in what this version writes. A ticket
    // is exempt, because its text has a version of its own.
    let stored: Value = serde_json::from_str(&text)?;
    let written = serde_json::to_value(&forms)?;
    for part in ["constants", "reasons", "status", "leader", "file_status"] {
        assert_kept(&stored[part], &written[part], part);
    }
    Ok(())
}

/// Asserts that `written` has every field of `stored`, with the same value. It may have more.
fn assert_kept(stored: &Value, written: &Value, path: &str) {
    match stored {
        Value::Object(fields) => {
            for (key, field) in fields {
                assert_kept(field, &written[key], &format!("{path}.{key}"));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                assert_kept(item, &written[index], &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(written, stored, "{path} has changed"),
    }
}

fn constants() -> Result<Constants> {
    Ok(Constants {
        name: Name::new(locks::FREE)?,
        slot: Slot::new(7),
        stale_fence: StaleFence::new(Fence::new(33), Fence::new(34)),
        ends: [End::Released, End::Lost(Loss::Expired), End::Lost(Loss::Revoked)],
        error_kinds: [
            ErrorKind::Unavailable,
            ErrorKind::Unknown,
            ErrorKind::Lost,
            ErrorKind::Denied,
            ErrorKind::InvalidName,
            ErrorKind::Unsupported,
            ErrorKind::Closed,
            ErrorKind::Config,
            ErrorKind::Other,
        ],
        file_modes: [file::Mode::Exclusive, file::Mode::Shared],
        job_states: [JobState::Open, JobState::Closed],
        modes: [Mode::Exclusive, Mode::Shared, Mode::Permits { n: 2, of: 3 }],
        recorded: [Recorded::Now, Recorded::Before],
        released: [Released::InTime, Released::AlreadyLost(Loss::Expired)],
        renewals: [Renewal::WhileHeld, Renewal::UpTo(Duration::from_secs(60)), Renewal::Never],
        scopes: [Scope::Machine, Scope::Namespace],
        slot_states: [SlotState::New, SlotState::Old],
        withdrawn: [Withdrawn::Freed, Withdrawn::NotHeld],
    })
}

/// A program that has stored the result of a release until 0.1.6 declares this type itself.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Released {
    InTime,
    AlreadyLost(Loss),
}
