//! How one restored log differs from its backup.

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, BatchError, BatchHeader, BatchIter, Marker};
use stream_types::{Offset, ProducerId, WallMillis};

use super::scan::records_of;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in super::super) struct Changes {
    /// The commit markers that become abort markers.
    pub(super) aborted: BTreeSet<Offset>,
    /// The records that are left out.
    pub(super) dropped: BTreeSet<Offset>,
    /// The producers whose open transactions get a commit marker. All others get an abort marker.
    pub(in super::super) committed: BTreeSet<ProducerId>,
}

impl Changes {
    pub(in super::super) fn is_empty(&self) -> bool {
        *self == Changes::default()
    }

    /// The same batches, at the same offsets.
    pub(in super::super) fn apply(&self, batches: &Bytes) -> Result<Bytes, BatchError> {
        if self.aborted.is_empty() && self.dropped.is_empty() {
            return Ok(batches.clone());
        }

        let mut changed = Vec::with_capacity(batches.len());
        for batch in BatchIter::new(batches.clone()) {
            let batch = batch?;
            let Some(replacement) = self.replacement(&batch)? else {
                changed.extend_from_slice(batch.bytes());
                continue;
            };

            // No checksum covers these two fields.
            let BatchHeader { base_offset, partition_leader_epoch, .. } = *batch.header();
            let replacement = Batch::parse(&replacement)?;
            let header = BatchHeader { base_offset, partition_leader_epoch, ..*replacement.header() };
            changed.extend_from_slice(&header.to_bytes());
            changed.extend_from_slice(&replacement.stored_body());
        }
        Ok(changed.into())
    }

    fn replacement(&self, batch: &Batch) -> Result<Option<Bytes>, BatchError> {
        let header = batch.header();
        if self.aborted.contains(&header.base_offset) {
            let abort = Marker::of(batch).map(|marker| Marker { is_commit: false, ..marker });
            return Ok(abort.map(|marker| marker.to_batch(WallMillis(header.max_timestamp))));
        }
        if self.dropped.range(header.base_offset..).next().is_none_or(|offset| *offset >= header.next_offset()) {
            return Ok(None);
        }

        let mut builder = BatchBuilder::new().last_offset_delta(header.last_offset_delta);
        for record in records_of(batch).filter(|record| !self.dropped.contains(&batch.offset_of(record))) {
            let timestamp = batch.timestamp_of(&record);
            let key = record.key.as_deref();
            builder.push_at(record.offset_delta, timestamp, key, record.value.as_deref(), &record.headers);
        }
        builder.build().map(Some)
    }
}
