//! A log that was restored from a backup forgets its producers' sequences: running producers are further than the backup, and would
//! fail with OUT_OF_ORDER_SEQUENCE_NUMBER. An unknown producer continues with any sequence.
//!
//! Recovery rebuilds producer state from batches, so removing snapshots is not enough. The empty file `<log end>.restored` stays in the
//! partition's directory, and every opening drops the producers that have written nothing since that offset.

use stream_types::Offset;

use super::Producers;
use crate::error::{Context, LogError};
use crate::log::Log;
use crate::name;

impl Log {
    /// Has every later opening of this log forget the sequences written so far. Durable when it returns.
    pub fn mark_restored(&self) -> Result<(), LogError> {
        let path = name::path(self.dir(), self.log_end(), name::RESTORED);
        Ok(self.disk().replace(&path, &[]).context("write", &path)?)
    }

    /// The offset of the last such mark.
    pub(crate) fn restored_at(&self) -> Result<Offset, LogError> {
        let files = self.disk().list(self.dir()).context("list", self.dir())?;
        let marks =
            files.iter().filter_map(|file| name::parse(&file.name)).filter(|(_, suffix)| *suffix == name::RESTORED);
        Ok(marks.map(|(offset, _)| offset).max().unwrap_or(Offset::ZERO))
    }

    /// As [`Log::mark_restored`], for a log that stays open.
    pub fn forget_producers(&mut self) -> Result<(), LogError> {
        self.mark_restored()?;
        let end = self.log_end();
        self.reader.producers.lock().forget_before(end);
        Ok(())
    }
}

impl Producers {
    /// Drops producers whose last batch is below `offset`, unless they have an open transaction.
    pub(crate) fn forget_before(&mut self, offset: Offset) {
        self.entries.retain(|_, entry| {
            entry.transaction.is_some() || entry.last_batch().is_none_or(|batch| batch.last_offset >= offset)
        });
    }
}
