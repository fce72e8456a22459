//! Answers in which each topic stands once, however often its request names it.

use std::collections::HashMap;
use std::hash::Hash;

/// The topics of an answer in the order in which they were first named.
#[derive(Debug)]
pub(super) struct ByTopic<K, T> {
    topics: Vec<T>,
    places: HashMap<K, usize>,
}

impl<K: Eq + Hash, T> ByTopic<K, T> {
    /// No topics.
    pub(super) fn new() -> Self {
        ByTopic { topics: Vec::new(), places: HashMap::new() }
    }

    /// Whether no topic was named.
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The topic's place in the answer, made if it has none yet.
    pub(super) fn entry(&mut self, key: K, new: impl FnOnce() -> T) -> &mut T {
        let place = *self.places.entry(key).or_insert(self.topics.len());
        if place == self.topics.len() {
            self.topics.push(new());
        }
        &mut self.topics[place]
    }

    /// What the answer says.
    pub(super) fn into_topics(self) -> Vec<T> {
        self.topics
    }
}
