//! Warns of a reset to the log start, which retention may move before the group has read it.
//!
//! A consumer whose offset has expired follows `auto.offset.reset`. The default, `latest`, skips the whole replay.

use std::collections::BTreeSet;

use stream_catalog::retention_groups::{GROUPS_KEY, group_names};
use stream_client::{Client, ConfigResource, Operation};

use super::plan::{PartitionOffsets, plan_partition};
use super::{Destination, OffsetReset};

impl OffsetReset<'_> {
    pub(super) async fn expiry_warning(&self, client: &Client, known: &[PartitionOffsets]) -> Option<String> {
        // A share group continues at the new log start.
        if self.is_share || self.destination == Destination::Current {
            return None;
        }

        let is_at_start = |known: &&PartitionOffsets| {
            known.earliest < known.latest
                && plan_partition(known, self.destination).is_some_and(|planned| planned.offset == known.earliest)
        };
        let topics: BTreeSet<&str> = known.iter().filter(is_at_start).map(|known| known.topic.as_str()).collect();
        for topic in topics {
            if self.may_expire(client, topic).await {
                return Some(format!(
                    "retention may delete the oldest records of topic {topic} before the group has read them; give its \
                     consumers auto.offset.reset=earliest, because with latest, the default, they would then skip to \
                     the end and show no lag"
                ));
            }
        }
        None
    }

    /// Also true if the topic's configuration cannot be read.
    async fn may_expire(&self, client: &Client, topic: &str) -> bool {
        // A denial would show in the audit log, although the reset needs no such permission.
        if client.may_on_topic(Operation::DescribeConfigs, topic).await == Some(false) {
            return true;
        }
        let Ok(entries) = client.describe_configs(&ConfigResource::topic(topic), false).await else { return true };
        let value = |key: &str| entries.iter().find(|entry| entry.name == key)?.value.as_deref();

        let deletes = value("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        let has_limit = ["retention.ms", "retention.bytes"].into_iter().any(|key| value(key) != Some("-1"));
        let waits_for_group = group_names(value(GROUPS_KEY).unwrap_or_default()).contains(&self.group);
        deletes && has_limit && !waits_for_group
    }
}
