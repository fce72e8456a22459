//! What a sync that has ended means.

use std::io;

use stream_log::{ClosedSync, Log, LogReader, SyncWork};
use stream_replication::SyncNeed;
use stream_types::{Offset, planted};

use crate::replica::{Effects, Replica, Writer};
use crate::role::Role;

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

    /// Whether they do, and this replica is in the ISR.
    pub fn delays_commits(&self) -> bool {
        let state = self.state.lock();
        state.sync_need() == SyncNeed::Now && state.is_electable()
    }

    /// Whether this replica applies the commit rule of `hanzo.version` 7, as a leader or by its reports.
    pub fn has_sync_reports(&self) -> bool {
        self.state.lock().assignment.has_sync_reports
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
        match self.try_writer() {
            Some(mut writer) => writer.synced(up_to),
            // Commits do not wait for the log's writer.
            None => Effects { synced_meanwhile: Some(up_to), ..self.note_synced(up_to) },
        }
    }

    /// Tells the role that everything below `offset` is durable.
    pub(crate) fn note_synced(&self, offset: Offset) -> Effects<Token> {
        let mut has_sync_report = false;
        let effects = self.with_state(|state| match &mut state.role {
            Role::Leading(leader) => leader.synced(offset),
            Role::Following(follower) => {
                has_sync_report = follower.synced(offset);
                Vec::new()
            }
            Role::Idle => Vec::new(),
        });
        Effects { has_sync_report, ..effects }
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
    /// Records that the log is synced up to here.
    pub fn synced(&mut self, up_to: Offset) -> Effects<Token> {
        // Also if the end of the sync was noted before: a role that has begun since took the log's older offset.
        let mut effects = self.replica.note_synced(up_to);

        if let Some(log) = self.log.as_mut() {
            log.synced(up_to);
            let need = self.replica.state.lock().sync_need();
            (effects.sync, effects.syncs_soon) = next_sync(log, need);
        }
        effects
    }

    /// Takes the log's next sync, whatever its policy.
    pub fn sync_now(&mut self) -> Effects<Token> {
        let Some(log) = self.log.as_mut() else { return Effects::default() };
        let (sync, syncs_soon) = next_sync(log, SyncNeed::Now);
        Effects { sync, syncs_soon, ..Effects::default() }
    }
}

/// What is to be synced now, and whether there is something to be synced soon.
pub(crate) fn next_sync(log: &mut Log, need: SyncNeed) -> (Option<SyncWork>, bool) {
    match need {
        SyncNeed::Now => {
            // Without file descriptors there is no sync. It is retried, because no later append may come.
            let sync = log.take_sync();
            (sync, log.needs_sync() && log.reader().offline().is_none())
        }
        // What was closed since the last checkpoint stays open until it is synced.
        _ if log.holds_many_files() => (log.take_sync(), false),
        SyncNeed::Soon => (None, log.needs_sync()),
        SyncNeed::Never if log.needs_names() => (log.take_names(), false),
        SyncNeed::Never => (None, false),
    }
}
