//! An ordered map whose clones share what they have in common, for the parts of the metadata that can be large.
//!
//! The entries are in sorted chunks. Changing a clone copies one chunk and the list of chunks, and [`CowMap::changes_since`] skips the
//! chunks that two maps share.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::ops::Index;
use std::sync::Arc;

/// A fuller chunk is split.
const CHUNK_MAX: usize = 128;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A copy-on-write `BTreeMap`.
pub struct CowMap<K, V> {
    /// None is empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// An entry that only one of two maps has. A new value is a removal and an addition.
#[derive(Debug, PartialEq, Eq)]
pub enum Change<'a, K, V> {
    /// Only the older map has it.
    Removed(&'a K, &'a V),
    /// Only the newer map has it.
    Added(&'a K, &'a V),
}

impl<K, V> CowMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entries in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).map(|(key, value)| (key, value))
    }

    /// The keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// The values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Whether one is an unchanged clone of the other.
    pub fn is_shared_with(&self, other: &CowMap<K, V>) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    /// The value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.search(key);
        index.ok().map(|index| &self.chunks[chunk][index].1)
    }

    /// Whether `key` has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// The entries whose key is `first` or greater, in order.
    pub fn iter_from<'a>(&'a self, first: &K) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V>
    where
        K: Ord,
    {
        let (chunk, Ok(index) | Err(index)) = self.search(first);
        self.chunks[chunk..].iter().flat_map(|chunk| chunk.iter()).skip(index).map(|(key, value)| (key, value))
    }

    /// The chunk where `key` belongs, and its position there.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.partition_point(|chunk| chunk[0].0.borrow() <= key).saturating_sub(1);
        let Some(entries) = self.chunks.get(chunk) else { return (0, Err(0)) };
        (chunk, entries.binary_search_by(|(known, _)| known.borrow().cmp(key)))
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// Sets the value of `key`, and returns the one that it had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, index) = self.search(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks.is_empty() {
            chunks.push(Arc::default());
        }
        let entries = Arc::make_mut(&mut chunks[chunk]);
        let index = match index {
            Ok(index) => return Some(std::mem::replace(&mut entries[index].1, value)),
            Err(index) => index,
        };
        // Doubling would leave half of a large map unused.
        entries.reserve_exact(1);
        entries.insert(index, (key, value));
        self.len += 1;
        if entries.len() > CHUNK_MAX {
            let upper = entries.split_off(CHUNK_MAX / 2);
            entries.shrink_to_fit();
            chunks.insert(chunk + 1, Arc::new(upper));
        }
        None
    }

    /// The value of `key`, to be changed.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(index)) = self.search(key) else { return None };
        Some(&mut Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])[index].1)
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(index)) = self.search(key) else { return None };
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[chunk]);
        let (_, value) = entries.remove(index);
        entries.shrink_to_fit();
        if entries.is_empty() {
            chunks.remove(chunk);
        }
        self.len -= 1;
        Some(value)
    }
}

impl<K: Ord, V: PartialEq> CowMap<K, V> {
    /// What turns `before` into this map, in the order of keys.
    pub fn changes_since<'a>(&'a self, before: &'a CowMap<K, V>) -> Vec<Change<'a, K, V>> {
        let (mut old, mut new) = (Cursor::new(before), Cursor::new(self));
        let mut changes = Vec::new();
        loop {
            while old.is_at_start_of_same_chunk(&new) {
                (old.chunks, new.chunks) = (&old.chunks[1..], &new.chunks[1..]);
            }
            let order = match (old.entry(), new.entry()) {
                (None, None) => return changes,
                (Some(one), Some(other)) => one.0.cmp(&other.0),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            let removed = if order.is_le() { old.next() } else { None };
            let added = if order.is_ge() { new.next() } else { None };
            if removed.map(|(_, value)| value) != added.map(|(_, value)| value) {
                changes.extend(removed.map(|(key, value)| Change::Removed(key, value)));
                changes.extend(added.map(|(key, value)| Change::Added(key, value)));
            }
        }
    }
}

struct Cursor<'a, K, V> {
    chunks: &'a [Chunk<K, V>],
    /// In the first of them.
    index: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    fn new(map: &'a CowMap<K, V>) -> Self {
        Cursor { chunks: &map.chunks, index: 0 }
    }

    fn is_at_start_of_same_chunk(&self, other: &Self) -> bool {
        let chunks = self.chunks.first().zip(other.chunks.first());
        self.index == 0 && other.index == 0 && chunks.is_some_and(|(one, other)| Arc::ptr_eq(one, other))
    }

    fn entry(&self) -> Option<&'a (K, V)> {
        self.chunks.first().map(|chunk| &chunk[self.index])
    }

    fn next(&mut self) -> Option<&'a (K, V)> {
        let entry = self.entry()?;
        self.index += 1;
        if self.index == self.chunks[0].len() {
            (self.chunks, self.index) = (&self.chunks[1..], 0);
        }
        Some(entry)
    }
}

impl<K, V> Clone for CowMap<K, V> {
    fn clone(&self) -> Self {
        CowMap { chunks: Arc::clone(&self.chunks), len: self.len }
    }
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        CowMap { chunks: Arc::default(), len: 0 }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for CowMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for CowMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_behaves_like_a_btree_map_and_its_changes_lead_from_a_clone_to_it() {
        let (mut map, mut model) = (CowMap::default(), BTreeMap::new());
        let mut seed = 1_u64;
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        for round in 0..300 {
            let (before, mut patched) = (map.clone(), model.clone());
            for _ in 0..random(100) {
                let (key, value) = (random(2000), random(3));
                // It grows first, and is nearly empty in the end.
                match random(200) >= round {
                    true => assert_eq!(map.insert(key, value), model.insert(key, value)),
                    false => assert_eq!(map.remove(&key), model.remove(&key)),
                }
            }
            assert!(before.iter().eq(&patched), "a clone does not change");
            for change in map.changes_since(&before) {
                match change {
                    Change::Removed(key, value) => assert_eq!(patched.remove(key), Some(*value)),
                    Change::Added(key, value) => assert_eq!(patched.insert(*key, *value), None),
                }
            }
            let key = random(2000);
            assert_eq!((&patched, map.len(), map.get(&key)), (&model, model.len(), model.get(&key)));
            assert!(map.iter().eq(&model) && map.iter_from(&key).eq(model.range(key..)));
        }
    }

    /// Counts how often any value is cloned or compared.
    #[derive(Debug)]
    struct Counted<'a>(&'a Cell<usize>);

    impl Clone for Counted<'_> {
        fn clone(&self) -> Self {
            self.0.set(self.0.get() + 1);
            Counted(self.0)
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, _: &Self) -> bool {
            self.0.set(self.0.get() + 1);
            true
        }
    }

    #[test]
    fn a_change_and_finding_it_cost_one_chunk() {
        let count = Cell::new(0);
        let mut map = CowMap::default();
        for key in 0..50_000 {
            map.insert(key * 2, Counted(&count));
        }
        let before = map.clone();
        map.insert(30_001, Counted(&count));
        assert!(matches!(map.changes_since(&before)[..], [Change::Added(30_001, _)]));
        assert!(count.get() <= 2 * CHUNK_MAX, "{}", count.get());
    }
}
