//! The Lua scripts, and how a script gets to a server that does not know it.

use std::sync::{Arc, OnceLock};

use redis::aio::ConnectionLike;
use redis::{Arg, Cmd, ErrorKind, RedisResult, ServerErrorKind};

use crate::servers::redis::config::parameters::Options;
use crate::servers::redis::error::is_unknown_command;

/// The scripts. Each is loaded into a server once, and called by its hash.
pub(crate) struct Scripts {
    pub(crate) attempt: Script,
    pub(crate) renew: Script,
    pub(crate) renew_many: Script,
    pub(crate) release: Script,
    pub(crate) relay: Script,
    pub(crate) report: Script,
    pub(crate) inspect: Script,
    pub(crate) list: Script,
    pub(crate) raise: Script,
    pub(crate) recall: Script,
    pub(crate) enroll: Script,
    pub(crate) slot: Script,
    pub(crate) slot_notes: Script,
    pub(crate) members: Script,
    pub(crate) pass: Script,
    pub(crate) batch: Script,
}

impl Scripts {
    pub(crate) fn new(options: &Options) -> Self {
        let prefix = options.keys.prefix_in_script();
        let settings: Arc<str> =
            format!("{prefix}local HOLDS_BACK = {}\n", options.holds_back).into();
        let script = |parts: &[&[&'static str]]| Script::new(&settings, parts.concat());
        let keys = &[include_str!("../scripts/keys.lua")];
        let basics = &[include_str!("../scripts/basics.lua")];
        let info = include_str!("../scripts/info.lua");
        let member = &[info, include_str!("../scripts/member.lua")];
        let server = include_str!("../scripts/server.lua");
        let rule = include_str!("../scripts/hold_back.lua");
        let is_open = include_str!("../scripts/hold_back_quick.lua");
        let hold_back = &[
            "local function define_rule()",
            server,
            rule,
            "return { held_back = held_back, note_expiry = note_expiry } end",
            include_str!("../scripts/hold_back_lazy.lua"),
        ];
        let report = include_str!("../scripts/report.lua");
        let queue = &[include_str!("../scripts/holders.lua"), include_str!("../scripts/queue.lua")];
        let inspect = "return status_of(KEYS[1])";
        let list = include_str!("../scripts/list.lua");
        let of_member = |main| script(&[keys, basics, member, &[main]]);
        let of_marker = |main| script(&[keys, basics, member, &[server, main]]);
        let recall = of_member(include_str!("../scripts/recall.lua"));
        let enroll = of_marker(include_str!("../scripts/enroll.lua"));
        let slot = of_marker(include_str!("../scripts/slot.lua"));
        let slot_notes = script(&[&[include_str!("../scripts/slot_notes.lua")]]);
        let members = script(&[&["return redis.call('ZRANGE', KEYS[1], 0, -1)"]]);
        let batch = |before: &[_], attempt: &[_], release: &[_], main| {
            script(&[
                before,
                &["local function attempt(KEYS, ARGV)"],
                attempt,
                &["end", "local function release(KEYS, ARGV)"],
                release,
                &["end", include_str!("../scripts/batch_entries.lua"), main],
            ])
        };
        if options.keys.are_plain {
            let key = include_str!("../scripts/plain/key.lua");
            let status = include_str!("../scripts/plain/status.lua");
            let of_key = |main| script(&[keys, basics, member, &[key, main]]);
            let before = [&keys[..], &[is_open], basics, member, hold_back, &[key]].concat();
            let attempt = include_str!("../scripts/plain/attempt.lua");
            let release = include_str!("../scripts/plain/release.lua");
            let together = include_str!("../scripts/plain/batch.lua");
            let confirm = include_str!("../scripts/plain/confirm.lua");
            return Self {
                attempt: script(&[&before, &[attempt]]),
                batch: batch(&before, &[attempt], &[release], together),
                report: script(&[keys, basics, &[info, server, rule, key, confirm, report]]),
                renew: of_key(include_str!("../scripts/plain/renew.lua")),
                release: of_key(release),
                // There is no queue in which a waiter could pass.
                pass: script(&[&["return 0"]]),
                // Nor is there a queue that shows whether another process waits.
                relay: script(&[&["return { 3, 0 }"]]),
                inspect: script(&[keys, basics, &[key, status, inspect]]),
                list: script(&[keys, basics, member, &[key, status, list]]),
                raise: of_key(include_str!("../scripts/plain/raise.lua")),
                renew_many: script(&[&[key, include_str!("../scripts/plain/renew_many.lua")]]),
                recall,
                enroll,
                slot,
                slot_notes,
                members,
            };
        }
        let status = include_str!("../scripts/status.lua");
        // `first` has `is_open`, and a fast path that comes before or after it.
        let of_queue = |first: &[_], main| {
            [&keys[..], first, basics, member, hold_back, queue, &[main]].concat()
        };
        let release = include_str!("../scripts/release.lua");
        let relay = script(&[
            keys,
            &[is_open],
            basics,
            &["local function release()"],
            member,
            hold_back,
            queue,
            &[release, "end", include_str!("../scripts/relay.lua")],
        ]);
        let of_status = |main| script(&[&of_queue(&[is_open], status), &[main]]);
        let attempt = include_str!("../scripts/attempt.lua");
        let attempt = of_queue(&[is_open, include_str!("../scripts/attempt_quick.lua")], attempt);
        let confirm = include_str!("../scripts/confirm.lua");
        let release = of_queue(&[include_str!("../scripts/release_quick.lua"), is_open], release);
        let together = include_str!("../scripts/batch.lua");
        Self {
            attempt: script(&[&attempt]),
            report: script(&[keys, basics, &[info, server, rule, confirm, report]]),
            batch: batch(&[keys[0], is_open], &attempt, &release, together),
            renew: script(&[keys, basics, &[include_str!("../scripts/renew.lua")]]),
            release: script(&[&release]),
            relay,
            pass: script(&[&of_queue(&[is_open], include_str!("../scripts/pass.lua"))]),
            inspect: of_status(inspect),
            list: of_status(list),
            raise: of_member(include_str!("../scripts/raise.lua")),
            renew_many: script(&[keys, basics, &[include_str!("../scripts/renew_many.lua")]]),
            recall,
            enroll,
            slot,
            slot_notes,
            members,
        }
    }
}

/// The last argument of every call on a connection whose user may not call `INFO`. It is not UTF-8,
/// so no other argument equals it.
pub(crate) const WITHOUT_INFO: &[u8] = b"\xff";

/// A script that runs only on a master.
///
/// Its text is put together only when it is needed. A short program uses few of the scripts, and
/// hashing all of them would take a millisecond.
pub(crate) struct Script {
    settings: Arc<str>,
    parts: Vec<&'static str>,
    hash: OnceLock<String>,
}

impl Script {
    fn new(settings: &Arc<str>, parts: Vec<&'static str>) -> Self {
        Self { settings: Arc::clone(settings), parts, hash: OnceLock::new() }
    }

    pub(crate) fn hash(&self) -> &str {
        self.hash.get_or_init(|| redis::Script::new(&self.code()).get_hash().to_owned())
    }

    /// Loads the script, and returns the command that repeats `call`, an `EVALSHA` of it.
    ///
    /// If the server lacks `SCRIPT`, or the user may not call it, that command is an `EVAL`, which
    /// also loads the script.
    pub(crate) async fn load(
        &self,
        connection: &mut impl ConnectionLike,
        call: &Cmd,
    ) -> RedisResult<Cmd> {
        let denied = ErrorKind::Server(ServerErrorKind::NoPerm);
        match redis::cmd("SCRIPT").arg("LOAD").arg(self.code()).exec_async(connection).await {
            Ok(()) => Ok(call.clone()),
            Err(error) if is_unknown_command(&error) || error.kind() == denied => {
                Ok(self.with_code(call))
            }
            Err(error) => Err(error),
        }
    }

    fn code(&self) -> String {
        [include_str!("../scripts/start.lua"), &self.settings, &self.parts.join("\n")].concat()
    }

    fn with_code(&self, call: &Cmd) -> Cmd {
        let mut eval = redis::cmd("EVAL");
        eval.arg(self.code());
        for arg in call.args_iter().skip(2) {
            if let Arg::Simple(arg) = arg {
                eval.arg(arg);
            }
        }
        eval
    }
}
