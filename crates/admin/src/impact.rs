//! What a preview showed of the cost of a change, and whether the change has become materially worse when it is confirmed.
//!
//! - A warning is compared by its text, unless it is marked as measured. A new kind of warning is therefore compared by default.
//! - Deleted records are compared by their offsets. Records that were in the log at the preview and have expired since do not count:
//!   they would be deleted just the same if the user had confirmed at once. The same holds for the topic's usual traffic.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::text::escaped;

/// A topic's usual traffic is that of this period before the preview (ms).
pub(crate) const TRAFFIC_WINDOW_MS: i64 = 60_000;
/// A loss may grow by one part in this many.
const TOLERANCE_DIVISOR: i64 = 10;
/// Rates and rough counts may grow by this factor.
const FLUCTUATION_FACTOR: i64 = 2;

/// The consequences of a change. Brokers send it to each other as part of a plan.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Impact {
    /// Statements that the user has seen.
    facts: BTreeSet<String>,
    /// Rough counts, by what they count.
    counts: BTreeMap<String, i64>,
    /// By topic.
    deletions: BTreeMap<String, Deletion>,
    /// Warnings whose numbers or times change by themselves. The other fields stand for them.
    #[serde(skip)]
    measured: BTreeSet<String>,
}

/// The records that a change deletes from one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Deletion {
    /// Offsets are comparable only within one topic id.
    pub(crate) topic_id: String,
    /// When it was counted (ms since 1970).
    pub(crate) counted_at: i64,
    /// The retention and the holds after the change; only compared for equality.
    pub(crate) policy: String,
    /// No younger record is deleted (ms).
    pub(crate) age_min_ms: i64,
    /// None for a partition that did not respond.
    pub(crate) partitions: BTreeMap<i32, Option<DeletedRange>>,
    /// The records of the last [`TRAFFIC_WINDOW_MS`].
    pub(crate) recent_records: i64,
    /// The age of the oldest of them (ms).
    pub(crate) recent_ms: i64,
    /// The group, partition and offset of each commit that leaves deleted records unread; none if the groups are unknown.
    pub(crate) unread_from: Option<Vec<(String, i32, i64)>>,
    /// How long the backups keep the records (ms).
    pub(crate) undo_window_ms: Option<i64>,
}

/// `start..kept_from` is deleted from a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DeletedRange {
    pub(crate) start: i64,
    pub(crate) kept_from: i64,
    /// The records before this offset are older than the retention.
    pub(crate) expired_to: i64,
    pub(crate) log_end: i64,
}

impl Impact {
    /// Of a preview that consists of these statements.
    pub fn of(facts: impl IntoIterator<Item = String>) -> Impact {
        Impact::default().with_facts(facts)
    }

    /// Adds the statements that are not marked as measured.
    pub fn with_facts(mut self, facts: impl IntoIterator<Item = String>) -> Impact {
        let measured = std::mem::take(&mut self.measured);
        self.facts.extend(facts.into_iter().filter(|fact| !measured.contains(fact)));
        self
    }

    /// Adds a statement that needs a new preview if it is new at the confirmation.
    pub fn add_fact(&mut self, fact: String) {
        self.facts.insert(fact);
    }

    /// Adds a rough count. `what` follows "more".
    pub fn add_count(&mut self, what: String, count: i64) {
        self.counts.insert(what, count);
    }

    /// Adds the records that a topic loses, and how long the backups keep them.
    pub fn add_deletion(&mut self, topic: &str, deletion: &Deletion, undo_window_ms: Option<i64>) {
        self.deletions.insert(topic.to_owned(), Deletion { undo_window_ms, ..deletion.clone() });
    }

    /// Exempts a warning from the comparison of texts, and returns it. The caller adds its count or deletion instead.
    pub fn measured(&mut self, warning: String) -> String {
        self.measured.insert(warning.clone());
        warning
    }

    /// Whether the change has no consequence to compare.
    pub fn is_empty(&self) -> bool {
        *self == Impact::default()
    }

