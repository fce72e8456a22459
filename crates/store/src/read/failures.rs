//! Reports failed reads to the store's status, which logs each cause once and makes a finding of it.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use stream_log::{ReadBound, ReadError};
use stream_store_logic::tier::PartitionKey;
use stream_types::Offset;
use tokio::time::Instant;

use super::{RemoteReader, Source};
use crate::{StoreError, Task};

/// By then the store's status has dropped the failure too.
const KEPT_MAX: Duration = Duration::from_secs(180);

#[derive(Debug)]
struct Failure {
    /// The offset that a damaged or missing object makes unreadable; `None` if the store as a whole failed.
    offset: Option<Offset>,
    at: Instant,
}

/// The last failure of each partition.
#[derive(Debug, Default)]
pub(super) struct Failures(HashMap<PartitionKey, Failure>);

impl Failures {
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, failure| now < failure.at + KEPT_MAX);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl RemoteReader {
    pub(super) fn report_failure(&self, source: &Source, offset: Offset, error: &StoreError) {
        // Retention, DeleteRecords or the topic's deletion may have removed the object since the read began.
        if !is_tiered(source, offset) {
            return;
        }

        let is_of_object = error.url().is_none();
        let failure = Failure { offset: is_of_object.then_some(offset), at: Instant::now() };
        self.0.state.lock().failures.0.insert(source.key, failure);
        self.start_expiry();
        self.0.store.failed(Task::Read, &source.name, error);
    }

    /// Reading another object of the partition does not end the finding for a damaged one.
    pub(super) fn report_success(&self, source: &Source, offsets: Range<Offset>) {
        let mut state = self.0.state.lock();
        let is_over = |failure: &Failure| {
            failure.offset.is_none_or(|offset| offsets.contains(&offset) || offset < source.log.log_start())
        };

        if state.failures.0.get(&source.key).is_some_and(is_over) {
            state.failures.0.remove(&source.key);
            drop(state);
            self.0.store.succeeded(Task::Read, &source.name);
        }
    }
}

fn is_tiered(source: &Source, offset: Offset) -> bool {
    offset < source.log.local_start()
        && matches!(source.log.read(offset, 0, ReadBound::LogEnd, false), Err(ReadError::Tiered { .. }))
}
