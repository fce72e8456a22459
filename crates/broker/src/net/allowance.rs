//! A bounded part of the memory budget, for state that clients leave behind between requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::memory::{Memory, Share};

#[derive(Debug)]
pub(crate) struct Allowance {
    memory: Arc<Memory>,
    bytes_max: usize,
    used: AtomicUsize,
}

/// Returned to its allowance when it is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    allowance: Arc<Allowance>,
    bytes: usize,
    _share: Share,
}

impl Allowance {
    /// `hanzo.memory.bytes` divided by `divisor`.
    pub(crate) fn new(memory: &Arc<Memory>, divisor: usize) -> Arc<Allowance> {
        let bytes_max = memory.budget().bytes_max() / divisor;
        Arc::new(Allowance { memory: Arc::clone(memory), bytes_max, used: AtomicUsize::new(0) })
    }

    pub(crate) fn available(&self) -> usize {
        self.bytes_max.saturating_sub(self.used.load(Ordering::Relaxed))
    }

    /// Always succeeds. A caller that can refuse checks [`Allowance::available`] first.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        let mut share = Share::new(&self.memory);
        share.set_answers(bytes);
        Charge { allowance: Arc::clone(self), bytes, _share: share }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.allowance.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
