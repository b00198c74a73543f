//! The slots into which a cluster divides its keys, and which node has each slot.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crc::{CRC_16_XMODEM, Crc};
use redis::{Value, from_redis_value, from_redis_value_ref};

pub(crate) const CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

pub(crate) const SLOTS: u16 = 16384;

/// Returns the slot of a key. It depends on the key's hash tag, or else on the whole key.
pub(crate) fn slot_of(key: &str) -> u16 {
    CRC.checksum(tag_of(key).unwrap_or(key).as_bytes()) % SLOTS
}

/// Returns a key's hash tag: the text between its first `{` and the next `}`, unless that is empty.
pub(crate) fn tag_of(key: &str) -> Option<&str> {
    let (tag, _) = key.split_once('{')?.1.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// The master node of each range of slots. If ranges overlap after [`assign`](Self::assign), the
/// first range applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slots(Vec<(RangeInclusive<u16>, Arc<str>)>);

impl Slots {
    /// Parses the answer to `CLUSTER SLOTS`. `asked` is the host of the node that answered. Where
    /// the answer omits a host, `asked` is used.
    pub(crate) fn parse(answer: &Value, asked: &str) -> Option<Self> {
        let parts: Vec<Vec<Value>> = from_redis_value_ref(answer).ok()?;
        let parts = parts.into_iter().map(|part| {
            let [first, last, master, ..] = <[Value; 3]>::try_from(part.get(..3)?.to_vec()).ok()?;
            let first = from_redis_value(first).ok()?;
            let last = from_redis_value(last).ok()?;
            let master: Vec<Value> = from_redis_value(master).ok()?;
            let host: Option<String> = from_redis_value_ref(master.first()?).ok()?;
            let port: u16 = from_redis_value_ref(master.get(1)?).ok()?;
            let host = host.filter(|host| !host.is_empty()).unwrap_or_else(|| asked.to_owned());
            Some((first..=last, format!("{host}:{port}").into()))
        });
        parts.collect::<Option<_>>().map(Self)
    }

    pub(crate) fn owner_of(&self, slot: u16) -> Option<&Arc<str>> {
        self.0.iter().find(|(part, _)| part.contains(&slot)).map(|(_, node)| node)
    }

    /// Assigns one slot to another node. This is for a move that the cluster's own list does not
    /// show yet.
    pub(crate) fn assign(&mut self, slot: u16, node: &Arc<str>) {
        self.0.insert(0, (slot..=slot, Arc::clone(node)));
    }

    /// Returns all nodes that have slots, some of them more than once.
    pub(crate) fn owners(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().map(|(_, node)| node)
    }

    /// Returns one slot of each node that has slots.
    pub(crate) fn one_of_each_owner(&self) -> Vec<u16> {
        let owners: BTreeMap<_, _> = self.0.iter().map(|(part, node)| (node, part)).collect();
        owners.values().map(|part| *part.start()).collect()
    }

    /// Returns the ranges in the order of their slots. Nodes list them in different orders.
    pub(crate) fn sorted(&self) -> Self {
        let mut parts = self.0.clone();
        parts.sort_by_key(|(part, _)| *part.start());
        Self(parts)
    }

    pub(crate) fn of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a RangeInclusive<u16>> {
        self.0.iter().filter(move |(_, owner)| **owner == *node).map(|(part, _)| part)
    }
}
