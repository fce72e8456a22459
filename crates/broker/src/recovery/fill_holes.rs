//! Fills the holes of a damaged log from the other replicas, the tier or a backup, while the replica goes on in its role.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_log::{Fill, FillError, Isolation, LogError, LogReader, RepairPlan};
use stream_remote::tier::PartitionKey;
use stream_rpc::CallError;
use stream_store::read::Stored;
use stream_types::{NodeId, Offset, planted};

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
    /// Nothing usable below this offset.
    Nothing(Offset),
    /// It has not said.
    Unknown(String),
}

struct Pass<'a> {
    broker: &'a Arc<Broker>,
    partition: &'a Arc<Partition>,
    reader: &'a Arc<LogReader>,
    leader: Option<NodeId>,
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
            return Search { obstacles: vec!["the log is offline".to_owned()], ..Search::default() };
        };
        let others = assigned.replicas.iter().copied().filter(|replica| *replica != self.node_id());
        let store = (!planted::is("a-repair-ignores-the-store")).then_some(Source::Store);
        let sources = others.map(Source::Replica).chain(store).collect();
        let mut pass =
            Pass { broker: self, partition, reader, leader: assigned.leader, sources, search: Search::default() };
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
            }
        }
        Ok(())
    }

    async fn isolate(&mut self) -> Result<(), LogError> {
        let (partition, now) = (self.partition, self.broker.clock.now());
        let may_be_late = partition.was_repaired_within(now.monotonic, LATE_REPORTS_END);
        let mut plan = self.survey(LogReader::survey_suspects).await?;
        // Retention or DeleteRecords came first. That explains the report as a repair would, also in the next pass.
        let was_deleted = plan.has_deleted_suspect && !planted::is("deleted-damage-stays-reported");
        if was_deleted {
            partition.note_repair(now.monotonic);
        }
        if plan.is_empty() && !may_be_late && !partition.has_surveyed_all() {
            plan = self.survey(LogReader::survey_all).await?;
            partition.set_surveyed_all();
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
            partition.has_isolated_damage(now.monotonic);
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
        // An older value in the range would outlive a tombstone that this log has removed.
        if self.partition.has_cleaned(&self.broker.log_dirs, offsets.start) {
            self.search.needs_copy = true;
            self.note_other_copies(offsets.clone()).await;
            return Ok(offsets.end);
        }
        let (mut staged, mut used, mut skip_to) = (None::<Fill>, Vec::new(), offsets.end);
        let mut index = 0;
        while let Some(source) = self.sources.get(index).copied().filter(|_| staged.as_ref().is_none_or(Fill::has_room))
        {
            let from = staged.as_ref().map_or(offsets.start, |fill| fill.offsets().end);
            index += 1;
            match self.request(source, from..offsets.end).await {
                Offer::Nothing(until) => skip_to = skip_to.min(until.max(from.plus(1))),
                Offer::Unknown(reason) => self.note(reason),
                Offer::Batches(records) => {
                    let mut fill = match staged.take() {
                        Some(fill) => fill,
                        None => self.partition.with_writer(move |log| log.begin_fill(from)).await?,
                    };
                    let (appended, fill) = blocking(move || Ok((fill.append(&records), fill))).await?;
                    staged = Some(fill);
                    match appended {
                        Ok(()) => {
                            // This source first, as long as it has more.
                            self.sources[..index].rotate_right(1);
                            (index, skip_to) = (0, offsets.end);
                            used.extend((!used.contains(&source)).then_some(source));
                        }
                        Err(FillError::Disk(error)) => return Err(error.into()),
                        Err(FillError::Mismatch(reason)) => self.note_mismatch(source, &reason),
                    }
                }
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
        self.search.is_worth_repeating = true;
        self.partition.note_repair(self.broker.clock.monotonic());
        tracing::info!(partition = %self.partition.id,
            "offsets {} to {} are restored from {source}", offsets.start, offsets.end.plus(-1));
    }

    async fn request(&mut self, source: Source, offsets: Range<Offset>) -> Offer {
        let Source::Replica(node) = source else { return self.request_stored(offsets).await };
        let is_leader = self.leader == Some(node);
        match log_ranges::request(self.broker, node, self.partition, offsets.clone()).await {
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

    async fn request_stored(&mut self, offsets: Range<Offset>) -> Offer {
        let key = PartitionKey { topic_id: self.partition.topic_id, partition: self.partition.id.partition };
        match self.broker.store.read_stored(key, offsets.clone()).await {
            Ok(Stored::Absent { until }) => Offer::Nothing(until),
            Ok(Stored::Batches(stored)) => {
                let headers: Vec<_> = BatchIter::new(stored.bytes.clone()).flatten().map(|it| *it.header()).collect();
                // A backup does not say how far its log was compacted. Batches that have all their records were not.
                let is_cleaned = self.partition.rules().keys_required
                    && headers.iter().any(|header| header.record_count != header.last_offset_delta.saturating_add(1));
                match headers.first().filter(|_| !is_cleaned) {
                    Some(first) if first.base_offset <= offsets.start => Offer::Batches(stored.bytes),
                    Some(first) => Offer::Nothing(first.base_offset),
                    None => Offer::Nothing(stored.end),
                }
            }
            Err(error) => Offer::Unknown(format!("the object store has not answered: {error}")),
        }
    }

    /// For a range that cannot be spliced in: giving it up is still a loss that another replica could prevent.
    async fn note_other_copies(&mut self, offsets: Range<Offset>) {
        for source in self.sources.clone().into_iter().filter(|source| *source != Source::Store) {
            match self.request(source, offsets.clone()).await {
                Offer::Batches(_) => self.note(format!("{source} has them, but this log is compacted there")),
                Offer::Unknown(reason) => self.note(reason),
                Offer::Nothing(_) => {}
            }
        }
    }

    fn note_mismatch(&mut self, source: Source, reason: &str) {
        let is_leader = self.leader.is_some_and(|leader| source == Source::Replica(leader));
        self.search.needs_copy |= is_leader && self.has_not_diverged();
        self.note(format!("{source} has other records there: {reason}"));
    }

    /// A follower that has diverged is truncated by its next Fetch, perhaps with its hole. Once it is in sync, that has happened.
    fn has_not_diverged(&self) -> bool {
        self.partition.is_in_sync(self.broker.node_id()) || self.partition.awaits_copy()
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
