//! The journal file: two header blocks, then a ring of frames. Numbers are big-endian.
//!
//! ```text
//! header  crc32c:u32 magic:u32 id:u64 capacity:u64 prepared:u64 tail:u64
//! frame   crc32c:u32 length:u32 id:u64 sequence:u64 round:u64 entry... padding to a whole block
//! entry   topic_id:16 partition:i32 leader_epoch:i32 offset:i64 segment:i64 position:u64 length:u32 batches
//! ```
//! A sequence number counts the ring's bytes over all laps, so a stale frame does not match its place. The id is random, so a
//! producer cannot put something into a record that passes for a frame. Frames never share a block: a torn write cannot reach an earlier one.

use std::io::{self, IoSlice};

use bytes::{Buf, BufMut};
use stream_codec::batch::crc32c;
use stream_disk::{DiskFile, read_up_to};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

pub(super) const BLOCK_BYTES: u64 = 4096;
pub(super) const HEADER_POSITIONS: [u64; 2] = [0, BLOCK_BYTES];
pub(super) const RING_START: u64 = 2 * BLOCK_BYTES;
pub(super) const FRAME_HEADER_BYTES: usize = 32;
pub(super) const FRAME_BYTES_MAX: usize = 1024 * 1024;
pub(super) const ENTRY_HEADER_BYTES: usize = 52;
const HEADER_BYTES: usize = 40;
const MAGIC: u32 = u32::from_be_bytes(*b"HSJ1");

pub(super) static ZERO_BLOCK: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];

#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) id: u64,
    /// The size of the ring (bytes), in whole blocks.
    pub(super) capacity: u64,
    /// Bytes of the ring that have been written once, so that an fsync there changes no file system metadata.
    pub(super) prepared: u64,
    /// The sequence number where replay starts. The segments of earlier frames are synced.
    pub(super) tail: u64,
}

impl Header {
    pub(super) fn to_block(self) -> Vec<u8> {
        let mut block = vec![0; 4];
        block.put_u32(MAGIC);
        [self.id, self.capacity, self.prepared, self.tail].into_iter().for_each(|field| block.put_u64(field));
        seal(&mut block);
        block.resize(BLOCK_BYTES as usize, 0);
        block
    }

    /// The newer of the two copies that are valid.
    pub(super) fn read(file: &dyn DiskFile) -> io::Result<Option<Header>> {
        let mut copies = Vec::new();
        for position in HEADER_POSITIONS {
            let mut bytes = [0; HEADER_BYTES];
            read_up_to(file, &mut bytes, position)?;
            let Some(mut fields) = verified(&bytes) else { continue };
            let magic = fields.get_u32();
            let header = Header {
                id: fields.get_u64(),
                capacity: fields.get_u64(),
                prepared: fields.get_u64(),
                tail: fields.get_u64(),
            };
            let is_possible = |number: u64| number.is_multiple_of(BLOCK_BYTES) && number < u64::MAX / 4;
            if magic == MAGIC && header.capacity > 0 && is_possible(header.capacity) && is_possible(header.tail) {
                copies.push(header);
            }
        }
        Ok(copies.into_iter().max_by_key(|header| (header.tail, header.prepared)))
    }

    /// Completes and writes `frame`, which starts with room for its header. `round` is the sequence number of the first frame
    /// that the same fsync covers.
    pub(super) fn write_frame(
        &self,
        file: &dyn DiskFile,
        frame: &mut [u8],
        sequence: u64,
        round: u64,
    ) -> io::Result<()> {
        let length = frame.len() as u32;
        let mut fields = &mut frame[4..FRAME_HEADER_BYTES];
        fields.put_u32(length);
        [self.id, sequence, round].into_iter().for_each(|field| fields.put_u64(field));
        seal(frame);

        // Without the padding, the kernel would first read the last block if it is not cached.
        let padding = &ZERO_BLOCK[..padded(frame.len()) as usize - frame.len()];
        let (position, fitting) = self.locate(sequence, frame.len());
        let (first, wrapped) = frame.split_at(fitting);
        if wrapped.is_empty() {
            // The ring ends at a block boundary, so the padding fits too.
            return file.write_vectored_at(&[IoSlice::new(first), IoSlice::new(padding)], position);
        }

        file.write_at(first, position)?;
        file.write_vectored_at(&[IoSlice::new(wrapped), IoSlice::new(padding)], RING_START)
    }

