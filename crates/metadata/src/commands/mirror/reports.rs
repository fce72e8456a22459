//! What the leaders of mirror partitions report. The last promotion offset of a topic promotes all its partitions at once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_types::mirror::{COPY_WINDOW_MILLIS_MIN, FailureCause, MirrorState, Promotion, Truncation};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::{Draft, Transition, next_epoch, same_epoch};
use crate::TopicImage;
use crate::config_def::effective_topic_config;
use crate::image::{MirrorMark, MirrorSource, MirrorTopic, SourceObservation};
use crate::restore::SKIPPED_EPOCHS;

/// Part of the stored reason of a topic that has failed because a partition could only be copied again, and must keep its records.
pub const NEEDS_NEW_COPY: &str = FailureCause::NeedsNewCopy.phrase();

/// A report about one partition. That of a former leader is ignored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaderReport {
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    pub observed: SourceObservation,
    /// `None` for a checkpoint.
    pub event: Option<LeaderEvent>,
}

/// What a leader needs recorded before it goes on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaderEvent {
    /// The partition cannot be copied, for this reason.
    Failed(String),
    /// The source has deleted these offsets before they were copied.
    Missed { start: Offset, end: Offset },
    /// Tombstones, markers or the oldest records may be missing, so the partition has to be copied again.
    Outdated {
        log_end: Offset,
        /// Up to where the source has deleted its records. The new copy starts there.
        #[serde(default)]
        deleted_below: Offset,
    },
    /// The leader fetches no more, and its whole log is committed. Unless that is final, it has transactions to abort.
    Stopped {
        #[serde(default)]
        log_start: Offset,
        log_end: Offset,
        is_final: bool,
    },
}

