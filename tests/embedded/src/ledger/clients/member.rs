//! Membership of a consumer group, in the classic protocol or in that of KIP-848.

use std::collections::BTreeMap;

use stream_codec::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use stream_codec::stored::encode_versioned;
use stream_types::ErrorCode;
use stream_wire::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use stream_wire::heartbeat::HeartbeatRequest;
use stream_wire::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use stream_wire::leave_group::LeaveGroupRequest;
use stream_wire::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};

use super::MEMBERS;
use super::commits::FENCED_MEMBER;
use super::link::{GROUP_COORDINATOR, Link, tolerate};
use crate::ledger::{PARTITIONS, Run, TOPIC};

/// Also the rebalance timeout.
pub(in crate::ledger) const SESSION_TIMEOUT_MS: u64 = 1_200;
/// What one member of a classic group can get.
const SHARES: [&[i32]; 4] = [&[0, 1], &[0], &[1], &[]];

pub(super) struct Member<'a> {
    pub(super) link: Link<'a>,
    is_classic: bool,
    pub(super) id: String,
    /// Or the member epoch. 0 outside the group.
    pub(super) generation: i32,
    /// The assigned partitions, each with its position once that is fetched.
    pub(super) positions: BTreeMap<i32, Option<i64>>,
    /// Of KIP-848. It also has the partitions that the operator has added.
    assignment: Vec<TopicPartitions>,
}

impl<'a> Member<'a> {
    pub(super) fn new(run: &'a Run) -> Member<'a> {
        let is_classic = run.plan.settings.has_classic_group;
        let id = if is_classic { String::new() } else { format!("member-{}", run.model.borrow_mut().new_id()) };
        Member {
            link: Link::new(run),
            is_classic,
            id,
            generation: 0,
            positions: BTreeMap::new(),
            assignment: Vec::new(),
        }
    }

    /// Sends a heartbeat, or joins.
    pub(super) async fn poll(&mut self) {
        let result = match (self.is_classic, self.generation) {
            (true, 0) => self.join().await,
            (true, _) => self.heartbeat().await,
            (false, epoch) => self.consumer_heartbeat(epoch).await,
        };
        if let Err(error) = result {
            self.generation = 0;
            self.positions.clear();
            self.assignment.clear();
            if self.is_classic && error == ErrorCode::UnknownMemberId {
                self.id.clear();
            }
        }
    }

    pub(super) async fn leave(mut self) {
        if self.is_classic {
            let request = LeaveGroupRequest {
                group_id: MEMBERS.into(),
                member_id: self.id.as_str().into(),
                ..Default::default()
            };
            let (error, _) = self.link.call(GROUP_COORDINATOR, 2, &request, |it| it.error_code).await;
            let _ = tolerate("LeaveGroup", error, &FENCED_MEMBER);
        } else if self.generation > 0 {
            let _ = self.consumer_heartbeat(-1).await;
        }
    }

    async fn consumer_heartbeat(&mut self, member_epoch: i32) -> Result<(), ErrorCode> {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: MEMBERS.into(),
            member_id: self.id.as_str().into(),
            member_epoch,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS as i32,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(self.assignment.clone()),
            ..Default::default()
        };
        let (error, response) = self.link.call(GROUP_COORDINATOR, 1, &request, |it| it.error_code).await;
        tolerate("ConsumerGroupHeartbeat", error, &FENCED_MEMBER)?;
        self.generation = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assignment = assignment.topic_partitions;
            let assigned =
                self.assignment.iter().flat_map(|topic| &topic.partitions).filter(|it| PARTITIONS.contains(it));
            self.positions =
                assigned.map(|partition| (*partition, self.positions.get(partition).copied().flatten())).collect();
        }
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), ErrorCode> {
        let request = HeartbeatRequest {
            group_id: MEMBERS.into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            ..Default::default()
        };
        let (error, _) = self.link.call(GROUP_COORDINATOR, 4, &request, |it| it.error_code).await;
        tolerate("Heartbeat", error, &FENCED_MEMBER)
    }

    async fn join(&mut self) -> Result<(), ErrorCode> {
        let subscription = ConsumerProtocolSubscription { topics: vec![TOPIC.into()], ..Default::default() };
        let metadata = encode_versioned(&subscription, 1).expect("the version exists");
        let request = JoinGroupRequest {
            group_id: MEMBERS.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS as i32,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS as i32,
            member_id: self.id.as_str().into(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
            ..Default::default()
        };
        let (error, joined) = self.link.call(GROUP_COORDINATOR, 5, &request, |it| it.error_code).await;
        if error == ErrorCode::MemberIdRequired {
            self.id = joined.member_id.to_string();
            return Err(error);
        }
        tolerate("JoinGroup", error, &FENCED_MEMBER)?;
        // Only the leader gets the members. The partitions move with each generation, so that a stale member does harm.
        let count = joined.members.len();
        let share =
            |index: usize| if count == 1 { 0 } else { 3.min(1 + (index + joined.generation_id as usize) % count) };
        let assignments = joined.members.iter().enumerate().map(|(index, member)| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_assignment(SHARES[share(index)]),
        });
        let request = SyncGroupRequest {
            group_id: MEMBERS.into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        let (error, synced) = self.link.call(GROUP_COORDINATOR, 3, &request, |it| it.error_code).await;
        tolerate("SyncGroup", error, &FENCED_MEMBER)?;
        let share = SHARES.into_iter().find(|share| encode_assignment(share) == synced.assignment);
        self.positions =
            share.expect("rule 4: a member gets what the leader has assigned").iter().map(|it| (*it, None)).collect();
        self.generation = joined.generation_id;
        Ok(())
    }
}

fn encode_assignment(partitions: &[i32]) -> bytes::Bytes {
    let assigned_partitions = vec![TopicPartition { topic: TOPIC.into(), partitions: partitions.to_vec() }];
    encode_versioned(&ConsumerProtocolAssignment { assigned_partitions, user_data: None }, 1)
        .expect("the version exists")
}
