//! Walking a segment's batches in order.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES, Marker, check_checksum};

use crate::disk::{DiskFile, read_up_to};
use crate::error::is_unreadable;

/// Read at once when headers are looked for near a known position (bytes).
pub(crate) const LOOKUP_CHUNK_BYTES: usize = 4 * 1024;
/// Read at once when a whole segment is walked (bytes).
pub(crate) const WALK_CHUNK_BYTES: usize = 1024 * 1024;

thread_local! {
    /// Kept between calls of [`check_range`]: a new buffer has to be zeroed and faulted in.
    static CHECK_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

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

/// Why a range of a segment is damaged.
#[derive(Debug, thiserror::Error)]
pub enum RangeError {
    /// A batch is not as it was written.
    #[error("records are corrupt on disk: {0}")]
    Corrupt(BatchError),
    /// The disk cannot read it.
    #[error("records cannot be read from the disk: {0}")]
    Unreadable(io::Error),
}

/// Reads a range of a segment that begins with a batch, and may end inside one, and compares the checksums. The batches that match become
/// trusted. An I/O error that is no damage is left to the next read.
///
/// # Errors
/// What is wrong with the first batch that is damaged.
pub fn check_range(file: &Arc<dyn DiskFile>, position: u64, len: usize) -> Result<(), RangeError> {
    let mut scanner = Scanner::new(Arc::clone(file), position, position + len as u64, WALK_CHUNK_BYTES.min(len));
    scanner.buffer = CHECK_BUFFER.take();
    loop {
        match scanner.step_checked() {
            Ok(Step::Batch(header)) => scanner.skip(&header),
            Err(error) if is_unreadable(&error) => return Err(RangeError::Unreadable(error)),
            Ok(Step::End | Step::Bad(BatchError::Truncated { .. })) | Err(_) => break,
            Ok(Step::Bad(error)) => return Err(RangeError::Corrupt(error)),
        }
    }
    if let Some(trusted) = file.trusted() {
        trusted.add_verified(position..scanner.position);
    }
    if scanner.buffer.len() <= WALK_CHUNK_BYTES {
        CHECK_BUFFER.set(scanner.buffer);
    }
    Ok(())
}

/// Reads forward from one batch to the next; skips bodies unless asked for them.
#[derive(Debug)]
pub(crate) struct Scanner {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    chunk: usize,
    buffer: Vec<u8>,
    /// How much of `buffer` holds bytes of the file.
    filled: usize,
    buffer_at: u64,
}

impl Scanner {
    /// Walks from `position` up to `end`, which has to be at most the file's length.
    pub(crate) fn new(file: Arc<dyn DiskFile>, position: u64, end: u64, chunk: usize) -> Scanner {
        Scanner { file, position, end, chunk, buffer: Vec::new(), filled: 0, buffer_at: position }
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
        let buffer_end = self.buffer_at + self.filled as u64;
        if self.position < self.buffer_at || self.position + len as u64 > buffer_end {
            let wanted = (len.max(self.chunk) as u64).min(self.end - self.position) as usize;
            self.buffer.resize(wanted.max(self.buffer.len()), 0);
            (self.buffer_at, self.filled) = (self.position, 0);
            self.filled = read_up_to(&*self.file, &mut self.buffer[..wanted], self.position)?;
        }
        let start = (self.position - self.buffer_at) as usize;
        let end = self.filled.min(start + len);
        Ok(self.buffer.get(start..end).unwrap_or_default())
    }
}