impl Draft<'_> {
    pub(super) fn reports(&mut self, reports: &[LeaderReport]) {
        reports.iter().for_each(|report| self.report(report));
        let topics: BTreeSet<Uuid> = reports.iter().map(|report| report.topic_id).collect();
        let promoted = topics.into_iter().filter(|id| self.promote_if_stopped(*id)).count();
        if promoted > 0 {
            self.end_all(true);
        }
    }

    pub(super) fn end_all(&mut self, is_promotion: bool) {
        let is_live = |mirror: &MirrorTopic| mirror.state.is_copying() || mirror.state.is_stopping();
        if self.image().mirror_source().all_except.is_some()
            && !self.image().mirrors().any(|(_, mirror)| is_live(mirror))
        {
            // This cluster is the primary now, and takes no more topics, ACLs or quotas from the source.
            let source = self.image().mirror_source().clone();
            let epoch = source.epoch.saturating_add(is_promotion.into());
            self.write([MirrorSource { all_except: None, epoch, ..source }.to_record()]);
        }
    }

    fn report(&mut self, report: &LeaderReport) {
        let (id, index) = (report.topic_id, report.partition);
        let Some((topic, mirror)) = self.topic(id).zip(self.image().mirror(id).cloned()) else { return };
        if !mirror.state.is_mirror() || topic.partition(index).is_none_or(|it| it.leader_epoch != report.leader_epoch) {
            return;
        }
        let is_slow_copy = self.outlasts_tombstones(&topic, index);
        self.change_partition(id, index, |stored| {
            stored.observed = report.observed;
            if is_slow_copy {
                // Every copy may take this long. It is recorded, so that the promotion warns even if the operator
                // has raised `delete.retention.ms` by then.
                stored.copy_window_ms = stored.copy_window_ms.max(COPY_WINDOW_MILLIS_MIN);
            }
        });

        match report.event {
            Some(LeaderEvent::Failed(ref reason)) => self.fail(&topic, index, reason),
            Some(LeaderEvent::Missed { start, end }) => self.change_partition(id, index, |stored| {
                if stored.missed.is_none_or(|(_, known)| known < end) {
                    stored.missed = Some((start, end));
                    stored.missed_count += end.get() - start.get();
                }
            }),
            Some(LeaderEvent::Outdated { log_end, deleted_below }) if mirror.state.is_copying() => {
                self.copy_again(&topic, report, log_end, deleted_below)
            }
            Some(LeaderEvent::Stopped { log_start, log_end, is_final }) if mirror.state.is_stopping() => {
                let is_exact = is_final && self.image().mirror_partition(id, index).copied_end == Some(log_end);
                if mirror.state == MirrorState::Stopping && !is_exact {
                    return self.set_state(&topic, MirrorTopic { state: MirrorState::Promoting, ..mirror }, same_epoch);
                }
                self.change_partition(id, index, |stored| {
                    // A former primary that rejoins keeps the records that this cluster never had.
                    stored.start_offset = stored.start_offset.max(log_start);
                    // Later reports include the abort markers.
                    stored.copied_end = Some(stored.copied_end.map_or(log_end, |first| first.min(log_end)));
                    stored.promotion =
                        is_final.then_some(Promotion { offset: log_end, leader_epoch: report.leader_epoch });
                });
            }
            _ => {}
        }
    }

    /// Whether the unfinished copy of a compacted partition has taken longer than `delete.retention.ms`.
    fn outlasts_tombstones(&self, topic: &TopicImage, index: PartitionIndex) -> bool {
        let stored = self.image().mirror_partition(topic.id, index);
        if stored.observed.complete.is_some() {
            return false;
        }

        let config = effective_topic_config(self.image(), &self.controller.config, &topic.name);
        config.cleanup_policy.compact && self.now.0 - stored.copy_began.0 > config.delete_retention_ms
    }

    fn fail(&mut self, topic: &TopicImage, index: PartitionIndex, reason: &str) {
        self.transition(topic, &Transition::Fail(format!("partition {index}: {reason}")))
            .expect("a failure is never refused");
    }

    fn copy_again(&mut self, topic: &TopicImage, report: &LeaderReport, log_end: Offset, deleted_below: Offset) {
        let (index, leader_epoch, now) = (report.partition, next_epoch(report.leader_epoch), self.now);
        if self.image().tiered(topic.id, index).is_some()
            || self.image().archive_limit(&topic.name, index).is_some_and(|limit| limit < log_end)
            || self.image().hold_settings(&topic.name).is_some()
        {
            let reason =
                format!("{NEEDS_NEW_COPY}, but tiered storage, the archive or a retention group holds its records");
            return self.fail(topic, index, &reason);
        }
        self.change_partition(topic.id, index, |stored| {
            // A copy that always takes longer than `delete.retention.ms` would otherwise start over for ever.
            let is_repeated = stored.observed.complete.take().is_none() && stored.truncation.is_some();
            stored.copy_window_ms = if is_repeated { (now.0 - stored.copy_began.0).saturating_mul(2) } else { 0 };
            stored.copy_began = now;

            // The emptied log forgets its start, and a failover may come before the source can be asked again.
            stored.start_offset = stored.start_offset.max(deleted_below);
            let valid_end = stored.truncation.map_or(log_end, |earlier| earlier.valid_end.max(log_end));
            stored.truncation =
                Some(Truncation { leader_epoch, offset: Offset::ZERO, valid_end, previous_end: valid_end });
        });
        self.raise_epochs(topic.id, index, leader_epoch);
    }

    /// An offset counts only from the current leader: an election may have lost records since.
    fn promote_if_stopped(&mut self, id: Uuid) -> bool {
        let Some((topic, mirror)) = self.topic(id).zip(self.image().mirror(id).cloned()) else { return false };
        let reported = |index| self.image().mirror_partition(id, index).promotion.map(|it| it.leader_epoch);
        if !mirror.state.is_stopping()
            || topic.partitions.iter().any(|(index, it)| reported(*index) != Some(it.leader_epoch))
        {
            return false;
        }
        for (index, partition) in &topic.partitions {
            // Clients that were not restarted ignore a leader with a lower epoch than the source's.
            let highest = partition.leader_epoch.max(self.image().mirror_partition(id, *index).observed.leader_epoch);
            let leader_epoch = LeaderEpoch(highest.get().saturating_add(SKIPPED_EPOCHS));
            self.change_partition(id, *index, |stored| {
                stored.promotion = stored.promotion.map(|promotion| Promotion { leader_epoch, ..promotion });
            });
            self.raise_epochs(id, *index, leader_epoch);
        }
        if !mirror.source_topic_id.is_zero() {
            self.mark(MirrorMark::PromotedSource(mirror.source_topic_id), true);
        }
        let (state, epoch) = (MirrorState::Promoted, mirror.epoch.wrapping_add(1));
        self.write([
            MirrorTopic { state, epoch, reason: String::new(), promoted_at: Some(self.now), ..mirror }.to_record(id)
        ]);
        true
    }
}
