//! What a sync that has ended means.

use std::io;

use stream_log::{ClosedSync, Log, LogReader, SyncWork};
use stream_replication::SyncNeed;
use stream_types::{Offset, planted};

use crate::replica::{Effects, Replica, Writer};

impl<Token> Replica<Token> {
    /// `work` is about to start: it takes along what was appended while it waited, unless the log is busy.
    pub fn extend_sync(&self, work: &mut SyncWork) {
        if let Some(log) = self.try_writer().as_mut().and_then(Writer::log) {
            log.extend_sync(work);
        }
    }

    /// Whether acknowledgements wait for this replica's syncs.
    pub fn awaits_syncs(&self) -> bool {
        self.state.lock().sync_need() == SyncNeed::Now
    }

    /// The sync of `work` has ended. What was written meanwhile is synced next, if a request waits for it.
    pub fn sync_ended(&self, work: &SyncWork, result: io::Result<()>) -> Effects<Token> {
        if let Err(error) = result
            && let Some(effects) = self.sync_failed(&error, |reader| work.is_where(reader))
        {
            return effects;
        }

        let written_meanwhile = self.reader().filter(|_| planted::is("written-during-a-sync"));
        let up_to = written_meanwhile.map_or(work.up_to, |reader| reader.log_end());
        let mut effects = self.with_state(|state| state.synced(up_to));
        match self.try_writer() {
            Some(mut writer) => (effects.sync, effects.syncs_soon) = writer.synced(up_to),
            None => effects.synced_meanwhile = Some(up_to),
        }
        effects
    }

    /// The files of a closed segment could not be synced.
    pub fn closed_sync_failed(&self, sync: &ClosedSync, error: &io::Error) -> Effects<Token> {
        self.sync_failed(error, |reader| sync.is_where(reader)).unwrap_or_default()
    }

    /// Returns `None` if the log has moved to another log directory meanwhile, where everything was synced.
    fn sync_failed(&self, error: &io::Error, is_where: impl FnOnce(&LogReader) -> bool) -> Option<Effects<Token>> {
        match self.reader() {
            // Its topic is deleted, and its files are gone.
            None => Some(Effects::default()),
            Some(reader) if !is_where(reader) => None,
            Some(_) => Some(self.fail(&format!("sync of {} failed: {error}", self.id))),
        }
    }
}

impl<Token> Writer<'_, Token> {
    /// Records that the log is synced up to here. Returns the next sync, and whether another is due soon.
    pub fn synced(&mut self, up_to: Offset) -> (Option<SyncWork>, bool) {
        let Some(log) = self.log.as_mut() else { return (None, false) };
        log.synced(up_to);
        let need = self.replica.state.lock().sync_need();
        next_sync(log, need)
    }

    /// What was to be synced soon is to be synced now.
    pub fn sync_now(&mut self) -> Option<SyncWork> {
        self.log.as_mut()?.take_sync()
    }
}

/// What is to be synced now, and whether there is something to be synced soon.
pub(crate) fn next_sync(log: &mut Log, need: SyncNeed) -> (Option<SyncWork>, bool) {
    match need {
        SyncNeed::Now => (log.take_sync(), false),
        // What was closed since the last checkpoint stays open until it is synced.
        _ if log.holds_many_files() => (log.take_sync(), false),
        SyncNeed::Soon => (None, log.needs_sync()),
        SyncNeed::Never if log.needs_names() => (log.take_names(), false),
        SyncNeed::Never => (None, false),
    }
}
