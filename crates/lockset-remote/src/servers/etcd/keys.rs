//! The names of a store's keys. `etcd.rs` has a table of them.

use core::fmt::Write;

use lockset_api::Name;

use crate::request::{Mode, Request, RequestId};

/// Creates the keys that begin with one prefix.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a> {
    /// The user's prefix, which may be empty.
    pub(super) prefix: &'a str,
}

impl Keys<'_> {
    /// Returns the beginning of all keys.
    pub(super) fn root(self) -> String {
        [self.prefix, "lockset/"].concat()
    }

    /// Returns the beginning of the keys of all locks whose names begin with `start`.
    pub(super) fn locks(self, start: &str) -> String {
        self.with_name("lockset/lock/", start)
    }

    /// Returns the beginning of the keys in this lock's queue. No other lock's keys begin with it.
    pub(super) fn queue(self, name: &Name) -> String {
        self.locks(name.as_str()) + "/"
    }

    /// Returns the beginning of the keys of this job's slots.
    pub(super) fn slots(self, name: &Name) -> String {
        self.with_name("lockset/slot/", name.as_str()) + "/"
    }

    /// Returns the beginning of the keys of the notes on this job's slots. No escaped name has `%n`.
    pub(super) fn slot_notes(self, name: &Name) -> String {
        self.with_name("lockset/slot/", name.as_str()) + "%notes/"
    }

    pub(super) fn request(self, request: &Request) -> String {
        let mut key = self.queue(&request.names[0]);
        // Writing to a string cannot fail.
        let _ = match request.mode {
            Mode::Exclusive => write!(key, "{}/exclusive", request.id),
            Mode::Shared => write!(key, "{}/shared", request.id),
            Mode::Permits { n, of } => write!(key, "{}/{n}-of-{of}", request.id),
        };
        key
    }

    /// Returns the key that counts how often a session has recalled its attempts.
    pub(super) fn recalls(self, session: i64) -> String {
        format!("{}lockset/session/{session:016x}", self.prefix)
    }

    /// Returns the lock whose [`queue`](Self::queue) this is, if there is such a lock.
    pub(super) fn lock_of(self, queue: &[u8]) -> Option<Name> {
        let queue = core::str::from_utf8(queue).ok()?;
        let escaped = queue.strip_prefix(&self.locks(""))?.strip_suffix('/')?;
        let name = Name::new(escaped.replace("%2F", "/").replace("%25", "%")).ok()?;
        (self.queue(&name) == queue).then_some(name)
    }

    fn with_name(self, kind: &str, name: &str) -> String {
        let mut key = [self.prefix, kind].concat();
        for char in name.chars() {
            match char {
                // In a key, a slash marks the end of the name, so a slash in the name is escaped.
                // Otherwise, `billing/nightly` would be in the queue of `billing`.
                '/' => key.push_str("%2F"),
                '%' => key.push_str("%25"),
                char => key.push(char),
            }
        }
        key
    }
}

/// Parses a key of this queue into its request and mode; `None` for another program's key.
pub(super) fn parse_key(key: &[u8], queue: &str) -> Option<(RequestId, Mode)> {
    let rest = core::str::from_utf8(key).ok()?.strip_prefix(queue)?;
    let (id, mode) = rest.split_once('/')?;
    let mode = match mode {
        "exclusive" => Mode::Exclusive,
        "shared" => Mode::Shared,
        permits => {
            let (n, of) = permits.split_once("-of-")?;
            Mode::Permits { n: n.parse().ok()?, of: of.parse().ok()? }
        }
    };
    Some((id.parse().ok()?, mode))
}
