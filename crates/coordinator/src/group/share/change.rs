//! AlterShareGroupOffsets, DeleteShareGroupOffsets and DeleteGroups, and state for consumers that are no members.

use std::collections::BTreeSet;

use stream_codec::Str;
use stream_types::share::StateOperation;
use stream_types::{ErrorCode, Now, Offset, Uuid};

use super::command::{ShareChange, ShareReply};
use super::state::Operations;
use super::{TopicState, Transition};
use crate::group::Groups;
use crate::{GroupReply, Rejection, Step};

impl<Token> Groups<Token> {
    pub(in crate::group) fn change_share_group(
        &mut self,
        now: Now,
        group_id: &Str,
        change: ShareChange,
        token: Token,
        step: &mut Step<Token>,
    ) {
        if let Err(rejection) = self.admit_change(group_id, &change) {
            return step.replies.push((token, change.reply(Err(rejection))));
        }
        self.share_transition(now, group_id, step, |transition| transition.change(change, token));
    }

    fn admit_change(&mut self, group_id: &Str, change: &ShareChange) -> Result<(), Rejection> {
        self.share_settings(group_id)?;
        if matches!(change, ShareChange::Subscribe(_) | ShareChange::Reset(_) | ShareChange::Restore(_)) {
            self.create_share_group(group_id)?;
        }
        let group = self.share_group(group_id).ok_or_else(|| self.group_not_found(group_id))?;
        let topics = &group.durable.topics;
        if change.needs_empty_group() && group.member_count() > 0 {
            return Err(Rejection::new(ErrorCode::NonEmptyGroup, "The group has members. Stop its consumers first."));
        }
        if matches!(change, ShareChange::Repair(id) if topics.get(id).is_none_or(|topic| topic.is_deleting)) {
            return Err(Rejection::new(ErrorCode::GroupIdNotFound, "The group does not read this topic."));
        }
        let is_deleting = |topic_id: &Uuid| topics.get(topic_id).is_some_and(|topic| topic.is_deleting);
        if group.job.is_some() || change.initialized_topics().iter().any(is_deleting) {
            return Err(Rejection::new(ErrorCode::CoordinatorLoadInProgress, "The group's offsets are being changed."));
        }
        Ok(())
    }
}

impl ShareChange {
    pub(super) fn needs_empty_group(&self) -> bool {
        !matches!(self, ShareChange::Subscribe(_) | ShareChange::Repair(_) | ShareChange::Restore(_))
    }

    pub(super) fn reply(&self, result: Result<(), Rejection>) -> GroupReply {
        match self {
            ShareChange::DeleteGroup => GroupReply::Delete(result.err().map_or(ErrorCode::None, |it| it.error)),
            _ => GroupReply::Share(result.map(|()| ShareReply::Done)),
        }
    }

    fn initialized_topics(&self) -> BTreeSet<Uuid> {
        match self {
            ShareChange::Subscribe(topic_id) | ShareChange::Repair(topic_id) => BTreeSet::from([*topic_id]),
            ShareChange::Reset(offsets) | ShareChange::Restore(offsets) => {
                offsets.keys().map(|(topic_id, _)| *topic_id).collect()
            }
            ShareChange::DeleteTopics(_) | ShareChange::DeleteGroup => BTreeSet::new(),
        }
    }
}

impl<Token> Transition<'_, Token> {
    fn change(&mut self, change: ShareChange, token: Token) {
        // The group epoch is the state epoch, which fences the leaders that have the old state (KAFKA-20910).
        if change.needs_empty_group() || self.durable().epoch.is_none() {
            self.raise_epoch();
        }
        let (state_epoch, mut topics) = (self.durable().epoch(), self.existing_topics());
        change.initialized_topics().into_iter().for_each(|topic_id| self.add_partitions(&mut topics, topic_id));
        let initialize = |start_offset, is_reset| StateOperation::Initialize { state_epoch, start_offset, is_reset };
        let delete = |topic: &mut TopicState| {
            *topic = TopicState { name: topic.name.clone(), is_deleting: true, ..TopicState::default() };
        };
        let mut operations = Operations::new();
        match &change {
            // Where state was lost, only the log start is sure to skip no record.
            ShareChange::Subscribe(topic_id) | ShareChange::Repair(topic_id) => {
                let partitions = topics.get(topic_id).into_iter().flat_map(|topic| &topic.initialized);
                operations.extend(partitions.map(|index| ((*topic_id, *index), initialize(Offset::ZERO, false))));
            }
            ShareChange::Reset(offsets) | ShareChange::Restore(offsets) => {
                operations.extend(offsets.iter().map(|(partition, offset)| (*partition, initialize(*offset, true))));
            }
            ShareChange::DeleteTopics(topic_ids) => {
                for topic_id in topic_ids {
                    topics.entry(*topic_id).and_modify(delete);
                }
            }
            ShareChange::DeleteGroup => topics.values_mut().for_each(delete),
        }
        self.store_topics(&topics);
        self.start_job(operations, Some((change, token)));
    }
}
