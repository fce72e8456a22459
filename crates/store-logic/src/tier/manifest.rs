//! The list of a partition's remote segments.
//!
//! The root object lists pages and the newest segments. Whenever those fill a page, they move to a page object, which later manifests
//! share. A commit therefore writes one page reference for every [`PAGE_SEGMENTS`] segments, not the whole list.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use stream_codec::{DecodeError, Decoder};
use stream_types::{LeaderEpoch, ManifestId, Offset, TieredRange};

use super::frame::{self, FormatError};
use super::{PartitionKey, SegmentId};

/// The segments in a page: 16 KiB.
pub const PAGE_SEGMENTS: usize = 256;

const ROOT: &[u8; 4] = b"HZTM";
const PAGE: &[u8; 4] = b"HZTP";

/// One segment in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteSegment {
    /// The name of its objects.
    pub id: SegmentId,
    /// Only batches below this offset belong to the log. It is below `id.end` if an unclean election has replaced the rest.
    pub end: Offset,
    /// The size of the `.log` object.
    pub size: u64,
    /// Its largest timestamp, or -1.
    pub max_timestamp: i64,
    /// The leader epoch that wrote the record before `end`.
    pub last_epoch: LeaderEpoch,
    /// What `retention.ms` counts from: the largest timestamp, or the time of the upload if there is none. It is later for
    /// records that arrived expired.
    pub retention_timestamp: i64,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Page {
    pub(super) id: ManifestId,
    pub(super) segments: Vec<RemoteSegment>,
}

/// A partition's remote segments. Clones share their pages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Manifest {
    pub(super) id: ManifestId,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) last_epoch: LeaderEpoch,
    /// The first one may still list segments that end at or below `start`.
    pub(super) pages: Vec<Arc<Page>>,
    pub(super) tail: Vec<RemoteSegment>,
}

