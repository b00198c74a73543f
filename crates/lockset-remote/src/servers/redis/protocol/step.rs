//! An attempt or a release, which is sent as a call of its own or as an entry of a batch.

use std::sync::Arc;

use redis::Cmd;

use super::call::Call;
use super::script::Script;
use super::{Protocol, millis};
use crate::request::{Mode, Request};

pub(crate) struct Step {
    pub(crate) protocol: Arc<Protocol>,
    pub(crate) request: Request,
    pub(crate) action: Action,
}

/// What the server is told beside the request. Times are in milliseconds.
pub(crate) enum Action {
    Attempt {
        /// The channel for the grant, if the request has to wait.
        channel: Arc<str>,
        serial: Serial,
        /// How long the request keeps its place in the queue, or 0 if it does not wait.
        stay: u64,
        time_left: u64,
        /// Whether the attempt is made for a group of waiters: see `group_poller.rs`.
        is_for_group: bool,
    },
    Release {
        /// The number below which the request's attempts are void: see `unacked.rs`.
        void: Option<u64>,
    },
}

/// The number of a copy of an attempt, or of a release.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Serial {
    pub(crate) number: u64,
    /// Whether an earlier copy is unanswered.
    pub(crate) voids_earlier: bool,
}

impl Step {
    /// Whether `batch.lua` can run this step.
    pub(crate) fn fits_batch(&self) -> bool {
        let is_usual = match self.action {
            Action::Attempt { serial, is_for_group, .. } => !serial.voids_earlier && !is_for_group,
            Action::Release { void } => void.is_none(),
        };
        is_usual && self.request.names.len() == 1 && self.request.mode == Mode::Exclusive
    }

    fn script(&self) -> &Script {
        match self.action {
            Action::Attempt { .. } => &self.protocol.scripts.attempt,
            Action::Release { .. } => &self.protocol.scripts.release,
        }
    }

    /// Returns the command for this step alone.
    pub(crate) fn command(&self) -> Cmd {
        let request = &self.request;
        let mut call = Call::of_request(&self.protocol, self.script(), request);
        match &self.action {
            Action::Attempt { channel, serial, stay, time_left, is_for_group } => {
                call.arg(request.mode.weight()).arg(request.mode.limit());
                call.arg(millis(request.ttl)).arg(stay).arg(&**channel);
                call.arg(holder_of(request));
                call.arg(request.floor.map(|floor| floor.to_string()).unwrap_or_default());
                call.arg(serial.number).arg(serial.voids_earlier);
                call.arg(time_left).arg(is_for_group);
            }
            Action::Release { void } => {
                call.arg(void.map(|serial| serial.to_string()).unwrap_or_default());
            }
        }
        call.into_command()
    }
}

/// Returns the text that the server keeps about a request's holder.
pub(crate) fn holder_of(request: &Request) -> String {
    [&request.holder, "\n", request.note.as_deref().unwrap_or_default()].concat()
}
