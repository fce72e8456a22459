//! Events that are stored although their request got 503, because its dead letters failed. The SDK retries the whole request.
//!
//! An event without a `uuid` gets a new id at each attempt, so it is never recognized. Forgetting an event only stores it twice.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::decode::Event;

/// The events of one generation. Both together take about 1 MiB.
const EVENTS_MAX: usize = 50_000;
/// So long after the last failure, requests no longer pay for the lookup. SDKs have given up by then.
const AGE_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Unacknowledged {
    /// Its keys are random, so that no client can make one event pass for another.
    hasher: RandomState,
    generations: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    newer: HashSet<u64>,
    older: HashSet<u64>,
    last_added: Option<Instant>,
}

impl Unacknowledged {
    /// Whether no retry is expected.
    pub(super) fn is_empty(&self) -> bool {
        let generations = self.generations.lock();
        generations.last_added.is_none_or(|added| added.elapsed() >= AGE_MAX)
            || (generations.newer.is_empty() && generations.older.is_empty())
    }

    pub(super) fn contains(&self, event: &Event) -> bool {
        let fingerprint = self.fingerprint(event);
        let generations = self.generations.lock();
        generations.newer.contains(&fingerprint) || generations.older.contains(&fingerprint)
    }

    pub(super) fn add(&self, events: &[&Event]) {
        for event in events {
            let fingerprint = self.fingerprint(event);
            let mut generations = self.generations.lock();
            if generations.newer.len() >= EVENTS_MAX {
                generations.older = std::mem::take(&mut generations.newer);
            }
            generations.newer.insert(fingerprint);
            generations.last_added = Some(Instant::now());
        }
    }

    pub(super) fn remove(&self, events: &[&Event]) {
        for event in events {
            let fingerprint = self.fingerprint(event);
            let mut generations = self.generations.lock();
            generations.newer.remove(&fingerprint);
            generations.older.remove(&fingerprint);
        }
    }

    fn fingerprint(&self, event: &Event) -> u64 {
        self.hasher.hash_one((&event.id, event.value.get(event.content.clone())))
    }
}
