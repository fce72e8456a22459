//! Commands and deadlines, each to its transition.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::Str;
use stream_types::{Monotonic, Now, Offset};

use super::rebalances::{trigger_of_command, trigger_of_timer};
use super::timers::{TimerKey, Timers};
use super::*;
use crate::{
    CoordinatorError, GroupCommand, GroupConfig, GroupReply, Growth, IdleId, Machine, Step, TxnMarker, TxnProducer,
};

impl<Token> Groups<Token> {
    /// A machine that knows nothing yet: [`Machine::replay`] every record of the log, then call [`Machine::loaded`]. `seed` makes
    /// the member ids.
    pub fn new(config: Arc<GroupConfig>, seed: u64) -> Self {
        Groups {
            config,
            random: Random::new(seed),
            stored: BTreeMap::new(),
            offsets: Offsets::default(),
            producers: Producers::new(seed),
            foreign: BTreeSet::new(),
            superseded: BTreeSet::new(),
            groups: BTreeMap::new(),
            consumer: ConsumerProtocol::default(),
            share: share::ShareProtocol::default(),
            streams: streams::StreamsProtocol::default(),
            timers: Timers::default(),
            rebalances: Default::default(),
            emptied_at: BTreeMap::new(),
            retention: Retention::default(),
            record_bytes_max: usize::MAX,
            loaded: false,
        }
    }

    /// Lets a classic group make a transition; `None` if there is none of this id.
    pub(super) fn with_group<R>(
        &mut self,
        group_id: &str,
        now: Now,
        step: &mut Step<Token>,
        transition: impl FnOnce(&mut ClassicGroup<Token>, &mut Context<'_, Token>) -> R,
    ) -> Option<R> {
        let Group::Classic(group) = self.groups.get_mut(group_id)? else { return None };
        let mut context = Context {
            now,
            config: &self.config,
            random: &mut self.random,
            timers: &mut self.timers,
            record_bytes_max: self.record_bytes_max,
            step,
        };
        let result = transition(group, &mut context);

        group.release_empty_maps();
        Some(result)
    }

    /// The classic group, made if the id is free. `None` if it is another type's.
    pub(super) fn group_or_new(&mut self, now: Now, group_id: &Str) -> Option<&mut ClassicGroup<Token>> {
        if !self.groups.contains_key(group_id) {
            self.insert_classic_group(ClassicGroup::new(group_id.detached(), now.wall));
        }
        if let Group::Classic(group) = self.groups.get_mut(group_id)? { Some(group) } else { None }
    }

    /// Forgets an empty classic group's soft state.
    pub(super) fn remove_group(&mut self, group_id: &str) {
        let Some(group) = self.groups.remove(group_id) else { return };
        let Group::Classic(group) = group else { unreachable!("a consumer group ends with its last tombstone") };
        assert!(group.state == GroupState::Empty);
        for member_id in group.pending_members {
            self.timers.cancel(TimerKey::Session { group_id: group.id.clone(), member_id });
        }
    }
}

impl<Token: fmt::Debug> Machine for Groups<Token> {
    type Command = GroupCommand;
    type Reply = GroupReply;
    type Token = Token;
    type Request = crate::share::StateJob;

    /// Records of kinds that this coordinator does not know, or knows but does not serve, are passed over: they stay in the log.
    fn replay(&mut self, offset: Offset, key: &Bytes, value: Option<&Bytes>) -> Result<(), CoordinatorError> {
        let replayed = self.replay_record(offset, key, value);
        replayed.map_err(|source| CoordinatorError::Undecodable { offset, source })
    }

    fn replay_transactional(
        &mut self,
        offset: Offset,
        producer: TxnProducer,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), CoordinatorError> {
        let replayed = self.replay_pending_offset(offset, producer, key, value);
        replayed.map_err(|source| CoordinatorError::Undecodable { offset, source })
    }

    fn replay_marker(&mut self, _: Offset, marker: TxnMarker) {
        self.producers.replay_marker(&marker);
        self.offsets.replay_marker(marker.producer.id, marker.is_commit);
    }

    fn loaded(&mut self, now: Now) -> Step<Token> {
        self.offsets.clock.begin_step(now);
        let mut step = self.restore_groups(now);
        self.activate_groups(now, &mut step);
        step
    }

    /// Who asks for a larger one is refused, as a log that refuses one record refuses those of other groups with it.
    fn limit_records(&mut self, bytes: usize) {
        self.record_bytes_max = bytes;
    }

    fn handle(&mut self, now: Now, command: GroupCommand, token: Token) -> Step<Token> {
        assert!(self.loaded, "a shard is asked only after its log was replayed");
        self.offsets.clock.begin_step(now);

        // These can touch any number of offsets, and every prefix of their records leaves a valid state.
        let is_bulk = matches!(
            command,
            GroupCommand::DeleteOffsets(_)
                | GroupCommand::Delete(_)
                | GroupCommand::TopicsDeleted(_)
                | GroupCommand::LogsTruncated(_)
                | GroupCommand::CopyOffsets(..)
                | GroupCommand::RestoreOffsets(..)
        );
        let mut step = Step { is_atomic: !is_bulk, ..Step::new() };
        self.observe(now, trigger_of_command(&command), &mut step, |groups, step| {
            groups.dispatch(now, command, token, step)
        });
        step
    }

