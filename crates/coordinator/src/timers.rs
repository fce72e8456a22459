//! What is due when. One entry a key: setting it again moves it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_types::{Monotonic, Now};

/// How far the clocks may drift apart between two searches.
const CLOCK_DRIFT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Timers<Key> {
    queue: BTreeSet<(Monotonic, Key)>,
    deadlines: BTreeMap<Key, Monotonic>,
}

impl<Key> Default for Timers<Key> {
    fn default() -> Self {
        Timers { queue: BTreeSet::new(), deadlines: BTreeMap::new() }
    }
}

impl<Key: Ord + Clone> Timers<Key> {
    pub(crate) fn set(&mut self, key: Key, deadline: Monotonic) {
        if let Some(earlier) = self.deadlines.insert(key.clone(), deadline) {
            if earlier == deadline {
                return;
            }
            self.queue.remove(&(earlier, key.clone()));
        }
        self.queue.insert((deadline, key));
    }

    pub(crate) fn cancel(&mut self, key: Key) {
        if let Some(deadline) = self.deadlines.remove(&key) {
            self.queue.remove(&(deadline, key));
        }
    }

    pub(crate) fn take_due(&mut self, now: Monotonic) -> Option<Key> {
        if self.queue.first()?.0 > now {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.deadlines.remove(&key);
        Some(key)
    }

    pub(crate) fn next(&self) -> Option<Monotonic> {
        self.queue.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.deadlines.contains_key(key)
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        assert_eq!(self.queue.len(), self.deadlines.len());
        self.queue.len()
    }
}

/// Whether the two clocks disagree about the time since `earlier`.
pub(crate) fn wall_clock_jumped(earlier: Now, now: Now) -> bool {
    let monotonic = i64::try_from(now.monotonic.since(earlier.monotonic).as_millis()).unwrap_or(i64::MAX);
    let wall = now.wall.0.saturating_sub(earlier.wall.0);
    u128::from(wall.abs_diff(monotonic)) > CLOCK_DRIFT_MAX.as_millis()
}
