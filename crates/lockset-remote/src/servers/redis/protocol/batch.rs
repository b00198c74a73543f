//! Several attempts and releases in one call of a script, `batch.lua`.
//!
//! Most of what a single call costs the server is the same for all calls: the script's start, the
//! check of the server's role, the clock, and in a quorum the check for a restart. A batch pays for
//! that once. It contains the scripts of the single calls, and runs them for whatever its fast path
//! declines. So a batch takes one round trip, and keeps the order of its entries.

use core::fmt::Write as _;
use std::sync::Arc;

use redis::Cmd;

use super::call::Call;
use super::millis;
use super::step::{Action, Step, holder_of};
use crate::request::Request;

/// Steps of one store and one connection that share a call.
pub(crate) struct Batch {
    /// At least one. Each of them [fits a batch](Step::fits_batch).
    steps: Vec<Arc<Step>>,
}

impl Batch {
    pub(crate) fn new(first: Arc<Step>) -> Self {
        Self { steps: vec![first] }
    }

    pub(crate) fn steps(&self) -> &[Arc<Step>] {
        &self.steps
    }

    /// Returns whether the step has the batch's slot, and what its attempts have in common.
    pub(crate) fn accepts(&self, step: &Step) -> bool {
        let Step { protocol, request, action } = step;
        let slot = |request: &Request| protocol.keys.slot(&request.names[0]);
        if protocol.recent.has_slots() && slot(request) != slot(&self.steps[0].request) {
            return false;
        }
        let Action::Attempt { channel, .. } = action else { return true };
        self.first_attempt().is_none_or(|(first, first_channel)| {
            first.ttl == request.ttl
                && first.holder == request.holder
                && first.note == request.note
                && first.floor.is_some() == request.floor.is_some()
                && first_channel == &**channel
        })
    }

    pub(crate) fn push(&mut self, step: Arc<Step>) {
        self.steps.push(step);
    }

    /// Returns the call of the script. `batch_entries.lua` describes its keys and arguments.
    pub(crate) fn call(&self) -> Call<'_> {
        let mut kinds = String::with_capacity(self.steps.len());
        let mut details = String::with_capacity(self.steps.len() * 32);
        for step in &self.steps {
            if let Action::Attempt { serial, stay, time_left, .. } = &step.action {
                kinds.push('a');
                // Writing to a string cannot fail.
                let _ = write!(details, r#""{}","{stay}","{time_left}","#, serial.number);
            } else {
                kinds.push('r');
                details.push_str("0,0,0,");
            }
        }
        let mut call = self.with_keys();
        call.arg(kinds);
        let first = self.first_attempt();
        match first {
            Some((first, channel)) => {
                call.arg(millis(first.ttl)).arg(channel).arg(holder_of(first))
            }
            None => call.arg(&[""; 3]),
        };
        call.arg(details);
        for step in &self.steps {
            call.arg(&step.request.id.digits()[..]);
        }
        if first.is_some_and(|(first, _)| first.floor.is_some()) {
            for step in &self.steps {
                call.arg(step.request.floor.map_or(0, |floor| floor.value()));
            }
        }
        call
    }

    fn with_keys(&self) -> Call<'_> {
        let Step { protocol, request, .. } = &*self.steps[0];
        let keys = &protocol.keys;
        let names = || self.steps.iter().map(|step| &step.request.names[0]);
        let mut all: Vec<_> = names().map(|name| keys.holders(name)).collect();
        if keys.are_plain {
            all.extend(names().map(|name| keys.prefixed(name.as_str())));
        } else if protocol.has_slots() {
            // While a slot is being migrated, the node has to refuse the call if it lacks any key.
            for part in [":queue", ":waiters"] {
                all.extend(names().map(|name| keys.holders(name) + part));
            }
        }
        all.push(protocol.recent.key(keys, &request.names[0]).into_owned());
        let script = &protocol.scripts.batch;
        let mut command = Cmd::with_capacity(all.len() * 3 + 9, all.len() * 128 + 512);
        command.arg("EVALSHA").arg(script.hash()).arg(all.len()).arg(all);
        Call::after_keys(keys, script, command)
    }

    /// Returns the request and the channel of the first attempt.
    fn first_attempt(&self) -> Option<(&Request, &str)> {
        self.steps.iter().find_map(|step| match &step.action {
            Action::Attempt { channel, .. } => Some((&step.request, &**channel)),
            Action::Release { .. } => None,
        })
    }
}
