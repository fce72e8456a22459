//! The committed transactions that a rejoin tears: its truncation removes their markers, and the new primary has aborted them.
//!
//! Their records stay in the log, where no `read_committed` consumer gets them any more. So they are set aside with their markers.

use stream_codec::batch::Batch;
use stream_types::{Offset, WallMillis};

use super::SetAsideWriter;
use crate::error::LogError;
use crate::log::Log;
use crate::read::reader::ReadBound;
use crate::segment::scan::WALK_CHUNK_BYTES;
use crate::transaction::OpenTransaction;

impl Log {
    /// Where the first transaction begins that a truncation to `end` would tear, and how many records of all of them are on this disk
    /// below `end`. Reads from that offset on, and up to one more segment.
    pub fn torn_records(&self, end: Offset) -> Result<Option<(Offset, i64)>, LogError> {
        let torn = self.torn_transactions(end)?;
        let batches = self.batches_of(&torn, end).flatten();
        let count = batches.map(|batch| i64::from(batch.header().record_count)).sum();
        Ok(torn.iter().map(|transaction| transaction.first_offset).min().map(|first| (first, count)))
    }

    /// Copies those records.
    pub(crate) fn set_torn_aside(&self, end: Offset, writer: &mut SetAsideWriter<'_>) -> Result<(), LogError> {
        for batches in self.batches_of(&self.torn_transactions(end)?, end) {
            let Some(first) = batches.first() else { continue };
            let bytes: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes()[..]).collect();
            writer.add_batches(first.header().base_offset, &bytes.concat())?;
        }
        Ok(())
    }

    fn torn_transactions(&self, end: Offset) -> Result<Vec<OpenTransaction>, LogError> {
        if !(self.reader.local_start()..self.log_end()).contains(&end) {
            return Ok(Vec::new());
        }
        let still_open: Vec<_> = self.reader.producers.lock().open_offsets().collect();
        let before = self.reader.derive(self.reader.source(WallMillis(0))?, end)?.producers;

        let mut committed = Vec::new();
        for open in before.open_transactions(false) {
            let has_ended = !still_open.contains(&(open.first_offset, open.producer_id));
            if has_ended && !self.reader.is_aborted(open.producer_id, open.first_offset)? {
                committed.push(open);
            }
        }
        Ok(committed)
    }

    /// The batches of these transactions below `end`, one read at a time.
    fn batches_of(&self, torn: &[OpenTransaction], end: Offset) -> impl Iterator<Item = Vec<Batch>> {
        let first = torn.iter().map(|transaction| transaction.first_offset).min();
        let mut next = first.map_or(end, |first| first.max(self.reader.local_start()));
        std::iter::from_fn(move || {
            // Damage ends the copy. An error would keep the replica from rejoining, and so from its repair.
            let mut batches =
                (next < end).then(|| self.reader.read_intact(next, WALK_CHUNK_BYTES, ReadBound::LogEnd))?.ok()?;
            next = batches.last()?.header().next_offset();
            batches.retain(|batch| {
                let header = batch.header();
                let is_part = |it: &OpenTransaction| {
                    it.producer_id == header.producer_id && (it.first_offset..end).contains(&header.base_offset)
                };
                header.attributes.is_transactional() && torn.iter().any(is_part)
            });
            Some(batches)
        })
    }
}
