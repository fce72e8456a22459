//! The committed offsets that a reset deletes. That undoes the reset of a partition without one: any number would be a position.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, ClientError, CommittedOffset};
use stream_console::{Effect, Moved, Refused};
use stream_security::acl::{Operation, ResourceType};

use super::{Pages, authorize, refusal, run};

type PartitionKey = (String, i32);

pub(super) struct DeletedOffsets<'a> {
    group: &'a str,
    is_share: bool,
    offsets: BTreeMap<PartitionKey, i64>,
}

impl<'a> DeletedOffsets<'a> {
    /// The partitions that are `listed` without an offset, and have one.
    pub(super) fn plan(
        pages: &Pages,
        group: &'a str,
        is_share: bool,
        listed: &BTreeMap<PartitionKey, Option<i64>>,
        committed: &BTreeMap<PartitionKey, CommittedOffset>,
    ) -> Result<DeletedOffsets<'a>, Refused> {
        let mut deleted = DeletedOffsets { group, is_share, offsets: BTreeMap::new() };
        for (key, position) in committed {
            if listed.get(key) == Some(&None) {
                deleted.offsets.insert(key.clone(), position.offset);
            }
        }

        // Before anything is committed, so that a denial changes nothing.
        let topics = deleted.topics();
        for topic in &topics {
            authorize(pages, Operation::Delete, ResourceType::Group, group)?;
            authorize(pages, Operation::Read, ResourceType::Topic, topic)?;
        }
        let stays = |key: &&PartitionKey| topics.contains(&key.0) && !deleted.offsets.contains_key(*key);
        if is_share && let Some((topic, partition)) = committed.keys().find(stays) {
            return Err(format!(
                "A share group's offsets are deleted only for a whole topic, and {topic}-{partition} would keep its own."
            )
            .into());
        }
        Ok(deleted)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(super) fn add_to(&self, effect: &mut Effect) {
        for ((topic, partition), offset) in &self.offsets {
            effect.offsets.push(Moved {
                topic: topic.clone(),
                partition: *partition,
                before: *offset,
                committed: Some(*offset),
                after: Moved::DELETED,
                skipped_offsets: None,
            });
            // A partial plan is never executed, so it pins nothing.
            if effect.missing.is_empty() {
                effect.pinned.entry(topic.clone()).or_default().insert(*partition, Moved::DELETED);
            }
        }
        effect.offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    }

    /// The coordinator audits this itself.
    pub(super) fn execute(&self, client: &Client) -> Result<(), Refused> {
        if self.is_empty() {
            return Ok(());
        }

        if self.is_share {
            let topics = Vec::from_iter(self.topics());
            let results = run(client.delete_share_offsets(self.group, &topics))?;
            return results.into_values().collect::<Result<(), _>>().map_err(refusal);
        }
        let partitions: Vec<PartitionKey> = self.offsets.keys().cloned().collect();
        for ((topic, partition), error) in run(client.delete_committed_offsets(self.group, &partitions))? {
            if let Some(error) = error {
                return Err(refusal(ClientError::refused(format!("the offset of {topic}-{partition}"), error)));
            }
        }
        Ok(())
    }

    fn topics(&self) -> BTreeSet<String> {
        self.offsets.keys().map(|(topic, _)| topic.clone()).collect()
    }
}
