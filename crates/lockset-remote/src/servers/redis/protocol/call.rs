//! The command that calls a script.

use std::borrow::Cow;
use std::sync::Arc;

use lockset_api::Name;
use redis::{Cmd, ToRedisArgs};

use super::Protocol;
use super::keys::Keys;
use super::script::Script;
use super::step::Step;
use crate::request::Request;

/// A script with its keys and arguments.
pub(crate) struct Call<'a> {
    pub(crate) script: &'a Script,
    /// Empty for a step, which needs a command of its own only if it is not sent in a batch.
    command: Cmd,
    step: Option<Arc<Step>>,
}

impl<'a> Call<'a> {
    /// Prepares an attempt or a release, with all its arguments.
    pub(crate) fn of_step(script: &'a Script, step: Step) -> Self {
        Self { script, command: Cmd::new(), step: Some(Arc::new(step)) }
    }

    pub(crate) const fn step(&self) -> Option<&Arc<Step>> {
        self.step.as_ref()
    }

    /// Returns the command for this call alone.
    pub(crate) fn command(&self) -> Cow<'_, Cmd> {
        self.step.as_ref().map_or(Cow::Borrowed(&self.command), |step| Cow::Owned(step.command()))
    }

    pub(crate) fn into_command(self) -> Cmd {
        self.command
    }

    /// Prepares a call that needs only the keys with the holders of these locks.
    pub(crate) fn of_holders(protocol: &Protocol, script: &'a Script, names: &[Name]) -> Self {
        let keys = &protocol.keys;
        let mut command = Cmd::with_capacity(6, 256);
        let count = names.len() * if keys.are_plain { 2 } else { 1 };
        command.arg("EVALSHA").arg(script.hash()).arg(count);
        for name in names {
            command.arg(keys.holders(name));
            command.arg(keys.are_plain.then(|| keys.prefixed(name.as_str())));
        }
        Self::after_keys(keys, script, command)
    }

    /// Prepares a call with these keys.
    pub(crate) fn of_keys(protocol: &Protocol, script: &'a Script, keys: &[&str]) -> Self {
        let mut command = redis::cmd("EVALSHA");
        command.arg(script.hash()).arg(keys.len()).arg(keys);
        Self::after_keys(&protocol.keys, script, command)
    }

    /// Prepares a call for a request, with its keys and its id.
    pub(crate) fn of_request(protocol: &Protocol, script: &'a Script, request: &Request) -> Self {
        let mut call = Self::new(protocol, script, &request.names);
        call.arg(&request.id.digits()[..]);
        call
    }

    /// Prepares a call that needs all keys of these locks, and the list of recent locks.
    pub(crate) fn new(protocol: &Protocol, script: &'a Script, names: &[Name]) -> Self {
        let keys = &protocol.keys;
        let recent = protocol.recent.key(keys, &names[0]);
        if keys.are_plain {
            let name = &names[0];
            let record = keys.holders(name);
            return Self::of_keys(
                protocol,
                script,
                &[&record, &keys.prefixed(name.as_str()), &recent],
            );
        }
        // This capacity is enough for the longest call with one name of usual length. Longer calls
        // reallocate.
        let mut command = Cmd::with_capacity(20, 512);
        command.arg("EVALSHA").arg(script.hash()).arg(names.len() * 3 + 1);
        for name in names {
            let mut key = keys.holders(name);
            let lock = key.len();
            command.arg(&key);
            for part in [":queue", ":waiters"] {
                key.truncate(lock);
                key.push_str(part);
                command.arg(&key);
            }
        }
        command.arg(&*recent);
        Self::after_keys(keys, script, command)
    }

    /// Completes a command that has all its keys. A prefix is the script's first argument.
    pub(crate) fn after_keys(keys: &Keys, script: &'a Script, mut command: Cmd) -> Self {
        if !keys.prefix().is_empty() {
            command.arg(keys.prefix());
        }
        Self { script, command, step: None }
    }

    pub(crate) fn arg(&mut self, arg: impl ToRedisArgs) -> &mut Self {
        self.command.arg(arg);
        self
    }
}
