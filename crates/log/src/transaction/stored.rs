//! The aborted transactions that are only in the `.txnindex` files of closed segments. Memory has a summary of each block of
//! [`BLOCK_ENTRIES`] entries, which says when to read the block, and verifies it.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_codec::batch::{crc32c, crc32c_append};
use stream_disk::{Disk, read_up_to};
use stream_types::Offset;

use super::{AbortedIndex, ENTRY_BYTES, IndexEntry, decode, encode};
use crate::error::{Context, DiskError};
use crate::files::name;

/// A block is 8.5 KiB, so a lookup needs no cache but the page cache.
const BLOCK_ENTRIES: usize = 256;
const BLOCK_BYTES: usize = BLOCK_ENTRIES * ENTRY_BYTES;

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The summary of consecutive entries of one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Block {
    /// The base offset of its segment.
    pub(super) segment: Offset,
    position: u64,
    bytes: usize,
    crc: u32,
    first_marker: Offset,
    last_marker: Offset,
    /// The lowest first offset of its transactions.
    first_offset: Offset,
}

impl Block {
    /// The blocks of a file that has these entries.
    pub(super) fn all_of(segment: Offset, entries: &[IndexEntry]) -> Vec<Block> {
        entries.chunks(BLOCK_ENTRIES).enumerate().map(|(index, chunk)| Block::new(segment, index, chunk)).collect()
    }

    /// Reads the file of the segment that has `offsets`, a block at a time. `None` unless its markers ascend within them.
    pub(crate) fn scan(disk: &dyn Disk, dir: &Path, offsets: Range<Offset>) -> Result<Option<Vec<Block>>, DiskError> {
        let path = name::path(dir, offsets.start, name::TXN_INDEX);
        let file = disk.open_readable(&path).read_context(&path)?;
        let mut buffer = vec![0; BLOCK_BYTES];
        let mut blocks = Vec::new();
        let mut next_marker = offsets.start;

        loop {
            let position = (blocks.len() * BLOCK_BYTES) as u64;
            let filled = read_up_to(&*file, &mut buffer, position).read_context(&path)?;
            if filled == 0 {
                return Ok(Some(blocks));
            }

            let entries: Vec<IndexEntry> = decode(&buffer[..filled]).collect();
            if encode(&entries) != buffer[..filled] {
                return Ok(None);
            }
            for entry in &entries {
                if !(next_marker..offsets.end).contains(&entry.transaction.last_offset) {
                    return Ok(None);
                }
                next_marker = entry.transaction.last_offset.plus(1);
            }
            blocks.push(Block::new(offsets.start, blocks.len(), &entries));
        }
    }

    fn new(segment: Offset, index: usize, entries: &[IndexEntry]) -> Block {
        assert!(!entries.is_empty(), "a block has entries");
        let content = encode(entries);

        Block {
            segment,
            position: (index * BLOCK_BYTES) as u64,
            bytes: content.len(),
            crc: crc32c(&content),
            first_marker: entries[0].transaction.last_offset,
            last_marker: entries[entries.len() - 1].transaction.last_offset,
            first_offset: entries.iter().map(|entry| entry.transaction.first_offset).fold(name::OFFSET_MAX, Ord::min),
        }
    }

    /// Whether one of its transactions may overlap `offsets`.
    pub(super) fn may_overlap(&self, offsets: &Range<Offset>) -> bool {
        self.last_marker >= offsets.start && self.first_offset < offsets.end
    }

    /// Fails unless the file still has the entries that were summarized.
    pub(super) fn read(&self, disk: &dyn Disk, dir: &Path) -> Result<Vec<IndexEntry>, DiskError> {
        let path = name::path(dir, self.segment, name::TXN_INDEX);
        let file = disk.open_readable(&path).read_context(&path)?;
        let mut content = vec![0; self.bytes];
        let filled = read_up_to(&*file, &mut content, self.position).read_context(&path)?;

        if filled != self.bytes || crc32c(&content) != self.crc {
            let reason = format!("the entries at position {} are damaged", self.position);
            return Err(DiskError::of_read(&path, io::Error::new(io::ErrorKind::InvalidData, reason)));
        }
        Ok(decode(&content).collect())
    }

    /// The checksum of the bytes that have `crc`, followed by this block.
    fn append_to(&self, crc: u32) -> u32 {
        // A CRC is linear, so zeros can stand in for the entries. `crc_fast::checksum_combine` builds matrices at each call,
        // which is too slow for every block at every checkpoint.
        let zeros = &ZEROS[..self.bytes];
        crc32c_append(crc, zeros) ^ crc32c(zeros) ^ self.crc
    }
}

/// The blocks of one log.
#[derive(Debug, Default)]
pub(crate) struct StoredAborts {
    /// Ascending.
    blocks: Vec<Block>,
    /// For each block, the lowest first offset in it or a later one. A lookup stops there.
    floors: Vec<Offset>,
    removals: u64,
    /// A segment whose file a lookup could not read.
    pub(super) unreadable: Option<Offset>,
}

