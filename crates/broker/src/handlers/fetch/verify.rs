//! Verifies file ranges before they are sent, and replaces the empty control batches of release 0.3.0 for consumers.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchHeader, HEADER_BYTES};
use stream_codec::{RecordPart, Records};
use stream_log::EmptyControlBatches;
use stream_types::{ErrorCode, Offset};

use super::read::file_part;
use super::{FetchPlan, ReadPass};
use crate::features::store::read_partition::is_trusted_range;
use crate::handlers::request::FileRange;
use crate::storage::partitions::Partition;

impl FetchPlan {
    /// Verifies the untrusted file ranges. A partition whose range is damaged gets an error.
    pub(super) fn verify_files(&self, pass: &mut ReadPass) {
        let ReadPass { results, files, is_urgent, .. } = pass;
        for (fetch, data) in self.fetches.iter().zip(results) {
            let (Ok(partition), Some(records)) = (&fetch.partition, &mut data.records) else { continue };
            if !self.verify_records(partition, fetch.offset(), records, files) {
                *is_urgent = true;
                *data = fetch.error_response(ErrorCode::KafkaStorageError);
            }
        }
    }

    /// Whether they may be sent.
    fn verify_records(
        &self,
        partition: &Partition,
        offset: Offset,
        records: &mut Records,
        files: &mut Vec<FileRange>,
    ) -> bool {
        for part in std::mem::take(&mut records.parts) {
            if let RecordPart::External { id, .. } = part
                && let Some(range) = files.get(id as usize).filter(|range| !is_trusted(range)).cloned()
            {
                let Some(empty) = partition.verify(offset, &range.file, range.position, range.len) else {
                    return false;
                };
                if !empty.is_empty() && self.follower.is_none() {
                    records.parts.extend(split_at_placeholders(&range, empty, files));
                    continue;
                }
            }
            records.parts.push(part);
        }
        true
    }
}

/// Whether a range can be sent without reading it first.
pub(super) fn is_trusted(FileRange { file, position, len }: &FileRange) -> bool {
    is_trusted_range(&**file, *position, *len)
}

/// Verified batches in memory, with placeholders for the empty control batches.
pub(super) fn with_placeholders(batches: Bytes) -> Bytes {
    let (mut copy, mut position) = (None, 0);
    while let Some(Ok(header)) = batches.get(position..).map(BatchHeader::parse) {
        if header.is_empty_control() {
            copy.get_or_insert_with(|| batches.to_vec())[position..][..HEADER_BYTES]
                .copy_from_slice(&header.to_placeholder());
        }
        position += header.size();
    }
    copy.map_or(batches, Bytes::from)
}

fn split_at_placeholders(range: &FileRange, empty: EmptyControlBatches, files: &mut Vec<FileRange>) -> Vec<RecordPart> {
    let mut between = |position: u64, end: u64| {
        let part = FileRange { file: Arc::clone(&range.file), position, len: (end - position) as usize };
        (part.len > 0).then(|| file_part(files, part))
    };
    let (mut parts, mut next) = (Vec::new(), range.position);
    for (position, header) in empty {
        parts.extend(between(next, position));
        parts.push(RecordPart::Bytes(Bytes::copy_from_slice(&header.to_placeholder())));
        next = position + HEADER_BYTES as u64;
    }
    parts.extend(between(next, range.position + range.len as u64));
    parts
}
