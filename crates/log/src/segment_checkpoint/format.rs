//! The checkpoint's file. Numbers are big-endian, and `bytes` has a length of 32 bits before it.
//!
//! ```text
//! version:u8 topic_id:16 segment:i64 position:u64 last_batch_header:bytes
//! unindexed:u64 first_timestamp:i64 indexed_timestamp:i64 max_timestamp:i64 its_offset:i64
//! (synced_entries:u32 entries:bytes) for .index and for .timeindex
//! count:u32 (epoch:i32 start_offset:i64)...  aborted:bytes as in .txnindex  producers:bytes as in .snapshot  crc32c:u32
//! ```

use std::path::Path;

use bytes::{Buf, BufMut};
use stream_codec::batch::{BatchHeader, crc32c};
use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset, Uuid};

use super::Installed;
use crate::files::leader_epochs::EpochStart;
use crate::files::name;
use crate::index::IndexEnd;
use crate::segment::MaxTimestamp;

const VERSION: u8 = 1;
const FILE_BYTES_MAX: usize = 1 << 30;

/// The state of a log at the end of one batch.
#[derive(Debug)]
pub(crate) struct SegmentCheckpoint {
    /// The base offset of the batch's segment.
    pub(crate) segment: Offset,
    /// Where the batch ends.
    pub(crate) position: u64,
    pub(crate) last_batch: BatchHeader,
    /// These four are as in [`crate::log::Active`].
    pub(crate) unindexed: u64,
    pub(crate) first_timestamp: i64,
    pub(crate) indexed_timestamp: i64,
    pub(crate) max_timestamp: Option<MaxTimestamp>,
    pub(crate) offset_index: IndexEnd,
    pub(crate) time_index: IndexEnd,
    /// Those that begin in the segment. `leader-epoch-checkpoint` gets them only when it is closed.
    pub(crate) epochs: Vec<EpochStart>,
    /// The segment's `.txnindex` so far.
    pub(crate) aborted: Vec<u8>,
    pub(crate) producers: Vec<u8>,
}

impl SegmentCheckpoint {
    /// `None` unless the log in `dir` has an intact checkpoint of this topic.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, topic_id: Uuid) -> Option<SegmentCheckpoint> {
        let content = disk.read(&dir.join(name::SEGMENT_CHECKPOINT), FILE_BYTES_MAX).ok()?;
        let (content, checksum) = content.split_last_chunk()?;
        let fields = content.strip_prefix(&[VERSION])?.strip_prefix(&topic_id.0)?;
        (crc32c(content) == u32::from_be_bytes(*checksum)).then(|| decode(fields))?
    }

    /// The offset after the last batch.
    pub(crate) fn offset(&self) -> Offset {
        self.last_batch.next_offset()
    }

    pub(crate) fn as_installed(&self) -> Installed {
        let parts = [&self.offset_index.entries, &self.time_index.entries, &self.aborted, &self.producers];
        Installed {
            segment: self.segment,
            position: self.position,
            file_bytes: parts.iter().map(|part| part.len() as u64).sum(),
            synced_entries: [self.offset_index.synced, self.time_index.synced],
        }
    }

    pub(super) fn encode(&self, topic_id: Uuid) -> Vec<u8> {
        let mut content = vec![VERSION];
        content.put_slice(&topic_id.0);
        content.put_i64(self.segment.get());
        content.put_u64(self.position);
        put_bytes(&mut content, &self.last_batch.to_bytes());
        content.put_u64(self.unindexed);
        content.put_i64(self.first_timestamp);
        content.put_i64(self.indexed_timestamp);
        content.put_i64(self.max_timestamp.map_or(-1, |max| max.timestamp));
        content.put_i64(self.max_timestamp.map_or(-1, |max| max.last_offset.get()));
        for index in [&self.offset_index, &self.time_index] {
            content.put_u32(index.synced as u32);
            put_bytes(&mut content, &index.entries);
        }
        content.put_u32(self.epochs.len() as u32);
        for EpochStart { epoch, start_offset } in &self.epochs {
            content.put_i32(epoch.get());
            content.put_i64(start_offset.get());
        }
        put_bytes(&mut content, &self.aborted);
        put_bytes(&mut content, &self.producers);
        content.put_u32(crc32c(&content));
        content
    }
}

fn decode(mut fields: &[u8]) -> Option<SegmentCheckpoint> {
    let fields = &mut fields;
    let long = |fields: &mut &[u8]| fields.try_get_i64().ok();
    let index = |fields: &mut &[u8]| {
        Some(IndexEnd { synced: fields.try_get_u32().ok()? as usize, entries: take_bytes(fields)? })
    };
    let epoch = |fields: &mut &[u8]| {
        Some(EpochStart { epoch: LeaderEpoch(fields.try_get_i32().ok()?), start_offset: Offset(long(fields)?) })
    };
    Some(SegmentCheckpoint {
        segment: Offset(long(fields)?),
        position: fields.try_get_u64().ok()?,
        last_batch: BatchHeader::parse(&take_bytes(fields)?).ok()?,
        unindexed: fields.try_get_u64().ok()?,
        first_timestamp: long(fields)?,
        indexed_timestamp: long(fields)?,
        max_timestamp: Some(MaxTimestamp { timestamp: long(fields)?, last_offset: Offset(long(fields)?) })
            .filter(|max| max.timestamp >= 0),
        offset_index: index(fields)?,
        time_index: index(fields)?,
        epochs: (0..fields.try_get_u32().ok()?).map(|_| epoch(fields)).collect::<Option<_>>()?,
        aborted: take_bytes(fields)?,
        producers: take_bytes(fields)?,
    })
}

fn put_bytes(content: &mut Vec<u8>, bytes: &[u8]) {
    content.put_u32(bytes.len() as u32);
    content.put_slice(bytes);
}

fn take_bytes(fields: &mut &[u8]) -> Option<Vec<u8>> {
    let length = fields.try_get_u32().ok()? as usize;
    fields.split_off(..length).map(<[u8]>::to_vec)
}
