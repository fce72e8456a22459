//! `.snapshot` files, in Kafka's format.
//!
//! ```text
//! version i16 = 1, CRC-32C u32 of all that follows, entry count i32, then for each producer:
//! id i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64,
//! coordinator epoch i32, first offset of the open transaction i64 (-1: none)
//! ```
//! Kafka remembers one batch of each producer there. So that the last five are known after a restart
//! too, what this broker writes goes on after the entries, where Kafka's tools do not look: a marker,
//! a count, and the older batches (producer id i64, then base sequence i32, last sequence i32, base
//! offset i64, last offset i64, timestamp i64), oldest first.
//!
//! Then comes the state of transactions, which release 2ddb31d neither writes nor reads: a marker; a count, and for each open
//! transaction its producer id i64, start time i64 and whether it is abandoned u8; a count, and for each transaction whose marker
//! may not be committed its first offset i64 and the marker's i64.

use std::ops::Range;
use std::path::Path;

use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use super::entry::Transaction;
use super::{BatchRecord, Entry, Producers};
use crate::error::LogError;

const VERSION: i16 = 1;
const CRC_END: usize = 6;
const ENTRY_BYTES: usize = 46;
const OLDER_BATCH_BYTES: usize = 40;
const OLDER_BATCHES: [u8; 4] = *b"HZPB";
const TRANSACTIONS: [u8; 4] = *b"HZTX";

/// The content of a snapshot file.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) producers: Producers,
    pub(crate) unreplicated: Vec<Range<Offset>>,
    /// Whether a version that knows transactions wrote it.
    pub(crate) has_transaction_state: bool,
}

impl Producers {
    /// The content of a snapshot file.
    pub(crate) fn to_snapshot(&self, unreplicated: &[Range<Offset>]) -> Vec<u8> {
        let older_count: usize = self.entries.iter().map(|(_, entry)| older_batches(&entry).len()).sum();
        let mut out = Vec::with_capacity(self.entries.len() * ENTRY_BYTES + older_count * OLDER_BATCH_BYTES + 64);
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.resize(CRC_END, 0);

        out.extend_from_slice(&(self.entries.len() as i32).to_be_bytes());
        for (id, entry) in self.entries.iter() {
            write_entry(id, &entry, &mut out);
        }

        if older_count > 0 {
            out.extend_from_slice(&OLDER_BATCHES);
            out.extend_from_slice(&(older_count as i32).to_be_bytes());
            for (id, entry) in self.entries.iter() {
                for batch in older_batches(&entry) {
                    write_batch(id, batch, &mut out);
                }
            }
        }

        self.write_transactions(unreplicated, &mut out);
        let crc = crc(&out);
        out[2..CRC_END].copy_from_slice(&crc.to_be_bytes());
        out
    }

    fn write_transactions(&self, unreplicated: &[Range<Offset>], out: &mut Vec<u8>) {
        let open: Vec<_> = self.open.values().filter_map(|id| Some((id, self.get(*id)?.transaction?))).collect();
        out.extend_from_slice(&TRANSACTIONS);
        out.extend_from_slice(&(open.len() as i32).to_be_bytes());
        for (id, transaction) in open {
            out.extend_from_slice(&id.0.to_be_bytes());
            out.extend_from_slice(&transaction.started.0.to_be_bytes());
            out.push(u8::from(transaction.is_abandoned));
        }
        out.extend_from_slice(&(unreplicated.len() as i32).to_be_bytes());
        for range in unreplicated {
            out.extend_from_slice(&range.start.0.to_be_bytes());
            out.extend_from_slice(&range.end.0.to_be_bytes());
        }
    }
}

fn older_batches(entry: &Entry) -> &[BatchRecord] {
    entry.batches().split_last().map_or(&[], |(_, older)| older)
}

