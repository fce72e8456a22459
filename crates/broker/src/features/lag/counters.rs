//! Counters by group and topic that outlive the group.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

/// Beyond this, the counter that has not changed for the longest time is dropped.
const COUNTERS_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupCount {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) records: u64,
}

/// The most recently changed first, so that a scrape that omits series keeps those that alert.
#[derive(Debug, Default)]
pub(crate) struct GroupCounters(Mutex<VecDeque<GroupCount>>);

impl GroupCounters {
    pub(crate) fn add(&self, group: &Arc<str>, topic: &Arc<str>, records: u64) {
        let mut counts = self.0.lock();
        let index = counts.iter().position(|count| count.group == *group && count.topic == *topic);
        let before = index.and_then(|index| counts.remove(index)).map_or(0, |count| count.records);

        let records = before.saturating_add(records);
        counts.push_front(GroupCount { group: Arc::clone(group), topic: Arc::clone(topic), records });
        counts.truncate(COUNTERS_MAX);
    }

    pub(crate) fn counts(&self) -> Vec<GroupCount> {
        self.0.lock().iter().cloned().collect()
    }
}