    /// About how much memory it takes.
    pub fn size_bytes(&self) -> usize {
        let mut size: usize = self.facts.iter().chain(self.counts.keys()).map(String::len).sum();
        for deletion in self.deletions.values() {
            size += deletion.policy.len() + deletion.partitions.len() * size_of::<DeletedRange>();
            size +=
                deletion.unread_from.iter().flatten().map(|commit| size_of_val(commit) + commit.0.len()).sum::<usize>();
        }
        size
    }

    /// A clause that says how this is materially worse than what was `shown`; `None` if it is not.
    pub fn worse_than(&self, shown: &Impact) -> Option<String> {
        for (topic, deletion) in &self.deletions {
            let reason = match shown.deletions.get(topic) {
                Some(shown) => deletion.worse_than(shown, topic),
                None => Some(format!("it would delete records of topic {topic}")),
            };
            if reason.is_some() {
                return reason;
            }
        }
        for (what, count) in &self.counts {
            if *count > shown.counts.get(what).map_or(0, |shown| shown.saturating_mul(FLUCTUATION_FACTOR)) {
                return Some(format!("there are more {what}"));
            }
        }
        (!self.facts.is_subset(&shown.facts)).then(|| "it has consequences that the preview did not show".to_owned())
    }
}

impl Deletion {
    fn worse_than(&self, shown: &Deletion, topic: &str) -> Option<String> {
        if self.topic_id != shown.topic_id {
            return Some(format!("topic {topic} was created again, or could not be described"));
        }
        if self.undo_window_ms < shown.undo_window_ms {
            let how =
                if self.undo_window_ms.is_some() { "be undone only for a shorter time" } else { "no longer be undone" };
            return Some(format!("deleting the records of topic {topic} can {how}"));
        }
        let mut added = 0;
        for (index, range) in &self.partitions {
            // A new partition was empty at the preview. For one that did not respond, the user has accepted any number.
            let Some(before) = shown.partitions.get(index).copied().unwrap_or(Some(DeletedRange::default())) else {
                continue;
            };
            let Some(range) = range else {
                return Some(format!("the records of partition {topic}-{index} can no longer be counted"));
            };
            // Under another policy, records expire for that reason and not because time has passed.
            let aged_to = if self.policy == shown.policy { range.expired_to.min(before.log_end) } else { 0 };
            added += (range.kept_from - before.kept_from.max(aged_to).max(range.start)).max(0);
        }
        let records: i64 = shown.partitions.values().flatten().map(|range| range.kept_from - range.start).sum();
        if added - records / TOLERANCE_DIVISOR > shown.usual_traffic(self.counted_at) {
            return Some(format!("it would delete more records of topic {topic}"));
        }
        let before = shown.unread_by(shown.unread_from.as_ref()?);
        let Some(commits) = &self.unread_from else {
            return Some(format!("the groups of topic {topic} can no longer be checked"));
        };
        // Only within the previewed records: the lag of a running consumer comes and goes with the new ones.
        let (group, _) = shown.unread_by(commits).into_iter().find(|(group, unread)| {
            *unread > before.get(group).map_or(0, |before| before + before / TOLERANCE_DIVISOR)
        })?;
        Some(format!("group {} would lose more unread records of topic {topic}", escaped(group)))
    }

    /// How many records the topic's producers add to the loss until `now` without anything unusual.
    fn usual_traffic(&self, now: i64) -> i64 {
        let elapsed_ms = (now - self.counted_at).max(0);
        if elapsed_ms + TRAFFIC_WINDOW_MS < self.age_min_ms {
            // A new record that has expired already is a backfill.
            return 0;
        }
        let steady = self.recent_records.saturating_mul(elapsed_ms) / self.recent_ms.clamp(1000, TRAFFIC_WINDOW_MS);
        // The recent records may have been one burst, and the next may come at any time.
        steady.saturating_mul(FLUCTUATION_FACTOR).saturating_add(self.recent_records)
    }

