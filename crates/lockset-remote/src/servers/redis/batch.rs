//! Several attempts and releases in one call of a script, `batch.lua`.
//!
//! Most of what a single call costs the server is the same for all calls: the script's start, the
//! check of the server's role, the clock, and in a quorum the check for a restart. A batch pays for
//! that once. It contains the scripts of the single calls, and runs them for whatever its fast path
//! declines. So a batch takes one round trip, and keeps the order of its entries.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::Name;
use redis::RedisResult;
use redis::aio::ConnectionLike;

use super::Redis;
use super::acquire::millis;
use super::keys::Keys;
use super::script::Script;
use super::step::{Action, Step, holder_of};
use crate::{Request, RequestId};

/// The most entries of a batch. Larger batches save little more, and the server could not work on
/// one batch while the client prepares the next.
pub(super) const MOST: usize = 32;

/// What all batches of a store have in common.
pub(super) struct Format {
    script: Script,
    keys: Keys,
    recent: String,
}

impl Format {
    /// Returns `None` for plain keys, which have no batches.
    pub(super) fn new(redis: &Redis) -> Option<Self> {
        let keys = redis.keys();
        if keys.are_plain {
            return None;
        }
        let code = [
            keys.prefix_in_script(),
            include_str!("scripts/keys.lua"),
            "local function attempt(KEYS, ARGV)",
            redis.scripts.attempt.body(),
            "end local function release(KEYS, ARGV)",
            redis.scripts.release.body(),
            "end",
            include_str!("scripts/batch.lua"),
        ];
        let recent = redis.recent.single().to_owned();
        Some(Self { script: Script::new(&code.join("\n")), keys: keys.clone(), recent })
    }

    /// Loads the script, and checks that the server accepts any locks together in one call.
    ///
    /// A server refuses the whole call if its keys are in different slots, or if the user may not
    /// use one of them. Later calls would then overtake the entries of that batch. So this runs an
    /// empty batch that names random locks.
    pub(super) async fn probe(&self, connection: &mut impl ConnectionLike) -> RedisResult<()> {
        let random = || Name::new(RequestId::random()?.to_string());
        let mut call = redis::cmd("EVALSHA");
        call.arg(self.script.hash()).arg(3);
        for _ in 0..2 {
            call.arg(self.keys.holders(&random().map_err(std::io::Error::other)?));
        }
        call.arg(&self.recent).arg(self.prefix()).arg("");
        self.script.load(connection, &call).await?.exec_async(connection).await
    }

    fn prefix(&self) -> Option<&str> {
        Some(self.keys.prefix()).filter(|prefix| !prefix.is_empty())
    }
}

/// The entries of one call, in the form in which they are sent.
#[derive(Default)]
pub(super) struct Batch {
    /// `None` until the batch has an attempt.
    terms: Option<Terms>,
    kinds: Vec<u8>,
    details: Vec<u8>,
    /// These three are lists of arguments.
    locks: Vec<u8>,
    ids: Vec<u8>,
    floors: Vec<u8>,
}

/// What the attempts of a batch have in common.
struct Terms {
    ttl: Duration,
    holder: Arc<str>,
    note: Option<Arc<str>>,
    has_floor: bool,
    channel: Arc<str>,
    text: String,
}

impl Terms {
    fn are_those_of(&self, request: &Request) -> bool {
        self.ttl == request.ttl
            && self.holder == request.holder
            && self.note == request.note
            && self.has_floor == request.floor.is_some()
    }
}

impl Batch {
    /// Whether a step that [fits a batch](Step::fits_batch) can join this one.
    pub(super) fn accepts(&self, step: &Step<'_>) -> bool {
        matches!(step.action, Action::Release { .. })
            || self.terms.as_ref().is_none_or(|terms| terms.are_those_of(step.request))
    }

    pub(super) fn add(&mut self, step: &Step<'_>) {
        let request = step.request;
        push(&mut self.locks, step.redis.keys().holders(&request.names[0]).as_bytes());
        push(&mut self.ids, &request.id.digits());
        match request.floor {
            Some(floor) => push(&mut self.floors, floor.to_string().as_bytes()),
            None => push(&mut self.floors, b""),
        }
        let Action::Attempt { channel, serial, stay, time_left, .. } = &step.action else {
            self.kinds.push(b'r');
            return self.details.extend(b"0,0,0,");
        };
        self.kinds.push(b'a');
        // Writing to a vector cannot fail.
        let _ = write!(self.details, r#""{}","{stay}","{time_left}","#, serial.number);
        self.terms.get_or_insert_with(|| Terms {
            ttl: request.ttl,
            holder: Arc::clone(&request.holder),
            note: request.note.clone(),
            has_floor: request.floor.is_some(),
            channel: Arc::clone(channel),
            text: holder_of(request),
        });
    }

    /// Appends the batch's command to `output`, and empties the batch.
    pub(super) fn finish(&mut self, format: &Format, output: &mut Vec<u8>) {
        let count = self.kinds.len();
        let terms = &self.terms;
        let has_floors = terms.as_ref().is_some_and(|terms| terms.has_floor);
        let lists = if has_floors { 3 } else { 2 };
        header(output, b'*', 9 + usize::from(format.prefix().is_some()) + lists * count);
        push(output, b"EVALSHA");
        push(output, format.script.hash().as_bytes());
        push(output, (count + 1).to_string().as_bytes());
        output.extend(&self.locks);
        push(output, format.recent.as_bytes());
        if let Some(prefix) = format.prefix() {
            push(output, prefix.as_bytes());
        }
        push(output, &self.kinds);
        let common = match terms {
            Some(terms) => [&millis(terms.ttl).to_string(), &*terms.channel, &terms.text],
            None => [""; 3],
        };
        common.iter().for_each(|text| push(output, text.as_bytes()));
        push(output, &self.details);
        output.extend(&self.ids);
        if has_floors {
            output.extend(&self.floors);
        }
        self.clear();
    }

    pub(super) fn clear(&mut self) {
        let Self { terms, kinds, details, locks, ids, floors } = self;
        *terms = None;
        [kinds, details, locks, ids, floors].into_iter().for_each(Vec::clear);
    }
}

/// Appends an argument of a command.
fn push(output: &mut Vec<u8>, argument: &[u8]) {
    header(output, b'$', argument.len());
    output.extend(argument);
    output.extend(b"\r\n");
}

fn header(output: &mut Vec<u8>, kind: u8, size: usize) {
    output.push(kind);
    // Writing to a vector cannot fail.
    let _ = write!(output, "{size}\r\n");
}
