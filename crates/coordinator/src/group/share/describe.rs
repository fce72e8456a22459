//! ShareGroupDescribe 1, and the partitions whose start offsets DescribeShareGroupOffsets and the metrics show.

use stream_codec::Str;
use stream_types::Uuid;

use super::ShareGroup;
use super::command::{DescribedShareGroup, DescribedShareMember};
use crate::group::{Group, Groups};
use crate::{AssignedTopic, Rejection};

impl<Token> Groups<Token> {
    pub(super) fn describe_share_group(&self, group_id: &str) -> Result<DescribedShareGroup, Rejection> {
        let group = self.find_share_group(group_id)?;
        let members = group.durable.members.iter().map(|(member_id, member)| {
            let current = group.durable.assignments.get(member_id);
            let topics = current.into_iter().flat_map(|current| &current.partitions);
            DescribedShareMember {
                member_id: member_id.clone(),
                rack_id: member.rack_id.clone(),
                member_epoch: current.map_or(0, |current| current.epoch),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: member.subscribed_topic_names.clone(),
                assignment: self.with_names(topics.map(|(topic_id, partitions)| (*topic_id, partitions.clone()))),
            }
        });
        Ok(DescribedShareGroup {
            state: group.state(),
            group_epoch: group.durable.epoch(),
            assignment_epoch: group.durable.target_epoch(),
            members: members.collect(),
        })
    }

    /// The partitions in which a share group has state, sorted by topic name.
    ///
    /// # Errors
    /// If there is no such share group.
    pub fn share_topics(&self, group_id: &str) -> Result<Vec<AssignedTopic>, Rejection> {
        let topics = self.find_share_group(group_id)?.durable.topics.iter();
        Ok(self.with_names(topics.map(|(topic_id, topic)| (*topic_id, topic.initialized.iter().copied().collect()))))
    }

    /// The ids of this shard's share groups, sorted.
    pub fn share_group_ids(&self) -> impl Iterator<Item = &Str> {
        self.groups.iter().filter(|(_, group)| matches!(group, Group::Share(_))).map(|(group_id, _)| group_id)
    }

    fn find_share_group(&self, group_id: &str) -> Result<&ShareGroup<Token>, Rejection> {
        self.share_settings(group_id)?;
        self.share_group(group_id).ok_or_else(|| self.group_not_found(group_id))
    }

    /// Sorted by name, without deleted topics.
    fn with_names(&self, topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Vec<AssignedTopic> {
        let named = topics.filter(|(_, partitions)| !partitions.is_empty()).filter_map(|(topic_id, partitions)| {
            Some(AssignedTopic { topic_id, name: self.consumer.metadata.as_ref()?.topic_name(topic_id)?, partitions })
        });
        let mut named: Vec<AssignedTopic> = named.collect();
        named.sort_by(|one, other| one.name.cmp(&other.name));
        named
    }
}
