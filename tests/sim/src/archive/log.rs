//! The committed batches of the partition, and what each replica still has of them.

use std::collections::BTreeSet;

use stream_codec::batch::{Batch, BatchBuilder};
use stream_log::AbortedTransaction;
use stream_store_logic::archive::Batches;
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence};

use crate::random::Random;

const DAY_MILLIS: i64 = 86_400_000;
const PRODUCER: ProducerId = ProducerId(7);

/// Everything below the last stable offset.
#[derive(Debug, Default)]
pub(super) struct CommittedLog {
    batches: Vec<Batch>,
    aborted: Vec<AbortedTransaction>,
    /// The offsets that `read_committed` sees.
    pub(super) visible: BTreeSet<Offset>,
    /// Records below this offset are from before the archive, and may be compacted away.
    pub(super) archive_start: Offset,
    day: i64,
}

impl CommittedLog {
    pub(super) fn new(random: &mut Random) -> CommittedLog {
        let mut log = CommittedLog { day: 20_000, ..CommittedLog::default() };
        for _ in 0..random.below(2) * 60 {
            log.append(random, false);
        }
        log.archive_start = log.end();
        log.append(random, false);
        log
    }

    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |batch| batch.header().next_offset())
    }

    /// Sometimes appends a batch or a whole transaction.
    pub(super) fn grow(&mut self, random: &mut Random) {
        self.day += i64::from(random.chance(5));
        if random.chance(50) {
            self.append(random, false);
        }
        if random.chance(30) {
            let first_offset = self.end();
            self.append(random, true);
            if random.chance(500) {
                self.visible.retain(|offset| *offset < first_offset);
                self.aborted.push(AbortedTransaction { producer_id: PRODUCER, first_offset, last_offset: self.end() });
            }
            let mut marker = self.builder(true).control(true);
            marker.push(0, Some(&[0; 4]), Some(&[0; 6]), &[]);
            self.push(marker);
        }
    }

    fn append(&mut self, random: &mut Random, is_transactional: bool) {
        let mut builder = self.builder(is_transactional);
        for delta in 0..random.between(1, 5) as i64 {
            // Producers' clocks differ.
            let day = self.day - i64::from(random.chance(50));
            builder.push(day * DAY_MILLIS, None, Some(&random.draw().to_be_bytes()), &[]);
            self.visible.insert(self.end().plus(delta));
        }
        self.push(builder);
    }

    fn builder(&self, is_transactional: bool) -> BatchBuilder {
        let builder = BatchBuilder::new().base_offset(self.end()).transactional(is_transactional);
        builder.producer(PRODUCER, ProducerEpoch(0), Sequence(0))
    }

    fn push(&mut self, builder: BatchBuilder) {
        self.batches.push(builder.build().and_then(|bytes| Batch::parse(&bytes)).expect("a small batch is valid"));
    }
}

/// One replica's part of the log.
#[derive(Debug)]
pub(super) struct ReplicaLog {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The base offsets of the batches that it has compacted away.
    compacted: BTreeSet<Offset>,
}

impl ReplicaLog {
    pub(super) fn new(log: &CommittedLog, random: &mut Random) -> ReplicaLog {
        let bases = log.batches.iter().map(|batch| batch.header().base_offset);
        let compacted = bases.filter(|base| *base < log.archive_start && random.chance(400)).collect();
        let start = Offset(random.below(log.archive_start.get() as u64 / 8 + 1) as i64);
        ReplicaLog { start, end: log.end(), compacted }
    }

    pub(super) fn read(&self, log: &CommittedLog, offset: Offset, random: &mut Random) -> Batches {
        let first = log.batches.partition_point(|batch| batch.header().next_offset() <= offset.max(self.start));
        let batches = log.batches[first..].iter().filter(|batch| {
            batch.header().next_offset() <= self.end && !self.compacted.contains(&batch.header().base_offset)
        });
        let batches = batches.take(random.between(1, 4) as usize).cloned().collect();
        Batches { log_start: self.start, batches, aborted: log.aborted.clone() }
    }
}
