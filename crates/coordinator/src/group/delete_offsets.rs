//! OffsetDelete 0: forgets offsets of topics that nobody in the group consumes (KIP-496).

use stream_types::ErrorCode;

use super::reply::{DeleteOffsetsReply, GroupReply, PartitionResult, TopicResults};
use super::{Group, GroupState, Groups};
use crate::{DeleteOffsets, Step};

impl<Token> Groups<Token> {
    pub(super) fn delete_offsets(&mut self, delete: DeleteOffsets, token: Token, step: &mut Step<Token>) {
        let error = match self.groups.get(&delete.group_id) {
            None if delete.group_id.is_empty() => ErrorCode::InvalidGroupId,
            None | Some(Group::Share(_)) => ErrorCode::GroupIdNotFound,
            Some(Group::Classic(group)) if group.state != GroupState::Empty && !group.uses_consumer_protocol() => {
                ErrorCode::NonEmptyGroup
            }
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) => ErrorCode::None,
        };
        let mut topics = Vec::new();
        if error.is_none() {
            for topic in &delete.topics {
                let group = self.groups.get(&delete.group_id);
                let is_subscribed = group.is_some_and(|group| group.is_subscribed_to(&topic.name));
                let error = if is_subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
                for partition in &topic.partitions {
                    let exists = self.offsets.get(&delete.group_id, &topic.name, *partition).is_some()
                        || self.offsets.is_pending(&delete.group_id, &topic.name, *partition);
                    if error.is_none() && exists {
                        step.records.push(self.offsets.propose(&delete.group_id, &topic.name, *partition, None));
                    }
                }
                let results = topic.partitions.iter().map(|partition| PartitionResult { partition: *partition, error });
                topics.push(TopicResults { name: topic.name.detached(), partitions: results.collect() });
            }
        }
        step.replies.push((token, GroupReply::DeleteOffsets(DeleteOffsetsReply { error, topics })));
    }
}
