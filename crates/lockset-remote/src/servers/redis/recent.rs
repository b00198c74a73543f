//! The key in which a server lists its latest locks with their fences: see `keys.lua`.
//!
//! A script has to name that key beside the keys of its locks, and in a cluster, all keys of a
//! script must be in one slot. So there, each slot has a list of its own.

use core::fmt::Write as _;
use std::borrow::Cow;
use std::sync::OnceLock;

use lockset_api::Name;

use super::hash_slots::{CRC, SLOTS, slot};

/// Names the list for a lock.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// For each slot, the least number whose digits hash to it. Set once the server is known to
    /// have slots.
    tags: OnceLock<Box<[u32]>>,
}

impl Recent {
    pub(super) fn key(&self, name: &Name) -> Cow<'static, str> {
        match self.tags.get() {
            None => "lockset:recent".into(),
            Some(tags) => format!("lockset:{{{}}}:recent", tags[usize::from(slot(name))]).into(),
        }
    }

    /// Makes all later calls use the list of their slot.
    pub(super) fn use_slots(&self) {
        self.tags.get_or_init(tags);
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
