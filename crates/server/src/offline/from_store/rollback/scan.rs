//! What the backup of one log has from around the horizon and later. Of older transactions it keeps one marker for each
//! producer.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_broker::offline::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use stream_codec::batch::{Batch, BatchIter, Marker, RecordView};
use stream_log::LogState;
use stream_types::{Offset, ProducerEpoch, ProducerId, WallMillis, limits};

use super::Horizon;
use super::commits::{LateCommits, Position, read_commit};
use super::decisions::Decisions;

#[derive(Debug)]
pub(in super::super) struct LogScan {
    horizon: Horizon,
    kind: Kind,
    /// Batches below this offset are skipped, because pieces can overlap.
    next: Offset,
    pub(super) producers: BTreeMap<ProducerId, Producer>,
    pub(super) decisions: Decisions,
    pub(super) late_commits: LateCommits,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    TransactionState,
    Offsets { has_history: bool },
    ShareState,
    Other,
}

/// The transactions of one producer in the log.
#[derive(Debug, Default)]
pub(super) struct Producer {
    /// In the log's order.
    pub(super) markers: Vec<StoredMarker>,
    pub(super) open: Option<Records>,
}

#[derive(Debug)]
pub(super) struct StoredMarker {
    pub(super) offset: Offset,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) is_commit: bool,
    pub(super) time: WallMillis,
    /// `None` if the transaction wrote nothing here, or the marker is a retry.
    pub(super) records: Option<Records>,
}

/// What a transaction has written to the log.
#[derive(Debug)]
pub(super) struct Records {
    pub(super) first_offset: Offset,
    pub(super) producer_epoch: ProducerEpoch,
    /// In `__consumer_offsets`.
    pub(super) commits: Vec<(Position, i64)>,
}

impl LogScan {
    /// Begins at the offset `from`. The log `has_history` if compaction has removed nothing since the horizon.
    pub(in super::super) fn new(horizon: Horizon, topic: &str, from: Offset, has_history: bool) -> LogScan {
        let kind = match topic {
            TRANSACTIONS_TOPIC => Kind::TransactionState,
            OFFSETS_TOPIC => Kind::Offsets { has_history },
            SHARE_STATE_TOPIC => Kind::ShareState,
            _ => Kind::Other,
        };
        LogScan {
            horizon,
            kind,
            next: from,
            producers: BTreeMap::new(),
            decisions: Decisions::default(),
            late_commits: LateCommits::default(),
        }
    }

    /// Keeps every commit of this group, which shows how far the topic is archived.
    pub(in super::super) fn keep_archive_group(&mut self, topic: &str, group: String) {
        self.late_commits.archive_groups.insert(topic.to_owned(), group);
    }

    /// Continues after the tiered records, with the transactions that are open there.
    pub(in super::super) fn skip_tiered(&mut self, state: &LogState) {
        if state.offset < self.next {
            return;
        }

        self.next = state.offset;
        for producer in state.transactional_producers() {
            let Some(first_offset) = producer.current_transaction_first_offset else { continue };
            let open = Records { first_offset, producer_epoch: producer.producer_epoch, commits: Vec::new() };
            self.producers.entry(producer.producer_id).or_default().open = Some(open);
        }
    }

    /// Adds the batches that begin below `end`. Calls come in the log's order.
    pub(in super::super) fn add(&mut self, batches: &Bytes, end: Offset) {
        for batch in BatchIter::new(batches.clone()).map_while(Result::ok) {
            let header = batch.header();
            if header.base_offset >= end {
                break;
            }
            if header.next_offset() <= self.next {
                continue;
            }
            self.next = header.next_offset();

            if let Some(marker) = Marker::of(&batch) {
                self.add_marker(&batch, marker);
            } else if header.record_count > 0 && !header.attributes.is_control() {
                self.add_records(&batch);
            }
        }
    }

    fn add_marker(&mut self, batch: &Batch, marker: Marker) {
        let producer = self.producers.entry(marker.producer_id).or_default();
        let time = WallMillis(batch.header().max_timestamp);

        // The last settled marker stays, because its transaction may have been completed much later.
        if time < self.horizon.settled() {
            producer.markers.clear();
        }

        producer.markers.push(StoredMarker {
            offset: batch.header().base_offset,
            producer_epoch: marker.producer_epoch,
            is_commit: marker.is_commit,
            time,
            records: producer.open.take(),
        });
    }

    fn add_records(&mut self, batch: &Batch) {
        if batch.header().attributes.is_transactional() {
            return self.add_transactional(batch);
        }

        match self.kind {
            Kind::TransactionState => self.decisions.add(batch, self.horizon),
            Kind::Offsets { has_history } => self.late_commits.add_commits(batch, self.horizon, has_history),
            Kind::ShareState => self.late_commits.add_share_states(batch, self.horizon),
            Kind::Other => {}
        }
    }

    fn add_transactional(&mut self, batch: &Batch) {
        let header = batch.header();
        let producer_epoch = header.producer_epoch;
        let first = Records { first_offset: header.base_offset, producer_epoch, commits: Vec::new() };
        let open = self.producers.entry(header.producer_id).or_default().open.get_or_insert(first);
        open.producer_epoch = producer_epoch;

        if matches!(self.kind, Kind::Offsets { .. }) {
            let commits = records_of(batch).filter_map(|record| read_commit(record.key, record.value));
            open.commits.extend(commits.filter_map(|(position, offset)| Some((position, offset?))));
        }
    }
}

/// Of a coordinator's batch, whose checksum is verified.
pub(super) fn records_of(batch: &Batch) -> impl Iterator<Item = RecordView> + use<> {
    batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX).into_iter().flatten().map_while(Result::ok)
}
