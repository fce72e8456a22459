//! What became of the records of each group and topic on this broker. The counters outlive the loaded queues.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_partition::share::Outcomes;
use stream_types::Monotonic;

use crate::context::Context;

/// The counters of a group that has loaded no queue for this long are dropped, and earlier if there are `ENTRIES_MAX`.
const UNUSED_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
const ENTRIES_MAX: usize = 10_000;
/// An HTTP worker counts for twice its longest poll.
const WORKER_LIFETIME: Duration = Duration::from_secs(60);
const WORKERS_MAX: usize = 1000;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) outcomes: Outcomes,
    pub(crate) dead_letters: u64,
    /// Records that the log deleted, or the group skipped under a hold, before they were finished.
    pub(crate) deleted: u64,
    /// How often a fetch has looked at a partition.
    pub(crate) checks: u64,
    pub(super) deleted_at: Option<Monotonic>,
    /// The addresses of HTTP workers, with their last request.
    workers: BTreeMap<String, Monotonic>,
    loaded_at: Monotonic,
}

pub(super) type SharedTotals = Arc<Mutex<Totals>>;

/// By group and topic.
#[derive(Debug, Default)]
pub(super) struct TotalsByQueue(Mutex<HashMap<(String, String), SharedTotals>>);

impl Totals {
    pub(super) fn add(&mut self, Outcomes { accepted, released, expired, dropped }: Outcomes) {
        self.outcomes.accepted += accepted;
        self.outcomes.released += released;
        self.outcomes.expired += expired;
        self.outcomes.dropped += dropped;
    }

    pub(super) fn note_worker(&mut self, now: Monotonic, name: &str) {
        if let Some(seen) = self.workers.get_mut(name) {
            *seen = now;
            return;
        }
        self.workers.retain(|_, seen| now.since(*seen) < WORKER_LIFETIME);
        if self.workers.len() < WORKERS_MAX {
            self.workers.insert(name.to_owned(), now);
        }
    }

    pub(super) fn workers(&self, now: Monotonic) -> impl Iterator<Item = &String> {
        self.workers.iter().filter(move |(_, seen)| now.since(**seen) < WORKER_LIFETIME).map(|(name, _)| name)
    }
}

impl TotalsByQueue {
    /// For a queue that is about to be loaded.
    pub(super) fn of(&self, context: &Context, group_id: &str, topic: &str) -> SharedTotals {
        let mut all = self.0.lock();
        if all.len() >= ENTRIES_MAX {
            all.retain(|_, totals| Arc::strong_count(totals) > 1 || totals.lock().deleted > 0);
        }
        let totals = all.entry((group_id.to_owned(), topic.to_owned())).or_default();
        totals.lock().loaded_at = context.clock.monotonic();
        Arc::clone(totals)
    }

    pub(super) fn snapshot(&self, context: &Context) -> BTreeMap<(String, String), Totals> {
        let (image, now, mut all) = (context.image(), context.clock.monotonic(), self.0.lock());
        all.retain(|(_, topic), shared| {
            let totals = shared.lock();
            let has_counted = totals.outcomes != Outcomes::default() || totals.dead_letters + totals.deleted > 0;
            let is_recent = has_counted && now.since(totals.loaded_at) < UNUSED_MAX;
            image.topic(topic).is_some() && (is_recent || Arc::strong_count(shared) > 1)
        });
        all.iter().map(|(key, totals)| (key.clone(), totals.lock().clone())).collect()
    }
}
