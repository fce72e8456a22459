//! The start offsets of share groups, which a mirror copies as it copies committed offsets. Acknowledgements after them are not copied.
//!
//! A copy is a reset. State that a leader has read since its last reset is the group's own, and stops the copying.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::share::ShareChange;
use stream_coordinator::{GroupCommand, GroupReply};
use stream_types::mirror::{GroupOffset, GroupScope, LocalGroup, OffsetCopy};
use stream_types::{LeaderEpoch, Offset, TopicPartition};

use super::Mirrors;
use crate::coordinators::shards::Committed;

const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(3);

impl Mirrors {
    /// Completes the share groups among `groups`; `None` if a coordinator is unavailable.
    pub(super) async fn with_start_offsets(
        &self,
        scope: &GroupScope,
        mut groups: Vec<LocalGroup>,
    ) -> Option<Vec<LocalGroup>> {
        for group in groups.iter_mut().filter(|group| group.is_share) {
            let mut topics = self.services.groups.share_topics(&Str::from(&group.id)).await.ok()?;
            topics.retain(|topic| scope.topics.get(topic.name.as_str()) == Some(&topic.topic_id));
            let partitions = Committed::of_share_group(&group.id, &topics);
            let keys = partitions.iter().map(Committed::share_key).collect();
            let states = self.services.share_state.describe(keys, COORDINATOR_WAIT_MAX).await;
            for (partition, state) in partitions.iter().zip(states) {
                let Some(state) = state.ok()?.filter(|state| state.start_offset >= Offset::ZERO) else { continue };
                group.has_moved |= state.leader_epoch != LeaderEpoch::NONE;
                let offset = GroupOffset { offset: state.start_offset, metadata: String::new() };
                group.offsets.push((TopicPartition::new(&*partition.topic, partition.partition), offset));
            }
        }
        Some(groups)
    }

    /// `None` unless this broker coordinates the group and the copy is committed.
    pub(super) async fn copy_start_offsets(&self, scope: &Arc<GroupScope>, copy: OffsetCopy) -> Option<()> {
        let listed =
            self.services.groups.submit(&copy.group, GroupCommand::ListMirrored(Arc::clone(scope))).wait().await;
        let Ok(GroupReply::ListMirrored(mut groups)) = listed else { return None };
        groups.retain(|group| group.id == copy.group);
        let own = self.with_start_offsets(scope, groups).await?.pop().unwrap_or_default();
        let is_current =
            copy.changes.iter().all(|change| own.offset(&change.partition).map(|it| it.offset) == change.expected);
        if !is_current || (own.has_moved && !copy.is_rejoin) {
            return None;
        }
        let mut offsets = BTreeMap::new();
        for change in copy.changes {
            let partition = (*scope.topics.get(&change.partition.topic)?, change.partition.partition.get());
            offsets.insert(partition, change.new.map_or(Offset::NONE, |new| new.offset));
        }
        self.services.groups.change_share_group(&Str::from(copy.group), ShareChange::Reset(offsets)).await.ok()
    }
}
