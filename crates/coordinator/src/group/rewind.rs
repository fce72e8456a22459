//! Moves offsets back after their partitions have lost records.
//!
//! A pending offset is written again within its transaction, so it still counts only if that commits. A step appends either plain
//! records or those of one producer: the caller repeats its command while the reply says that more are left.

use stream_codec::Str;
use stream_codec::stored::offset_commit::OffsetCommitKey;
use stream_types::{LeaderEpoch, Now, Offset, PartitionIndex};

use super::Groups;
use super::offsets::CommittedOffset;
use super::reply::GroupReply;
use crate::{Step, StepKind, record};

impl<Token> Groups<Token> {
    /// `target` returns where an offset has to move, if it has to.
    pub(super) fn rewind(
        &mut self,
        now: Now,
        target: impl Fn(&Str, PartitionIndex, &CommittedOffset) -> Option<Offset>,
        token: Token,
        step: &mut Step<Token>,
    ) {
        let rewound = |group: &Str, topic: &Str, partition: PartitionIndex, old: &CommittedOffset| {
            let value = CommittedOffset {
                offset: target(topic, partition, old)?,
                leader_epoch: LeaderEpoch::NONE,
                metadata: Str::EMPTY,
                commit_timestamp: now.wall,
                ..old.clone()
            };
            Some((OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition: partition.get() }, value))
        };
        let (mut committed, mut pending) = (Vec::new(), Vec::new());
        for group in self.offsets.group_ids() {
            committed.extend(
                self.offsets.of_group(group).filter_map(|(topic, index, old)| rewound(group, topic, index, old)),
            );
            for old in self.offsets.pending_of_group(group).filter(|old| !old.is_superseded) {
                pending.extend(self.producers.latest(old.producer_id).zip(rewound(
                    group,
                    old.topic,
                    old.partition,
                    old.value,
                )));
            }
        }
        if let Some(&(producer, _)) = pending.first().filter(|_| committed.is_empty()) {
            step.kind = StepKind::Transactional(producer);
            let own = pending.extract_if(.., |(owner, _)| *owner == producer);
            step.records.extend(own.map(|(_, (key, value))| record::offset_commit(&key, &value.to_record())));
        }
        for (key, value) in committed {
            step.records.push(self.offsets.propose(&key.group, &key.topic, PartitionIndex(key.partition), Some(value)));
        }
        step.replies.push((token, GroupReply::OffsetsRewound { has_more: !pending.is_empty() }));
    }
}
