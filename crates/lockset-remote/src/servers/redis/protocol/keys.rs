//! The names of a store's keys and channels. `manual.md` describes what they contain.

use lockset_api::{Error, ErrorKind, Name};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::hash_slots::{slot_of, tag_of};
use crate::request::{Mode, RequestId};
use crate::servers::prefix;

/// Decides which keys a name stands for. Two stores share their locks only if they agree on this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    /// Stands in front of every key and channel. If it has a brace, it has a whole hash tag.
    prefix: String,
    /// Whether a lock is the string key of its name.
    pub(crate) are_plain: bool,
}

/// The beginning and the end of the key that describes the holder of a plain key.
const RECORD: (&str, &str) = ("lockset:plain:{", ":holder");

/// The beginnings of all keys that Lockset itself names, after the prefix.
const OWN: [&str; 5] =
    ["lockset:{", "lockset:member", "lockset:plain:", "lockset:recent", "lockset:server"];

/// The characters of a prefix that a label has to encode, so that the label stays a URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b':').remove(b'-').remove(b'_').remove(b'.');

impl Keys {
    pub(crate) fn set_prefix(&mut self, prefix: &str) -> Result<(), Error> {
        let prefix = prefix::of_keys(prefix)?;
        // A single brace would pair with a brace of a lock's key, and split its keys in a cluster.
        if prefix.contains(['{', '}']) && tag_of(&prefix).is_none() {
            let why = "braces in a prefix have to enclose a hash tag, as in `{shop}:`";
            return Err(Error::new(ErrorKind::Config, why));
        }
        self.prefix = prefix;
        Ok(())
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the line with which a script gets the prefix. The prefix is an argument, so that the
    /// server need not keep scripts for each prefix.
    pub(crate) fn prefix_in_script(&self) -> &'static str {
        match self.prefix() {
            "" => "local PREFIX = ''\n",
            _ => "local PREFIX = table.remove(ARGV, 1)\n",
        }
    }

    /// Whether the prefix puts all keys into one slot of a cluster.
    pub(crate) fn share_one_slot(&self) -> bool {
        tag_of(&self.prefix).is_some()
    }

    /// Returns these settings as the end of a URL, or an empty text for the defaults.
    pub(crate) fn query(&self) -> String {
        let prefix = utf8_percent_encode(&self.prefix, ENCODED);
        match (self.are_plain, self.prefix.is_empty()) {
            (false, true) => String::new(),
            (false, false) => format!("?prefix={prefix}"),
            (true, true) => "?keys=plain".to_owned(),
            (true, false) => format!("?keys=plain&prefix={prefix}"),
        }
    }

