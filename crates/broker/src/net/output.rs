//! The unsent responses of one socket.
//!
//! Bytes in memory leave in vectored writes, and file ranges with sendfile. With TLS, both are encrypted piece by piece.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use smallvec::SmallVec;
use stream_disk::DiskFile;
use tokio::net::TcpStream;

use super::platform;
use super::tls::{TlsSession, with_scratch};

const SLICES_PER_WRITE: usize = 64;
/// Most bytes one sendfile call moves before the connection looks at its other events.
const SENDFILE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// A part of a response.
#[derive(Debug, Clone)]
pub(crate) enum OutputSegment {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes of a file, sent without passing through user space.
    File {
        /// Held open until the last byte is sent, even if its segment is deleted meanwhile.
        file: Arc<dyn DiskFile>,
        /// Where the range starts in the file.
        position: u64,
        /// How many bytes are still to be sent.
        len: usize,
    },
}

impl OutputSegment {
    fn len(&self) -> usize {
        match self {
            OutputSegment::Bytes(bytes) => bytes.len(),
            OutputSegment::File { len, .. } => *len,
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            OutputSegment::Bytes(bytes) => bytes.len(),
            OutputSegment::File { .. } => 0,
        }
    }
}

/// One encoded response, with its size prefix.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// Its parts in order.
    pub(crate) segments: SmallVec<OutputSegment, 1>,
    /// Its size in memory, if segments share their bytes.
    pub(crate) own_bytes: Option<usize>,
}

impl Response {
    /// Its size on the wire (bytes).
    pub(crate) fn len(&self) -> usize {
        self.segments.iter().map(OutputSegment::len).sum()
    }

    /// Its size without file ranges (bytes).
    pub(crate) fn memory_bytes(&self) -> usize {
        self.own_bytes.unwrap_or_else(|| self.segments.iter().map(OutputSegment::memory_bytes).sum())
    }
}

/// The queue of bytes to one socket.
#[derive(Debug, Default)]
pub(crate) struct Output {
    segments: VecDeque<OutputSegment>,
    bytes: usize,
    /// Those of `bytes` that are in memory.
    memory_bytes: usize,
    /// The memory of the responses since the queue was last empty (bytes). It is below their size if segments share their bytes.
    own_bytes: usize,
}

impl Output {
    /// Bytes not yet written.
    pub(crate) fn len(&self) -> usize {
        self.bytes
    }

    /// The memory that the unsent bytes hold.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes.min(self.own_bytes)
    }

    /// Whether everything is written.
    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Appends a response.
    pub(crate) fn push(&mut self, response: Response) {
        if self.is_empty() {
            self.own_bytes = 0;
        }
        self.own_bytes += response.memory_bytes();

        // Empty segments are dropped, so a write of 0 bytes always means a truncated file.
        for segment in response.segments {
            let len = segment.len();
            if len > 0 {
                self.bytes += len;
                self.memory_bytes += segment.memory_bytes();
                self.segments.push_back(segment);
            }
        }
    }

    /// Writes what the socket takes now; returns the bytes written.
    ///
    /// # Errors
    /// When the peer is gone, or a promised file range cannot be read any more.
    pub(crate) fn write_some(&mut self, stream: &TcpStream) -> io::Result<usize> {
        let mut written = 0;
        loop {
            let result = match self.segments.front() {
                None => return Ok(written),
                Some(OutputSegment::Bytes(_)) => self.write_memory(stream),
                Some(OutputSegment::File { .. }) => self.write_file(stream),
            };
            match result {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(written),
                Err(error) => return Err(error),
            }

            if written >= SENDFILE_BYTES_MAX {
                return Ok(written);
            }
        }
    }

    /// Encrypts and writes what the socket takes now; returns the bytes written.
    ///
    /// # Errors
    /// When the peer is gone, or a promised file range cannot be read any more.
    pub(crate) fn encrypt_some(&mut self, session: &mut TlsSession, stream: &TcpStream) -> io::Result<usize> {
        let mut written = 0;
        loop {
            // Nothing more is encrypted until the last piece has left, which bounds the memory of a slow reader.
            written += session.send(stream)?;
            if session.has_unsent() || self.segments.is_empty() || written >= SENDFILE_BYTES_MAX {
                return Ok(written);
            }

            let taken = match self.segments.front() {
                Some(OutputSegment::File { file, position, len }) => with_scratch(*len, |scratch| {
                    let read = file.read_at(scratch, *position)?;
                    session.encrypt(&[IoSlice::new(scratch.get(..read).unwrap_or_default())])
                })?,
                _ => {
                    let mut slices = [IoSlice::new(&[]); SLICES_PER_WRITE];
                    let count = self.gather(&mut slices);
                    session.encrypt(&slices[..count])?
                }
            };

            if taken == 0 {
                return Err(short_segment());
            }
            self.consume(taken);
        }
    }

    fn write_memory(&mut self, stream: &TcpStream) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES_PER_WRITE];
        let count = self.gather(&mut slices);
        let written = stream.try_write_vectored(&slices[..count])?;
        self.consume(written);
        Ok(written)
    }

    /// Points `slices` to the memory at the front; returns how many there are.
    fn gather<'a>(&'a self, slices: &mut [IoSlice<'a>; SLICES_PER_WRITE]) -> usize {
        let mut count = 0;
        for segment in self.segments.iter().take(SLICES_PER_WRITE) {
            let OutputSegment::Bytes(bytes) = segment else { break };
            slices[count] = IoSlice::new(bytes);
            count += 1;
        }
        count
    }

    fn write_file(&mut self, stream: &TcpStream) -> io::Result<usize> {
        let Some(OutputSegment::File { file, position, len }) = self.segments.front() else {
            return Ok(0);
        };
        let sent = platform::send_file(stream, &**file, *position, (*len).min(SENDFILE_BYTES_MAX))?;
        if sent == 0 {
            return Err(short_segment());
        }
        self.consume(sent);
        Ok(sent)
    }

    /// Removes `count` written bytes from the front.
    fn consume(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "more bytes written than were queued");
        self.bytes -= count;

        while count > 0 {
            let Some(front) = self.segments.front_mut() else { return };
            let front_len = front.len();
            if front_len <= count {
                count -= front_len;
                self.memory_bytes -= front.memory_bytes();
                self.segments.pop_front();
                continue;
            }

            match front {
                OutputSegment::Bytes(bytes) => {
                    bytes.advance(count);
                    self.memory_bytes -= count;
                }
                OutputSegment::File { position, len, .. } => {
                    *position += count as u64;
                    *len -= count;
                }
            }
            count = 0;
        }
    }
}

/// The frame's size has been sent. Only closing the connection keeps the peer from reading the next response as the rest of this one.
fn short_segment() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a log segment ends before the range being sent")
}
