//! The entries of one bucket in memory.
//!
//! All buckets grow at the same rate. If each were one vector, the allocator could rarely reuse the smaller ones that
//! they leave behind, and every insertion would move kilobytes. Entries therefore stay in chunks of equal size.

use std::ops::{Index, IndexMut};

use super::Entry;
use torrens_core::crypto::digest::Digest;

const CHUNK: usize = 16;

/// Entries in the order of their addition.
#[derive(Clone, Default)]
pub(super) struct Slots {
    full: Vec<Box<[Entry]>>,
    /// At most [`CHUNK`] entries, and empty only if there are none at all.
    last: Vec<Entry>,
}

impl Slots {
    pub fn len(&self) -> usize {
        self.full.len() * CHUNK + self.last.len()
    }

    pub fn push(&mut self, entry: Entry) {
        if self.last.len() == CHUNK {
            self.full.push(self.last.drain(..).collect());
        }
        self.last.reserve_exact(1);
        self.last.push(entry);
    }

    pub fn pop_if(&mut self, predicate: impl FnOnce(&mut Entry) -> bool) -> Option<Entry> {
        let entry = self.last.pop_if(predicate)?;
        if self.last.is_empty() {
            self.last.extend(self.full.pop().unwrap_or_default());
        }
        Some(entry)
    }

    pub fn truncate(&mut self, length: usize) {
        while self.len() > length {
            self.pop_if(|_| true);
        }
        // Short-lived rows visit every bucket, so the capacities of small buckets would creep up to a whole chunk.
        if self.full.is_empty() {
            self.last.shrink_to_fit();
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.full.iter().flatten().chain(&self.last)
    }
}

impl Index<u32> for Slots {
    type Output = Entry;

    fn index(&self, slot: u32) -> &Entry {
        &self.full.get(slot as usize / CHUNK).map_or(&self.last[..], |chunk| chunk)[slot as usize % CHUNK]
    }
}

impl IndexMut<u32> for Slots {
    fn index_mut(&mut self, slot: u32) -> &mut Entry {
        &mut self.full.get_mut(slot as usize / CHUNK).map_or(&mut self.last[..], |chunk| chunk)[slot as usize % CHUNK]
    }
}

/// Entries that are accessed by their position in the order of places.
#[derive(Clone, Default)]
pub(super) struct Entries {
    slots: Slots,
    /// The slot at each position.
    order: Vec<u32>,
}

impl Entries {
    pub fn new(slots: Slots) -> Self {
        let mut order: Vec<u32> = (0..slots.len() as u32).collect();
        order.sort_by_cached_key(|slot| sort_key(&slots[*slot].place));
        Self { slots, order }
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// The position that `place` has, or would have.
    pub fn find(&self, place: &Digest) -> Result<usize, usize> {
        self.order.binary_search_by_key(&sort_key(place), |slot| sort_key(&self.slots[*slot].place))
    }

    pub fn get(&self, position: usize) -> Entry {
        self.slots[self.order[position]]
    }

    /// Replaces an entry with another of the same place.
    pub fn replace(&mut self, position: usize, entry: Entry) {
        self.slots[self.order[position]] = entry;
    }

    pub fn insert(&mut self, position: usize, entry: Entry) {
        self.order.insert(position, self.slots.len() as u32);
        self.slots.push(entry);
    }

    pub fn remove(&mut self, position: usize) -> Entry {
        let freed = self.order.remove(position);
        let (removed, last) = (self.slots[freed], self.order.len() as u32);
        if let Some(moved) = self.order.iter_mut().find(|slot| **slot == last) {
            self.slots[freed] = self.slots[last];
            *moved = freed;
        }
        self.slots.truncate(self.order.len());
        removed
    }

    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.order.iter().map(|slot| &self.slots[*slot])
    }
}

/// Has the order of the bytes, and compares without a call to `memcmp`.
fn sort_key(place: &Digest) -> (u128, u128) {
    let (halves, _) = place.0.as_chunks();
    (u128::from_be_bytes(halves[0]), u128::from_be_bytes(halves[1]))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use torrens_core::crypto::digest::hash;

    #[test]
    fn entries_behave_like_a_sorted_map_while_they_grow_and_shrink() {
        let (mut entries, mut model) = (Entries::default(), BTreeMap::new());
        for step in 0..6000u32 {
            let [key, choice, ..] = hash("step", &[&step.to_be_bytes()]).0;
            let place = hash("place", &[&[key % 80]]);
            let entry = Entry { place, content: Digest::ZERO, bytes: step, rows: 1 };
            let is_put = choice < [230, 0, 128][step as usize / 500 % 3];
            let previous = if is_put { model.insert(place, step) } else { model.remove(&place) };
            let found = entries.find(&place);
            assert_eq!(found.ok().map(|at| entries.get(at).bytes), previous);
            match (found, is_put) {
                (Ok(at), true) => entries.replace(at, entry),
                (Err(at), true) => entries.insert(at, entry),
                (Ok(at), false) => assert_eq!(Some(entries.remove(at).bytes), previous),
                (Err(_), false) => entries = Entries::new(entries.slots),
            }
            assert!(entries.iter().map(|entry| (&entry.place, &entry.bytes)).eq(&model));
            assert!(entries.len() > CHUNK || entries.slots.last.capacity() == entries.len());
        }
    }
}