fn write_entry(id: ProducerId, entry: &Entry, out: &mut Vec<u8>) {
    let last = entry.last_batch();
    let first = entry.transaction.map_or(Offset::NONE, |transaction| transaction.first_offset);
    out.extend_from_slice(&id.0.to_be_bytes());
    out.extend_from_slice(&entry.epoch.0.to_be_bytes());
    out.extend_from_slice(&entry.last_sequence().0.to_be_bytes());
    out.extend_from_slice(&last.map_or(Offset::NONE, BatchRecord::last_offset).0.to_be_bytes());
    out.extend_from_slice(&last.map_or(0, |batch| batch.last_offset_delta).to_be_bytes());
    out.extend_from_slice(&entry.last_timestamp.0.to_be_bytes());
    out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
    out.extend_from_slice(&first.0.to_be_bytes());
}

fn write_batch(id: ProducerId, batch: &BatchRecord, out: &mut Vec<u8>) {
    out.extend_from_slice(&id.0.to_be_bytes());
    out.extend_from_slice(&batch.base_sequence.0.to_be_bytes());
    out.extend_from_slice(&batch.last_sequence().0.to_be_bytes());
    out.extend_from_slice(&batch.base_offset.0.to_be_bytes());
    out.extend_from_slice(&batch.last_offset().0.to_be_bytes());
    out.extend_from_slice(&batch.timestamp.to_be_bytes());
}

impl Snapshot {
    /// Reads the content of a snapshot file at `path`. Producers that exceed `bytes_max` are evicted meanwhile: an
    /// earlier release, or a broker with more memory, may have written it.
    pub(crate) fn parse(bytes: &[u8], path: &Path, bytes_max: usize) -> Result<Snapshot, LogError> {
        let malformed = |reason: &str| LogError::Malformed { path: path.to_owned(), reason: reason.to_owned() };
        let mut fields = Fields(bytes);
        if fields.take().map(i16::from_be_bytes) != Some(VERSION) {
            return Err(malformed("version is not 1"));
        }
        if fields.take().map(u32::from_be_bytes) != Some(crc(bytes)) {
            return Err(malformed("checksum does not match"));
        }

        let mut snapshot = Snapshot { producers: Producers::new(bytes_max), ..Snapshot::default() };
        let count = fields.int().ok_or_else(|| malformed("no entry count"))?;
        let mut entries = fields.section(count, ENTRY_BYTES).ok_or_else(|| malformed("an entry is cut short"))?;
        let mut older = Fields(&[]);
        if fields.0.first_chunk() == Some(&OLDER_BATCHES) {
            let _marker: Option<[u8; 4]> = fields.take();
            let count = fields.int().ok_or_else(|| malformed("no batch count"))?;
            older = fields.section(count, OLDER_BATCH_BYTES).ok_or_else(|| malformed("a batch is cut short"))?;
        }

        // Both sections are in the order of the ids, so each entry is complete before the next eviction.
        let mut older = std::iter::from_fn(|| read_batch(&mut older)).peekable();
        while let Some((id, mut entry, last)) = read_entry(&mut entries) {
            while let Some((_, batch)) = older.next_if(|(owner, _)| *owner == id) {
                entry.push(batch);
            }
            if let Some(last) = last {
                entry.push(last);
            }
            snapshot.producers.restore(id, Some(entry));
            snapshot.producers.evict_above_limit();
        }

        snapshot.has_transaction_state = fields.take() == Some(TRANSACTIONS);
        if snapshot.has_transaction_state {
            snapshot.read_transactions(&mut fields).ok_or_else(|| malformed("a transaction is cut short"))?;
        }
        Ok(snapshot)
    }

    fn read_transactions(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        for _ in 0..fields.int()? {
            let id = ProducerId(fields.long()?);
            let mut entry = self.producers.get(id)?;
            let transaction = entry.transaction.as_mut()?;
            transaction.started = WallMillis(fields.long()?);
            transaction.is_abandoned = fields.take()? != [0];
            self.producers.restore(id, Some(entry));
        }
        for _ in 0..fields.int()? {
            self.unreplicated.push(Offset(fields.long()?)..Offset(fields.long()?));
        }
        Some(())
    }
}