    /// Reads the frame with this sequence number into `frame` and returns its round. `None` if another or no valid frame is there.
    pub(super) fn read_frame(
        &self,
        file: &dyn DiskFile,
        frame: &mut Vec<u8>,
        sequence: u64,
    ) -> io::Result<Option<u64>> {
        self.read_ring(file, frame, sequence, FRAME_HEADER_BYTES)?;
        let mut fields = &frame[4..];
        let (length, id, found, round) =
            (fields.get_u32() as usize, fields.get_u64(), fields.get_u64(), fields.get_u64());
        if id != self.id || found != sequence || !(FRAME_HEADER_BYTES..=FRAME_BYTES_MAX).contains(&length) {
            return Ok(None);
        }
        self.read_ring(file, frame, sequence, length)?;
        Ok(verified(frame).map(|_| round))
    }

    fn read_ring(&self, file: &dyn DiskFile, buffer: &mut Vec<u8>, sequence: u64, length: usize) -> io::Result<()> {
        buffer.clear();
        buffer.resize(length, 0);
        let (position, fitting) = self.locate(sequence, length);
        let (first, wrapped) = buffer.split_at_mut(fitting);
        read_up_to(file, first, position)?;
        read_up_to(file, wrapped, RING_START).map(drop)
    }

    /// The file position of a sequence number, and how many of `length` bytes fit before the ring wraps.
    pub(super) fn locate(&self, sequence: u64, length: usize) -> (u64, usize) {
        let in_ring = sequence % self.capacity;
        (RING_START + in_ring, (self.capacity - in_ring).min(length as u64) as usize)
    }
}

/// A frame that is being filled. Its memory is reused without being zeroed.
#[derive(Debug, Default)]
pub(super) struct FrameBuffer {
    bytes: Vec<u8>,
    len: usize,
}

impl FrameBuffer {
    /// Starts a frame with room for its header, and no entries.
    pub(super) fn reset(&mut self) {
        self.len = 0;
        self.grow(FRAME_HEADER_BYTES);
    }

    /// Adds `count` bytes. They may be left from an earlier frame, so the caller overwrites or truncates them all.
    pub(super) fn grow(&mut self, count: usize) -> &mut [u8] {
        let start = self.len;
        self.len += count;
        if self.bytes.len() < self.len {
            self.bytes.resize(self.len, 0);
        }
        &mut self.bytes[start..self.len]
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.bytes[..self.len]
    }
}

/// The bytes of the ring that a frame of this length takes.
pub(super) fn padded(length: usize) -> u64 {
    (length as u64).next_multiple_of(BLOCK_BYTES)
}

fn seal(bytes: &mut [u8]) {
    let checksum = crc32c(&bytes[4..]);
    bytes[..4].copy_from_slice(&checksum.to_be_bytes());
}

fn verified(bytes: &[u8]) -> Option<&[u8]> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    (u32::from_be_bytes(*checksum) == crc32c(rest)).then_some(rest)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SegmentId {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) base_offset: Offset,
}

/// The first of some consecutive batches of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstBatch {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    pub(crate) position: u64,
}

/// Consecutive batches of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) segment: SegmentId,
    pub(crate) first: FirstBatch,
    pub(crate) length: usize,
}

impl Entry {
    pub(super) fn put(&self, frame: &mut FrameBuffer) {
        let mut fields = frame.grow(ENTRY_HEADER_BYTES);
        fields.put_slice(&self.segment.topic_id.0);
        fields.put_i32(self.segment.partition.0);
        fields.put_i32(self.first.leader_epoch.0);
        fields.put_i64(self.first.offset.0);
        fields.put_i64(self.segment.base_offset.0);
        fields.put_u64(self.first.position);
        fields.put_u32(self.length as u32);
    }

    /// Takes the next entry and its batches from a frame's content.
    pub(super) fn take<'a>(content: &mut &'a [u8]) -> Option<(Entry, &'a [u8])> {
        let (mut fields, rest) = content.split_at_checked(ENTRY_HEADER_BYTES)?;
        let (topic_id, partition) = (Uuid(fields.get_u128().to_be_bytes()), PartitionIndex(fields.get_i32()));
        let (leader_epoch, offset) = (LeaderEpoch(fields.get_i32()), Offset(fields.get_i64()));
        let segment = SegmentId { topic_id, partition, base_offset: Offset(fields.get_i64()) };
        let first = FirstBatch { leader_epoch, offset, position: fields.get_u64() };
        let (batches, rest) = rest.split_at_checked(fields.get_u32() as usize)?;
        *content = rest;
        Some((Entry { segment, first, length: batches.len() }, batches))
    }
}
