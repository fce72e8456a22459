//! The controller's part in mirroring.
//!
//! ```text
//! start, rejoin -> Mirroring <-> Promoting <-> Stopping -> Promoted <-> Demoted
//!                      '-> Failed       force: Forcing ------^
//! ```
//! - Every change of state raises the partition epochs, so replicas get it with their assignments.
//! - A change that ends what leaders were doing raises the leader epochs too, which fences their appends and reports.

mod copies;
mod reports;
mod set_aside;
mod start;
mod transitions;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::PartitionEpochsRecord;
use stream_types::{LeaderEpoch, Now, PartitionIndex, Uuid, WallMillis};

pub use copies::SecurityCopy;
pub use reports::{LeaderEvent, LeaderReport, NEEDS_NEW_COPY};
pub use start::{NewMirror, NewMirrorPartition, RejoinPoint, StartMirrors};
pub use transitions::{TopicTransition, Transition};

use super::{ApiError, Controller, Decision, RandomSource};
use crate::image::{HistoryPosition, MirrorMark, MirrorPartition, MirrorSource, MirrorTopic, mark_record};
use crate::{MetadataImage, MetadataRecord, TopicImage};

/// A change of mirror topics, or of what is copied with them.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum AlterMirrors {
    /// Makes topics mirrors.
    Start(StartMirrors),
    /// Changes their states.
    Transitions(Vec<TopicTransition>),
    /// From the leaders of their partitions.
    Reports(Vec<LeaderReport>),
    /// Stops the copying of these groups, or resumes it after a rejoin.
    MarkGroups { groups: Vec<String>, have_moved: bool },
    /// Follows the source's ACLs and quotas.
    CopySecurity(SecurityCopy),
    /// Ends `--all`, if no topic is copied any more.
    EndAll,
    /// Leaves things out of the copy and the review, or takes them in again.
    Skip { items: Vec<String>, is_skipped: bool },
    /// The source's history has gone on from `known`.
    FollowHistory { known: Option<HistoryPosition>, position: HistoryPosition },
    /// These share groups are copies, or no longer are.
    MarkQueues { groups: Vec<String>, are_copies: bool },
}

/// The names that were refused, each with the reason. All others have succeeded.
pub type AlterMirrorsReply = Result<Vec<(String, String)>, ApiError>;

/// A decision of several steps, each of which sees the records of those before.
struct Draft<'a> {
    controller: Controller,
    records: Vec<MetadataRecord>,
    refused: Vec<(String, String)>,
    now: WallMillis,
    random: &'a mut dyn RandomSource,
}

impl Controller {
    /// Decides on a change of mirrors.
    pub fn alter_mirrors(
        &self,
        now: Now,
        random: &mut dyn RandomSource,
        command: &AlterMirrors,
    ) -> Decision<AlterMirrorsReply> {
        // Only a new mirror is a request for more. A standby must not miss a setting or an ACL of what it already copies.
        let size_limit = if matches!(command, AlterMirrors::Start(_)) { self.size_limit } else { None };
        let controller = self.clone().with_size_limit(size_limit);

        let mut draft = Draft { controller, records: Vec::new(), refused: Vec::new(), now: now.wall, random };
        match command {
            AlterMirrors::Start(start) => {
                if let Err(error) = draft.start(start) {
                    return Decision::nothing(Err(error));
                }
            }
            AlterMirrors::Transitions(transitions) => draft.transitions(transitions),
            AlterMirrors::Reports(reports) => draft.reports(reports),
            AlterMirrors::MarkGroups { groups, have_moved } => {
                groups.iter().for_each(|group| draft.mark(MirrorMark::MovedGroup(group), *have_moved));
            }
            AlterMirrors::CopySecurity(copy) => draft.copy_security(copy),
            AlterMirrors::EndAll => draft.end_all(false),
            AlterMirrors::Skip { items, is_skipped } => draft.skip(items, *is_skipped),
            AlterMirrors::FollowHistory { known, position } => draft.follow_history(*known, *position),
            AlterMirrors::MarkQueues { groups, are_copies } => {
                groups.iter().for_each(|group| draft.mark(MirrorMark::CopiedQueue(group), *are_copies));
            }
        }
        Decision { records: draft.records, reply: Ok(draft.refused) }
    }
}

impl Draft<'_> {
    fn image(&self) -> &MetadataImage {
        &self.controller.image
    }

    fn topic(&self, id: Uuid) -> Option<Arc<TopicImage>> {
        self.image().topics().by_id(id).cloned()
    }

    fn write(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        for record in records {
            Arc::make_mut(&mut self.controller.image).replay(&record).expect("it was decided on this image");
            self.records.push(record);
        }
    }

    fn mark(&mut self, mark: MirrorMark<'_>, is_set: bool) {
        if self.image().has_mirror_mark(mark) != is_set {
            self.write([mark_record(&mark.key(), is_set)]);
        }
    }

    fn skip(&mut self, items: &[String], is_skipped: bool) {
        for item in items {
            self.mark(MirrorMark::Skipped(item), is_skipped);
        }
    }

    /// A delayed command must neither go back, nor replace the history that a later `mirror start` has accepted.
    fn follow_history(&mut self, known: Option<HistoryPosition>, position: HistoryPosition) {
        let source = self.image().mirror_source().clone();
        if source.history == known {
            self.write([MirrorSource { history: Some(position), ..source }.to_record()]);
        } else {
            self.refused.push((source.cluster_id, "another history was recorded meanwhile".to_owned()));
        }
    }

    /// Stores a new state, and raises the leader epochs to what `leader_epoch` makes of them.
    fn set_state(&mut self, topic: &TopicImage, mirror: MirrorTopic, leader_epoch: fn(LeaderEpoch) -> LeaderEpoch) {
        let epoch = self.image().mirror(topic.id).map_or(0, |before| before.epoch.wrapping_add(1));
        self.write([MirrorTopic { epoch, ..mirror }.to_record(topic.id)]);
        for (index, partition) in &topic.partitions {
            self.raise_epochs(topic.id, *index, leader_epoch(partition.leader_epoch));
        }
    }

    fn raise_epochs(&mut self, topic_id: Uuid, index: PartitionIndex, leader_epoch: LeaderEpoch) {
        self.write([
            PartitionEpochsRecord { topic_id, partition_id: index.get(), leader_epoch: leader_epoch.get() }.into()
        ]);
    }

    fn change_partition(&mut self, topic_id: Uuid, index: PartitionIndex, change: impl FnOnce(&mut MirrorPartition)) {
        let before = self.image().mirror_partition(topic_id, index);
        let mut after = before;
        change(&mut after);
        self.write((after != before).then(|| after.to_record(topic_id, index)));
    }
}

fn same_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    epoch
}

fn next_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.get().saturating_add(1))
}
