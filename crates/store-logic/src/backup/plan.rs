//! What a partition gets back from the store: where its log starts and ends, and how its open transactions end.
//!
//! `restore`, `topics restore` and a broker that has lost records all decide by this.

use serde::{Deserialize, Serialize};
use stream_log::{EpochStart, OpenTransaction};
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TieredRange, TopicPartition, WallMillis};

use super::keys::Writer;
use super::manifest::{AppendTimes, Entry, Piece};

/// The records of one partition. `topics restore` stores it, so the field names are a format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RestorePlan {
    /// The epoch in which they were backed up. No record has a later one.
    pub leader_epoch: LeaderEpoch,
    /// The first offset.
    pub log_start: Offset,
    /// The offset after the last.
    pub end: Offset,
    /// Those that are read from tiered storage.
    pub tiered: Option<TieredRange>,
    /// Those behind them, and the broker that uploaded each.
    pub pieces: Vec<(Writer, Piece)>,
    /// The next offset to archive.
    pub archived: Option<Offset>,
    /// For the deduplication window.
    #[serde(skip)]
    pub append_times: AppendTimes,
}

/// How a log relates to its backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// It reaches the backup's end.
    Complete,
    /// It ends earlier.
    Shorter,
    /// It had lost the records from this offset on, and has got others since.
    Overlaps(Offset),
}

impl RestorePlan {
    /// All that `writer` has backed up in `entry`.
    pub fn new(writer: Writer, entry: &Entry) -> RestorePlan {
        let Entry { leader_epoch, log_start, end, .. } = *entry;
        // The tail may have moved the log start past some.
        let pieces = entry.pieces.iter().filter(|piece| piece.end > log_start).map(|piece| (writer, *piece)).collect();
        let append_times = entry.append_times.clone();
        RestorePlan { leader_epoch, log_start, end, pieces, append_times, ..RestorePlan::default() }
    }

    /// Leaves the records in `range` to tiered storage.
    pub fn skip_tiered(&mut self, range: TieredRange) {
        if range.end > self.end {
            // A later leader may have written those.
            self.leader_epoch = self.leader_epoch.max(range.last_epoch);
        }

        self.log_start = self.log_start.max(range.start);
        self.end = self.end.max(range.end);
        self.tiered = Some(range);

        let local_start = self.local_start();
        self.pieces.retain(|(_, piece)| piece.end > local_start);
    }

    /// Continues the records with what later backups have stored of the partition, up to a gap.
    pub fn continue_with(&mut self, later: &[(Writer, Entry)]) {
        // Offsets at the end that no object has are a gap already.
        if self.stored_end() != self.end {
            return;
        }

        let mut pieces: Vec<_> = later
            .iter()
            .flat_map(|(writer, entry)| entry.pieces.iter().map(|piece| (entry.leader_epoch, *writer, *piece)))
            .collect();
        pieces.sort_by_key(|(.., piece)| piece.from);

        let mut pieces = pieces.into_iter().peekable();
        loop {
            let next = std::iter::from_fn(|| pieces.next_if(|(.., piece)| piece.from <= self.end));
            // After an unclean election, the later leader's records count.
            let best =
                next.filter(|(.., piece)| piece.end > self.end).max_by_key(|(epoch, _, piece)| (*epoch, piece.end));
            let Some((_, writer, piece)) = best else { break };

            self.pieces.push((writer, piece));
            self.end = piece.end;
        }
    }

    /// The offset after the last record that an object has.
    pub fn stored_end(&self) -> Offset {
        self.pieces.last().map_or(self.local_start(), |(_, last)| last.end)
    }

    /// The first offset that is not tiered.
    pub fn local_start(&self) -> Offset {
        self.tiered.map_or(self.log_start, |range| range.end.max(self.log_start))
    }

    /// The tiered range, unless all its records are deleted.
    pub fn tiered_records(&self) -> Option<TieredRange> {
        self.tiered.filter(|range| range.end > self.log_start)
    }

    /// The size of the pieces.
    pub fn piece_bytes(&self) -> u64 {
        self.pieces.iter().map(|(_, piece)| u64::from(piece.blob.size)).sum()
    }

    /// The size of all records.
    pub fn bytes(&self) -> u64 {
        self.tiered_records().map_or(0, |range| range.bytes) + self.piece_bytes()
    }

    /// The epoch of the last record, if the store has that.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        match self.pieces.last() {
            Some((_, last)) if last.end == self.end => last.last_epoch,
            Some(_) => None,
            None => self.tiered.filter(|range| range.end == self.end).map(|range| range.last_epoch),
        }
    }

    /// Compares the log of the partition's only replica. Each start begins an epoch, so what it has written since a
    /// loss shows.
    pub fn compare(&self, epochs: &[EpochStart], log_end: Offset) -> Comparison {
        let later = epochs.iter().find(|entry| entry.epoch > self.leader_epoch);
        match later.map_or(log_end, |entry| entry.start_offset.min(log_end)) {
            agreed if agreed >= self.end => Comparison::Complete,
            agreed if agreed == log_end => Comparison::Shorter,
            agreed => Comparison::Overlaps(agreed),
        }
    }
}

