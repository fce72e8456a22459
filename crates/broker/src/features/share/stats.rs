//! What the loaded queues show in metrics, in `cluster status` and in a group's description. Reads memory only.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use stream_client::Finding;
use stream_metadata::ConfigResource;
use stream_metadata::config_def::DEAD_LETTER_TOPIC_KEY;
use stream_metadata::features::are_share_dead_letters_enabled;
use stream_types::InFlight;

use super::{Queue, Queues};

/// Groups whose blocked dead letters one broker names.
const FINDINGS_MAX: usize = 20;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct QueueMetrics {
    pub(crate) sessions: usize,
    /// By group and topic.
    pub(crate) topics: BTreeMap<(String, String), TopicMetrics>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicMetrics {
    pub(crate) locked: u64,
    pub(crate) waiting: u64,
    pub(crate) archiving: u64,
    pub(crate) dead_letters: u64,
}

impl Queues {
    /// The group's partitions on this broker that have locked, waiting or archiving records.
    pub(crate) fn in_flight(&self, group_id: &str) -> Vec<InFlight> {
        let rows = self.of_group(group_id).into_iter().filter_map(|queue| in_flight(&queue));
        rows.filter(|row| row.locked + row.waiting + row.archiving > 0).collect()
    }

    pub(crate) fn metrics(&self) -> QueueMetrics {
        let mut topics = BTreeMap::<_, TopicMetrics>::new();
        for queue in self.all() {
            let Some(row) = in_flight(&queue) else { continue };
            let sums = topics.entry((queue.key.group_id.clone(), row.topic)).or_default();
            sums.locked += row.locked;
            sums.waiting += row.waiting;
            sums.archiving += row.archiving;
        }
        let mut counts = self.dead_letter_counts.lock();
        self.prune(&mut counts);
        for (key, count) in counts.iter() {
            topics.entry(key.clone()).or_default().dead_letters = *count;
        }
        QueueMetrics { sessions: self.sessions.count(), topics }
    }

    /// One problem for each group whose dead letters cannot be written.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut queues = self.all();
        queues.sort_by(|left, right| left.partition.id.cmp(&right.partition.id));
        let mut findings = BTreeMap::new();
        for queue in &queues {
            let (group, partition) = (&queue.key.group_id, &queue.partition.id);
            let Some(reason) = self.dead_letter_problem(queue) else { continue };
            let finding = findings.entry(group).or_insert_with(|| {
                let message = format!("share group {group} cannot write the dead letters of {partition}, {reason}");
                Finding::problem("dead-letters-blocked", group.clone(), message)
            });
            finding.partitions.push(partition.to_string());
        }
        findings.into_values().take(FINDINGS_MAX).collect()
    }

    pub(super) fn count_dead_letters(&self, queue: &Queue, count: u64) {
        let key = (queue.key.group_id.clone(), queue.partition.id.topic.clone());
        let mut counts = self.dead_letter_counts.lock();
        if !counts.contains_key(&key) {
            self.prune(&mut counts);
        }
        *counts.entry(key).or_default() += count;
    }

    fn dead_letter_problem(&self, queue: &Queue) -> Option<String> {
        let image = self.context.image();
        let topic = image.configs().value(&ConfigResource::group(&queue.key.group_id), DEAD_LETTER_TOPIC_KEY);
        if !are_share_dead_letters_enabled(&image) && topic.is_some_and(|topic| !topic.trim().is_empty()) {
            return Some("and drops them, because share.version is 1; run: hanzo-stream cluster upgrade".to_owned());
        }
        queue.lock().dead_letter_error.as_ref().map(|reason| format!("and keeps retrying: {reason}"))
    }

    /// Counters outlive their queues, but not their topic or their group's dead-letter key.
    fn prune(&self, counts: &mut HashMap<(String, String), u64>) {
        let image = self.context.image();
        counts.retain(|(group, topic), _| {
            image.topic(topic).is_some()
                && image.configs().value(&ConfigResource::group(group), DEAD_LETTER_TOPIC_KEY).is_some()
        });
    }

    fn all(&self) -> Vec<Arc<Queue>> {
        self.by_group.read().values().flat_map(HashMap::values).cloned().collect()
    }
}

fn in_flight(queue: &Queue) -> Option<InFlight> {
    let dead_letter_error = queue.lock().dead_letter_error.clone();
    queue.update(|machine, _| {
        let (counts, oldest) = (machine.counts(), machine.oldest_lock());
        InFlight {
            topic: queue.partition.id.topic.clone(),
            partition: queue.key.partition.get(),
            locked: counts.locked,
            waiting: counts.waiting,
            archiving: counts.archiving,
            oldest_locked_offset: oldest.map(|(offset, _)| offset.get()),
            dead_letter_error,
            holder: oldest.map(|(_, owner)| super::http::public_name(owner).to_owned()),
        }
    })
}
