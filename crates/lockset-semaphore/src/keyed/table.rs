//! A table of values by their hashes, in which values with the same hash stay apart. It never sees
//! a key, so it runs no code of a key.

use core::hash::{BuildHasherDefault, Hasher};
use std::collections::{BTreeMap, HashMap, hash_map};

/// Says where a value is. Later values have higher ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub(super) hash: u64,
    pub(super) id: u64,
}

pub(super) struct Table<V> {
    /// At most one value for each hash, with its id.
    values: HashMap<u64, (u64, V), BuildHasherDefault<Unchanged>>,
    /// The values that found their hash taken. With a proper `Hash`, there are none.
    collided: BTreeMap<Slot, V>,
    next_id: u64,
}

/// A table with room for no more values than this is not worth shrinking.
const SMALL: usize = 64;

impl<V> Table<V> {
    pub(super) fn new() -> Self {
        Self { values: HashMap::default(), collided: BTreeMap::new(), next_id: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.values.len() + self.collided.len()
    }

    /// Returns the oldest value that has the hash of `from`, and at least its id.
    pub(super) fn first_from(&mut self, from: Slot) -> Option<(Slot, &mut V)> {
        let hash = from.hash;
        let usual = self.values.get_mut(&hash).map(|(id, value)| (Slot { hash, id: *id }, value));
        let collided = self.collided.range_mut(from..).next().map(|(slot, value)| (*slot, value));
        let fitting = [usual, collided].into_iter().flatten();
        let fitting = fitting.filter(|(slot, _)| slot.hash == hash && slot.id >= from.id);
        fitting.min_by_key(|(slot, _)| slot.id)
    }

    pub(super) fn add(&mut self, hash: u64, value: V) -> Slot {
        let slot = Slot { hash, id: self.next_id };
        self.next_id += 1;
        match self.values.entry(hash) {
            hash_map::Entry::Vacant(vacant) => _ = vacant.insert((slot.id, value)),
            hash_map::Entry::Occupied(_) => _ = self.collided.insert(slot, value),
        }
        slot
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut V> {
        match self.values.get_mut(&slot.hash) {
            Some((id, value)) if *id == slot.id => Some(value),
            _ => self.collided.get_mut(&slot),
        }
    }

    /// Removes the value at `slot`, which must exist.
    pub(super) fn remove(&mut self, slot: Slot) -> Option<V> {
        let removed = self.collided.remove(&slot);
        let removed = removed.or_else(|| Some(self.values.remove(&slot.hash)?.1));
        // Gives back the memory of a burst of values. Half of the room stays free, so that values
        // that come and go do not resize the table each time.
        let len = self.values.len();
        if self.values.capacity() > SMALL.max(8 * len) {
            self.values.shrink_to(2 * len);
        }
        removed
    }
}

/// Takes a number that is a hash already.
#[derive(Default)]
struct Unchanged(u64);

impl Hasher for Unchanged {
    fn write(&mut self, _: &[u8]) {
        unreachable!("a hash is a `u64`");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::{SMALL, Slot, Table};

    #[test]
    fn the_table_shrinks_after_a_burst() {
        let mut table = Table::new();
        let stays = table.add(0, ());
        let burst: Vec<_> = (1..10_000).map(|hash| table.add(hash, ())).collect();
        burst.into_iter().for_each(|slot| table.remove(slot).unwrap());
        assert!(table.values.capacity() <= 2 * SMALL);
        assert!(table.get_mut(stays).is_some());
    }

    #[test]
    fn values_with_one_hash_are_found_from_the_oldest_to_the_newest() {
        let mut table = Table::new();
        let [removed, ..] = [(7, 'a'), (7, 'b'), (8, 'x'), (8, 'y')].map(|(h, v)| table.add(h, v));
        assert_eq!(table.remove(removed), Some('a'));
        table.add(7, 'c');
        table.add(7, 'd');
        assert_eq!(table.len(), 5);
        let mut from = Slot { hash: 7, id: 0 };
        let found = iter::from_fn(|| {
            let (slot, value) = table.first_from(from)?;
            from.id = slot.id + 1;
            Some(*value)
        });
        assert_eq!(found.collect::<String>(), "bcd");
    }
}
