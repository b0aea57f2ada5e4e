//! A cache that counts the bytes of its entries and evicts the least recently used first. It has no lock and no limit of
//! its own: its owner locks it, and decides when to evict.
//!
//! INVARIANT: [`ByteLru::bytes`] is the sum of the sizes of all entries.

use std::hash::Hash;

use lru::LruCache;

/// Values by key, each with the size in bytes that its caller stated.
#[derive(Debug)]
#[non_exhaustive]
pub struct ByteLru<K: Hash + Eq, V> {
    entries: LruCache<K, Entry<V>>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Entry<V> {
    value: V,
    bytes: usize,
}

impl<K: Hash + Eq, V> Default for ByteLru<K, V> {
    fn default() -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0 }
    }
}

impl<K: Hash + Eq, V> ByteLru<K, V> {
    /// The sum of the sizes of all entries.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the key's value, and makes its entry the most recently used.
    pub fn get(&mut self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Adds or replaces the key's entry, and makes it the most recently used. No other entry is evicted.
    pub fn put(&mut self, key: K, value: V, bytes: usize) {
        self.bytes += bytes;
        if let Some(replaced) = self.entries.put(key, Entry { value, bytes }) {
            self.bytes -= replaced.bytes;
        }
    }

    /// Changes the key's value in place, and makes its entry the most recently used. A new key starts with the default
    /// value. `change` returns the value's new size.
    pub fn update(&mut self, key: K, change: impl FnOnce(&mut V) -> usize)
    where
        V: Default,
    {
        let entry = self.entries.get_or_insert_mut(key, Entry::default);
        let bytes = change(&mut entry.value);
        self.bytes = self.bytes - entry.bytes + bytes;
        entry.bytes = bytes;
    }

    /// Removes the least recently used entry and returns its value, which the caller can drop outside its lock.
    pub fn evict(&mut self) -> Option<V> {
        let (_, entry) = self.entries.pop_lru()?;
        self.bytes -= entry.bytes;
        Some(entry.value)
    }

    /// Evicts entries until the rest take at most `bytes_max`.
    pub fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            self.evict();
        }
    }

    /// Removes all entries whose keys match.
    pub fn remove_matching(&mut self, matches: impl Fn(&K) -> bool)
    where
        K: Clone,
    {
        let keys: Vec<K> = self.entries.iter().map(|(key, _)| key).filter(|key| matches(key)).cloned().collect();
        for key in keys {
            if let Some(entry) = self.entries.pop(&key) {
                self.bytes -= entry.bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys 1, 2 and 3 in this order, with ten bytes each.
    fn fill_cache() -> ByteLru<u32, String> {
        let mut cache = ByteLru::default();
        for key in 1..=3 {
            cache.put(key, key.to_string(), 10);
        }
        cache
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted_first() {
        let mut cache = fill_cache();
        cache.get(&1);
        assert_eq!(cache.evict().as_deref(), Some("2"));
        cache.shrink_to(10);
        assert_eq!(cache.get(&3), None);
        assert_eq!(cache.get(&1).map(String::as_str), Some("1"));
        cache.shrink_to(0);
        assert!(cache.is_empty());
        assert_eq!(cache.evict(), None);
    }

    #[test]
    fn a_replaced_value_no_longer_counts() {
        let mut cache = fill_cache();
        cache.put(1, "new".to_owned(), 4);
        assert_eq!(cache.bytes(), 24);
        assert_eq!(cache.len(), 3);
    }

    #[test]
    fn an_update_changes_the_value_and_its_size() {
        let mut cache = fill_cache();
        for key in [1, 4] {
            cache.update(key, |value| {
                value.push('x');
                value.len()
            });
        }
        assert_eq!(cache.bytes(), 23);
        let evicted: Vec<String> = std::iter::from_fn(|| cache.evict()).collect();
        assert_eq!(evicted, ["2", "3", "1x", "x"]);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn removed_entries_no_longer_count() {
        let mut cache = fill_cache();
        cache.remove_matching(|key| *key != 2);
        assert_eq!(cache.bytes(), 10);
        assert_eq!(cache.evict().as_deref(), Some("2"));
    }
}
