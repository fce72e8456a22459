//! A bounded part of the memory budget, for state that clients leave behind between requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::memory::{Memory, MemoryAccount};

#[derive(Debug)]
pub(crate) struct MemoryPool {
    memory: Arc<Memory>,
    bytes_max: usize,
    used: AtomicUsize,
}

/// Returned to its pool when it is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    pool: Arc<MemoryPool>,
    bytes: usize,
    _account: MemoryAccount,
}

impl MemoryPool {
    /// `hanzo.memory.bytes` divided by `divisor`.
    pub(crate) fn new(memory: &Arc<Memory>, divisor: usize) -> Arc<MemoryPool> {
        let bytes_max = memory.budget().bytes_max() / divisor;
        Arc::new(MemoryPool { memory: Arc::clone(memory), bytes_max, used: AtomicUsize::new(0) })
    }

    pub(crate) fn available(&self) -> usize {
        self.bytes_max.saturating_sub(self.used.load(Ordering::Relaxed))
    }

    /// Always succeeds. A caller that can refuse checks [`MemoryPool::available`] first.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        let mut account = MemoryAccount::new(&self.memory);
        account.set_response_bytes(bytes);
        Charge { pool: Arc::clone(self), bytes, _account: account }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.pool.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
