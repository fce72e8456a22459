//! The memory of share sessions and share partitions. Each kind has a fixed part of `hanzo.memory.bytes`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::net::{Memory, Reservation};

/// Charges change in steps, so that most requests touch no shared counter.
const STEP_BYTES: usize = 1024;

#[derive(Debug)]
pub(super) struct Allowance {
    memory: Arc<Memory>,
    bytes_max: usize,
    bytes: AtomicUsize,
}

/// Released on drop.
#[derive(Debug)]
pub(super) struct Charge {
    allowance: Arc<Allowance>,
    room: Reservation,
    bytes: usize,
}

impl Allowance {
    pub(super) fn new(memory: &Arc<Memory>, part: usize) -> Arc<Allowance> {
        let bytes_max = memory.budget().bytes_max() / part;
        Arc::new(Allowance { memory: Arc::clone(memory), bytes_max, bytes: AtomicUsize::new(0) })
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) >= self.bytes_max
    }

    pub(super) fn charge(self: &Arc<Self>) -> Charge {
        Charge { allowance: Arc::clone(self), room: self.memory.reserve_for_keys(), bytes: 0 }
    }
}

impl Charge {
    pub(super) fn is_exhausted(&self) -> bool {
        self.allowance.is_exhausted()
    }

    pub(super) fn resize(&mut self, bytes: usize) {
        let bytes = bytes.next_multiple_of(STEP_BYTES);
        if bytes != self.bytes {
            self.allowance.bytes.fetch_add(bytes, Ordering::Relaxed);
            self.allowance.bytes.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
            self.room.resize(bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}
