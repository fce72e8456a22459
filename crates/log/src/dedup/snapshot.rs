//! A snapshot of the index, so that a restart need not read the window, and keeps the ids of records that are only in tiered storage.
//!
//! It is a cache. An id must never outlive its record, so the snapshot describes the segments that it was taken of, and counts only up to
//! the first one that has changed. One offset in one leader epoch stands for one history; a repair changes a segment's size.
//!
//! ```text
//! version, topic id, settings, secret, first offset, segments, (offset, hash)..., checksum
//! ```

use bytes::{Buf, BufMut};
use stream_codec::batch::crc32c;
use stream_types::{LeaderEpoch, Offset};

use super::Dedup;
use crate::error::{Context, DiskError};
use crate::log::Log;

pub(crate) const FILE_NAME: &str = "hanzo-event-ids";
pub(crate) const FILE_BYTES_MAX: usize = 1 << 30;
const VERSION: u8 = 1;
const ID_BYTES: usize = 20;
/// Fewer ids are read from the log faster than their snapshot is synced.
const IDS_MIN: usize = 10_000;

/// A local segment. The first extent is empty, and stands for everything that was only in tiered storage.
#[derive(Clone, Copy, Debug)]
struct Extent {
    base_offset: Offset,
    end: Offset,
    bytes: u64,
    /// Of its last offset.
    epoch: LeaderEpoch,
}

struct Snapshot<'a> {
    secret: [u8; 16],
    /// It has every id from here on.
    start: Offset,
    extents: Vec<Extent>,
    ids: &'a [u8],
}

impl Log {
    /// When the log is closed.
    pub(crate) fn save_ids(&mut self) {
        if self.dedup.as_ref().is_some_and(|dedup| dedup.index.len() >= IDS_MIN && dedup.saved_to < dedup.indexed_to) {
            // A failure only costs the cache. Whatever else is wrong with the disk, the next append finds.
            let _ = self.write_id_snapshot();
        }
    }

    /// Before the segments below `end` are left to tiered storage, after which the file has the only copy of their ids.
    pub(crate) fn save_ids_below(&mut self, end: Offset) -> Result<(), DiskError> {
        let is_due =
            |dedup: &Dedup| dedup.saved_to < end && dedup.index.iter().next().is_some_and(|(first, _)| first < end);
        if !self.dedup.as_deref().is_some_and(is_due) {
            return Ok(());
        }

        // A full disk needs the deletion more than the ids.
        self.write_id_snapshot().or_else(|error| if error.is_no_space() { Ok(()) } else { Err(error) })
    }

    fn write_id_snapshot(&mut self) -> Result<(), DiskError> {
        let (mut extents, path) = (self.extents(), self.dir().join(FILE_NAME));
        let Some(dedup) = &self.dedup else { return Ok(()) };
        let indexed_to = dedup.unreadable.map_or(dedup.indexed_to, |(offset, _)| offset.min(dedup.indexed_to));
        let indexed_to = dedup.skipped.as_ref().map_or(indexed_to, |(offset, _)| indexed_to.min(*offset));
        extents.retain(|extent| extent.end <= indexed_to);
        let Some(end) = extents.last().map(|last| last.end) else { return Ok(()) };
        let mut content = self.snapshot_head(dedup);
        content.reserve(dedup.index.len() * ID_BYTES + 64 * (extents.len() + 1));
        content.put_slice(&dedup.config.hasher.secret());
        content
            .put_i64(dedup.index.evicted().map_or(Offset::ZERO, |last| last.plus(1)).max(dedup.window_start()).get());
        content.put_u32(extents.len() as u32);
        for Extent { base_offset, end, bytes, epoch } in extents {
            content.put_i64(base_offset.get());
            content.put_i64(end.get());
            content.put_u64(bytes);
            content.put_i32(epoch.get());
        }
        let ids_at = content.len();
        for (offset, hash) in dedup.index.iter().take_while(|(offset, _)| *offset < end) {
            content.put_i64(offset.get());
            hash.into_iter().for_each(|word| content.put_u32(word));
        }
        assert!(
            (content.len() - ids_at).is_multiple_of(ID_BYTES),
            "ids are saved in the size in which they are loaded"
        );
        content.put_u32(crc32c(&content));

        self.disk().replace(&path, &content).context("replace", &path)?;
        if let Some(dedup) = &mut self.dedup {
            dedup.saved_to = end;
        }
        Ok(())
    }

