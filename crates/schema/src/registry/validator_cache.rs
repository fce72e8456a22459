//! Compiled schemas, bounded by the size of their texts.
//!
//! A full cache evicts pseudo-random entries. Producers visit their schemas in turn, and evicting the least recently used entry
//! would make every lookup a miss as soon as one schema too many is in use.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Registry, Subject};

/// Texts of all cached schemas, with their references (bytes), and the least that one counts as.
const TEXT_BYTES_MAX: usize = 32 * 1024 * 1024;
const ENTRY_BYTES_MIN: usize = 1024;

/// Names a stored schema. An id alone does not: an import may reuse that of a permanently deleted schema.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct SchemaKey {
    context: Arc<str>,
    id: i32,
    guid: [u8; 16],
}

/// What was compiled from schemas.
#[derive(Debug)]
pub struct ValidatorCache<V> {
    entries: HashMap<SchemaKey, V>,
    /// The key and size of each entry.
    sizes: Vec<(SchemaKey, usize)>,
    bytes: usize,
    bytes_max: usize,
    random: u64,
}

impl Registry {
    /// None if the subject's context has no such id.
    #[must_use]
    pub fn schema_key(&self, subject: &Subject, id: i32) -> Option<SchemaKey> {
        Some(SchemaKey {
            context: subject.shared_context(),
            id,
            guid: self.stored(subject.context(), id)?.guid.bytes(),
        })
    }

    /// The size of a schema's text with all that it refers to.
    #[must_use]
    pub fn text_bytes(&self, subject: &Subject, id: i32) -> usize {
        let Some(stored) = self.stored(subject.context(), id) else { return 0 };
        let dependencies = self.dependencies(subject, &stored.references).unwrap_or_default();
        stored.text.len() + dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>()
    }
}

impl<V> Default for ValidatorCache<V> {
    fn default() -> Self {
        ValidatorCache { entries: HashMap::new(), sizes: Vec::new(), bytes: 0, bytes_max: TEXT_BYTES_MAX, random: 0 }
    }
}

impl<V> ValidatorCache<V> {
    /// An empty cache for schemas with at most `text_bytes` of text together.
    #[must_use]
    pub fn within(text_bytes: usize) -> Self {
        ValidatorCache { bytes_max: text_bytes.min(TEXT_BYTES_MAX), ..ValidatorCache::default() }
    }

    /// The entry of a schema.
    #[must_use]
    pub fn get(&self, key: &SchemaKey) -> Option<&V> {
        self.entries.get(key)
    }

    /// Removes the entries of schemas that were permanently deleted.
    pub fn retain_known(&mut self, registry: &Registry) {
        let is_known = |key: &SchemaKey| {
            registry.stored(&key.context, key.id).is_some_and(|stored| stored.guid.bytes() == key.guid)
        };
        for (key, size) in self.sizes.extract_if(.., |(key, _)| !is_known(key)) {
            self.entries.remove(&key);
            self.bytes -= size;
        }
    }

    /// Adds an entry, and evicts as many as its size needs.
    pub fn insert(&mut self, key: SchemaKey, text_bytes: usize, value: V) {
        if self.entries.insert(key.clone(), value).is_some() {
            return;
        }
        let size = text_bytes.max(ENTRY_BYTES_MIN);
        self.bytes += size;
        while self.bytes > self.bytes_max && !self.sizes.is_empty() {
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (evicted, freed) = self.sizes.swap_remove((self.random >> 33) as usize % self.sizes.len());
            self.entries.remove(&evicted);
            self.bytes -= freed;
        }
        self.sizes.push((key, size));
        assert_eq!(self.sizes.len(), self.entries.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Misses in the fifth round through so many schemas.
    fn misses(count: i32, text_bytes: usize) -> usize {
        let mut cache = ValidatorCache::default();
        let mut rounds = [0; 5];
        for misses in &mut rounds {
            for key in (0..count).map(|id| SchemaKey { context: ".".into(), id, guid: [0; 16] }) {
                *misses += usize::from(cache.get(&key).is_none());
                cache.insert(key, text_bytes, ());
                assert!(cache.bytes <= TEXT_BYTES_MAX);
            }
        }
        rounds[4]
    }

    #[test]
    fn thousands_of_schemas_are_compiled_once() {
        assert_eq!(misses(10_000, 3_000), 0);
    }

    #[test]
    fn misses_grow_gradually_beyond_the_limit() {
        assert!((100..300).contains(&misses(1_100, TEXT_BYTES_MAX / 1_000)));
    }
}
