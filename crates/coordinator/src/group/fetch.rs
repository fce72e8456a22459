//! OffsetFetch 1 to 10: where the group goes on.
//!
//! - A partition without a committed offset is -1 and no error, and so is every partition of an unknown group.
//! - Without a list of topics everything the group has is told (version 2 and later).
//! - `require_stable` (version 7, KIP-447) makes a partition with a pending offset UNSTABLE_OFFSET_COMMIT.

use stream_codec::Str;
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::Groups;
use super::offsets::CommittedOffset;
use super::reply::{FetchReply, FetchedPartition, FetchedTopic, GroupReply};
use crate::{FetchOffsets, FetchTopic, Step};

impl<Token> Groups<Token> {
    pub(super) fn fetch_offsets(&mut self, fetch: FetchOffsets, token: Token, step: &mut Step<Token>) {
        if let Err(error) = self.check_consumer_fetch(&fetch).and(self.check_streams_fetch(&fetch)) {
            return step.replies.push((token, GroupReply::FetchOffsets(FetchReply { error, topics: Vec::new() })));
        }
        let mut topics: Vec<FetchedTopic> = match &fetch.topics {
            Some(topics) => topics.iter().map(|topic| self.fetch_topic(&fetch.group_id, topic)).collect(),
            None => self.fetch_everything(&fetch.group_id),
        };
        if fetch.require_stable {
            topics.iter_mut().for_each(|topic| self.hide_unstable(&fetch.group_id, topic));
        }
        let reply = FetchReply { error: ErrorCode::None, topics };
        step.replies.push((token, GroupReply::FetchOffsets(reply)));
    }

    fn hide_unstable(&self, group_id: &str, topic: &mut FetchedTopic) {
        for found in &mut topic.partitions {
            if self.offsets.is_pending(group_id, &topic.name, found.partition) {
                let error = ErrorCode::UnstableOffsetCommit;
                *found = FetchedPartition { error, ..FetchedPartition::none(found.partition) };
            }
        }
    }

    fn fetch_topic(&self, group_id: &str, topic: &FetchTopic) -> FetchedTopic {
        let partitions = topic.partitions.iter().map(|partition| {
            let committed = self.offsets.get(group_id, &topic.name, *partition);
            fetched(*partition, committed)
        });
        FetchedTopic { name: topic.name.detached(), topic_id: topic.topic_id, partitions: partitions.collect() }
    }

    fn fetch_everything(&self, group_id: &str) -> Vec<FetchedTopic> {
        let mut topics: Vec<FetchedTopic> = Vec::new();
        for (name, partition, committed) in self.offsets.of_group(group_id) {
            let partition = fetched(partition, Some(committed));
            match topics.last_mut() {
                Some(topic) if topic.name == *name => topic.partitions.push(partition),
                _ => {
                    topics.push(FetchedTopic { name: name.clone(), topic_id: Uuid::ZERO, partitions: vec![partition] })
                }
            }
        }
        topics
    }
}

fn fetched(partition: PartitionIndex, committed: Option<&CommittedOffset>) -> FetchedPartition {
    FetchedPartition {
        partition,
        offset: committed.map_or(Offset::NONE, |committed| committed.offset),
        leader_epoch: committed.map_or(LeaderEpoch::NONE, |committed| committed.leader_epoch),
        metadata: committed.map_or(Str::EMPTY, |committed| committed.metadata.clone()),
        topic_id: committed.map_or(Uuid::ZERO, |committed| committed.topic_id),
        error: ErrorCode::None,
    }
}
