//! One change of one streams group: its records and its timers.

use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::CoordinatorKey;
use stream_codec::stored::streams_group::{
    StreamsGroupCurrentMemberAssignmentKey, StreamsGroupMemberMetadataKey, StreamsGroupTargetAssignmentMemberKey,
};
use stream_types::Now;

use super::replay::decode;
use super::tasks::target_to_stored;
use super::{Assignment, Durable, Member, Soft, StreamsCommand, StreamsGroup, StreamsReply, StreamsSettings, Tasks};
use crate::group::namespace::only_classic_groups;
use crate::group::timers::{TimerKey, Timers};
use crate::group::{Group, Groups, milliseconds};
use crate::random::Random;
use crate::record::record;
use crate::{ClusterMetadata, CoordinatorRecord, GroupReply, Step};

pub(super) struct Transition<'a> {
    pub(super) now: Now,
    pub(super) metadata: &'a dyn ClusterMetadata,
    pub(super) settings: Arc<StreamsSettings>,
    pub(super) random: &'a mut Random,
    pub(super) soft: &'a mut Soft,
    pub(super) group_id: &'a Str,
    timers: &'a mut Timers,
    durable: &'a mut Durable,
    records: &'a mut Vec<CoordinatorRecord>,
}

impl<Token> Groups<Token> {
    pub(in crate::group) fn handle_streams(
        &mut self,
        now: Now,
        command: StreamsCommand,
        token: Token,
        step: &mut Step<Token>,
    ) {
        let served = if self.streams.is_active { Ok(()) } else { Err(only_classic_groups()) };
        let reply = match command {
            StreamsCommand::Heartbeat(request) => {
                StreamsReply::Heartbeat(served.and_then(|()| self.streams_heartbeat(now, &request, step)))
            }
            StreamsCommand::Describe(group_id) => StreamsReply::Describe(served.and_then(|()| {
                self.streams_group(&group_id).map(StreamsGroup::describe).ok_or_else(|| self.group_not_found(&group_id))
            })),
            StreamsCommand::NoteCreationFailure(group_id, reason) => {
                if let Some(Group::Streams(group)) = self.groups.get_mut(&group_id) {
                    group.soft.creation_failure = Some((reason, now.monotonic));
                }
                StreamsReply::NoteCreationFailure
            }
        };
        step.replies.push((token, GroupReply::Streams(reply)));
    }

    pub(in crate::group) fn streams_group(&self, group_id: &str) -> Option<&StreamsGroup> {
        if let Group::Streams(group) = self.groups.get(group_id)? { Some(group) } else { None }
    }

    pub(super) fn insert_streams_group(&mut self, id: Str, durable: Durable) {
        let group = StreamsGroup { id: id.clone(), durable, soft: Soft::default() };
        let replaced = self.groups.insert(id, Group::Streams(Box::new(group)));
        assert!(replaced.is_none(), "an id has one group");
    }

    /// Runs a transition with a current layout. `None` if there is no such streams group.
    pub(super) fn streams_transition<R>(
        &mut self,
        now: Now,
        group_id: &str,
        step: &mut Step<Token>,
        run: impl FnOnce(&mut Transition<'_>) -> R,
    ) -> Option<R> {
        let metadata = self.consumer.metadata.as_deref()?;
        let Group::Streams(group) = self.groups.get_mut(group_id)? else { return None };
        let mut transition = Transition {
            now,
            metadata,
            settings: metadata.streams_settings(group_id),
            random: &mut self.random,
            soft: &mut group.soft,
            group_id: &group.id,
            timers: &mut self.timers,
            durable: &mut group.durable,
            records: &mut step.records,
        };
        transition.refresh_layout();
        let result = run(&mut transition);
        transition.update_charge();
        self.split_streams_step(step);
        Some(result)
    }

    /// A change that is too large for one batch is split. Every prefix of its records can be loaded.
    pub(super) fn split_streams_step(&self, step: &mut Step<Token>) {
        step.is_atomic = step.is_atomic && crate::shard::encoded_size(&step.records) <= self.record_bytes_max / 2;
    }
}

impl Transition<'_> {
    pub(super) fn group(&self) -> &Durable {
        self.durable
    }

    pub(super) fn append(&mut self, record: CoordinatorRecord) {
        let (_, decoded) = decode(&record.key, record.value.as_ref()).expect("a group can read its own records");
        self.durable.replay(decoded);
        self.records.push(record);
    }

    pub(super) fn write<K: CoordinatorKey>(&mut self, key: &K, value: &K::Value) {
        self.append(record(key, Some((value, 0))));
    }

    pub(super) fn write_member(&mut self, member_id: &Str, member: &Member) {
        self.outdate_endpoints(member_id);
        self.write(
            &StreamsGroupMemberMetadataKey { group_id: self.group_id.clone(), member_id: member_id.clone() },
            member,
        );
        self.outdate_endpoints(member_id);
    }

    pub(super) fn write_target(&mut self, member_id: &Str, target: &Tasks) {
        let key =
            StreamsGroupTargetAssignmentMemberKey { group_id: self.group_id.clone(), member_id: member_id.clone() };
        self.write(&key, &target_to_stored(target));
    }

    pub(super) fn write_assignment(&mut self, member_id: &Str, assignment: &Assignment) {
        if !assignment.assigned.keys().eq(self.group().assignment(member_id).assigned.keys()) {
            self.outdate_endpoints(member_id);
        }
        let key =
            StreamsGroupCurrentMemberAssignmentKey { group_id: self.group_id.clone(), member_id: member_id.clone() };
        self.write(&key, &assignment.to_stored());
        self.watch_revocation(member_id);
    }

    pub(super) fn outdate_endpoints(&mut self, member_id: &str) {
        if let Some(endpoint) = self.group().members.get(member_id).and_then(|member| member.user_endpoint.clone()) {
            self.soft.endpoint_entries.remove(&(endpoint.host, endpoint.port));
            self.soft.endpoints = None;
        }
    }

    pub(super) fn renew_session(&mut self, member_id: &Str) {
        let [session, _] = self.timer_keys(member_id);
        self.timers.set(session, self.now.monotonic.plus(self.settings.session_timeout));
    }

    /// A member that sends heartbeats but does not revoke is removed at its rebalance timeout.
    pub(super) fn watch_revocation(&mut self, member_id: &Str) {
        let [_, rebalance] = self.timer_keys(member_id);
        if self.group().assignment(member_id).revoking.is_empty() {
            return self.timers.cancel(rebalance);
        }
        let timeout = milliseconds(self.group().members[member_id].rebalance_timeout_ms);
        self.timers.set(rebalance, self.now.monotonic.plus(timeout));
    }

    pub(super) fn cancel_timers(&mut self, member_id: &Str) {
        self.timer_keys(member_id).into_iter().for_each(|key| self.timers.cancel(key));
    }

    fn timer_keys(&self, member_id: &Str) -> [TimerKey; 2] {
        let (group_id, member_id) = (self.group_id.clone(), member_id.detached());
        [
            TimerKey::StreamsSession { group_id: group_id.clone(), member_id: member_id.clone() },
            TimerKey::StreamsRebalance { group_id, member_id },
        ]
    }
}
