//! Bounds the memory of a coordinator.
//!
//! A machine says what it takes in all, and what a command would add. Its shard measures it only now and then, and adds up
//! the commands in between. So no transition has to account for its changes.
//!
//! A new group or transactional id is rejected at the limit. Those that exist may grow by half as much again, so that an
//! application that makes up ids stops no other. Loads, and the broker's own commands, are never rejected.
//! Shortly before the limit, `shards/evict.rs` deletes what a machine calls idle.

use std::time::Duration;

use stream_codec::Str;
use stream_types::{ErrorCode, Monotonic, WallMillis};

/// A shard is measured again when its commands and records amount to this part of it...
const UNMEASURED_PART: usize = 8;
/// ... and to this much (bytes).
const UNMEASURED_BYTES_MIN: usize = 64 * 1024;
/// Or this long after a change, which may have freed memory.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// What a client's command would add to a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Growth {
    /// About how much memory.
    pub bytes: usize,
    /// Whether it creates a group, a transactional id or a share partition.
    pub is_new_id: bool,
    /// The response if there is no room.
    pub error: ErrorCode,
}

/// An id that its machine keeps only while there is room.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IdleId {
    /// The group's id.
    pub id: Str,
    /// When it was last used.
    pub idle_since: WallMillis,
    /// About how much memory its deletion frees.
    pub bytes: usize,
}

/// The memory of all shards of a coordinator on this broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryUse {
    /// What they take now.
    pub bytes: usize,
    /// Above it they take no new id.
    pub bytes_max: usize,
}

impl MemoryUse {
    pub(crate) const UNLIMITED: MemoryUse = MemoryUse { bytes: 0, bytes_max: usize::MAX };

    /// Counts `growth` if there is room for it.
    pub(crate) fn admit(&mut self, growth: Growth) -> Result<(), ErrorCode> {
        let reserve = if growth.is_new_id { 0 } else { self.bytes_max / 2 };
        if self.bytes + growth.bytes > self.bytes_max.saturating_add(reserve) {
            return Err(growth.error);
        }
        self.bytes += growth.bytes;
        Ok(())
    }
}

/// The estimate of one machine's memory.
#[derive(Debug, Default)]
pub(crate) struct MemoryMeter {
    measured: usize,
    measured_at: Option<Monotonic>,
    /// The growth that was admitted since.
    admitted: usize,
    /// The size of the records since. They may have added as much, or nothing.
    written: usize,
    has_changed: bool,
}

impl MemoryMeter {
    pub(crate) fn record_growth(&mut self, bytes: usize) {
        self.admitted += bytes;
    }

    pub(crate) fn record_step(&mut self, record_bytes: usize) {
        self.written += record_bytes;
        self.has_changed = true;
    }

    /// Calls `measure` if the last result is too old.
    pub(crate) fn bytes(&mut self, now: Monotonic, measure: impl FnOnce() -> usize) -> usize {
        let has_grown = self.admitted + self.written > (self.measured / UNMEASURED_PART).max(UNMEASURED_BYTES_MIN);
        let is_stale = self.measured_at.is_none_or(|at| self.has_changed && now.since(at) >= MEASURE_INTERVAL);
        if has_grown || is_stale {
            *self = MemoryMeter { measured: measure(), measured_at: Some(now), ..MemoryMeter::default() };
        }
        self.measured + self.admitted
    }
}

/// About what a `BTreeMap` with these keys and values allocates. Its nodes have eleven slots, and are half full.
pub(crate) fn map_bytes<K, V>(map: &std::collections::BTreeMap<K, V>) -> usize {
    let slots = if map.is_empty() { 0 } else { (2 * map.len()).max(12) };
    slots * (size_of::<K>() + size_of::<V>())
}
