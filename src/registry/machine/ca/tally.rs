//! A multiset that is cheap to clone.

use imbl::OrdMap;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Tally<K: Ord>(OrdMap<K, usize>);

impl<K: Ord> Default for Tally<K> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord + Clone> Tally<K> {
    pub fn count(&self, key: &K) -> usize {
        self.0.get(key).copied().unwrap_or_default()
    }

    pub fn add(&mut self, key: &K) {
        *self.0.entry(key.clone()).or_default() += 1;
    }

    pub fn remove(&mut self, key: &K) {
        match self.0.get_mut(key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(key),
        }
    }

    /// The smallest key that is not less than `start`.
    pub fn first_from(&self, start: K) -> Option<&K> {
        self.0.range(start..).next().map(|(key, _)| key)
    }
}
