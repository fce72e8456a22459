//! Topics that an administrative request names more than once.
//!
//! Handlers reject these first, as Kafka does. They cannot leave that to the controller: a later step, such as the quota, may remove
//! one entry, and the controller would then carry out the other.

use std::collections::HashMap;
use std::hash::Hash;

/// Removes every entry whose key occurs more than once, and returns each of those keys once.
pub(super) fn remove_duplicates<T, K: Eq + Hash>(entries: &mut Vec<T>, key_of: impl Fn(&T) -> K) -> Vec<K> {
    let mut occurrences: HashMap<K, usize> = HashMap::new();
    let mut duplicates = Vec::new();
    for entry in entries.iter() {
        let count = occurrences.entry(key_of(entry)).or_default();
        *count += 1;
        if *count == 2 {
            duplicates.push(key_of(entry));
        }
    }

    entries.retain(|entry| occurrences[&key_of(entry)] == 1);
    duplicates
}
