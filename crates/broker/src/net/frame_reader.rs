//! Splits a socket's bytes into frames, without trusting their announced size.
//!
//! `buffer` holds at most one unfinished frame and what arrived behind it. Its capacity follows
//! the bytes that have arrived and the sizes of frames this connection has completed before,
//! never the announced size alone. While no frame has begun it is small: most connections are waiting.

use bytes::{Buf, Bytes, BytesMut};
use stream_types::limits;
use stream_wire::api::ApiKey;
use stream_wire::frame::{self, FrameError};

use super::frame_buffers::FRAME_BUFFERS;

const SIZE_PREFIX_BYTES: usize = frame::SIZE_BYTES;
const READ_BYTES_MIN: usize = 4 * 1024;
/// The most memory that is reserved for a frame in advance, if the previous frame was as large.
const TRUSTED_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Up to here a frame's buffer is made to fit, because batches may be kept in it; larger ones grow in place.
const FITTED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A request as it was received, without its size prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) bytes: Bytes,
    /// The size of the allocation that `bytes` keeps alive.
    pub(crate) buffer_bytes: usize,
}

/// The receiving side of one connection.
#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    buffer: BytesMut,
    /// The size of the allocation that `buffer` is a part of.
    buffer_bytes: usize,
    /// The expected size of the next read, from the recent ones (bytes).
    read_size: usize,
    /// Size of the last frame (bytes).
    frame_size: usize,
    has_filled_pool: bool,
}

impl FrameReader {
    /// Takes the next complete frame.
    ///
    /// # Errors
    /// When the announced size is negative or above `frame_bytes_max`.
    pub(crate) fn next_frame(&mut self, frame_bytes_max: usize) -> Result<Option<Frame>, FrameError> {
        let Some(size) = self.announced_size(frame_bytes_max)? else { return Ok(None) };
        if self.buffer.len() < SIZE_PREFIX_BYTES + size {
            return Ok(None);
        }

        self.frame_size = size;
        self.buffer.advance(SIZE_PREFIX_BYTES);
        let bytes = self.buffer.split_to(size).freeze();
        Ok(Some(Frame { bytes, buffer_bytes: self.buffer_bytes }))
    }