impl Manifest {
    /// A manifest without segments, whose next segment begins at `offset` or later.
    pub fn empty(id: ManifestId, offset: Offset, last_epoch: LeaderEpoch) -> Manifest {
        Manifest { id, start: offset, end: offset, last_epoch, pages: Vec::new(), tail: Vec::new() }
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &RemoteSegment> {
        let all = self.pages.iter().flat_map(|page| &page.segments).chain(&self.tail);
        all.filter(|segment| segment.end > self.start)
    }

    /// The segment that holds `offset`, or else the first one after it.
    pub fn segment_from(&self, offset: Offset) -> Option<&RemoteSegment> {
        let is_below = |segment: &RemoteSegment| segment.end <= offset.max(self.start);
        let page = self.pages.partition_point(|page| page.segments.last().is_none_or(is_below));
        let segments = self.pages.get(page).map_or(&self.tail, |page| &page.segments);
        segments.get(segments.partition_point(is_below))
    }

    /// What the controller records of it.
    pub fn range(&self) -> TieredRange {
        let Manifest { id, start, end, last_epoch, .. } = *self;
        let mut range = TieredRange { manifest: id, start, end, last_epoch, bytes: 0, segments: 0, max_timestamp: -1 };
        for segment in self.segments() {
            range.bytes = range.bytes.saturating_add(segment.size);
            range.segments += 1;
            range.max_timestamp = range.max_timestamp.max(segment.max_timestamp);
        }
        range
    }

    /// Its name.
    pub fn id(&self) -> ManifestId {
        self.id
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments().next().is_none()
    }

    /// Whether every offset from `from` to `end` is deleted or in a segment.
    pub(super) fn covers(&self, from: Offset, end: Offset) -> bool {
        let mut offset = from.max(self.start);
        while offset < end {
            match self.segment_from(offset) {
                Some(segment) if segment.id.base <= offset => offset = segment.end,
                _ => return false,
            }
        }
        true
    }

    pub(super) fn push(&mut self, segment: RemoteSegment) {
        assert!(segment.id.base >= self.end, "remote segments do not overlap");
        if self.is_empty() {
            self.start = segment.id.base;
        }
        (self.end, self.last_epoch) = (segment.end, segment.last_epoch);
        self.tail.push(segment);
    }

    /// Drops the segments that end at or below `start`, which is at most the manifest's end.
    pub(super) fn trim_start(&mut self, start: Offset) {
        assert!((self.start..=self.end).contains(&start));
        self.start = start;
        self.pages.retain(|page| page.segments.last().is_some_and(|last| last.end > start));
        self.tail.retain(|segment| segment.end > start);
    }

    /// Drops the records from `end` on. `last_epoch` wrote the record before it.
    pub(super) fn trim_end(&mut self, end: Offset, last_epoch: LeaderEpoch) {
        let kept = self.pages.partition_point(|page| page.segments.last().is_some_and(|last| last.end < end));
        let reopened = self.pages.drain(kept..).flat_map(|page| page.segments.clone());
        self.tail = reopened.chain(self.tail.iter().copied()).collect();
        self.tail.retain(|segment| segment.id.base < end && segment.end > self.start);
        if let Some(last) = self.tail.last_mut().filter(|last| last.end > end) {
            (last.end, last.last_epoch) = (end, last_epoch);
        }
        let last = self.segments().next_back().copied();
        match last {
            Some(last) => (self.end, self.last_epoch) = (last.end, last.last_epoch),
            None => *self = Manifest::empty(self.id, end, last_epoch),
        }
    }

    /// Names the manifest as the successor of the one that it was cloned from. Returns the objects to store, the root last.
    pub(super) fn seal(
        &mut self,
        key: &PartitionKey,
        epoch: LeaderEpoch,
        page_segments: usize,
    ) -> Vec<(String, Bytes)> {
        self.id = ManifestId { sequence: self.id.sequence + 1, leader_epoch: epoch, checksum: 0 };
        let mut objects = Vec::new();
        if self.is_empty() {
            return objects;
        }
        while self.tail.len() >= page_segments {
            let segments: Vec<_> = self.tail.drain(..page_segments).collect();
            let (object, checksum) = encode_page(&segments);
            let id = ManifestId { checksum, ..self.id };
            objects.push((key.page(&id), object));
            self.pages.push(Arc::new(Page { id, segments }));
        }
        let pages: Vec<ManifestId> = self.pages.iter().map(|page| page.id).collect();
        let (object, checksum) = encode_root(&pages, &self.tail);
        self.id.checksum = checksum;
        objects.push((key.manifest(&self.id), object));
        objects
    }
}

/// The object and its checksum.
pub(super) fn encode_root(pages: &[ManifestId], tail: &[RemoteSegment]) -> (Bytes, u32) {
    frame::seal(ROOT, |out| {
        frame::write_list(out, pages, |out, page| {
            out.put_i64(page.sequence);
            out.put_i32(page.leader_epoch.0);
            out.put_u32(page.checksum);
        });
        frame::write_list(out, tail, write_segment);
    })
}

/// The object and its checksum.
pub(super) fn encode_page(segments: &[RemoteSegment]) -> (Bytes, u32) {
    frame::seal(PAGE, |out| frame::write_list(out, segments, write_segment))
}

/// The pages and the newest segments in the root object `id`.
pub(super) fn decode_root(
    object: &[u8],
    id: &ManifestId,
) -> Result<(Vec<ManifestId>, Vec<RemoteSegment>), FormatError> {
    let mut decoder = open_named(ROOT, object, id)?;
    let pages = frame::read_list(&mut decoder, |decoder| {
        let (sequence, leader_epoch) = (decoder.i64()?, LeaderEpoch(decoder.i32()?));
        Ok(ManifestId { sequence, leader_epoch, checksum: decoder.i32()?.cast_unsigned() })
    })?;
    let tail = frame::read_list(&mut decoder, read_segment)?;
    decoder.end()?;
    Ok((pages, tail))
}

pub(super) fn decode_page(object: &[u8], id: ManifestId) -> Result<Page, FormatError> {
    let mut decoder = open_named(PAGE, object, &id)?;
    let segments = frame::read_list(&mut decoder, read_segment)?;
    decoder.end()?;
    Ok(Page { id, segments })
}

fn open_named(kind: &[u8; 4], object: &[u8], id: &ManifestId) -> Result<Decoder, FormatError> {
    let (decoder, checksum) = frame::open(kind, object)?;
    if checksum == id.checksum { Ok(decoder) } else { Err(FormatError::WrongObject) }
}

fn write_segment(out: &mut Vec<u8>, segment: &RemoteSegment) {
    frame::write_id(out, &segment.id);
    out.put_i64(segment.end.0);
    out.put_u64(segment.size);
    out.put_i64(segment.max_timestamp);
    out.put_i32(segment.last_epoch.0);
    out.put_i64(segment.retention_timestamp);
}

fn read_segment(decoder: &mut Decoder) -> Result<RemoteSegment, DecodeError> {
    Ok(RemoteSegment {
        id: frame::read_id(decoder)?,
        end: Offset(decoder.i64()?),
        size: decoder.i64()?.cast_unsigned(),
        max_timestamp: decoder.i64()?,
        last_epoch: LeaderEpoch(decoder.i32()?),
        retention_timestamp: decoder.i64()?,
    })
}