impl StoredAborts {
    /// Adds the blocks of segments that have none yet.
    pub(crate) fn insert(&mut self, blocks: Vec<Block>) {
        self.blocks.extend(blocks);
        self.blocks.sort_by_key(|block| block.first_marker);
        self.update_floors();
    }

    /// Drops the blocks of the segments with these base offsets.
    pub(crate) fn remove(&mut self, segments: Range<Offset>) {
        let positions = self.positions(segments);
        if positions.is_empty() {
            return;
        }
        self.blocks.drain(positions);
        self.blocks.shrink_to(2 * self.blocks.len());
        self.removals += 1;
        self.update_floors();
    }

    /// Changes whenever blocks are removed.
    pub(super) fn removals(&self) -> u64 {
        self.removals
    }

    /// The blocks of the segments with these base offsets.
    pub(super) fn get(&self, segments: Range<Offset>) -> &[Block] {
        &self.blocks[self.positions(segments)]
    }

    /// The base offsets below `end` of the segments that have blocks.
    pub(crate) fn segments_below(&self, end: Offset) -> Vec<Offset> {
        let mut segments: Vec<Offset> = self.get(Offset::ZERO..end).iter().map(|block| block.segment).collect();
        segments.dedup();
        segments
    }

    pub(super) fn has_marker_from(&self, offset: Offset) -> bool {
        self.blocks.last().is_some_and(|last| last.last_marker >= offset)
    }

    /// The blocks that a lookup of `offsets` has to read.
    pub(super) fn overlapping(&self, offsets: &Range<Offset>) -> Vec<Block> {
        let first = self.blocks.partition_point(|block| block.last_marker < offsets.start);
        let end = self.floors.partition_point(|floor| *floor < offsets.end).max(first);
        self.blocks[first..end].iter().filter(|block| block.may_overlap(offsets)).copied().collect()
    }

    /// The checksum of the encoded entries of these markers, whether they are stored or `resident`. Reads no file. A block that
    /// has only some of the markers is left out, and so the next start derives the aborts again.
    pub(crate) fn checksum(&self, resident: &AbortedIndex, markers: Range<Offset>) -> u32 {
        let is_within = |block: &&Block| markers.start <= block.first_marker && block.last_marker < markers.end;
        let append_resident = |crc: u32, markers: Range<Offset>| match resident.get(markers) {
            [] => crc,
            entries => crc32c_append(crc, &encode(entries)),
        };

        let mut crc = 0;
        let mut next = markers.start;
        for block in self.blocks.iter().filter(is_within) {
            crc = block.append_to(append_resident(crc, next..block.first_marker));
            next = block.first_marker;
        }
        append_resident(crc, next..markers.end)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&self.blocks[..]) + size_of_val(&self.floors[..])
    }

    fn positions(&self, segments: Range<Offset>) -> Range<usize> {
        let position = |offset| self.blocks.partition_point(|block| block.segment < offset);
        position(segments.start)..position(segments.end.max(segments.start))
    }

    fn update_floors(&mut self) {
        self.floors = self.blocks.iter().map(|block| block.first_offset).collect();
        let mut lowest = name::OFFSET_MAX;
        for floor in self.floors.iter_mut().rev() {
            lowest = lowest.min(*floor);
            *floor = lowest;
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_types::ProducerId;

    use super::*;
    use crate::transaction::AbortedTransaction;

    /// A transaction of one record for each even offset.
    fn entries(offsets: Range<i64>) -> Vec<IndexEntry> {
        let entry = |first: i64| IndexEntry {
            transaction: AbortedTransaction {
                producer_id: ProducerId(first % 7),
                first_offset: Offset(first),
                last_offset: Offset(first + 1),
            },
            last_stable: Offset(first + 2),
        };
        offsets.step_by(2).map(entry).collect()
    }

    #[test]
    fn the_checksum_does_not_depend_on_which_entries_are_stored() {
        let mut stored = StoredAborts::default();
        stored.insert(Block::all_of(Offset(3000), &entries(3000..3010)));
        stored.insert(Block::all_of(Offset(100), &entries(100..2000)));
        let resident = AbortedIndex::new([entries(0..100), entries(2000..3000), entries(3010..3100)].concat());

        for (start, end) in [(0, 3100), (100, 2000), (2000, 3050), (0, 0)] {
            let expected = crc32c(&encode(&entries(start..end)));
            assert_eq!(stored.checksum(&resident, Offset(start)..Offset(end)), expected, "{start} to {end}");
        }
    }

    #[test]
    fn a_lookup_reads_the_block_of_a_long_transaction_and_none_in_between() {
        let mut all = entries(0..4096);
        all[1500].transaction.first_offset = Offset(10);
        let mut stored = StoredAborts::default();
        stored.insert(Block::all_of(Offset::ZERO, &all));

        let blocks = stored.overlapping(&(Offset(20)..Offset(30)));
        assert_eq!(Vec::from_iter(blocks.iter().map(|block| block.position as usize / BLOCK_BYTES)), [0, 5]);
    }
}