fn read_entry(fields: &mut Fields<'_>) -> Option<(ProducerId, Entry, Option<BatchRecord>)> {
    let id = ProducerId(fields.long()?);
    let epoch = ProducerEpoch(fields.take().map(i16::from_be_bytes)?);
    let last_sequence = Sequence(fields.int()?);
    let last_offset = Offset(fields.long()?);
    let offset_delta = fields.int()?;
    let timestamp = fields.long()?;
    let coordinator_epoch = fields.int()?;
    let first = Offset(fields.long()?);
    let transaction = Transaction { first_offset: first, started: WallMillis(timestamp), is_abandoned: false };
    let entry = Entry {
        epoch,
        last_timestamp: WallMillis(timestamp),
        coordinator_epoch,
        transaction: (first.0 >= 0).then_some(transaction),
        ..Entry::default()
    };
    let batch = BatchRecord {
        base_sequence: back(last_sequence, offset_delta),
        last_offset_delta: offset_delta,
        base_offset: Offset(last_offset.0.saturating_sub(i64::from(offset_delta))),
        timestamp,
    };
    Some((id, entry, (last_sequence.0 >= 0).then_some(batch)))
}

fn read_batch(fields: &mut Fields<'_>) -> Option<(ProducerId, BatchRecord)> {
    let id = ProducerId(fields.long()?);
    let base_sequence = Sequence(fields.int()?);
    let _last_sequence = fields.int()?;
    let base_offset = Offset(fields.long()?);
    let last_offset_delta = fields.long()?.wrapping_sub(base_offset.0) as i32;
    Some((id, BatchRecord { base_sequence, last_offset_delta, base_offset, timestamp: fields.long()? }))
}

/// The sequence `delta` before `last`, which may lie before a wrap.
fn back(last: Sequence, delta: i32) -> Sequence {
    let base = i64::from(last.0) - i64::from(delta);
    Sequence(if base < 0 { (base + i64::from(i32::MAX) + 1) as i32 } else { base as i32 })
}

fn crc(bytes: &[u8]) -> u32 {
    stream_codec::batch::crc32c(bytes.get(CRC_END..).unwrap_or_default())
}

struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Takes `count` records of `record_bytes` each.
    fn section(&mut self, count: i32, record_bytes: usize) -> Option<Fields<'a>> {
        let bytes = usize::try_from(count).unwrap_or(0).checked_mul(record_bytes)?;
        let (section, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(Fields(section))
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }

    fn int(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    fn long(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Producers {
        let mut producers = Producers::default();
        for id in [5, 1 << 40] {
            let mut entry = Entry { epoch: ProducerEpoch(2), last_timestamp: WallMillis(77), ..Entry::default() };
            for number in 0..4 {
                let base = 100 + 3 * number;
                entry.push(BatchRecord {
                    base_sequence: Sequence(i32::MAX - 5).plus(3 * number),
                    last_offset_delta: 2,
                    base_offset: Offset(i64::from(base)),
                    timestamp: 77,
                });
            }
            producers.restore(ProducerId(id), Some(entry));
        }
        let transaction = Some(Transaction { first_offset: Offset(9), started: WallMillis(55), is_abandoned: true });
        producers.restore(ProducerId(6), Some(Entry { coordinator_epoch: 3, transaction, ..Entry::default() }));
        producers
    }

    #[test]
    fn a_snapshot_is_read_back_with_every_batch() {
        let producers = sample();
        let unreplicated = [Offset(3)..Offset(5), Offset(4)..Offset(8)];
        let read = Snapshot::parse(&producers.to_snapshot(&unreplicated), Path::new("x"), usize::MAX).expect("valid");
        assert_eq!(Vec::from_iter(read.producers.entries.iter()), Vec::from_iter(producers.entries.iter()));
        assert_eq!(read.producers.open, producers.open);
        assert_eq!(read.unreplicated, unreplicated);
        let empty = Snapshot::parse(&Producers::default().to_snapshot(&[]), Path::new("x"), usize::MAX).expect("valid");
        assert!(empty.producers.entries.len() == 0 && empty.has_transaction_state);
    }

    #[test]
    fn damage_is_noticed() {
        let bytes = sample().to_snapshot(&[]);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert!(Snapshot::parse(&damaged, Path::new("x"), usize::MAX).is_err(), "byte {at}");
            assert!(Snapshot::parse(&bytes[..at], Path::new("x"), usize::MAX).is_err(), "cut at {at}");
        }
    }
}
