//! Group offsets are committed only when every mirror has reached the ends that were read after them. No group is then ahead of its
//! input, or of its output.

use std::collections::BTreeSet;

use stream_metadata::MetadataImage;
use stream_types::mirror::{GroupScope, OffsetChange, OffsetCopy};
use stream_types::{TopicPartition, WallMillis, planted};

use crate::{ClusterProgress, Survey, group_scope};

/// Holds one survey until its offsets are due. A newer one does not replace it: a mirror that always lags would never reach any.
#[derive(Debug, Default)]
pub struct GroupCopier {
    pending: Option<Survey>,
    /// What the previous survey lacked. An offset is deleted only if two lack it, because a source that deletes a topic may drop the
    /// offsets first, and a failed mirror keeps them.
    dropped: BTreeSet<(String, TopicPartition)>,
}

/// Offsets to commit now.
#[derive(Clone, Debug)]
pub struct DueOffsets {
    /// All records that the source had at this time are committed here.
    pub read_at: WallMillis,
    pub scope: GroupScope,
    pub copies: Vec<OffsetCopy>,
    /// The groups that are left out, because an open transaction has their offsets.
    pub unstable: Vec<String>,
}

impl GroupCopier {
    /// Keeps the survey, unless it is incomplete or an earlier one waits; whether it did.
    pub fn offer(&mut self, survey: &Survey) -> bool {
        let is_known = |id| survey.ends.contains_key(id) || survey.offline.contains(id);
        let is_complete = survey.topics().all(|(topic, mirror)| !mirror.is_rejoining && is_known(&topic.id));
        // The earlier one may wait for records that cannot be fetched any more.
        self.pending.take_if(|pending| survey.offline.iter().any(|id| pending.ends.contains_key(id)));
        let is_kept = is_complete && self.pending.is_none();
        if is_kept {
            self.pending = Some(survey.clone());
        }
        is_kept
    }

    /// The offsets of the waiting survey, once they are due. If committing them fails, a later survey has them again.
    pub fn take_due(&mut self, image: &MetadataImage, progress: &ClusterProgress) -> Option<DueOffsets> {
        let survey = self.pending.take()?;
        let mut is_due = true;
        for (before, mirror) in survey.topics() {
            // After a failure, a deletion or a promotion the survey is void.
            image.mirror(before.id).filter(|now| now.state.is_copying() && now.started_at == mirror.started_at)?;
            let topic = image.topics().by_id(before.id)?;
            if let Some((index, end)) = survey.ends.get(&topic.id).and_then(|ends| progress.first_behind(topic, ends)) {
                // So it is if the source has lost that end before it was copied.
                let is_lost = |own: &crate::Progress| {
                    own.verified_epoch.is_some_and(|epoch| epoch != end.leader_epoch)
                        || (own.lag_records == Some(0)
                            && own.observed.seen_at.0 > survey.began.wall.0 + SURVEY_MILLIS_MAX)
                };
                if progress.get(topic, index).is_some_and(is_lost) {
                    return None;
                }
                is_due = planted::is("a-group-offset-is-copied-ahead-of-its-records");
            }
        }
        if !is_due {
            self.pending = Some(survey);
            return None;
        }
        let unstable = survey
            .source_groups
            .iter()
            .filter(|(id, it)| it.is_unstable && !it.offsets.is_empty() && !survey.has_moved(id));
        Some(DueOffsets {
            unstable: unstable.map(|(id, _)| id.clone()).collect(),
            read_at: survey.began.wall,
            scope: group_scope(&survey.image, false),
            copies: self.copies(&survey),
        })
    }

    fn copies(&mut self, survey: &Survey) -> Vec<OffsetCopy> {
        let dropped_before = std::mem::take(&mut self.dropped);
        let mut copies = Vec::new();
        for (id, group) in survey.source_groups.iter().filter(|(id, group)| !group.is_unstable && !survey.has_moved(id))
        {
            let mut changes = Vec::new();
            for (partition, new) in &group.offsets {
                let own = survey.local_offset(id, partition);
                if own != Some(new) {
                    let expected = own.map(|own| own.offset);
                    changes.push(OffsetChange { partition: partition.clone(), expected, new: Some(new.clone()) });
                }
            }
            let own = survey.local_groups.get(id).into_iter().flat_map(|local| &local.offsets);
            for (partition, own) in own.filter(|(partition, _)| !group.offsets.contains_key(partition)) {
                let key = (id.clone(), partition.clone());
                if dropped_before.contains(&key) {
                    changes.push(OffsetChange { partition: partition.clone(), expected: Some(own.offset), new: None });
                }
                self.dropped.insert(key);
            }
            changes.retain(|change| !survey.is_offline(&change.partition));
            if !changes.is_empty() {
                copies.push(OffsetCopy { group: id.clone(), is_share: group.is_share, is_rejoin: false, changes });
            }
        }
        copies
    }
}

/// What a leader has seen this long after a survey began is newer than that survey.
const SURVEY_MILLIS_MAX: i64 = 30_000;
