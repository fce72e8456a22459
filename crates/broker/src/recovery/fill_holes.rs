//! Fills the holes of a damaged log from the other replicas, the tier or a backup, while the replica goes on in its role.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_log::{Fill, FillError, Isolation, Log, LogError, LogReader, RepairPlan};
use stream_metadata::PartitionImage;
use stream_replication::{Observation, Phase, RecoveryState, Search, Source};
use stream_store::read::{Stored, StoredBatches};
use stream_types::{NodeId, Offset};

use super::key_of;
use crate::broker::Broker;
use crate::replication::log_ranges::{self, Holding};
use crate::storage::partitions::{Partition, blocking};

/// Reads that began before a repair can fail after it. Their reports are told from new damage by this.
const LATE_REPORTS_END: Duration = Duration::from_secs(30);

/// What a source has of the first requested offset.
enum Offer {
    Batches(Bytes),
    /// All batches below this offset, of a copy that may be compacted.
    Stored(Bytes, Offset),
    /// Its copy lacks tombstones of values that this log has before the range.
    Cleaned,
    /// Nothing usable below this offset.
    Nothing(Offset),
    /// It has not said.
    Unknown(String),
}

/// What the store has of a whole range.
enum StoredRange {
    /// All of it, in so many bytes.
    Complete(u64),
    /// It cannot give this log the batch at this offset.
    Lacks(Offset),
    /// It has not said.
    Unknown,
}

struct Pass<'a> {
    broker: &'a Arc<Broker>,
    partition: &'a Arc<Partition>,
    reader: &'a Arc<LogReader>,
    assigned: &'a PartitionImage,
    /// The replicas first: they are cheaper to ask.
    sources: Vec<Source>,
    search: Search,
}

impl Broker {
    /// Turns reported damage into holes, and fills them as far as there are sources. The caller has the partition's turn to repair.
    pub(crate) async fn fill_holes(self: &Arc<Self>, partition: &Arc<Partition>) -> Search {
        let image = self.image();
        let assigned =
            image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
        let (Some(assigned), Ok(reader)) = (assigned, partition.online_reader()) else {
            return Search::ended_by(Observation::Obstacle("the log is offline".to_owned()));
        };
        let others = assigned.replicas.iter().copied().filter(|replica| *replica != self.node_id());
        let sources = others.clone().map(Source::Replica).chain([Source::Store]).collect();
        let mut pass = Pass { broker: self, partition, reader, assigned, sources, search: Search::new(others) };

        let _permit = self.permits.repairs.acquire().await;
        if let Err(error) = Box::pin(pass.run()).await {
            if error.is_damage() {
                partition.found_damaged(&error.to_string());
            }
            pass.note(error.to_string());
        }
        pass.search
    }
}

