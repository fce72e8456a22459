//! Transactional producers, a `read_committed` consumer, and a model of what it should get.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchHeader, BatchIter, Marker};
use stream_disk::Disk;
use stream_log::{AppendError, AppendOrigin, CheckedBatch, Log, LogReader, ReadBound};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use super::compacted::text;
use super::{EPOCH, checked, now};

/// Offset, key and value.
pub type Record = (i64, String, Option<String>);

pub fn transactional(id: i64, epoch: i16, sequence: i32, key: &str, value: Option<&str>) -> Bytes {
    let builder = BatchBuilder::new().transactional(true);
    let mut builder = builder.producer(ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
    builder.push(1000, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    builder.build().expect("builds")
}

/// The batch with a guard that is taken now.
pub fn verified(reader: &LogReader, bytes: Bytes, bumps_epoch: bool) -> CheckedBatch {
    let header = BatchHeader::parse(&bytes).expect("a header");
    let mut batch = checked(bytes);
    batch.set_guard(reader.verification_guard(&header, EPOCH, bumps_epoch).expect("not fenced").0);
    batch
}

/// Appends the producer's next record in epoch 0; its offset.
pub fn write(log: &mut Log, id: i64, key: &str, value: Option<&str>) -> Result<i64, AppendError> {
    let sequence = log.reader().next_sequence(ProducerId(id), ProducerEpoch(0)).unwrap_or(Sequence(0));
    let batch = verified(&log.reader(), transactional(id, 0, sequence.0, key, value), false);
    Ok(log.append_one(now(0), EPOCH, batch, AppendOrigin::Client)?.first_offset.0)
}

pub fn marker(id: i64, epoch: i16, is_commit: bool, coordinator_epoch: i32) -> Marker {
    Marker { producer_id: ProducerId(id), producer_epoch: ProducerEpoch(epoch), is_commit, coordinator_epoch }
}

pub fn append_marker(log: &mut Log, marker: Marker, bumps_epoch: bool) -> Result<i64, AppendError> {
    let batch = CheckedBatch::marker(marker, bumps_epoch, WallMillis(1000));
    Ok(log.append_one(now(0), EPOCH, batch, AppendOrigin::Coordinator)?.first_offset.0)
}

/// Ends the producer's transaction in epoch 0; the marker's offset.
pub fn end(log: &mut Log, id: i64, is_commit: bool) -> Result<i64, AppendError> {
    append_marker(log, marker(id, 0, is_commit, 0), false)
}

/// Reads as a client does: it drops a producer's records from a listed first offset until that producer's abort marker.
pub fn consume(reader: &LogReader, from: Offset, max_bytes: usize) -> Vec<Record> {
    let (mut records, mut offset) = (Vec::new(), from);
    loop {
        let (slice, listed) = reader.read_committed(offset, max_bytes, true).expect("readable");
        if slice.is_empty() {
            return records;
        }
        let (mut listed, mut aborting) = (listed.into_iter().peekable(), BTreeSet::new());
        for batch in BatchIter::new(slice.to_bytes().expect("readable")) {
            let batch = batch.expect("intact");
            let header = batch.header();
            offset = header.next_offset();
            while let Some(aborted) = listed.next_if(|aborted| aborted.first_offset < offset) {
                aborting.insert(aborted.producer_id);
            }
            if Marker::of(&batch).is_some_and(|marker| !marker.is_commit) {
                aborting.remove(&header.producer_id);
            }
            if header.attributes.is_control() || aborting.contains(&header.producer_id) {
                continue;
            }
            for record in batch.records(1 << 20).expect("opens") {
                let record = record.expect("valid");
                records.push((batch.offset_of(&record).0, text(&record.key).expect("a key"), text(&record.value)));
            }
        }
        // The range includes a gap that compaction has left after its last batch.
        let next = reader.read_batches(offset, 1, ReadBound::LogEnd).expect("readable");
        let end = next.first().map_or(offset, |batch| batch.header().base_offset);
        assert_eq!(listed.find(|aborted| aborted.first_offset >= end), None, "only the fetched range is listed");
    }
}

/// Copies to a follower what it lacks, up to about `until`.
pub fn replicate(leader: &LogReader, follower: &mut Log, until: Offset) {
    while follower.reader().log_end() < until {
        let batches = leader.read_batches(follower.reader().log_end(), 300, ReadBound::LogEnd).expect("readable");
        let bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
        follower.follow_tombstone_horizon(leader.tombstone_horizon()).expect("stores");
        follower.append_as_follower(now(0), &bytes.into()).expect("appends");
    }
}

/// Names and contents of a log's files with this suffix.
pub fn files(disk: &Arc<dyn Disk>, dir: &Path, suffix: &str) -> Vec<(String, Vec<u8>)> {
    let mut names: Vec<_> = disk.list(dir).expect("lists").into_iter().map(|entry| entry.name).collect();
    names.retain(|name| name.ends_with(suffix));
    names.sort();
    names.into_iter().map(|name| (name.clone(), disk.read(&dir.join(name), 1 << 20).expect("reads"))).collect()
}

/// Makes the files look as release 2ddb31d leaves them on a follower.
pub fn downgrade(disk: &Arc<dyn Disk>, dir: &Path) {
    for (name, _) in files(disk, dir, ".txnindex") {
        disk.remove(&dir.join(name)).expect("removes");
    }
    for (name, mut bytes) in files(disk, dir, ".snapshot") {
        bytes.truncate(bytes.windows(4).position(|window| window == b"HZTX").expect("the state of transactions"));
        let checksum = stream_codec::batch::crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&checksum.to_be_bytes());
        disk.replace(&dir.join(name), &bytes).expect("replaces");
    }
}

/// The last value of each key that has one.
pub fn table(records: &[Record]) -> BTreeMap<String, (i64, String)> {
    let mut table = BTreeMap::new();
    for (offset, key, value) in records.iter().cloned() {
        match value {
            Some(value) => table.insert(key, (offset, value)),
            None => table.remove(&key),
        };
    }
    table
}

#[derive(Clone, Debug)]
enum Event {
    Record { producer: Option<i64>, key: String, value: Option<String> },
    Marker { producer: i64, is_commit: bool },
}

/// Interleaved transactions of three producers and plain records, one offset each, as a seed decides.
#[derive(Clone, Debug)]
pub struct Workload {
    random: u64,
    events: Vec<Event>,
}

impl Workload {
    pub fn new(seed: u64) -> Workload {
        Workload { random: (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15), events: Vec::new() }
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.random ^= self.random >> 29;
        self.random = self.random.wrapping_mul(0xbf58_476d_1ce4_e5b9).wrapping_add(1);
        (self.random >> 33) % limit
    }

    /// Appends so many batches. One that fails may be in the log after a crash.
    pub fn run(&mut self, log: &mut Log, count: u64) -> Result<(), AppendError> {
        for _ in 0..count {
            let (producer, key) = (self.below(3) as i64, format!("key-{}", self.below(6)));
            let value = (self.below(6) > 0).then(|| format!("value-{}", self.random));
            let event = match self.below(8) {
                0 => Event::Record { producer: None, key, value },
                1..=3 => Event::Marker { producer, is_commit: self.below(2) == 0 },
                _ => Event::Record { producer: Some(producer), key, value },
            };
            self.append(log, event)?;
        }
        Ok(())
    }

    pub fn abort_all(&mut self, log: &mut Log) {
        (0..3).for_each(|producer| self.append(log, Event::Marker { producer, is_commit: false }).expect("appends"));
    }

    fn append(&mut self, log: &mut Log, event: Event) -> Result<(), AppendError> {
        assert_eq!(log.reader().log_end().0, self.events.len() as i64);
        self.events.push(event.clone());
        match event {
            Event::Marker { producer, is_commit } => end(log, producer, is_commit).map(drop),
            Event::Record { producer: Some(id), key, value } => {
                // Without sequence checks, because these producers continue after they have expired.
                let batch = checked(transactional(id, 0, self.events.len() as i32, &key, value.as_deref()));
                log.append_one(now(0), EPOCH, batch, AppendOrigin::Coordinator).map(drop)
            }
            Event::Record { producer: None, key, value } => {
                let mut builder = BatchBuilder::new();
                builder.push(1000, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
                log.append_one(now(0), EPOCH, checked(builder.build().expect("builds")), AppendOrigin::Client).map(drop)
            }
        }
    }

    /// The log has lost what came from `end` on.
    pub fn truncate(&mut self, end: Offset) {
        self.events.truncate(end.0 as usize);
    }

    /// The last stable offset for this high watermark, and the committed records below it.
    pub fn committed(&self, high_watermark: Offset) -> (Offset, Vec<Record>) {
        let (mut records, mut open) = (Vec::new(), BTreeMap::<i64, Vec<Record>>::new());
        for (offset, event) in (0..high_watermark.0).zip(self.events.iter().cloned()) {
            match event {
                Event::Record { producer: None, key, value } => records.push((offset, key, value)),
                Event::Record { producer: Some(id), key, value } => {
                    open.entry(id).or_default().push((offset, key, value))
                }
                Event::Marker { producer, is_commit } => {
                    records.extend(open.remove(&producer).filter(|_| is_commit).unwrap_or_default());
                }
            }
        }
        let last_stable = open.values().map(|records| records[0].0).min().unwrap_or(high_watermark.0);
        records.retain(|record| record.0 < last_stable);
        records.sort();
        (Offset(last_stable), records)
    }

    /// Compares a log that is not compacted with the model.
    pub fn check(&self, reader: &LogReader, context: &str) {
        let (last_stable, mut expected) = self.committed(reader.high_watermark());
        expected.retain(|record| record.0 >= reader.log_start().0);
        assert_eq!(reader.last_stable_offset(), last_stable.max(reader.log_start()), "{context}");
        for max_bytes in [1, 400, 1 << 20] {
            assert_eq!(consume(reader, reader.log_start(), max_bytes), expected, "{context}, {max_bytes} bytes");
        }
    }

    /// Compares a compacted log with the model: it has no aborted record, and the last value of every key.
    pub fn check_compacted(&self, reader: &LogReader, context: &str) {
        let (last_stable, expected) = self.committed(reader.high_watermark());
        assert_eq!(reader.last_stable_offset(), last_stable, "{context}");
        for max_bytes in [1, 1 << 20] {
            let found = consume(reader, reader.log_start(), max_bytes);
            assert_eq!(found.iter().find(|record| !expected.contains(record)), None, "{context}: not committed");
            assert_eq!(table(&found), table(&expected), "{context}");
        }
    }
}
