//! Deduplication: appends wait, in their order, while the log loads its ids. It loads in steps, so other logs of its thread go on.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_log::{DedupConfig, Log, ReadError, SampleAge};
use stream_types::{Monotonic, NodeId, Now, Offset};

use crate::append::{Append, Appender};
use crate::replica::{Effects, Replica, Writer};

#[derive(Debug)]
pub(crate) struct DedupState<Token> {
    /// Set for good with the first configuration. Until then nothing here takes a lock.
    is_used: AtomicBool,
    /// A configuration that the log has not taken over yet.
    change: Mutex<Option<Option<DedupConfig>>>,
    parked: Mutex<Vec<Append<Token>>>,
}

impl<Token> DedupState<Token> {
    pub(crate) fn new() -> DedupState<Token> {
        DedupState { is_used: AtomicBool::new(false), change: Mutex::new(None), parked: Mutex::default() }
    }

    pub(crate) fn configure(&self, now: Now, log: &mut Log) {
        if let Some(config) = self.is_used().then(|| self.change.lock().take()).flatten() {
            log.set_dedup(now, config);
        }
    }

    pub(crate) fn take_parked(&self) -> Vec<Append<Token>> {
        std::mem::take(&mut self.parked.lock())
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Acquire)
    }
}

impl<Token> Replica<Token> {
    /// Applies from the next append on, also if the log is not open yet. Does not wait for the writer.
    pub fn set_dedup(&self, config: Option<DedupConfig>) {
        *self.dedup.change.lock() = Some(config);
        self.dedup.is_used.store(true, Ordering::Release);
    }

    /// The samples for a follower's fetch. One outside the ISR gets them all, because a power loss may have cost it some.
    pub fn samples_for(&self, now: Monotonic, follower: NodeId, fetch_offset: Offset) -> Vec<SampleAge> {
        let Some(reader) = self.reader().filter(|_| self.dedup.is_used()) else { return Vec::new() };
        reader.sample_ages(now, if self.is_in_sync(follower) { fetch_offset } else { Offset::ZERO })
    }
}

impl<Token: Appender> Writer<'_, Token> {
    /// Takes one step of [`Log::load_ids`], and appends what has waited if that was the last. The error is only to be reported.
    pub fn load_ids(&mut self, now: Now, bytes: usize) -> (Effects<Token>, Option<ReadError>) {
        let Some(log) = self.log.as_mut() else { return (Effects::default(), None) };
        self.replica.dedup.configure(now, log);
        let error = log.load_ids(now, bytes).err();
        let loads_ids = log.has_unloaded_ids(now.monotonic);
        let has_parked = !self.replica.dedup.parked.lock().is_empty();
        let mut effects = if has_parked { self.append(now, Vec::new()) } else { Effects::default() };
        effects.loads_ids |= loads_ids;
        (effects, error)
    }

    /// The appends that have waited, and then these. `None` if all of them have to wait.
    pub(crate) fn park_while_loading(
        &mut self,
        now: Now,
        appends: impl IntoIterator<Item = Append<Token>>,
    ) -> Option<Vec<Append<Token>>> {
        let dedup = &self.replica.dedup;
        dedup.parked.lock().extend(appends);
        let is_loading = self.log.as_mut().is_some_and(|log| {
            dedup.configure(now, log);
            log.has_unloaded_ids(now.monotonic)
        });
        (!is_loading || !self.replica.is_leading()).then(|| dedup.take_parked())
    }
}