    /// How many of the deleted records each group has not read, given these commits.
    fn unread_by<'a>(&self, commits: &'a [(String, i32, i64)]) -> BTreeMap<&'a str, i64> {
        let mut unread = BTreeMap::new();
        for (group, partition, offset) in commits {
            if let Some(Some(range)) = self.partitions.get(partition) {
                *unread.entry(group.as_str()).or_default() += (range.kept_from - range.start.max(*offset)).max(0);
            }
        }
        unread
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retention of a day, on a topic that gets ten records a second.
    fn by_age(second: i64, kept_from: i64, log_end: i64) -> Deletion {
        Deletion {
            counted_at: second * 1000,
            age_min_ms: 86_400_000,
            partitions: BTreeMap::from([(
                0,
                Some(DeletedRange { start: 0, kept_from, expired_to: kept_from, log_end }),
            )]),
            recent_records: 600,
            recent_ms: TRAFFIC_WINDOW_MS,
            unread_from: Some(Vec::new()),
            ..Deletion::default()
        }
    }

    fn by_size(second: i64, kept_from: i64, log_end: i64) -> Deletion {
        let partitions = BTreeMap::from([(0, Some(DeletedRange { start: 0, kept_from, expired_to: 0, log_end }))]);
        Deletion { age_min_ms: 0, partitions, ..by_age(second, 0, 0) }
    }

    fn is_worse(shown: &Deletion, now: &Deletion) -> bool {
        now.worse_than(shown, "orders").is_some()
    }

    #[test]
    fn a_backfill_is_worse_and_ageing_is_not() {
        assert!(is_worse(&by_age(0, 1, 1), &by_age(5, 501, 501)));
        assert!(!is_worse(&by_age(0, 1, 9000), &by_age(50, 501, 9500)));
        assert!(!is_worse(&by_age(0, 5000, 5000), &by_age(5, 5500, 5500)));
        assert!(is_worse(&by_age(0, 1, 9000), &Deletion { policy: "shorter".into(), ..by_age(5, 501, 9000) }));
    }

    #[test]
    fn usual_traffic_may_push_records_out() {
        assert!(!is_worse(&by_size(0, 1, 9000), &by_size(600, 6001, 15_000)));
        assert!(is_worse(&by_size(0, 1, 9000), &by_size(5, 6001, 15_000)));
    }

    #[test]
    fn a_purge_ignores_the_records_that_it_keeps() {
        assert!(!is_worse(&by_size(0, 10, 10), &by_size(1, 10, 90_000)));
    }

    #[test]
    fn a_rewound_group_is_worse_and_a_running_one_is_not() {
        let at = |offset| Deletion { unread_from: Some(vec![("billing".into(), 0, offset)]), ..by_size(1, 110, 110) };
        assert!(!is_worse(&by_size(0, 100, 100), &at(100)));
        assert!(is_worse(&by_size(0, 100, 100), &at(40)));
    }

    #[test]
    fn losing_the_undo_or_a_count_is_worse_and_gaining_it_is_not() {
        let known = Deletion { undo_window_ms: Some(1000), ..by_age(0, 5, 9) };
        for other in [
            Deletion { undo_window_ms: None, ..known.clone() },
            Deletion { undo_window_ms: Some(1), ..known.clone() },
            Deletion { unread_from: None, ..known.clone() },
            Deletion { partitions: BTreeMap::from([(0, None)]), ..known.clone() },
        ] {
            assert!(is_worse(&known, &other) && !is_worse(&other, &known), "{other:?}");
        }
    }

    #[test]
    fn warnings_are_compared_by_text_unless_they_are_measured() {
        let impact = |fact: &str, count| {
            let mut impact = Impact::default();
            impact.add_count("held records".into(), count);
            let warning = impact.measured(format!("{count} records are held"));
            impact.with_facts([fact.to_owned(), warning])
        };
        assert_eq!(impact("a", 12).worse_than(&impact("a", 10)), None);
        assert_eq!(Impact::default().worse_than(&impact("a", 10)), None);
        assert!(impact("a", 21).worse_than(&impact("a", 10)).is_some());
        assert!(impact("b", 10).worse_than(&impact("a", 10)).is_some());
    }
}
