//! Walking a segment's batches in order.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES, Marker, check_checksum};
use stream_disk::{DiskFile, read_up_to};

/// Read at once when headers are looked for near a known position (bytes).
pub(crate) const LOOKUP_CHUNK_BYTES: usize = 4 * 1024;
/// Read at once when a whole segment is walked (bytes).
pub(crate) const WALK_CHUNK_BYTES: usize = 1024 * 1024;

/// What stands at the scanner's position.
#[derive(Debug)]
pub(crate) enum Step {
    /// A batch that is there as a whole; its checksum has not been looked at.
    Batch(BatchHeader),
    /// The end.
    End,
    /// Something else.
    Bad(BatchError),
}

/// Reads forward from one batch to the next; skips bodies unless asked for them.
#[derive(Debug)]
pub(crate) struct Scanner {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    chunk: usize,
    buffer: Vec<u8>,
    /// The part of `buffer` that holds bytes of the file.
    filled: Range<usize>,
    buffer_at: u64,
}

impl Scanner {
    /// Walks from `position` up to `end`, which has to be at most the file's length.
    pub(crate) fn new(file: Arc<dyn DiskFile>, position: u64, end: u64, chunk: usize) -> Scanner {
        Scanner { file, position, end, chunk, buffer: Vec::new(), filled: 0..0, buffer_at: position }
    }

    /// Walks `buffer[start..]`, which was read from `file` at `position`, without reading it again.
    pub(crate) fn of_bytes(file: Arc<dyn DiskFile>, position: u64, buffer: Vec<u8>, start: usize) -> Scanner {
        let filled = start..buffer.len();
        Scanner { file, position, end: position + filled.len() as u64, chunk: 0, buffer, filled, buffer_at: position }
    }

    /// Exchanges the buffer, so that a caller can use one for many walks.
    pub(crate) fn swap_buffer(&mut self, buffer: Vec<u8>) -> Vec<u8> {
        self.filled = 0..0;
        std::mem::replace(&mut self.buffer, buffer)
    }

    /// Where the batch that is looked at begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Looks at the batch at the position.
    pub(crate) fn step(&mut self) -> io::Result<Step> {
        if self.position >= self.end {
            return Ok(Step::End);
        }
        let available = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let header = match BatchHeader::parse(self.peek(HEADER_BYTES)?) {
            Ok(header) => header,
            Err(error) => return Ok(Step::Bad(error)),
        };
        if header.size() > available {
            return Ok(Step::Bad(BatchError::Truncated { needed: header.size(), available }));
        }
        Ok(Step::Batch(header))
    }

    /// As [`Scanner::step`], with the checksum.
    pub(crate) fn step_checked(&mut self) -> io::Result<Step> {
        let step = self.step()?;
        if let Step::Batch(header) = &step
            && let Err(error) = check_checksum(self.peek(header.size())?, header)
        {
            return Ok(Step::Bad(error));
        }
        Ok(step)
    }

    /// The bytes of the batch that is looked at.
    pub(crate) fn batch(&mut self, header: &BatchHeader) -> io::Result<&[u8]> {
        self.peek(header.size())
    }

    /// The transaction marker in the batch that is looked at, if it has one.
    pub(crate) fn marker(&mut self, header: &BatchHeader) -> io::Result<Option<Marker>> {
        if !header.attributes.is_control() {
            return Ok(None);
        }
        let bytes = Bytes::copy_from_slice(self.batch(header)?);
        Ok(Batch::parse(&bytes).ok().as_ref().and_then(Marker::of))
    }

    /// Goes on to the batch after `header`.
    pub(crate) fn skip(&mut self, header: &BatchHeader) {
        self.position += header.size() as u64;
    }

    /// At most `len` bytes from the position, fewer where the walk ends.
    fn peek(&mut self, len: usize) -> io::Result<&[u8]> {
        let len = len.min(usize::try_from(self.end - self.position).unwrap_or(usize::MAX));
        let buffer_end = self.buffer_at + self.filled.len() as u64;
        if self.position < self.buffer_at || self.position + len as u64 > buffer_end {
            let wanted = (len.max(self.chunk) as u64).min(self.end - self.position) as usize;
            self.buffer.resize(wanted.max(self.buffer.len()), 0);
            (self.buffer_at, self.filled) = (self.position, 0..0);
            self.filled = 0..read_up_to(&*self.file, &mut self.buffer[..wanted], self.position)?;
        }
        let start = self.filled.start + (self.position - self.buffer_at) as usize;
        let end = self.filled.end.min(start + len);
        Ok(self.buffer.get(start..end).unwrap_or_default())
    }
}
