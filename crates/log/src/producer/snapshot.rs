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
        let mut ids: Vec<_> = self.entries.keys().copied().collect();
        ids.sort();
        let entries = || ids.iter().filter_map(|id| self.entries.get(id).map(|entry| (*id, entry)));
        let mut out = vec![0; CRC_END];
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        out.extend_from_slice(&(self.entries.len() as i32).to_be_bytes());
        for (id, entry) in entries() {
            let last = entry.last_batch();
            let last_offset = last.map_or(-1, |batch| batch.last_offset.0);
            let delta = last.map_or(0, |batch| (batch.last_offset.0 - batch.base_offset.0) as i32);
            out.extend_from_slice(&id.0.to_be_bytes());
            out.extend_from_slice(&entry.epoch.0.to_be_bytes());
            out.extend_from_slice(&entry.last_sequence().0.to_be_bytes());
            out.extend_from_slice(&last_offset.to_be_bytes());
            out.extend_from_slice(&delta.to_be_bytes());
            out.extend_from_slice(&entry.last_timestamp.0.to_be_bytes());
            out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            let first = entry.transaction.map_or(Offset::NONE, |transaction| transaction.first_offset);
            out.extend_from_slice(&first.0.to_be_bytes());
        }
        let older: Vec<_> = entries()
            .flat_map(|(id, entry)| {
                let batches = entry.batches();
                batches[..batches.len().saturating_sub(1)].iter().map(move |batch| (id, batch))
            })
            .collect();
        if !older.is_empty() {
            out.extend_from_slice(&OLDER_BATCHES);
            out.extend_from_slice(&(older.len() as i32).to_be_bytes());
            for (id, batch) in older {
                out.extend_from_slice(&id.0.to_be_bytes());
                out.extend_from_slice(&batch.base_sequence.0.to_be_bytes());
                out.extend_from_slice(&batch.last_sequence.0.to_be_bytes());
                out.extend_from_slice(&batch.base_offset.0.to_be_bytes());
                out.extend_from_slice(&batch.last_offset.0.to_be_bytes());
                out.extend_from_slice(&batch.timestamp.to_be_bytes());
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

impl Snapshot {
    /// Reads the content of a snapshot file at `path`.
    pub(crate) fn parse(bytes: &[u8], path: &Path) -> Result<Snapshot, LogError> {
        let malformed = |reason: &str| LogError::Malformed { path: path.to_owned(), reason: reason.to_owned() };
        let mut fields = Fields(bytes);
        if fields.take().map(i16::from_be_bytes) != Some(VERSION) {
            return Err(malformed("version is not 1"));
        }
        if fields.take().map(u32::from_be_bytes) != Some(crc(bytes)) {
            return Err(malformed("checksum does not match"));
        }
        let mut producers = Producers::default();
        let mut newest = Vec::new();
        let count = fields.int().ok_or_else(|| malformed("no entry count"))?;
        for _ in 0..count {
            let (id, entry, last) = read_entry(&mut fields).ok_or_else(|| malformed("an entry is cut short"))?;
            producers.restore(id, Some(entry));
            newest.extend(last.map(|batch| (id, batch)));
        }
        if fields.0.first_chunk() == Some(&OLDER_BATCHES) {
            let _marker: Option<[u8; 4]> = fields.take();
            let count = fields.int().ok_or_else(|| malformed("no batch count"))?;
            for _ in 0..count {
                let (id, batch) = read_batch(&mut fields).ok_or_else(|| malformed("a batch is cut short"))?;
                if let Some(entry) = producers.entries.get_mut(&id) {
                    entry.push(batch);
                }
            }
        }
        for (id, batch) in newest {
            if let Some(entry) = producers.entries.get_mut(&id) {
                entry.push(batch);
            }
        }
        let has_transaction_state = fields.take() == Some(TRANSACTIONS);
        let mut snapshot = Snapshot { producers, unreplicated: Vec::new(), has_transaction_state };
        if has_transaction_state {
            snapshot.read_transactions(&mut fields).ok_or_else(|| malformed("a transaction is cut short"))?;
        }
        Ok(snapshot)
    }

    fn read_transactions(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        for _ in 0..fields.int()? {
            let transaction = self.producers.entries.get_mut(&ProducerId(fields.long()?))?.transaction.as_mut()?;
            transaction.started = WallMillis(fields.long()?);
            transaction.is_abandoned = fields.take()? != [0];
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
        last_sequence,
        base_offset: Offset(last_offset.0.saturating_sub(i64::from(offset_delta))),
        last_offset,
        timestamp,
    };
    Some((id, entry, (last_sequence.0 >= 0).then_some(batch)))
}

fn read_batch(fields: &mut Fields<'_>) -> Option<(ProducerId, BatchRecord)> {
    let id = ProducerId(fields.long()?);
    let batch = BatchRecord {
        base_sequence: Sequence(fields.int()?),
        last_sequence: Sequence(fields.int()?),
        base_offset: Offset(fields.long()?),
        last_offset: Offset(fields.long()?),
        timestamp: fields.long()?,
    };
    Some((id, batch))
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

impl Fields<'_> {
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
                    last_sequence: Sequence(i32::MAX - 5).plus(3 * number + 2),
                    base_offset: Offset(i64::from(base)),
                    last_offset: Offset(i64::from(base) + 2),
                    timestamp: 77,
                });
            }
            producers.entries.insert(ProducerId(id), entry);
        }
        let transaction = Some(Transaction { first_offset: Offset(9), started: WallMillis(55), is_abandoned: true });
        producers.restore(ProducerId(6), Some(Entry { coordinator_epoch: 3, transaction, ..Entry::default() }));
        producers
    }

    #[test]
    fn a_snapshot_is_read_back_with_every_batch() {
        let producers = sample();
        let unreplicated = [Offset(3)..Offset(5), Offset(4)..Offset(8)];
        let read = Snapshot::parse(&producers.to_snapshot(&unreplicated), Path::new("x")).expect("valid");
        assert_eq!((read.producers.entries, read.producers.open), (producers.entries, producers.open));
        assert_eq!(read.unreplicated, unreplicated);
        let empty = Snapshot::parse(&Producers::default().to_snapshot(&[]), Path::new("x")).expect("valid");
        assert!(empty.producers.entries.is_empty() && empty.has_transaction_state);
    }

    #[test]
    fn damage_is_noticed() {
        let bytes = sample().to_snapshot(&[]);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert!(Snapshot::parse(&damaged, Path::new("x")).is_err(), "byte {at}");
            assert!(Snapshot::parse(&bytes[..at], Path::new("x")).is_err(), "cut at {at}");
        }
    }
}