    /// The size of the frame at the front of the buffer, once its prefix has arrived.
    pub(crate) fn announced_size(&self, frame_bytes_max: usize) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<SIZE_PREFIX_BYTES>() else { return Ok(None) };
        frame::size(*prefix, frame_bytes_max).map(Some)
    }

    /// Whether a complete frame has arrived that was not taken yet.
    pub(crate) fn has_frame(&self) -> bool {
        self.unchecked_size().is_some_and(|size| self.buffer.len() >= SIZE_PREFIX_BYTES + size)
    }

    /// The buffer from the next frame's header on, once that frame is complete.
    pub(crate) fn peek_frame(&self) -> Option<&[u8]> {
        if self.has_frame() { self.buffer.get(SIZE_PREFIX_BYTES..) } else { None }
    }

    /// Bytes that have arrived and were not taken yet.
    pub(crate) fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// The buffer to read into, with room for the next read.
    pub(crate) fn buffer_for_read(&mut self) -> &mut BytesMut {
        // The connection does not read while a complete frame waits.
        if self.has_frame() {
            return &mut self.buffer;
        }

        // Small requests that are in flight together share a buffer, as long as its rest holds the expected read.
        if self.buffer.is_empty() && self.buffer.capacity() >= self.read_size.max(READ_BYTES_MIN / 4) {
            return &mut self.buffer;
        }

        // Reclaiming overwrites nothing: it reuses the front of the buffer only if every frame in it has been dropped.
        let room = self.next_read_bytes();
        if !self.buffer.try_reclaim(room) {
            self.grow(room);
        }
        &mut self.buffer
    }

    /// The buffer as [`FrameReader::buffer_for_read`] has left it.
    pub(crate) fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// The memory that it holds beyond what has arrived. The smallest buffers, which every connection has, count as none.
    pub(crate) fn unused_bytes(&self) -> usize {
        if self.buffer_bytes > 2 * READ_BYTES_MIN { self.buffer_bytes.saturating_sub(self.buffer.len()) } else { 0 }
    }

    /// Reserves nothing for the sake of earlier frames, and replaces a buffer that is mostly unused by a smaller one.
    pub(crate) fn economize(&mut self) {
        self.read_size = 0;
        self.frame_size = 0;

        let needed = self.buffer.len() + READ_BYTES_MIN;
        if self.buffer_bytes > 2 * needed && needed <= FITTED_BYTES_MAX {
            self.grow(READ_BYTES_MIN);
        }
    }

    /// How much room the next read gets.
    fn next_read_bytes(&self) -> usize {
        let usual = self.read_size.clamp(READ_BYTES_MIN, limits::SMALL_FRAME_BYTES_MAX);
        let Some(size) = self.unchecked_size() else { return usual };

        // A client can announce any size. It gets only as much memory as it has already sent, in this frame or the previous one.
        let arrived = self.buffer.len();
        let missing = (SIZE_PREFIX_BYTES + size).saturating_sub(arrived);
        let trusted = self.frame_size.min(TRUSTED_BYTES_MAX).max(arrived);

        // More requests usually follow a small frame. A large one gets a tight buffer, because the tail cache may keep that.
        let at_least = if size > limits::SMALL_FRAME_BYTES_MAX { READ_BYTES_MIN } else { usual };
        missing.min(trusted).max(at_least)
    }

    /// Makes `room` behind the bytes that have arrived.
    fn grow(&mut self, room: usize) {
        let capacity = self.buffer.len() + room;
        if capacity <= FITTED_BYTES_MAX {
            let mut fitted = FRAME_BUFFERS.take(capacity);
            fitted.extend_from_slice(&self.buffer);

            let previous = std::mem::replace(&mut self.buffer, fitted);
            self.has_filled_pool |= FRAME_BUFFERS.put(previous, self.buffer_bytes);
        } else {
            self.buffer.reserve(room);
        }

        self.buffer_bytes = self.buffer.capacity();
    }

    /// The size in the next frame's prefix. A negative one counts as 0, so that the frame is complete and `next_frame` rejects it.
    fn unchecked_size(&self) -> Option<usize> {
        let prefix = self.buffer.first_chunk::<SIZE_PREFIX_BYTES>()?;
        Some(usize::try_from(i32::from_be_bytes(*prefix)).unwrap_or(0))
    }

    /// Notes how much one read brought, to size the next one.
    pub(crate) fn note_read(&mut self, bytes: usize) {
        // A TLS record that did not fit has made the buffer grow.
        self.buffer_bytes = self.buffer_bytes.max(self.buffer.capacity());

        if bytes >= self.read_size {
            self.read_size = (bytes + bytes / 2).min(limits::SMALL_FRAME_BYTES_MAX);
        } else if bytes < self.read_size / 4 {
            self.read_size /= 2;
        }
    }

    /// Whether the next frame announces more than a small frame's size.
    pub(crate) fn announces_large(&self) -> bool {
        self.unchecked_size().is_some_and(|size| size > limits::SMALL_FRAME_BYTES_MAX)
    }

    /// Whether a frame has partly arrived that announces more than a tiny frame's size.
    pub(crate) fn is_receiving(&self) -> bool {
        !self.has_frame() && self.unchecked_size().is_some_and(|size| size > limits::TINY_FRAME_BYTES_MAX)
    }

    /// Whether the next frame is known to be a Produce request.
    pub(crate) fn announces_produce(&self) -> bool {
        self.buffer.get(SIZE_PREFIX_BYTES..SIZE_PREFIX_BYTES + 2) == Some(&(ApiKey::Produce as i16).to_be_bytes())
    }

    /// Whether more has arrived than a small frame has.
    pub(crate) fn is_large(&self) -> bool {
        self.buffer.len() > limits::SMALL_FRAME_BYTES_MAX
    }

    /// Gives the buffer's memory back while the connection is idle.
    pub(crate) fn shrink_when_empty(&mut self) {
        if self.buffer.is_empty() {
            *self = FrameReader::default();
        }
    }
}

