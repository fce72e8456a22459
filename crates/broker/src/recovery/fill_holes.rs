//! Fills the holes of a damaged log from the other replicas, the tier or a backup, while the replica goes on in its role.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_log::{Fill, FillError, Isolation, Log, LogError, LogReader, RepairPlan};
use stream_metadata::PartitionImage;
use stream_replica::{Phase, RecoveryState};
use stream_rpc::CallError;
use stream_store::read::{Stored, StoredBatches};
use stream_types::{NodeId, Offset};

use super::key_of;
use crate::broker::Broker;
use crate::replication::log_ranges::{self, Holding};
use crate::storage::partitions::{Partition, blocking};

/// Reads that began before a repair can fail after it. Their reports are told from new damage by this.
const LATE_REPORTS_END: Duration = Duration::from_secs(30);

/// What one pass over the holes has found out about those that remain.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The log has changed, or was busy. Another pass may get further.
    pub(crate) is_worth_repeating: bool,
    /// Batches were installed.
    pub(crate) has_filled: bool,
    /// The other replicas that may have records of the holes.
    pub(crate) uncertain: BTreeSet<NodeId>,
    /// Why a source may still have records, or why they could not be written. Empty if all have said that they lack them.
    pub(crate) obstacles: Vec<String>,
    /// No range from the leader can repair this log, but its whole log would.
    pub(crate) needs_copy: bool,
    /// The log has nothing to serve while that is copied.
    pub(crate) is_unusable: bool,
}

/// Where batches can come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Replica(NodeId),
    Store,
}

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

struct Pass<'a> {
    broker: &'a Arc<Broker>,
    partition: &'a Arc<Partition>,
    reader: &'a Arc<LogReader>,
    assigned: &'a PartitionImage,
    /// The replicas first: they are cheaper to ask.
    sources: Vec<Source>,
    /// An intact replica can take over.
    has_successor: bool,
    /// The log has other holes than when the pass began.
    is_outdated: bool,
    search: Search,
}