    /// Refuses locks that these keys cannot represent.
    pub(crate) fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        // In a cluster, the text between the first `{` of a key and the next `}` decides the key's
        // slot. If a lock's name started with `}`, this text would be empty. Then the whole key
        // would decide, and the lock's keys would be in different slots.
        if let Some(name) = names.iter().find(|name| name.as_str().starts_with('}')) {
            let why = "a lock kept by Redis cannot have a name that starts with '}'";
            return Err(Error::new(ErrorKind::InvalidName, why).with_lock(name));
        }
        if !self.are_plain {
            return Ok(());
        }
        let missing = match (names, mode) {
            ([name], Mode::Exclusive) => return self.check_plain(name),
            (_, Mode::Exclusive) => "locks on several names at once",
            (_, Mode::Shared) => "shared locks",
            (_, Mode::Permits { .. }) => "permits",
        };
        let why = format!(
            "with keys=plain, Redis has no {missing}, because a lock is one key with one holder; \
             for this lock, use a store without keys=plain"
        );
        Err(Error::new(ErrorKind::Unsupported, why))
    }

    /// Refuses a plain key that could be a key of Lockset's own, under this prefix or another one.
    fn check_plain(&self, name: &Name) -> Result<(), Error> {
        let key = self.prefixed(name.as_str());
        if name.as_str().starts_with("lockset:") || OWN.iter().any(|own| key.contains(own)) {
            let why = "with keys=plain, a lock's name is its key, and `lockset:` marks the keys \
                       of Lockset itself; choose a name and a prefix without it";
            return Err(Error::new(ErrorKind::InvalidName, why).with_lock(name));
        }
        Ok(())
    }

    /// Refuses names whose keys would not be in one slot of a cluster, and so on one node.
    pub(crate) fn check_in_cluster(&self, names: &[Name]) -> Result<(), Error> {
        if self.are_plain && self.plain_tag(&names[0]).is_empty() {
            let why = "with keys=plain in a cluster, a name may contain `}` only if its first \
                       braces enclose a hash tag, as in {orders}/1";
            return Err(Error::new(ErrorKind::InvalidName, why).with_lock(&names[0]));
        }
        if names.iter().any(|name| self.slot(name) != self.slot(&names[0])) {
            let why = "in a cluster, the names of one lock must have the same beginning in braces, \
                       such as {orders}/1 and {orders}/2: only then are they on one server";
            return Err(Error::new(ErrorKind::InvalidName, why));
        }
        Ok(())
    }

    /// Returns `key` with the prefix in front. For a lock's name, that is the lock's plain key.
    pub(crate) fn prefixed(&self, key: &str) -> String {
        [&self.prefix, key].concat()
    }

    pub(crate) fn channel(&self, id: RequestId) -> String {
        format!("{}lockset:push:{id}", self.prefix)
    }

    /// Returns the channel on which a server asks all connections to report their leases.
    pub(crate) fn common_channel(&self) -> String {
        self.prefixed("lockset:push:all")
    }

    /// Returns the key that describes the holders of a lock.
    pub(crate) fn holders(&self, name: &Name) -> String {
        if !self.are_plain {
            return self.hash(name);
        }
        let (start, end) = RECORD;
        [&self.prefix, start, &self.plain_tag(name), "}:", name.as_str(), end].concat()
    }

    /// Returns the key of a job's time slots. It is the same with plain keys, so a job that changes
    /// to them does not run twice in a slot.
    pub(crate) fn time_slots(&self, name: &Name) -> String {
        self.hash(name) + ":slots"
    }

    /// Returns the key of the notes on a job's time slots.
    pub(crate) fn slot_notes(&self, name: &Name) -> String {
        self.time_slots(name) + ":notes"
    }

    /// Returns the cluster slot of a lock's keys.
    pub(crate) fn slot(&self, name: &Name) -> u16 {
        slot_of(&self.holders(name))
    }

    /// Returns a pattern for `SCAN` that matches the key of the [holders](Self::holders) of each
    /// lock whose name begins with `beginning`.
    pub(crate) fn pattern(&self, beginning: &str) -> String {
        let prefix = literal(&self.prefix);
        let beginning = literal(beginning);
        let (start, end) = RECORD;
        match self.are_plain {
            true => format!("{prefix}{start}*}}:{beginning}*{end}"),
            false => format!("{prefix}lockset:{{{beginning}*}}"),
        }
    }

    /// Returns the lock whose [holders](Self::holders) are in `key`.
    pub(crate) fn name_in(&self, key: &str) -> Option<Name> {
        let key = key.strip_prefix(&self.prefix)?;
        let (start, end) = RECORD;
        let name = match self.are_plain {
            true => key.strip_prefix(start)?.split_once("}:")?.1.strip_suffix(end)?,
            false => key.strip_prefix("lockset:{")?.strip_suffix('}')?,
        };
        Name::new(name).ok()
    }

    fn hash(&self, name: &Name) -> String {
        // This allocates only once and avoids `format!`, because it runs for every call to the
        // server.
        let length = self.prefix.len() + name.as_str().len() + "lockset:{}:waiters".len();
        let mut key = String::with_capacity(length);
        key.push_str(&self.prefix);
        key.push_str("lockset:{");
        key.push_str(name.as_str());
        key.push('}');
        key
    }

    /// Returns the hash tag that puts another key into the slot of a plain key. It is empty if
    /// braces cannot enclose the text that decides the slot.
    fn plain_tag(&self, name: &Name) -> String {
        let key = self.prefixed(name.as_str());
        match tag_of(&key) {
            Some(tag) => tag.to_owned(),
            None if key.contains('}') => String::new(),
            None => key,
        }
    }
}

/// Escapes the signs that have a meaning in the patterns of `SCAN` and of access control lists.
pub(crate) fn literal(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for c in text.chars() {
        if "*?[]\\".contains(c) {
            pattern.push('\\');
        }
        pattern.push(c);
    }
    pattern
}
