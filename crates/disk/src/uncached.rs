//! A read-only file for direct I/O, which needs the position, the length and the buffer of each read to be aligned.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;

use parking_lot::Mutex;

use super::{DiskFile, FileId};

/// The size of every read from the disk. A sync that queues behind one waits for about a millisecond.
const WINDOW_BYTES: usize = 256 * 1024;
/// No device has larger blocks.
const ALIGNMENT: usize = 64 * 1024;

/// Serves reads of any size from the last window of the file that it has read.
#[derive(Debug)]
pub(super) struct UncachedFile<F> {
    file: F,
    window: Mutex<Window>,
}

#[derive(Debug)]
struct Window {
    /// Larger than the window, which begins at its first aligned address.
    buffer: Box<[u8]>,
    /// `None` until a read has succeeded.
    position: Option<u64>,
    filled: usize,
}

impl<F> UncachedFile<F> {
    pub(super) fn new(file: F) -> UncachedFile<F> {
        let window = Window { buffer: vec![0; WINDOW_BYTES + ALIGNMENT].into(), position: None, filled: 0 };
        UncachedFile { file, window: Mutex::new(window) }
    }
}

impl<F: DiskFile> DiskFile for UncachedFile<F> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let window = &mut *self.window.lock();
        let padding = window.buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        let aligned = &mut window.buffer[padding..padding + WINDOW_BYTES];
        let mut copied = 0;
        while copied < buffer.len() {
            let next = position + copied as u64;
            let skipped = (next % WINDOW_BYTES as u64) as usize;
            let start = next - skipped as u64;
            if window.position != Some(start) {
                window.position = None;
                window.filled = self.file.read_at(aligned, start)?;
                window.position = Some(start);
            }
            let available = aligned.get(skipped..window.filled).unwrap_or_default();
            let count = available.len().min(buffer.len() - copied);
            if count == 0 {
                break;
            }
            buffer[copied..copied + count].copy_from_slice(&available[..count]);
            copied += count;
        }
        Ok(copied)
    }

    fn is_resident(&self, position: u64, len: usize) -> bool {
        let window = self.window.lock().position;
        window.is_some_and(|start| start <= position && position + len as u64 <= start + WINDOW_BYTES as u64)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn write_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn id(&self) -> io::Result<FileId> {
        self.file.id()
    }

    fn link_count(&self) -> io::Result<u64> {
        self.file.link_count()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