impl Pass<'_> {
    async fn run(&mut self) -> Result<(), LogError> {
        if self.partition.has_reported_damage() {
            self.isolate().await?;
        }

        for hole in self.reader.holes() {
            let (wanted, now) = (hole.clone(), self.broker.clock.wall());
            if let Some(filled) = self.partition.with_writer(move |log| log.install_returned(&wanted, now)).await? {
                self.note_filled(&filled, "a file that was put back");
                continue;
            }
            let mut offset = hole.offsets.start.max(self.reader.log_start());
            while offset < hole.offsets.end {
                offset = self.fill(offset..hole.offsets.end).await?;
                if self.search.has(&Observation::NewHoles) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    async fn isolate(&mut self) -> Result<(), LogError> {
        let (partition, now) = (self.partition, self.broker.clock.now());
        let may_be_late = partition.recovery(|state| state.was_repaired_within(now.monotonic, LATE_REPORTS_END));
        let mut plan = self.survey(LogReader::survey_suspects).await?;
        // Retention or DeleteRecords came first. That explains the report as a repair would, also in the next pass.
        let was_deleted = plan.has_deleted_suspect;
        if was_deleted {
            partition.recovery(|state| {
                state.note_repair(now.monotonic);
                state.has_loss = true;
            });
        }
        if plan.is_empty() && !may_be_late && !partition.recovery(|state| state.is_surveyed()) {
            plan = self.survey(LogReader::survey_all).await?;
            partition.recovery(RecoveryState::set_surveyed);
        }
        let (is_empty, is_repairable, unreadable) = (plan.is_empty(), plan.is_repairable(), plan.unreadable.clone());
        let replica = Arc::clone(partition);
        let has_failed_reset = blocking(move || Ok(replica.writer().has_failed_reset())).await?;
        if has_failed_reset {
            self.search.note(Observation::Unusable);
            return Ok(());
        }
        if partition.with_writer(move |log| log.isolate(&plan, now.wall)).await? == Isolation::Outdated {
            self.search.note(Observation::Changed);
            return Ok(());
        }
        for offsets in &unreadable {
            self.fill(offsets.start.max(self.reader.log_start())..offsets.end).await?;
        }
        if is_repairable && self.reader.has_suspects() {
            // A segment that is not replaced, or damage that was reported meanwhile.
            if unreadable.is_empty() {
                self.search.note(Observation::Changed);
            } else {
                self.note("the disk cannot read a segment, and no copy has all of it".to_owned());
            }
        } else if is_repairable || (is_empty && (may_be_late || was_deleted)) {
            partition.recovery(|state| state.note_repair(now.monotonic));
            partition.clear_damage_report();
        } else {
            // No batch explains the report, so there is no range to fetch.
            self.search.note(Observation::NeedsCopy);
        }
        Ok(())
    }

    async fn survey(&self, survey: fn(&LogReader) -> Result<RepairPlan, LogError>) -> Result<RepairPlan, LogError> {
        let reader = Arc::clone(self.reader);
        blocking(move || survey(&reader)).await
    }

    /// Installs the batches that follow on from `offsets.start`, from one source after another. Returns where to go on.
    async fn fill(&mut self, offsets: Range<Offset>) -> Result<Offset, LogError> {
        let mut sources = self.sources.clone();
        // Another replica does not say how far it has compacted the range.
        if self.partition.has_cleaned(&self.broker.log_dirs, offsets.start) {
            self.search.note(Observation::NeedsCopy);
            self.note_other_copies(offsets.clone()).await;
            sources.retain(|source| *source == Source::Store);
        }
        // An older value in the range would outlive a tombstone that this log has removed, or is about to.
        let first_dirty = self.broker.log_dirs.first_dirty(self.partition);
        if first_dirty > offsets.start || self.reader.tombstone_horizon() > offsets.end {
            return self.replace_compacted(offsets).await;
        }
        let (mut staged, mut used, mut skip_to) = (None::<Fill>, Vec::new(), offsets.end);
        let mut index = 0;
        while let Some(source) = sources.get(index).copied().filter(|_| staged.as_ref().is_none_or(Fill::has_room)) {
            let from = staged.as_ref().map_or(offsets.start, |fill| fill.offsets().end);
            index += 1;
            let (records, compacted_end) = match self.request(source, from..offsets.end).await? {
                Offer::Batches(records) => (records, None),
                Offer::Stored(records, end) => (records, Some(end)),
                // A replica may have later offsets of the range.
                Offer::Cleaned if used.is_empty() => return Ok(self.replace_compacted(offsets).await?.min(skip_to)),
                Offer::Cleaned => break,
                Offer::Nothing(until) => {
                    skip_to = skip_to.min(self.note_lacking(source, from..until));
                    continue;
                }
                Offer::Unknown(reason) => {
                    self.note_uncertain(source, reason);
                    continue;
                }
            };
            let mut fill = match staged.take() {
                Some(fill) => fill,
                None => self.partition.with_writer(move |log| log.begin_fill(from)).await?,
            };
            let append = move || match compacted_end {
                Some(end) => Ok((fill.append_compacted(&records, end), fill)),
                None => Ok((fill.append(&records), fill)),
            };
            let (appended, fill) = blocking(append).await?;
            staged = Some(fill);
            match appended {
                Ok(()) => {
                    // This source first, as long as it has more.
                    sources[..index].rotate_right(1);
                    (index, skip_to) = (0, offsets.end);
                    used.extend((!used.contains(&source)).then_some(source));
                }
                Err(FillError::Disk(error)) => return Err(error.into()),
                Err(FillError::Mismatch(reason)) => self.note_mismatch(source, &reason),
            }
        }
        let Some(fill) = staged.filter(|_| !used.is_empty()) else { return Ok(skip_to) };
        Ok(self.install(fill, &used).await?.unwrap_or(offsets.end))
    }

    /// Returns the end of the staged batches, if the log has taken them.
    async fn install(&mut self, fill: Fill, sources: &[Source]) -> Result<Option<Offset>, LogError> {
        let filled = fill.offsets();
        let now = self.broker.clock.wall();
        let fill = blocking(move || Ok(fill.sync().map(|()| fill)?)).await?;
        if self.partition.with_writer(move |log| log.install(&fill, now)).await? {
            self.note_filled(&filled, &sources.iter().map(Source::to_string).collect::<Vec<_>>().join(" and "));
            return Ok(Some(filled.end));
        }

        // The log has moved to another disk, or is being compacted. A part of an unreadable segment would only be refused again.
        if self.reader.holes().iter().any(|hole| hole.offsets.contains(&filled.end.plus(-1))) {
            self.search.note(Observation::Changed);
        }
        Ok(None)
    }

    fn note_filled(&mut self, offsets: &Range<Offset>, source: &str) {
        self.search.note(Observation::Filled);
        self.partition.recovery(|state| state.note_repair(self.broker.clock.monotonic()));
        tracing::info!(partition = %self.partition.id,
            "offsets {} to {} are restored from {source}", offsets.start, offsets.end.plus(-1));
    }

    /// Makes one hole of the log's compacted part, if the backup has all of it: the two copies do not fit range by range. A follower
    /// copies its leader's log instead. Returns where to go on.
    async fn replace_compacted(&mut self, lost: Range<Offset>) -> Result<Offset, LogError> {
        let (partition, log_dirs) = (Arc::clone(self.partition), Arc::clone(&self.broker.log_dirs));
        let has_successor = self.search.has(&Observation::Successor);
        let is_last_copy = partition.is_sole_replica() || (partition.is_leading() && !has_successor);
        if !is_last_copy {
            return Ok(lost.end);
        }

        match self.read_range(lost.clone()).await {
            StoredRange::Complete(_) => {}
            // No part of an incomplete copy can be used.
            StoredRange::Lacks(_) => return Ok(self.note_lacking(Source::Store, lost)),
            StoredRange::Unknown => return Ok(lost.end),
        }

        let (start, now) = (self.reader.log_start(), self.broker.clock.wall());
        let compacted_end = log_dirs.first_dirty(&partition).max(self.reader.tombstone_horizon()).max(lost.end);
        let end = self.partition.with_writer(move |log| log.boundary_from(compacted_end, now)).await?;
        let bytes = match self.read_range(start..end).await {
            StoredRange::Complete(bytes) => bytes,
            StoredRange::Unknown => return Ok(lost.end),
            StoredRange::Lacks(offset) => {
                self.note(format!(
                    "the backup has them, but not offset {offset}, and only all of a compacted log can be replaced"
                ));
                return Ok(lost.end);
            }
        };
        let replace = move |log: &mut Log| match log.set_aside_below(end, bytes)? {
            // The backup's copy may be compacted less.
            true => log_dirs.write_first_dirty(&partition, start),
            false => Ok(()),
        };
        self.partition.with_writer(replace).await?;
        self.search.note(Observation::NewHoles);
        Ok(end)
    }

    /// Reads these offsets from the store.
    async fn read_range(&mut self, Range { mut start, end }: Range<Offset>) -> StoredRange {
        let (mut total, holes) = (0, self.reader.holes());
        while start < end {
            let batches = match self.broker.store.read_stored(key_of(self.partition), start..end).await {
                Ok(Stored::Batches(batches)) => batches,
                Ok(Stored::Absent { .. }) => return StoredRange::Lacks(start),
                Err(error) => {
                    self.note_uncertain(Source::Store, format!("the object store has not answered: {error}"));
                    return StoredRange::Unknown;
                }
            };
            let is_same_history = BatchIter::new(batches.bytes.clone()).flatten().all(|batch| {
                let (last, epoch) = (batch.header().last_offset(), batch.header().partition_leader_epoch);
                batch.header().record_count == 0
                    || holes.iter().any(|hole| hole.offsets.contains(&last))
                    || self.reader.epoch_of(last).is_none_or(|known| known == epoch)
            });
            if !is_same_history {
                return StoredRange::Lacks(start);
            }
            (total, start) = (total + batches.bytes.len() as u64, batches.end);
        }
        StoredRange::Complete(total)
    }

    async fn request(&mut self, source: Source, offsets: Range<Offset>) -> Result<Offer, LogError> {
        match source {
            Source::Replica(node) => Ok(self.request_replica(node, offsets).await),
            Source::Store => self.request_stored(offsets).await,
        }
    }

    async fn request_replica(&mut self, node: NodeId, offsets: Range<Offset>) -> Offer {
        let source = Source::Replica(node);
        if self.assigned.recovery.of(node).accepted_loss.is_some_and(|loss| loss.offset < offsets.end) {
            return Offer::Unknown(format!("{source} may still have records that were given up"));
        }
        let is_leader = self.assigned.leader == Some(node);
        let response = log_ranges::request(self.broker, node, self.partition, offsets).await;
        if self.assigned.isr.contains(&node) && response.as_ref().is_ok_and(|range| range.is_intact) {
            self.search.note(Observation::Successor);
        }

        match response {
            Ok(range) => match range.holding {
                Holding::Batches => Offer::Batches(range.records),
                // The next Fetch moves this log's start too, or else the store has them.
                Holding::Deleted(until) => Offer::Nothing(until),
                Holding::Lacks(until) => {
                    if is_leader && range.is_intact && self.has_not_diverged() {
                        self.search.note(Observation::NeedsCopy);
                    }
                    Offer::Nothing(until)
                }
                Holding::Cleaned => {
                    if is_leader {
                        self.search.note(Observation::NeedsCopy);
                    }
                    Offer::Unknown(format!("{source} has compacted these offsets, so only its whole log can be copied"))
                }
                Holding::Unknown => Offer::Unknown(format!("{source} cannot tell yet whether it has them")),
            },
            Err(error) => Offer::Unknown(format!("{source} has not answered: {error}")),
        }
    }

    async fn request_stored(&mut self, offsets: Range<Offset>) -> Result<Offer, LogError> {
        let stored = self.broker.store.read_stored(key_of(self.partition), offsets.clone()).await;
        let StoredBatches { bytes, end, tombstone_horizon, .. } = match stored {
            Ok(Stored::Batches(batches)) => batches,
            Ok(Stored::Absent { until }) => return Ok(Offer::Nothing(until)),
            Err(error) => return Ok(Offer::Unknown(format!("the object store has not answered: {error}"))),
        };
        let horizon = tombstone_horizon.min(offsets.end);
        if horizon > offsets.start.max(self.reader.tombstone_horizon()) {
            if offsets.start > self.reader.log_start() {
                return Ok(Offer::Cleaned);
            }
            self.partition.with_writer(move |log| log.raise_tombstone_horizon(horizon)).await?;
        }
        Ok(Offer::Stored(bytes, end))
    }

    /// For a range that cannot be spliced in: giving it up is still a loss that another replica could prevent.
    async fn note_other_copies(&mut self, offsets: Range<Offset>) {
        for source in self.sources.clone() {
            let Source::Replica(node) = source else { continue };
            let mut from = offsets.start;
            while from < offsets.end {
                let reason = match self.request_replica(node, from..offsets.end).await {
                    Offer::Nothing(until) => {
                        from = self.note_lacking(source, from..until);
                        continue;
                    }
                    Offer::Unknown(reason) => reason,
                    _ => format!("{source} has them, but this log is compacted there"),
                };
                self.note_uncertain(source, reason);
                break;
            }
        }
    }

    /// Returns the next offset that the source may have. Its response covers at least the one that was requested.
    fn note_lacking(&mut self, source: Source, offsets: Range<Offset>) -> Offset {
        let end = offsets.end.max(offsets.start.plus(1));
        self.search.note_lacking(source, offsets.start..end);
        end
    }

    fn note_uncertain(&mut self, source: Source, reason: String) {
        self.search.note(Observation::Uncertain(source, reason));
    }

    fn note_mismatch(&mut self, source: Source, reason: &str) {
        let is_leader = self.assigned.leader.is_some_and(|leader| source == Source::Replica(leader));
        if is_leader && self.has_not_diverged() {
            self.search.note(Observation::NeedsCopy);
        }
        self.note_uncertain(source, format!("{source} has other records there: {reason}"));
    }

    /// A follower that has diverged is truncated by its next Fetch, perhaps with its hole. Once it is in sync, that has happened.
    fn has_not_diverged(&self) -> bool {
        self.partition.is_in_sync(self.broker.node_id()) || self.partition.phase() == Phase::AwaitsCopy
    }

    fn note(&mut self, obstacle: String) {
        self.search.note(Observation::Obstacle(obstacle));
    }
}