impl Broker {
    /// Turns reported damage into holes, and fills them as far as there are sources. The caller has the partition's turn to repair.
    pub(crate) async fn fill_holes(self: &Arc<Self>, partition: &Arc<Partition>) -> Search {
        let image = self.image();
        let assigned =
            image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
        let (Some(assigned), Ok(reader)) = (assigned, partition.online_reader()) else {
            return Search { obstacles: vec!["the log is offline".to_owned()], ..Search::default() };
        };
        let others = assigned.replicas.iter().copied().filter(|replica| *replica != self.node_id());
        let sources = others.map(Source::Replica).chain([Source::Store]).collect();
        let search = Search::default();
        let mut pass = Pass {
            broker: self,
            partition,
            reader,
            assigned,
            sources,
            has_successor: false,
            is_outdated: false,
            search,
        };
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
            if self.is_outdated {
                break;
            }
            let (wanted, now) = (hole.clone(), self.broker.clock.wall());
            if let Some(filled) = self.partition.with_writer(move |log| log.install_returned(&wanted, now)).await? {
                self.note_filled(&filled, "a file that was put back");
                continue;
            }
            let mut offset = hole.offsets.start.max(self.reader.log_start());
            while offset < hole.offsets.end {
                offset = self.fill(offset..hole.offsets.end).await?;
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
            (self.search.needs_copy, self.search.is_unusable) = (true, true);
            return Ok(());
        }
        if partition.with_writer(move |log| log.isolate(&plan, now.wall)).await? == Isolation::Outdated {
            self.search.is_worth_repeating = true;
            return Ok(());
        }
        for offsets in &unreadable {
            self.fill(offsets.start.max(self.reader.log_start())..offsets.end).await?;
        }
        if is_repairable && self.reader.has_suspects() {
            // A segment that is not replaced, or damage that was reported meanwhile.
            self.search.is_worth_repeating |= unreadable.is_empty();
            if !unreadable.is_empty() {
                self.note("the disk cannot read a segment, and no copy has all of it".to_owned());
            }
        } else if is_repairable || (is_empty && (may_be_late || was_deleted)) {
            partition.recovery(|state| state.note_repair(now.monotonic));
            partition.clear_damage_report();
        } else {
            // No batch explains the report, so there is no range to fetch.
            self.search.needs_copy = true;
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
            self.search.needs_copy = true;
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
                Offer::Cleaned if used.is_empty() => return self.replace_compacted(offsets).await,
                Offer::Cleaned => break,
                Offer::Nothing(until) => {
                    skip_to = skip_to.min(until.max(from.plus(1)));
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
        let (filled, now) = (fill.offsets(), self.broker.clock.now());
        let fill = blocking(move || Ok(fill.sync().map(|()| fill)?)).await?;
        if !self.partition.with_writer(move |log| log.install(&fill, now.wall)).await? {
            return Ok(offsets.end);
        }
        self.note_filled(&filled, &used.iter().map(Source::to_string).collect::<Vec<_>>().join(" and "));
        Ok(filled.end)
    }

    fn note_filled(&mut self, offsets: &Range<Offset>, source: &str) {
        (self.search.is_worth_repeating, self.search.has_filled) = (true, true);
        self.partition.recovery(|state| state.note_repair(self.broker.clock.monotonic()));
        tracing::info!(partition = %self.partition.id,
            "offsets {} to {} are restored from {source}", offsets.start, offsets.end.plus(-1));
    }

    /// Makes one hole of the log's compacted part, if the backup has all of it: the two copies do not fit range by range. A follower
    /// copies its leader's log instead. Returns where to go on.
    async fn replace_compacted(&mut self, lost: Range<Offset>) -> Result<Offset, LogError> {
        let (partition, log_dirs) = (Arc::clone(self.partition), Arc::clone(&self.broker.log_dirs));
        let is_last_copy = partition.is_sole_replica() || (partition.is_leading() && !self.has_successor);
        if !is_last_copy || !self.sources.contains(&Source::Store) || self.stored_bytes(lost.clone()).await.is_err() {
            return Ok(lost.end);
        }
        let (start, now) = (self.reader.log_start(), self.broker.clock.wall());
        let compacted_end = log_dirs.first_dirty(&partition).max(self.reader.tombstone_horizon()).max(lost.end);
        let end = self.partition.with_writer(move |log| log.boundary_from(compacted_end, now)).await?;
        let bytes = match self.stored_bytes(start..end).await {
            Ok(bytes) => bytes,
            Err(offset) => {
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
        (self.search.is_worth_repeating, self.is_outdated) = (true, true);
        Ok(end)
    }

    /// Reads these offsets from the store. Returns their size, or the first that it cannot give this log.
    async fn stored_bytes(&mut self, Range { mut start, end }: Range<Offset>) -> Result<u64, Offset> {
        let (mut total, holes) = (0, self.reader.holes());
        while start < end {
            let stored = self.broker.store.read_stored(key_of(self.partition), start..end).await;
            let stored = stored.inspect_err(|error| self.note(format!("the object store has not answered: {error}")));
            let Ok(Stored::Batches(batches)) = stored else { return Err(start) };
            let is_same_history = BatchIter::new(batches.bytes.clone()).flatten().all(|batch| {
                let (last, epoch) = (batch.header().last_offset(), batch.header().partition_leader_epoch);
                batch.header().record_count == 0
                    || holes.iter().any(|hole| hole.offsets.contains(&last))
                    || self.reader.epoch_of(last).is_none_or(|known| known == epoch)
            });
            if !is_same_history {
                return Err(start);
            }
            (total, start) = (total + batches.bytes.len() as u64, batches.end);
        }
        Ok(total)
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
        self.has_successor |= self.assigned.isr.contains(&node) && response.as_ref().is_ok_and(|range| range.is_intact);
        match response {
            Ok(range) => match range.holding {
                Holding::Batches => Offer::Batches(range.records),
                // The next Fetch moves this log's start too, or else the store has them.
                Holding::Deleted(until) => Offer::Nothing(until),
                Holding::Lacks(until) => {
                    self.search.needs_copy |= is_leader && range.is_intact && self.has_not_diverged();
                    Offer::Nothing(until)
                }
                Holding::Cleaned => {
                    self.search.needs_copy |= is_leader;
                    Offer::Unknown(format!("{source} has compacted these offsets, so only its whole log can be copied"))
                }
                Holding::Unknown => Offer::Unknown(format!("{source} cannot tell yet whether it has them")),
            },
            Err(error) => {
                self.search.needs_copy |= is_leader && matches!(error, CallError::Unsupported);
                Offer::Unknown(format!("{source} has not answered: {error}"))
            }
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
            match self.request_replica(node, offsets.clone()).await {
                Offer::Unknown(reason) => self.note_uncertain(source, reason),
                Offer::Nothing(_) => {}
                _ => self.note_uncertain(source, format!("{source} has them, but this log is compacted there")),
            }
        }
    }

    fn note_uncertain(&mut self, source: Source, obstacle: String) {
        if let Source::Replica(node) = source {
            self.search.uncertain.insert(node);
        }
        self.note(obstacle);
    }

    fn note_mismatch(&mut self, source: Source, reason: &str) {
        let is_leader = self.assigned.leader.is_some_and(|leader| source == Source::Replica(leader));
        self.search.needs_copy |= is_leader && self.has_not_diverged();
        self.note_uncertain(source, format!("{source} has other records there: {reason}"));
    }

    /// A follower that has diverged is truncated by its next Fetch, perhaps with its hole. Once it is in sync, that has happened.
    fn has_not_diverged(&self) -> bool {
        self.partition.is_in_sync(self.broker.node_id()) || self.partition.phase() == Phase::AwaitsCopy
    }

    fn note(&mut self, obstacle: String) {
        if !self.search.obstacles.contains(&obstacle) {
            self.search.obstacles.push(obstacle);
        }
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Source::Replica(node) => write!(f, "broker {node}"),
            Source::Store => f.write_str("the object store"),
        }
    }
}
