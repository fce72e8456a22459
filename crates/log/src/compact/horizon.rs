//! The tombstone horizon: the offset after the last tombstone that compaction has removed.
//!
//! Invariant: the log lacks no tombstone at or above its horizon, and holds no value that a tombstone below it deletes.
//!
//! A follower whose log ends below its leader's horizon may hold values whose tombstones it will never receive. It may continue only
//! if its own horizon is as high: then it copied what it has after those values were removed.
//!
//! Removing a transaction marker raises the horizon too. A follower that missed it would apply the next marker to the wrong records.

use stream_types::Offset;

use crate::error::LogError;
use crate::files::held_dir::HeldDir;
use crate::log::Log;
use crate::read::reader::LogReader;

impl LogReader {
    /// The horizon that a leader sends to its followers. Read it after the records that it accompanies.
    pub fn tombstone_horizon(&self) -> Offset {
        self.log_end().min(self.tombstone_horizon.get())
    }
}

impl Log {
    /// Whether this log may hold values whose tombstones or markers are gone from a leader with this horizon and log start.
    pub fn has_missed_tombstones(&self, leader_horizon: Offset, leader_start: Offset) -> bool {
        let end = self.log_end();
        let has_records = end > leader_start.max(self.reader.local_start());
        let own = self.reader.tombstone_horizon.get();
        // Each replica compacts by itself, so the lower horizon of another leader may cover a marker too.
        let may_lack_marker = leader_horizon != own && self.reader.oldest_open_transaction().is_some();
        leader_horizon > end && (may_lack_marker || (has_records && leader_horizon > own))
    }

    /// Stores the leader's horizon before its records are appended: this log will lack the same tombstones.
    pub fn follow_tombstone_horizon(&mut self, leader_horizon: Offset) -> Result<(), LogError> {
        let (own, end) = (&self.reader.tombstone_horizon, self.log_end());
        let stored = if leader_horizon > end.max(own.get()) {
            HeldDir::open(&**self.disk(), self.dir()).and_then(|dir| own.raise_to(&dir, leader_horizon))
        } else {
            own.lower_to(&**self.disk(), self.dir(), leader_horizon.max(end))
        };
        stored.map_err(|error| self.storage_failed(error))
    }
}
