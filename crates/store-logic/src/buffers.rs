//! The buffers of uploads, which are reused.
//!
//! A new buffer costs a page fault for every 4 KiB. And glibc keeps a freed one in the arena of the thread that
//! allocated it, so each of a broker's many threads would come to hold several.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_codec::batch::{BatchError, BatchHeader};

/// From this size on, glibc maps an allocation by itself, and returns it to the system when it is freed. Only the
/// pages that were written take memory.
const MAPPED_BYTES: usize = 32 << 20;

/// Its users bound the number of buffers. Clones share them.
#[derive(Clone, Default)]
pub struct BufferPool(Arc<Mutex<Free>>);

#[derive(Default)]
struct Free {
    /// The last one was used most recently.
    buffers: Vec<Vec<u8>>,
    /// So many of the first ones were not taken since the last [`BufferPool::release_unused`].
    unused: usize,
}

/// Returns to its pool when it is dropped.
pub struct Buffer {
    /// The content.
    pub bytes: Vec<u8>,
    pool: BufferPool,
}

impl BufferPool {
    /// An empty buffer.
    pub fn take(&self) -> Buffer {
        let mut free = self.0.lock();
        let bytes = free.buffers.pop().unwrap_or_else(|| Vec::with_capacity(MAPPED_BYTES));
        free.unused = free.unused.min(free.buffers.len());
        Buffer { bytes, pool: self.clone() }
    }

    /// Frees the buffers that were not needed since the last call, and returns their number.
    pub fn release_unused(&self) -> usize {
        let free = &mut *self.0.lock();
        let released = free.buffers.drain(..free.unused).count();
        free.unused = free.buffers.len();
        released
    }
}

impl Buffer {
    /// The content, without a copy. The buffer returns with the last reference.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

/// The header of the batch at the start of `bytes`; `None` if they end before the batch does.
pub(crate) fn whole_batch(bytes: &[u8]) -> Result<Option<BatchHeader>, BatchError> {
    match BatchHeader::parse(bytes) {
        Ok(header) => Ok((header.size() <= bytes.len()).then_some(header)),
        Err(BatchError::Truncated { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.bytes.clear();
        self.pool.0.lock().buffers.push(std::mem::take(&mut self.bytes));
    }
}

impl std::fmt::Debug for BufferPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BufferPool")
    }
}

impl std::fmt::Debug for Buffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Buffer({} bytes)", self.bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_returns_empty_with_its_last_reference() {
        let pool = BufferPool::default();
        let mut buffer = pool.take();
        buffer.bytes.extend(b"records");
        let part = buffer.freeze().slice(..3);
        let address = part.as_ptr();
        assert_ne!(pool.take().bytes.as_ptr(), address);

        drop(part);
        let reused = pool.take();
        assert_eq!(reused.bytes.as_ptr(), address);
        assert!(reused.bytes.is_empty());
    }

    #[test]
    fn only_buffers_that_were_not_needed_are_released() {
        let pool = BufferPool::default();
        drop([pool.take(), pool.take(), pool.take()]);
        assert_eq!(pool.release_unused(), 0);

        drop(pool.take());
        assert_eq!(pool.release_unused(), 2);
        assert_eq!(pool.release_unused(), 1);
    }
}
