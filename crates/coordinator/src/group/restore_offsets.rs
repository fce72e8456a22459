//! The commits that `topics restore` brings back. A commit that the group has made in the restored topic stays.

use stream_codec::Str;
use stream_types::mirror::OffsetCopy;
use stream_types::{LeaderEpoch, Now, Uuid};

use super::Groups;
use super::offsets::CommittedOffset;
use crate::record::TEXT_BYTES_MAX;
use crate::{GroupType, Step};

impl<Token> Groups<Token> {
    /// The group may have members: they cannot use the topic yet.
    pub(super) fn restore_offsets(&mut self, now: Now, topic_id: Uuid, copy: &OffsetCopy, step: &mut Step<Token>) {
        if self.type_of(&copy.group) == Some(GroupType::Share) || copy.group.len() > TEXT_BYTES_MAX {
            return;
        }
        let group_id = Str::from(&copy.group);
        for change in &copy.changes {
            let id = &change.partition;
            let own = self.offsets.get(&copy.group, &id.topic, id.partition);
            // A commit with another id is one in the deleted topic, which its deletion has not removed yet.
            let has_own = own.is_some_and(|own| own.topic_id.is_zero() || own.topic_id == topic_id);
            let Some(new) = change.new.as_ref().filter(|new| !has_own && new.metadata.len() <= TEXT_BYTES_MAX) else {
                continue;
            };
            self.group_or_new(now, &group_id);
            let value = CommittedOffset {
                offset: new.offset,
                leader_epoch: LeaderEpoch::NONE,
                metadata: Str::from(&new.metadata),
                commit_timestamp: self.commit_timestamp(now, topic_id, id.partition),
                expire_timestamp: None,
                topic_id,
                is_copied: false,
            };
            step.records.push(self.offsets.propose(&group_id, &Str::from(&id.topic), id.partition, Some(value)));
        }
    }
}
