//! Logs elections and ISR changes. Partitions with the same event share a line, so a failover of thousands takes a few lines.

use std::collections::BTreeMap;
use std::fmt;

use stream_metadata::partition_events::{self, PartitionEvent};
use stream_metadata::{MetadataImage, TopicChanges};
use stream_types::{NodeId, PartitionIndex};

use super::partition_changes::Roles;

/// The partitions that a line names. The others are counted, and have lines of their own at `debug`.
const NAMES_MAX: usize = 5;

/// The first partitions of a line, and their total.
#[derive(Debug, Default)]
pub(crate) struct PartitionNames {
    /// By whether the topic is internal, and then by index: a line should name users' topics, and as many as possible.
    first: Vec<((bool, PartitionIndex), String)>,
    count: usize,
}

impl PartitionNames {
    pub(crate) fn add(&mut self, topic: &str, index: PartitionIndex, detail: impl fmt::Display) {
        self.count += 1;
        let rank = (topic.starts_with("__"), index);
        let position = self.first.partition_point(|(other, _)| *other <= rank);
        if position < NAMES_MAX {
            self.first.insert(position, (rank, format!("{topic}-{index}{detail}")));
            self.first.truncate(NAMES_MAX);
        }
    }
}

impl fmt::Display for PartitionNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.first.iter().map(|(_, name)| name.as_str()).collect();
        f.write_str(&names.join(", "))?;
        match self.count - self.first.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// The active controller logs every partition, and a broker those that it leads or led.
pub(crate) fn log_changes(before: &MetadataImage, after: &MetadataImage, changes: &TopicChanges<'_>, roles: Roles) {
    let is_this_broker = |leader: Option<NodeId>| leader.is_some() && leader == roles.registered_broker;
    let mut lines = BTreeMap::<PartitionEvent, PartitionNames>::new();
    for topic in &changes.changed {
        let Some(earlier) = before.topics().by_id(topic.id) else { continue };
        for (old, (index, new)) in earlier.partitions.values().zip(topic.partitions.iter()) {
            let is_concerned = roles.is_active_controller || is_this_broker(old.leader) || is_this_broker(new.leader);
            if !is_concerned || old.partition_epoch == new.partition_epoch {
                continue;
            }
            for event in partition_events::between(before, old, after, new) {
                let isr: Vec<i32> = new.isr.iter().map(|node| node.get()).collect();
                let detail = format_args!(" (leader epoch {}, ISR {isr:?})", new.leader_epoch);
                tracing::debug!(target: "partitions", "{event}; {}-{index}{detail}", topic.name);
                lines.entry(event).or_default().add(&topic.name, *index, detail);
            }
        }
    }
    for (event, partitions) in lines {
        tracing::info!(target: "partitions", "{event}; {partitions}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_every_topic_of_users_before_internal_ones() {
        let mut names = PartitionNames::default();
        for topic in ["__consumer_offsets", "clicks", "orders"] {
            (0..10).for_each(|index| names.add(topic, PartitionIndex(index), ""));
        }
        assert_eq!(names.to_string(), "clicks-0, orders-0, clicks-1, orders-1, clicks-2 and 25 more");
    }
}