    fn tick(&mut self, now: Now) -> Step<Token> {
        // Any number of timers can be due, and every prefix of their records can be loaded.
        let mut step = Step { is_atomic: false, ..Step::new() };
        while let Some(key) = self.timers.take_due(now.monotonic) {
            self.observe(now, trigger_of_timer(&key), &mut step, |groups, step| groups.fire(now, key, step));
        }
        step
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next()
    }

    fn memory_bytes(&self) -> usize {
        self.measure()
    }

    fn growth(&self, command: &GroupCommand) -> Option<Growth> {
        self.growth_of(command)
    }

    fn idle_ids(&self, now: Now) -> Vec<IdleId> {
        self.idle_groups(now)
    }

    fn evict(&mut self, now: Now, idle: &IdleId) -> Step<Token> {
        // A group can have any number of offsets, and every prefix of their tombstones can be loaded.
        let mut step = Step { is_atomic: false, ..Step::new() };
        self.evict_group(now, idle, &mut step);
        step
    }

    /// A heartbeat tells of sessions and rebalances: a slow disk must not let members believe that their coordinator is gone.
    /// A guard holds only in the load that issued it.
    fn can_reply_before_commit(reply: &GroupReply) -> bool {
        matches!(reply, GroupReply::Heartbeat(_) | GroupReply::GuardTransaction(_))
    }
}

impl<Token> Groups<Token> {
    fn dispatch(&mut self, now: Now, command: GroupCommand, token: Token, step: &mut Step<Token>) {
        match command {
            GroupCommand::ConsumerHeartbeat(heartbeat) => self.consumer_heartbeat(now, *heartbeat, token, step),
            GroupCommand::StoreAssignment(computed) => self.store_assignment(now, computed, token, step),
            GroupCommand::DescribeConsumer(group_id) => self.describe_consumer_group(&group_id, token, step),
            GroupCommand::Share(group_id, command) => self.handle_share(now, &group_id, *command, token, step),
            GroupCommand::Streams(command) => self.handle_streams(now, command, token, step),
            GroupCommand::TypeOf(group_id) => step.replies.push((token, GroupReply::TypeOf(self.type_of(&group_id)))),
            GroupCommand::Join(join) => self.join(now, join, token, step),
            GroupCommand::Sync(sync) => self.sync(now, sync, token, step),
            GroupCommand::Heartbeat(heartbeat) => self.heartbeat(now, heartbeat, token, step),
            GroupCommand::Leave(leave) => self.leave(now, leave, token, step),
            GroupCommand::CommitOffsets(commit) => self.commit_offsets(now, commit, token, step),
            GroupCommand::GuardTransaction(producer) => {
                step.replies.push((token, GroupReply::GuardTransaction(self.producers.guard(producer))));
            }
            GroupCommand::WriteMarker(marker) => self.write_marker(marker, token, step),
            GroupCommand::FetchOffsets(fetch) => self.fetch_offsets(fetch, token, step),
            GroupCommand::DeleteOffsets(delete) => self.delete_offsets(delete, token, step),
            GroupCommand::Describe(describe) => self.describe_group(describe, token, step),
            GroupCommand::List(list) => self.list_groups(&list, token, step),
            GroupCommand::Delete(delete) => self.delete_group(now, delete, token, step),
            GroupCommand::TopicsDeleted(deleted) => self.topics_deleted(&deleted, token, step),
            GroupCommand::ListMirrored(scope) => {
                step.replies.push((token, GroupReply::ListMirrored(self.mirrored_groups(&scope))))
            }
            GroupCommand::CopyOffsets(scope, copy) => {
                let is_stored = self.copy_offsets(now, &scope, &copy, step);
                step.replies.push((token, GroupReply::CopyOffsets(is_stored)));
            }
            GroupCommand::RestoreOffsets(topic_id, copy) => {
                self.restore_offsets(now, topic_id, &copy, step);
                step.replies.push((token, GroupReply::CopyOffsets(true)));
            }
            GroupCommand::LogsTruncated(logs) => self.logs_truncated(now, &logs, token, step),
        }
    }

    fn fire(&mut self, now: Now, key: TimerKey, step: &mut Step<Token>) {
        match key {
            TimerKey::Session { group_id, member_id } => {
                self.with_group(&group_id, now, step, |group, context| {
                    group.session_expired(context, &member_id);
                });
            }
            TimerKey::Rebalance { group_id } => {
                self.with_group(&group_id, now, step, |group, context| group.rebalance_due(context));
                // This evicts the members that have not rejoined, and has no trigger for `observe`.
                self.note_if_emptied(&group_id, now.monotonic);
            }
            TimerKey::Sync { group_id } => {
                self.with_group(&group_id, now, step, |group, context| group.sync_expired(context));
            }
            TimerKey::ConsumerSession { group_id, member_id } | TimerKey::ConsumerRebalance { group_id, member_id } => {
                self.remove_consumers(now, &group_id, &[member_id], step);
            }
            TimerKey::ShareSession { group_id, member_id } => {
                self.expire_share_member(now, &group_id, &member_id, step);
            }
            TimerKey::ShareState { group_id } => self.retry_state_job(now, &group_id, step),
            TimerKey::StreamsSession { group_id, member_id } | TimerKey::StreamsRebalance { group_id, member_id } => {
                self.expire_streams_member(now, &group_id, &member_id, step);
            }
            TimerKey::Retention => self.expire_offsets(now, step),
        }
    }
}
