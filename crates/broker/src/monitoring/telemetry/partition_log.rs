//! Logs elections and ISR changes. Partitions with the same event share a line, so a failover of thousands takes a few lines.

use std::collections::BTreeMap;
use std::fmt;

use stream_metadata::partition_events::{self, PartitionEvent};
use stream_metadata::{MetadataImage, TopicChanges};
use stream_types::NodeId;

use super::partition_changes::Roles;

/// The partitions that a line names. The others are counted, and have lines of their own at `debug`.
const NAMES_MAX: usize = 5;

/// The first partitions of a line, and their total.
#[derive(Debug, Default)]
pub(crate) struct PartitionNames {
    first: Vec<String>,
    count: usize,
}

impl PartitionNames {
    pub(crate) fn add(&mut self, name: impl fmt::Display) {
        self.count += 1;
        if self.first.len() < NAMES_MAX {
            self.first.push(name.to_string());
        }
    }
}

impl fmt::Display for PartitionNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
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
                let name = format_args!("{}-{index} (leader epoch {}, ISR {isr:?})", topic.name, new.leader_epoch);
                tracing::debug!(target: "partitions", "{event}; {name}");
                lines.entry(event).or_default().add(name);
            }
        }
    }
    for (event, partitions) in lines {
        tracing::info!(target: "partitions", "{event}; {partitions}");
    }
}