/// How a transaction ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// With a commit marker.
    Commit,
    /// With an abort marker.
    Abort,
    /// Its coordinator has not decided yet, and will write the marker.
    Open,
}

/// What a coordinator knows of a producer's last transaction. Sent between nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LastTransaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch now.
    pub producer_epoch: ProducerEpoch,
    /// Transaction version 2: the decision has raised that epoch, so no two transactions share one.
    pub bumps_epoch: bool,
    /// The decision.
    pub outcome: Outcome,
    /// When it began.
    pub started: WallMillis,
    /// `None` if the coordinator has begun to forget them.
    pub partitions: Option<Vec<TopicPartition>>,
}

impl Outcome {
    /// For a transaction that is `open` at the end of a restored log. It shares the outcome of the producer's `last`
    /// one only if it is provably the same: anything else is aborted. `backed_up` is the time of the log's backup, or
    /// `None` if `last` is from the same cut.
    pub fn of(
        open: &OpenTransaction,
        name: &TopicPartition,
        last: Option<&LastTransaction>,
        backed_up: Option<WallMillis>,
    ) -> Outcome {
        let is_same = |last: &&LastTransaction| {
            let bump = i32::from(last.bumps_epoch && last.outcome != Outcome::Open);

            // A transaction begins after the markers of the one before it, so a backup from after its start has those.
            let is_only_one = last.bumps_epoch || backed_up.is_none_or(|time| last.started <= time);
            last.producer_id == open.producer_id
                && i32::from(last.producer_epoch.get()) - bump == i32::from(open.producer_epoch.get())
                && last.partitions.as_ref().is_none_or(|partitions| partitions.contains(name))
                && is_only_one
        };

        last.filter(is_same).map_or(Outcome::Abort, |last| last.outcome)
    }
}

#[cfg(test)]
mod tests {
    use stream_types::PartitionIndex;

    use super::*;

    #[test]
    fn a_coordinator_decides_only_the_same_transaction() {
        use Outcome::{Abort, Commit, Open};
        let name = |index| TopicPartition::new("t", PartitionIndex(index));
        // The coordinator is at epoch 5, and began at time 100 in partition 0.
        for (outcome, bumps_epoch, epoch, index, backed_up, expected) in [
            (Commit, true, 4, 0, 99, Commit),
            (Commit, true, 5, 0, 100, Abort),
            (Commit, true, 3, 0, 100, Abort),
            (Commit, true, 4, 1, 100, Abort),
            (Commit, false, 5, 0, 100, Commit),
            (Commit, false, 5, 0, 99, Abort),
            (Commit, false, 5, 0, 200, Commit),
            (Commit, true, 4, 0, 201, Commit),
            (Commit, false, 6, 0, 100, Abort),
            (Open, true, 5, 0, 99, Open),
            (Open, true, 4, 0, 100, Abort),
        ] {
            let producer_id = ProducerId(1);
            let partitions = Some(vec![name(0)]);
            let producer_epoch = ProducerEpoch(5);
            let started = WallMillis(100);
            let last = LastTransaction { producer_id, producer_epoch, bumps_epoch, outcome, started, partitions };
            let producer_epoch = ProducerEpoch(epoch);
            let first_offset = Offset::ZERO;
            let open = OpenTransaction { producer_id, producer_epoch, coordinator_epoch: 0, first_offset, started };
            let decided = Outcome::of(&open, &name(index), Some(&last), Some(WallMillis(backed_up)));
            assert_eq!(decided, expected, "{last:?} for epoch {epoch} in partition {index}, backed up at {backed_up}");
        }
    }

    #[test]
    fn records_of_a_later_epoch_below_the_end_of_the_backup_overlap_it() {
        let plan = RestorePlan { leader_epoch: LeaderEpoch(3), end: Offset(100), ..RestorePlan::default() };
        let compare = |later_start, log_end| {
            let epochs = [(3, 0), (4, later_start)];
            let epochs = epochs.map(|(epoch, at)| EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset(at) });
            plan.compare(&epochs, Offset(log_end))
        };
        assert_eq!([compare(100, 100), compare(120, 130)], [Comparison::Complete; 2]);
        assert_eq!(compare(61, 61), Comparison::Shorter);
        assert_eq!([compare(61, 70), compare(61, 130)], [Comparison::Overlaps(Offset(61)); 2]);
    }

    #[test]
    fn records_that_a_later_leader_has_tiered_are_no_overlap() {
        let mut plan = RestorePlan { leader_epoch: LeaderEpoch(3), end: Offset(20), ..RestorePlan::default() };
        let manifest = Default::default();
        let start = Offset::ZERO;
        let end = Offset(30);
        let last_epoch = LeaderEpoch(4);
        plan.skip_tiered(TieredRange { manifest, start, end, last_epoch, bytes: 1, segments: 1, max_timestamp: -1 });
        let epochs =
            [(3, 0), (4, 20)].map(|(epoch, at)| EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset(at) });
        assert_eq!(plan.compare(&epochs, end), Comparison::Complete);
    }
}
