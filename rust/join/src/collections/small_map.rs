//! A sorted map for the parts of the plan that usually have one entry, but may have thousands.

use std::collections::BTreeMap;

/// The entry with the smallest key is stored inline, so reading it costs no further cache miss.
#[derive(Clone, Debug)]
pub(crate) struct SmallMap<K, V> {
    first: Option<(K, V)>,
    rest: BTreeMap<K, V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> SmallMap<K, V> {
        SmallMap { first: None, rest: BTreeMap::new() }
    }
}

impl<K: Ord, V: Default> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let (first, value) = self.first.as_ref()?;
        if first == key { Some(value) } else { self.rest.get(key) }
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V {
        if self.first.as_ref().is_some_and(|(first, _)| *first < key) {
            return self.rest.entry(key).or_default();
        }
        self.rest.extend(self.first.take_if(|(first, _)| *first != key));
        &mut self.first.get_or_insert_with(|| (key, V::default())).1
    }

    pub(crate) fn remove(&mut self, key: &K) {
        if self.first.as_ref().is_some_and(|(first, _)| first == key) {
            self.first = self.rest.pop_first();
        } else {
            self.rest.remove(key);
        }
    }

    /// The entries by ascending key.
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.first.iter().map(|(key, value)| (key, value)).chain(&self.rest)
    }

    #[inline]
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves_like_a_b_tree() {
        let (mut map, mut expected) = (SmallMap::<u64, u32>::default(), BTreeMap::<u64, u32>::new());
        for random in (0..500_u32).map(|step| xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes())) {
            let key = random % 4;
            if random & 4 == 0 {
                *map.get_or_default(key) += 1;
                *expected.entry(key).or_default() += 1;
            } else {
                map.remove(&key);
                expected.remove(&key);
            }
            assert!(map.iter().eq(&expected));
            assert_eq!((map.len(), map.is_empty()), (expected.len(), expected.is_empty()));
            assert!((0..4).all(|key| map.get(&key) == expected.get(&key)));
        }
    }
}
