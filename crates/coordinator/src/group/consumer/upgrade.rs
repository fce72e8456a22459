//! A classic group becomes a consumer group when the first member of the consumer protocol joins. Its members keep their partitions.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::consumer_protocol::ConsumerProtocolAssignment;
use stream_types::{ErrorCode, Now, WallMillis};

use super::classic_member::{read_subscription, with_topic_ids};
use super::command::{ConsumerHeartbeat, Rejection};
use super::metadata::ClusterMetadata;
use super::record::Record;
use super::{Assignment, ClassicMember, GroupEpoch, INITIAL_EPOCH, Member, TargetEpoch, Transition};
use crate::assignor::TopicPartition;
use crate::group::{ClassicGroup, GroupState, Groups, classic};
use crate::{Step, record};

/// The assignors of client libraries whose user data only serves stickiness. Another assignor's data would be lost.
const STANDARD_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

struct ConvertedMember {
    id: Str,
    member: Member,
    assigned: Vec<TopicPartition>,
    /// What it owned when it last joined. A cooperative member may still be revoking some of it.
    owned: Vec<TopicPartition>,
}

impl<Token> Groups<Token> {
    /// Converts the classic group that has the id, if there is one.
    pub(super) fn upgrade(
        &mut self,
        now: Now,
        request: &ConsumerHeartbeat,
        step: &mut Step<Token>,
    ) -> Result<(), Rejection> {
        let group_id = &request.group_id;
        if self.foreign.contains(group_id) {
            return Err(Rejection::new(
                ErrorCode::GroupIdNotFound,
                format!("Group {group_id} is a share or streams group."),
            ));
        }
        let (Some(group), Some(metadata)) = (self.classic_group(group_id), &self.consumer.metadata) else {
            return Ok(());
        };
        let (members, generation) = (convert(group, &**metadata, request)?, group.generation);
        // Partitions may be without an owner in the middle of a rebalance.
        let needs_assignment = group.state != GroupState::Stable;
        self.with_group(group_id, now, step, |group, context| group.dissolve(context));
        self.remove_group(group_id);
        step.records.push(record::group_tombstone(group_id));
        if !members.is_empty() {
            self.transition(now, group_id, step, |transition| {
                transition.adopt_members(generation, members);
                transition.update_epoch(needs_assignment);
            });
        }
        Ok(())
    }
}

fn convert<Token>(
    group: &ClassicGroup<Token>,
    metadata: &dyn ClusterMetadata,
    request: &ConsumerHeartbeat,
) -> Result<Vec<ConvertedMember>, Rejection> {
    if group.members.is_empty() {
        return Ok(Vec::new());
    }
    let settings = metadata.settings(&group.id);
    let reject = |reason: &str| {
        let message = format!("Classic group {} cannot become a consumer group: {reason}.", group.id);
        Rejection::new(ErrorCode::GroupIdNotFound, message)
    };
    if !settings.allows_upgrade {
        return Err(reject("group.consumer.migration.policy does not allow it"));
    }
    if !group.uses_consumer_protocol() {
        return Err(reject("its members are not consumers"));
    }
    if group.members.len() > settings.members_max() {
        return Err(reject("it has more members than group.consumer.max.size"));
    }
    let replaces = request.instance_id.as_ref().is_some_and(|id| group.static_members.contains_key(id));
    if group.members.len() == settings.members_max() && !replaces {
        return Err(Rejection::new(ErrorCode::GroupMaxSizeReached, "The group is full."));
    }
    let protocol = group.protocol_name.as_deref().unwrap_or_default();
    group.members.values().map(|member| convert_member(member, protocol, metadata).map_err(reject)).collect()
}

fn convert_member<Token>(
    member: &classic::Member<Token>,
    protocol: &str,
    metadata: &dyn ClusterMetadata,
) -> Result<ConvertedMember, &'static str> {
    const MALFORMED: &str = "a member's subscription or assignment is malformed";
    let subscription = member.metadata(protocol).or(member.protocols.first().map(|first| &first.metadata));
    let subscription = subscription.and_then(read_subscription).ok_or(MALFORMED)?;
    let assignment = match member.assignment.is_empty() {
        true => ConsumerProtocolAssignment::default(),
        false => ConsumerProtocolAssignment::from_member(member.assignment.clone()).map_err(|_| MALFORMED)?,
    };
    if assignment.user_data.is_some_and(|data| !data.is_empty()) && !STANDARD_ASSIGNORS.contains(&protocol) {
        return Err("it uses a custom assignor");
    }
    // Text that is not UTF-8 grows when it is read.
    if subscription.topics.iter().chain(&subscription.rack_id).any(|text| text.len() > record::TEXT_BYTES_MAX) {
        return Err(MALFORMED);
    }

    // The member was told the protocol that the classic group has selected, and its SyncGroup may still be on its way.
    let mut protocols: Vec<_> = member.protocols.iter().map(|one| (&one.name, &one.metadata)).collect();
    protocols.sort_by_key(|(name, _)| name.as_str() != protocol);

    Ok(ConvertedMember {
        id: member.id.clone(),
        member: Member {
            instance_id: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            classic: ClassicMember::new(member.session_timeout_ms, protocols.into_iter()),
            ..Member::subscribed_to(&subscription)
        },
        assigned: with_topic_ids(metadata, &assignment.assigned_partitions),
        owned: with_topic_ids(metadata, &subscription.owned_partitions),
    })
}

impl Transition<'_> {
    fn adopt_members(&mut self, generation: i32, members: Vec<ConvertedMember>) {
        // A leader can assign a partition twice, and members can claim what they have lost: the first claim counts.
        let mut taken = BTreeSet::new();
        let mut claim = |partitions: &[TopicPartition]| -> BTreeMap<TopicPartition, i32> {
            partitions.iter().filter(|one| taken.insert(**one)).map(|one| (*one, generation)).collect()
        };
        let assigned: Vec<_> = members.iter().map(|member| claim(&member.assigned)).collect();
        let mut assignments = Vec::new();
        for (ConvertedMember { id, member, owned, .. }, assigned) in members.into_iter().zip(assigned) {
            let (epoch, revoking) = (generation, claim(&owned));
            assignments
                .push((id.clone(), Assignment { epoch, previous_epoch: epoch, assigned, revoking, is_waiting: false }));
            self.write(Record::Member(id, Some(member)));
        }
        let epoch = generation.max(INITIAL_EPOCH);
        self.write(Record::Epoch(Some(GroupEpoch { epoch, metadata_hash: self.metadata_hash() })));
        for (member_id, assignment) in &assignments {
            self.write(Record::Target(member_id.clone(), Some(assignment.assigned.keys().copied().collect())));
        }
        self.write(Record::TargetEpoch(Some(TargetEpoch { epoch, timestamp: WallMillis(0) })));
        for (member_id, assignment) in assignments {
            self.renew_session(&member_id);
            self.write(Record::Assignment(member_id, Some(assignment)));
        }
    }
}