    /// Fills an empty index with what is still valid.
    pub(super) fn load_id_snapshot(&self, dedup: &mut Dedup) {
        // The snapshot brings its own secret, with which no earlier hash would match.
        assert_eq!(dedup.index.len(), 0, "a snapshot is loaded into an empty index");
        let Some(wanted) = dedup.samples.start().map(|start| start.max(self.reader.log_start())) else { return };
        let content = self.disk().read(&self.dir().join(FILE_NAME), FILE_BYTES_MAX).unwrap_or_default();
        let Some(snapshot) = Snapshot::decode(&content, &self.snapshot_head(dedup)) else { return };
        let current = self.extents();
        let valid = snapshot.extents.iter().take_while(|extent| self.still_has(extent, &current));
        let Some(end) = valid.last().map(|last| last.end) else { return };
        // The log has more of the window than the snapshot, or the snapshot has none of it.
        if snapshot.start > wanted.max(self.reader.local_start()) || end <= wanted {
            return;
        }
        let ids = || {
            let ids = snapshot.ids.as_chunks::<ID_BYTES>().0.iter().map(|id| id.as_slice());
            let ids = ids.map(|mut id| (Offset(id.get_i64()), [id.get_u32(), id.get_u32(), id.get_u32()]));
            ids.filter(|(offset, _)| (wanted..end).contains(offset))
        };
        dedup.index.reserve(ids().count());
        ids().for_each(|(offset, hash)| dedup.index.push(hash, offset));
        dedup.config.hasher = dedup.config.hasher.with_secret(snapshot.secret);
        (dedup.indexed_to, dedup.saved_to, dedup.complete_from) = (end, end, snapshot.start);
    }

    fn snapshot_head(&self, dedup: &Dedup) -> Vec<u8> {
        let identity = format!("{} {}", self.reader.topic_id(), dedup.config.id_settings);
        let mut head = vec![VERSION];
        head.put_u32(identity.len() as u32);
        head.put_slice(identity.as_bytes());
        head
    }

    fn extents(&self) -> Vec<Extent> {
        let (segments, log_end) = (self.reader.view.read().segments.clone(), self.log_end());
        let bases = segments.iter().map(|segment| segment.base_offset);
        let tiered = bases.clone().next().map(|first| (Offset::ZERO, first, 0));
        let local =
            segments.iter().zip(bases.skip(1).chain([log_end])).map(|(it, end)| (it.base_offset, end, it.size()));
        let extent = |(base_offset, end, bytes)| Extent { base_offset, end, bytes, epoch: self.epoch_before(end) };
        tiered.into_iter().chain(local).map(extent).collect()
    }

    fn epoch_before(&self, end: Offset) -> LeaderEpoch {
        self.reader.epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch::NONE)
    }

    fn still_has(&self, saved: &Extent, current: &[Extent]) -> bool {
        if saved.end <= self.reader.log_start() {
            return true;
        }
        let is_same = |now: &Extent| {
            now.base_offset == saved.base_offset
                && now.end.cmp(&saved.end) == now.bytes.cmp(&saved.bytes)
                && now.end >= saved.end
        };
        let has_hole = self.reader.holes().iter().any(|hole| hole.overlaps(&(saved.base_offset..saved.end)));
        let is_kept = !has_hole && (saved.end <= self.reader.local_start() || current.iter().skip(1).any(is_same));
        is_kept && saved.epoch != LeaderEpoch::NONE && self.epoch_before(saved.end) == saved.epoch
    }
}

impl Dedup {
    /// The index has every id from here on, unless memory was short.
    fn window_start(&self) -> Offset {
        self.samples.start().unwrap_or(self.indexed_to).max(self.complete_from)
    }
}

impl<'a> Snapshot<'a> {
    fn decode(content: &'a [u8], head: &[u8]) -> Option<Snapshot<'a>> {
        let (content, checksum) = content.split_last_chunk()?;
        let rest = content.strip_prefix(head).filter(|_| crc32c(content) == u32::from_be_bytes(*checksum))?;
        let (secret, mut rest) = rest.split_first_chunk()?;
        let (start, mut extents) = (Offset(rest.try_get_i64().ok()?), Vec::new());
        for _ in 0..rest.try_get_u32().ok()? {
            extents.push(Extent {
                base_offset: Offset(rest.try_get_i64().ok()?),
                end: Offset(rest.try_get_i64().ok()?),
                bytes: rest.try_get_u64().ok()?,
                epoch: LeaderEpoch(rest.try_get_i32().ok()?),
            });
        }
        Some(Snapshot { secret: *secret, start, extents, ids: rest })
    }
}
