//! Members that use JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group, during a migration.
//!
//! The coordinator is their leader, and the generation is the member epoch. JoinGroup reports the owned partitions and is answered at
//! once, SyncGroup fetches the assignment, and Heartbeat asks for a new join whenever the member can make progress.

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_codec::stored::consumer_protocol::{self, ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use stream_codec::stored::encode_versioned;
use stream_codec::{Decoder, Message, Str};
use stream_types::{ErrorCode, Now};

use super::describe::named;
use super::metadata::ClusterMetadata;
use super::record::{non_empty, sorted};
use super::validate::check_member_size;
use super::{ClassicMember, Durable, Member, Transition};
use crate::assignor::TopicPartition;
use crate::group::{CONSUMER_PROTOCOL_TYPE, Groups};
use crate::{Heartbeat, JoinGroup, JoinReply, LeaveGroup, LeavingMember, Step, SyncGroup, SyncReply};

/// The newest version of the assignment that classic consumers are sent.
const ASSIGNMENT_VERSION_MAX: i16 = 3;

impl<Token> Groups<Token> {
    pub(in crate::group) fn join_consumer_group(
        &mut self,
        now: Now,
        join: &JoinGroup,
        step: &mut Step<Token>,
    ) -> JoinReply {
        let member_id = match join.member_id.is_empty() {
            true => Str::from(format!(
                "{}-{}",
                join.group_instance_id.as_ref().unwrap_or(&join.client_id),
                self.random.uuid()
            )),
            false => join.member_id.detached(),
        };
        let record_bytes_max = self.record_bytes_max;
        let joined = self.transition(now, &join.group_id, step, |transition| {
            let (member, owned) = transition.check_classic_join(&member_id, join, record_bytes_max)?;
            Ok(transition.classic_join(&member_id, member, &owned))
        });
        let generation_id = match joined {
            Ok(epoch) => epoch,
            Err(ErrorCode::MemberIdRequired) => return JoinReply::failed(ErrorCode::MemberIdRequired, member_id),
            Err(error @ ErrorCode::InconsistentGroupProtocol) => return JoinReply::failed(error, Str::EMPTY),
            Err(error) => return JoinReply::failed(error, join.member_id.detached()),
        };
        // A static member may just have replaced the last member of the consumer protocol.
        self.downgrade_if_all_classic(now, &join.group_id, step);
        let protocol_name = match self.classic_group(&join.group_id) {
            Some(classic_group) => classic_group.protocol_name.clone(),
            None => join.protocols.first().map(|protocol| protocol.name.detached()),
        };
        let protocol_type = Some(Str::from_static(CONSUMER_PROTOCOL_TYPE));
        JoinReply { generation_id, protocol_type, protocol_name, ..JoinReply::failed(ErrorCode::None, member_id) }
    }

    pub(in crate::group) fn sync_consumer_group(
        &mut self,
        now: Now,
        sync: &SyncGroup,
        step: &mut Step<Token>,
    ) -> SyncReply {
        self.transition(now, &sync.group_id, step, |transition| transition.classic_sync(sync))
            .unwrap_or_else(SyncReply::failed)
    }

    pub(in crate::group) fn heartbeat_in_consumer_group(
        &mut self,
        now: Now,
        heartbeat: &Heartbeat,
        step: &mut Step<Token>,
    ) -> ErrorCode {
        let result =
            self.transition(now, &heartbeat.group_id, step, |transition| transition.classic_heartbeat(heartbeat));
        result.err().unwrap_or_default()
    }

    /// Returns the result for each member. Administrators also remove members of the consumer protocol this way.
    pub(in crate::group) fn leave_consumer_group_classic(
        &mut self,
        now: Now,
        leave: &LeaveGroup,
        step: &mut Step<Token>,
    ) -> Vec<ErrorCode> {
        let Some(group) = self.consumer_group(&leave.group_id) else {
            return vec![ErrorCode::UnknownMemberId; leave.members.len()];
        };
        let mut leaving = BTreeSet::new();
        let result = |member| match group.durable.leaving_member_id(member) {
            Ok(member_id) => {
                leaving.insert(member_id);
                ErrorCode::None
            }
            Err(error) => error,
        };
        let results = leave.members.iter().map(result).collect();
        if !leaving.is_empty() {
            self.remove_consumers(now, &leave.group_id, &Vec::from_iter(leaving), step);
        }
        results
    }
}

impl Durable {
    fn leaving_member_id(&self, leaving: &LeavingMember) -> Result<Str, ErrorCode> {
        let instance_id = leaving.group_instance_id.as_ref();
        if let Some(instance_id) = instance_id.filter(|_| leaving.member_id.is_empty()) {
            return self.static_member(instance_id).cloned().ok_or(ErrorCode::UnknownMemberId);
        }
        self.find_member(&leaving.member_id, instance_id).map_err(|rejection| rejection.error)?;
        Ok(leaving.member_id.detached())
    }

    fn find_classic_member(
        &self,
        member_id: &Str,
        instance_id: Option<&Str>,
        generation: i32,
    ) -> Result<&ClassicMember, ErrorCode> {
        let member = self.find_member(member_id, instance_id).map_err(|rejection| rejection.error)?;
        let classic = member.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
        if generation == self.assignment(member_id).epoch { Ok(classic) } else { Err(ErrorCode::IllegalGeneration) }
    }
}

impl Transition<'_> {
    /// Returns the member that the request describes, and the partitions that it owns.
    fn check_classic_join(
        &self,
        member_id: &Str,
        join: &JoinGroup,
        record_bytes_max: usize,
    ) -> Result<(Member, Vec<TopicPartition>), ErrorCode> {
        let (group, instance_id) = (self.group(), join.group_instance_id.as_ref());
        group.check_room(member_id, instance_id, &self.settings).map_err(|rejection| rejection.error)?;
        let index = &group.index;
        let is_common = join.protocols.iter().any(|one| index.classic_protocols.of(&one.name) == index.classic_count);
        let may_mix = self.settings.allows_upgrade || self.settings.allows_downgrade || index.classic_count > 0;
        if join.protocol_type != CONSUMER_PROTOCOL_TYPE || !is_common || !may_mix {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match instance_id {
            None if join.member_id.is_empty() && join.requires_known_member_id => {
                return Err(ErrorCode::MemberIdRequired);
            }
            Some(_) if !join.member_id.is_empty() => {
                group.find_member(member_id, instance_id).map_err(|rejection| rejection.error)?;
            }
            _ => {}
        }
        let subscription =
            read_subscription(&join.protocols[0].metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let protocol_bytes = join.protocols.iter().map(|one| one.name.len() + one.metadata.len() + 8).sum();
        let texts = subscription.topics.iter().chain(&subscription.rack_id);
        // A generated member id may exceed the limit of the client id that it starts with.
        let texts = texts.chain(Some(member_id).filter(|id| id.len() > i16::MAX as usize));
        check_member_size(texts, protocol_bytes, record_bytes_max).map_err(|rejection| rejection.error)?;
        let protocols = join.protocols.iter().map(|one| (&one.name, &one.metadata));
        let known_instance_id = || group.members.get(member_id)?.instance_id.clone();
        let member = Member {
            instance_id: instance_id.map(Str::detached).or_else(known_instance_id),
            client_id: join.client_id.detached(),
            client_host: join.client_host.detached(),
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            classic: ClassicMember::new(join.session_timeout_ms, protocols),
            ..Member::subscribed_to(&subscription)
        };
        Ok((member, with_topic_ids(self.metadata, &subscription.owned_partitions)))
    }

    /// Returns the member epoch.
    fn classic_join(&mut self, member_id: &Str, member: Member, owned: &[TopicPartition]) -> i32 {
        let mut has_changed = self.take_over_instance(member_id, member.instance_id.as_ref());
        has_changed |= self.update_member(member_id, member);
        self.update_epoch(has_changed);
        self.update_target();
        self.reconcile(member_id, Some(owned), has_changed);
        self.renew_session(member_id);
        self.start_rebalance_timer(member_id);
        self.group().assignment(member_id).epoch
    }

    fn classic_sync(&mut self, sync: &SyncGroup) -> Result<SyncReply, ErrorCode> {
        let (group, member_id) = (self.group(), &sync.member_id);
        let classic = group.find_classic_member(member_id, sync.group_instance_id.as_ref(), sync.generation_id)?;
        if sync.protocol_type.as_ref().is_some_and(|sent| *sent != CONSUMER_PROTOCOL_TYPE) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        // The group may have changed its type since the member joined, so any of the member's protocols can be the one that it was told.
        let name = sync.protocol_name.as_ref().unwrap_or(&classic.protocols[0].name);
        let protocol = classic.protocols.iter().find(|protocol| protocol.name == *name);
        let protocol = protocol.ok_or(ErrorCode::InconsistentGroupProtocol)?;

        let assignment = group.assignment(member_id);
        // A member that must revoke needs its assignment first.
        if assignment.epoch < group.epoch() && assignment.revoking.is_empty() {
            return Err(self.request_join(member_id));
        }
        let reply = SyncReply {
            error: ErrorCode::None,
            protocol_type: Some(Str::from_static(CONSUMER_PROTOCOL_TYPE)),
            protocol_name: Some(protocol.name.clone()),
            assignment: self.classic_assignment(member_id, &protocol.metadata),
        };
        self.cancel_rebalance_timer(member_id);
        self.renew_session(member_id);
        Ok(reply)
    }

    fn classic_heartbeat(&mut self, heartbeat: &Heartbeat) -> Result<(), ErrorCode> {
        let member_id = &heartbeat.member_id;
        self.group().find_classic_member(member_id, heartbeat.group_instance_id.as_ref(), heartbeat.generation_id)?;
        self.renew_session(member_id);
        self.update_epoch(false);
        let assignment = self.group().assignment(member_id);
        if assignment.epoch < self.group().epoch()
            || !assignment.revoking.is_empty()
            || self.can_stop_waiting(member_id)
        {
            return Err(self.request_join(member_id));
        }
        Ok(())
    }

    fn request_join(&mut self, member_id: &Str) -> ErrorCode {
        if !self.has_rebalance_timer(member_id) {
            self.start_rebalance_timer(member_id);
        }
        ErrorCode::RebalanceInProgress
    }

    /// The member's assigned partitions, encoded in the version of its subscription.
    pub(super) fn classic_assignment(&self, member_id: &Str, subscription: &Bytes) -> Bytes {
        let version = subscription.first_chunk().map_or(0, |version| i16::from_be_bytes(*version));
        let topics = named(self.metadata, self.group().assignment(member_id).assigned.keys().copied());
        let topics = topics
            .into_iter()
            .map(|one| consumer_protocol::TopicPartition { topic: one.name, partitions: one.partitions });
        let assignment = ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
        encode_versioned(&assignment, version.clamp(0, ASSIGNMENT_VERSION_MAX)).expect("topic names are short")
    }
}

impl Member {
    pub(super) fn subscribed_to(subscription: &ConsumerProtocolSubscription) -> Member {
        let (topics, rack_id) = (sorted(&subscription.topics).into(), non_empty(subscription.rack_id.as_ref()));
        Member { topics, rack_id, ..Member::default() }
    }
}

/// kafka-go labels a subscription of version 0 as version 1, so one that ends early is read as version 0.
pub(super) fn read_subscription(bytes: &Bytes) -> Option<ConsumerProtocolSubscription> {
    ConsumerProtocolSubscription::from_member(bytes.clone()).ok().or_else(|| {
        let mut decoder = Decoder::new(bytes.clone());
        decoder.i16().ok().filter(|version| *version > 0)?;
        let subscription = ConsumerProtocolSubscription::decode(&mut decoder, 0).ok()?;
        decoder.end().is_ok().then_some(subscription)
    })
}

/// The partitions that exist, sorted.
pub(super) fn with_topic_ids(
    metadata: &dyn ClusterMetadata,
    topics: &[consumer_protocol::TopicPartition],
) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in topics {
        let Some((topic_id, count)) = metadata.topic(&topic.topic) else { continue };
        let existing = topic.partitions.iter().filter(|partition| (0..count).contains(*partition));
        partitions.extend(existing.map(|partition| (topic_id, *partition)));
    }
    partitions.sort_unstable();
    partitions
}
