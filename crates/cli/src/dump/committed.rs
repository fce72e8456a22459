//! `dump --committed`: the records of segments that a `read_committed` consumer would get, as `produce --format json` reads them.
//!
//! A transaction's outcome follows its records, perhaps in another file, so the files are read twice.
//!
//! With `--from-offset`, they are the records that a copy of the log which ends at that offset does not deliver. Those include the earlier
//! records of a transaction whose marker that copy lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use stream_admin::record::as_json;
use stream_codec::batch::{Batch, BatchError, Marker, check_checksum};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{Offset, ProducerId};

use super::segment::next_batch;
use super::{DumpError, Sink};

/// A batch's file, by its index in the arguments, and its position there.
type BatchId = (usize, u64);

/// The outcomes of the transactions in some segments.
#[derive(Default)]
pub(super) struct Outcomes {
    /// What was committed below this offset is left out.
    from: Offset,
    committed: BTreeSet<BatchId>,
    /// The batches that no marker has followed, each with its number of records.
    open: BTreeMap<ProducerId, Vec<(BatchId, i32)>>,
}

impl Outcomes {
    /// Of these files, in their order. What cannot be read is reported by [`Outcomes::dump`].
    pub(super) fn read(paths: &[PathBuf], from: Offset) -> Outcomes {
        let mut outcomes = Outcomes { from, ..Outcomes::default() };
        for (file, path) in paths.iter().enumerate() {
            let _ = each_batch(path, |position, batch, is_intact| {
                outcomes.add((file, position), batch, is_intact);
                Ok(())
            });
        }
        outcomes
    }

    /// How many records belong to transactions without a marker.
    pub(super) fn undecided_records(&self) -> i64 {
        self.open.values().flatten().map(|(_, count)| i64::from(*count)).sum()
    }

    /// Prints the committed records of the file with this index.
    pub(super) fn dump(&self, file: usize, path: &Path, sink: &mut Sink) -> Result<(), DumpError> {
        each_batch(path, |position, batch, is_intact| {
            let attributes = batch.header().attributes;
            let is_committed = !attributes.is_transactional() || self.committed.contains(&(file, position));
            let from = if attributes.is_transactional() { Offset::ZERO } else { self.from };
            if is_intact && is_committed && !attributes.is_control() { print(batch, from, sink) } else { Ok(()) }
        })
    }

    fn add(&mut self, id: BatchId, batch: &Batch, is_intact: bool) {
        let header = batch.header();
        if header.attributes.is_control() {
            // A damaged marker ends its transaction too, or the producer's next one would decide it.
            let ended = self.open.remove(&header.producer_id).unwrap_or_default();
            if is_intact && header.base_offset >= self.from && Marker::of(batch).is_some_and(|marker| marker.is_commit)
            {
                self.committed.extend(ended.into_iter().map(|(id, _)| id));
            }
        } else if header.attributes.is_transactional() && is_intact {
            self.open.entry(header.producer_id).or_default().push((id, header.record_count));
        }
    }
}

/// Goes on behind a corrupt batch, and reports the first one at the end.
fn each_batch(path: &Path, mut visit: impl FnMut(u64, &Batch, bool) -> Result<(), DumpError>) -> Result<(), DumpError> {
    if path.extension().is_none_or(|extension| extension != "log") {
        return Err(DumpError::Malformed("--committed reads only segments, whose names end in .log".to_owned()));
    }
    let file = File::open(path)?;
    let file_size = file.metadata()?.len();
    let mut reader = BufReader::with_capacity(1 << 20, file);
    let mut position = 0;
    let mut first_corrupt = None;
    while let Some(batch) = next_batch(&mut reader, position, file_size)? {
        let is_intact = check_checksum(batch.bytes(), batch.header()).is_ok();
        first_corrupt = first_corrupt.or((!is_intact).then_some(position));
        visit(position, &batch, is_intact)?;
        position += batch.bytes().len() as u64;
    }
    first_corrupt.map_or(Ok(()), |position| {
        Err(DumpError::Malformed(format!("corrupt batches were left out, the first at position {position}")))
    })
}

fn print(batch: &Batch, from: Offset, sink: &mut Sink) -> Result<(), DumpError> {
    // An empty batch has nothing to decompress.
    if batch.header().record_count == 0 || batch.header().last_offset() < from {
        return Ok(());
    }
    let malformed = |error: BatchError| {
        DumpError::Malformed(format!("the batch at offset {}: {error}", batch.header().base_offset))
    };
    for record in batch.records(DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)? {
        let record = record.map_err(malformed)?;
        if batch.offset_of(&record) < from {
            continue;
        }
        let mut object = as_json("", 0, batch.offset_of(&record).get(), batch.timestamp_of(&record), &record);
        if let Some(fields) = object.as_object_mut() {
            fields.retain(|name, _| name != "topic" && name != "partition");
        }
        sink.item("", object)?;
    }
    Ok(())
}
