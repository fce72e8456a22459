//! Reuses the buffers of large requests.
//!
//! The allocator returns such a buffer to the kernel when it is freed, so each large Produce request would fault in fresh pages.

use std::collections::VecDeque;

use bytes::BytesMut;
use parking_lot::Mutex;

/// The allocator reuses smaller buffers itself (bytes).
const BUFFER_BYTES_MIN: usize = 256 * 1024;
/// All buffers in the pool together (bytes).
const POOL_BYTES_MAX: usize = 12 * 1024 * 1024;

/// The pool that all connections share.
pub(super) static FRAME_BUFFERS: FrameBuffers = FrameBuffers::new();

/// Buffers with their sizes, oldest first. One can be reused when the last frame that was split off it has been dropped.
#[derive(Debug)]
pub(super) struct FrameBuffers(Mutex<VecDeque<(BytesMut, usize)>>);

impl FrameBuffers {
    const fn new() -> FrameBuffers {
        FrameBuffers(Mutex::new(VecDeque::new()))
    }

    /// An empty buffer of `bytes`, or of at most an eighth more.
    pub(super) fn take(&self, bytes: usize) -> BytesMut {
        if bytes >= BUFFER_BYTES_MIN {
            let mut pool = self.0.lock();
            let fitting = bytes..=bytes + bytes / 8;
            let index = pool.iter_mut().position(|(buffer, size)| fitting.contains(size) && buffer.try_reclaim(*size));
            if let Some((buffer, _)) = index.and_then(|index| pool.remove(index)) {
                return buffer;
            }
        }
        BytesMut::with_capacity(bytes)
    }

    /// Keeps `buffer`, which is the rest of an allocation of `size` bytes. Returns `false` for one that is too small to keep.
    pub(super) fn put(&self, mut buffer: BytesMut, size: usize) -> bool {
        if size < BUFFER_BYTES_MIN {
            return false;
        }
        buffer.clear();
        let mut pool = self.0.lock();
        pool.push_back((buffer, size));
        while pool.iter().map(|(_, size)| size).sum::<usize>() > POOL_BYTES_MAX {
            pool.pop_front();
        }
        true
    }

    /// Frees the buffers.
    pub(super) fn clear(&self) {
        drop(std::mem::take(&mut *self.0.lock()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = 1024 * 1024;

    #[test]
    fn a_buffer_is_reused_only_after_its_frame_is_dropped() {
        let pool = FrameBuffers::new();
        let mut buffer = pool.take(SIZE);
        buffer.resize(SIZE - 10, 7);
        let frame = buffer.split_to(SIZE - 20).freeze();
        let address = frame.as_ptr();
        pool.put(buffer, SIZE);
        assert_ne!(pool.take(SIZE).as_ptr(), address);
        drop(frame);
        assert_ne!(pool.take(SIZE / 2).as_ptr(), address);
        let reused = pool.take(SIZE - 100);
        assert_eq!((reused.as_ptr(), reused.len(), reused.capacity()), (address, 0, SIZE));
    }

    #[test]
    fn the_pool_is_bounded() {
        let pool = FrameBuffers::new();
        assert!((0..100).all(|_| pool.put(BytesMut::with_capacity(SIZE), SIZE)));
        assert_eq!(pool.0.lock().len(), POOL_BYTES_MAX / SIZE);
    }
}
