//! What tiered storage changes about retention: which segments may go, and where the log starts afterwards.

use std::sync::Arc;

use stream_types::{Offset, WallMillis, planted};

use crate::error::LogError;
use crate::files::staged_files::StagedFiles;
use crate::log::Log;

/// How much of a tiered log stays on the disk after it is uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalRetention {
    /// `local.retention.ms`; `None` for no limit.
    pub ms: Option<i64>,
    /// `local.retention.bytes`; `None` for no limit.
    pub bytes: Option<u64>,
}

impl Log {
    /// The limits for the segments on this disk.
    pub(crate) fn local_limits(&self) -> LocalRetention {
        let total = LocalRetention { ms: self.config.retention_ms, bytes: self.config.retention_bytes };
        match self.config.delete {
            true => self.config.local_retention.unwrap_or(total),
            false => LocalRetention { ms: None, bytes: None },
        }
    }

    /// Whether retention deletes segments because they are uploaded, and keeps the log start.
    pub fn is_tiered(&self) -> bool {
        self.tiered_limit().is_some()
    }

    /// The offset up to which retention may delete closed segments; `None` if the log has nothing to do with the remote tier.
    pub(crate) fn tiered_limit(&self) -> Option<Offset> {
        let view = self.reader.view.read();
        if self.config.local_retention.is_none() && !view.has_remote_part() && view.remote_records().is_none() {
            return None;
        }
        let uploaded = match planted::is("local-deletion-before-the-manifest-commits") {
            true => view.end.offset,
            false => view.agreed_remote().map_or(Offset::ZERO, |range| range.end),
        };
        // The deleted batches can no longer tell recovery of their epochs and producers.
        Some(uploaded.min(self.dirty.durable_state_end(view.synced)))
    }

    /// Whether the active segment has to be closed, so that it can be uploaded and deleted. While uploads are behind, it stays open.
    pub(crate) fn is_past_local_retention(&self, now: WallMillis) -> Result<bool, LogError> {
        let Some(limits) = self.config.local_retention else { return Ok(false) };
        let uploaded = {
            let view = self.reader.view.read();
            view.agreed_remote().map_or(view.log_start, |range| range.end.max(view.log_start))
        };
        let active = &self.active.segment;
        Ok(active.base_offset <= uploaded && (limits.bytes == Some(0) || self.is_expired(active, limits.ms, now)?))
    }

    /// Prepares the deletion of the segments below `end`; where the log starts after it.
    pub(crate) fn prepare_local_deletion(&mut self, end: Offset) -> Result<Offset, LogError> {
        let start = {
            let view = self.reader.view.read();
            let covering = view.remote_records().filter(|range| end <= range.end);
            view.log_start.max(covering.map_or(end, |range| range.start.min(end)))
        };
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        let saved = if start < end {
            self.write_start_file(&mut StagedFiles::new(&*disk, &dir), start)
        } else {
            self.remove_start_file()
        };
        saved.map_err(|error| self.storage_failed(error))?;
        Ok(start)
    }
}