impl Drop for FrameReader {
    /// The pool is emptied when a connection that has used it goes idle or closes, so that an idle broker holds none of it.
    fn drop(&mut self) {
        if self.has_filled_pool {
            FRAME_BUFFERS.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = limits::REQUEST_BYTES_MAX;

    fn reader(bytes: &[u8]) -> FrameReader {
        let mut reader = FrameReader::default();
        reader.buffer_for_read().extend_from_slice(bytes);
        reader
    }

    #[test]
    fn frames_are_taken_one_after_another() {
        let mut reader = reader(&[0, 0, 0, 2, 7, 8, 0, 0, 0, 1, 9, 0, 0]);
        assert!(reader.has_frame());
        let mut next = || reader.next_frame(LIMIT).unwrap().map(|frame| frame.bytes);
        assert_eq!(next().as_deref(), Some([7, 8].as_slice()));
        assert_eq!(next().as_deref(), Some([9].as_slice()));
        assert!(!reader.has_frame());
        assert_eq!(reader.next_frame(LIMIT), Ok(None));
    }

    #[test]
    fn impossible_sizes_are_refused_before_anything_is_reserved() {
        assert_eq!(reader(&[0xff; 4]).next_frame(LIMIT), Err(FrameError::Negative { size: -1 }));
        let http = reader(b"GET / HTTP/1.1\r\n").next_frame(LIMIT);
        assert_eq!(http, Err(FrameError::OtherProtocol { protocol: "HTTP" }));
        let tls = reader(&[0x16, 0x03, 0x01, 0x02, 0, 1]).next_frame(LIMIT);
        assert_eq!(tls, Err(FrameError::OtherProtocol { protocol: "TLS" }));
    }

    #[test]
    fn a_frame_knows_what_memory_it_keeps() {
        let mut reader = reader(&[0, 0, 0, 1, 7, 0, 0, 0, 1, 8]);
        let first = reader.next_frame(LIMIT).unwrap().unwrap();
        assert!((READ_BYTES_MIN..2 * READ_BYTES_MIN).contains(&first.buffer_bytes));
        let second = reader.next_frame(LIMIT).unwrap().unwrap();
        assert_eq!(second.buffer_bytes, first.buffer_bytes);
    }

    #[test]
    fn a_connection_of_large_frames_waits_with_a_small_buffer_and_gets_one_that_fits() {
        const SIZE: usize = 1_000_000;
        let mut reader = FrameReader::default();
        let mut kept = Vec::new();
        for _ in 0..5 {
            let frame: Vec<u8> = (SIZE as i32).to_be_bytes().into_iter().chain(std::iter::repeat_n(7, SIZE)).collect();
            let mut rest = &frame[..];
            assert!(reader.buffer_for_read().capacity() <= 2 * limits::SMALL_FRAME_BYTES_MAX);
            while !rest.is_empty() {
                let buffer = reader.buffer_for_read();
                let count = rest.len().min(buffer.capacity() - buffer.len());
                buffer.extend_from_slice(&rest[..count]);
                reader.note_read(count);
                rest = &rest[count..];
            }
            kept.push(reader.next_frame(LIMIT).unwrap().unwrap());
        }
        let last = kept.last().unwrap();
        assert!(last.bytes.len() == SIZE && last.buffer_bytes < SIZE + 2 * READ_BYTES_MIN, "{}", last.buffer_bytes);
    }

    #[test]
    fn a_small_frame_in_flight_leaves_the_rest_of_its_buffer_for_the_next() {
        let mut reader = reader(&[0, 0, 0, 1, 7]);
        reader.note_read(5);
        let frame = reader.next_frame(LIMIT).unwrap().unwrap();
        assert_eq!(reader.buffer_for_read().as_ptr(), frame.bytes.as_ptr_range().end);

        reader.note_read(READ_BYTES_MIN);
        assert!(reader.buffer_for_read().capacity() > READ_BYTES_MIN);
    }

    #[test]
    fn an_announced_size_reserves_nothing() {
        let mut reader = reader(&(100i32 * 1024 * 1024).to_be_bytes());
        for _ in 0..10 {
            let capacity = reader.buffer_for_read().capacity();
            assert!(capacity <= 4 * READ_BYTES_MIN, "{capacity} bytes reserved for 4 received");
        }
    }
}
