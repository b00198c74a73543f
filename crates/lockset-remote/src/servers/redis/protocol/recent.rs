//! The key in which a server lists its latest locks with their fences: see `keys.lua`. With plain
//! keys, a key with only the greatest fence takes the place of that list.
//!
//! A script has to name that key beside the keys of its locks, and in a cluster, all keys of a
//! script must be in one slot. So there, each slot has a list of its own.

use core::fmt::Write as _;
use std::borrow::Cow;
use std::sync::OnceLock;

use lockset_api::Name;

use super::hash_slots::{CRC, SLOTS};
use super::keys::Keys;

/// Names the list for a lock.
#[derive(Debug)]
pub(crate) struct Recent {
    /// The key on a server without slots.
    single: String,
    /// For each slot, the least number whose digits hash to it. Set once the server is known to
    /// have slots.
    tags: OnceLock<Box<[u32]>>,
}

impl Recent {
    pub(crate) fn new(keys: &Keys) -> Self {
        let single = if keys.are_plain { "lockset:plain:fence" } else { "lockset:recent" };
        Self { single: keys.prefixed(single), tags: OnceLock::new() }
    }

    pub(crate) fn key(&self, keys: &Keys, name: &Name) -> Cow<'_, str> {
        let Some(tags) = self.tags.get() else { return Cow::Borrowed(&self.single) };
        let (start, end) = self.single.rsplit_once(':').unwrap_or_default();
        format!("{start}:{{{}}}:{end}", tags[usize::from(keys.slot(name))]).into()
    }

    /// Returns whether the server is known to divide the store's keys into slots.
    pub(crate) fn has_slots(&self) -> bool {
        self.tags.get().is_some()
    }

    /// Makes all later calls use the list of their slot.
    pub(crate) fn use_slots(&self, keys: &Keys) {
        if !keys.share_one_slot() {
            self.tags.get_or_init(tags);
        }
    }
}

fn tags() -> Box<[u32]> {
    let mut tags = vec![0; SLOTS.into()];
    let mut missing = SLOTS;
    let mut digits = String::new();
    let mut number = 0;
    while missing > 0 {
        number += 1;
        digits.clear();
        // Writing to a string cannot fail.
        let _ = write!(digits, "{number}");
        let tag = &mut tags[usize::from(CRC.checksum(digits.as_bytes()) % SLOTS)];
        if *tag == 0 {
            *tag = number;
            missing -= 1;
        }
    }
    tags.into()
}
