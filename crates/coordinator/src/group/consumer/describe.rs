//! ConsumerGroupDescribe 0 and 1, and what ListGroups and the metrics show of consumer groups.

use std::collections::BTreeSet;

use stream_codec::Str;

use super::command::{AssignedTopic, DescribedConsumer, DescribedConsumerGroup, by_topic};
use super::metadata::ClusterMetadata;
use super::{ConsumerGroup, Durable};
use crate::assignor::TopicPartition;
use crate::group::Groups;
use crate::{GroupReply, Step};

/// The states that only consumer groups have.
pub(in crate::group) const REBALANCE_STATES: [&str; 2] = [ASSIGNING, RECONCILING];
const EMPTY: &str = "Empty";
/// The target assignment is older than the group epoch.
const ASSIGNING: &str = "Assigning";
/// Some members do not have their target assignment yet.
const RECONCILING: &str = "Reconciling";
const STABLE: &str = "Stable";

impl<Token> Groups<Token> {
    pub(in crate::group) fn describe_consumer_group(&self, group_id: &Str, token: Token, step: &mut Step<Token>) {
        let reply = match (self.consumer_group(group_id), &self.consumer.metadata) {
            (Some(group), Some(metadata)) => Ok(group.durable.describe(group_id, &**metadata)),
            _ => Err(self.group_not_found(group_id)),
        };
        step.replies.push((token, GroupReply::DescribeConsumer(reply)));
    }
}

impl ConsumerGroup {
    pub(in crate::group) fn state(&self) -> &'static str {
        self.durable.state()
    }
}

impl Durable {
    fn state(&self) -> &'static str {
        if self.members.is_empty() {
            EMPTY
        } else if self.epoch() > self.target_epoch() {
            ASSIGNING
        } else if self.are_all_reconciled() {
            STABLE
        } else {
            RECONCILING
        }
    }

    /// A member consumes a partition until it has confirmed its revocation.
    fn owned(&self, member_id: &str) -> BTreeSet<TopicPartition> {
        let assignment = self.assignment(member_id);
        assignment.assigned.keys().chain(assignment.revoking.keys()).copied().collect()
    }

    fn describe(&self, group_id: &str, metadata: &dyn ClusterMetadata) -> DescribedConsumerGroup {
        let members = self.members.iter().map(|(member_id, member)| DescribedConsumer {
            member_id: member_id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: self.assignment(member_id).epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: member.topics.to_vec(),
            regex: member.regex.clone(),
            assignment: named(metadata, self.owned(member_id).into_iter()),
            target: named(metadata, self.target(member_id).iter().copied()),
            is_classic: member.classic.is_some(),
        });
        DescribedConsumerGroup {
            state: self.state(),
            group_epoch: self.epoch(),
            assignment_epoch: self.target_epoch(),
            assignor: self.assignor(&metadata.settings(group_id)).name(),
            members: members.collect(),
        }
    }
}

/// Sorted partitions by topic, without deleted topics.
pub(super) fn named(
    metadata: &dyn ClusterMetadata,
    partitions: impl Iterator<Item = TopicPartition>,
) -> Vec<AssignedTopic> {
    let topic =
        |(topic_id, partitions)| Some(AssignedTopic { topic_id, name: metadata.topic_name(topic_id)?, partitions });
    by_topic(partitions).into_iter().filter_map(topic).collect()
}
