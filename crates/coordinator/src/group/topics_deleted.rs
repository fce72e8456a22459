//! Topics are gone from the cluster: a later topic of that name must not begin at their offsets.

use std::collections::BTreeSet;

use stream_codec::Str;
use stream_types::Uuid;

use super::Groups;
use super::reply::GroupReply;
use crate::{Step, TopicsDeleted};

impl<Token> Groups<Token> {
    pub(super) fn topics_deleted(&mut self, deleted: &TopicsDeleted, token: Token, step: &mut Step<Token>) {
        let group_ids: Vec<Str> = self.offsets.group_ids().cloned().collect();
        if group_ids.is_empty() {
            step.replies.push((token, GroupReply::TopicsDeleted));
            return;
        }
        let gone: BTreeSet<(&str, Uuid)> = deleted.topics.iter().map(|(name, id)| (&**name, *id)).collect();
        let is_gone = |topic: &Str, topic_id: Uuid| match topic_id.is_zero() {
            // Old records do not say for which topic of the name they are.
            true => gone.range((&**topic, Uuid::ZERO)..).next().is_some_and(|(name, _)| **topic == **name),
            false => gone.contains(&(&**topic, topic_id)),
        };
        for group_id in &group_ids {
            for (topic, partition) in self.offsets.keys_where(group_id, |topic, found| is_gone(topic, found.topic_id)) {
                step.records.push(self.offsets.propose(group_id, &topic, partition, None));
            }
        }
        step.replies.push((token, GroupReply::TopicsDeleted));
    }
}
