//! The task that begins uploads when they are due, a few at a time. Partitions take turns, one object each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use stream_store_logic::archive::{ArchiveError, Schedule, Uploaded};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval};

use super::upload::{other, upload};
use super::{ArchiveHost, Led};
use crate::link::TRANSFERS_MAX;
use crate::{Store, StoreError, Task};

/// How often the task looks for records that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Objects that are compressed at a time, or wait for the link. That decides how many more are in flight.
const PREPARED_MAX: usize = 2;

type Key = (Uuid, PartitionIndex, LeaderEpoch);

#[derive(Debug)]
struct Tracked {
    /// What the operator calls the partition.
    subject: String,
    schedule: Schedule,
    is_uploading: bool,
    is_ahead: bool,
}

struct Archiver<'a, Host> {
    host: &'a Host,
    store: &'a Store,
    tracked: BTreeMap<Key, Tracked>,
    /// The uploads that wait for their turn, each with its end.
    due: VecDeque<(Led, Offset)>,
}

/// Archives until it is dropped. `store` is at `hanzo.archive.url`.
pub async fn run(host: impl ArchiveHost, store: Store) {
    let (host, store) = (&host, &store);
    let mut archiver = Archiver { host, store, tracked: BTreeMap::new(), due: VecDeque::new() };
    let preparing = &Semaphore::new(PREPARED_MAX);
    let mut uploads = FuturesUnordered::new();
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => archiver.poll(),
            Some((led, result)) = uploads.next() => archiver.finish(&led, result),
        }
        while uploads.len() < TRANSFERS_MAX
            && let Some((led, end)) = archiver.due.pop_front()
        {
            uploads.push(async move {
                let result = upload(host, store, preparing, &led, end).await;
                (led, result)
            });
        }
    }
}

impl<Host: ArchiveHost> Archiver<'_, Host> {
    fn poll(&mut self) {
        let (now, led) = (self.host.now(), self.host.led());
        let keys: BTreeSet<Key> = led.iter().map(key).collect();
        self.due.retain(|(led, _)| keys.contains(&key(led)));
        for (_, gone) in self.tracked.extract_if(.., |key, _| !keys.contains(key)) {
            self.store.succeeded(Task::Archive, &gone.subject);
        }
        for led in led {
            let tracked = self.tracked.entry(key(&led)).or_insert_with(|| Tracked {
                subject: format!("{}-{}", led.partition.topic, led.partition.partition),
                schedule: Schedule::default(),
                is_uploading: false,
                is_ahead: false,
            });
            let (archived, log_end) = (led.progress.offset, led.log_end);
            let was_ahead = std::mem::replace(&mut tracked.is_ahead, archived > log_end);
            if tracked.is_ahead {
                let error = other(ArchiveError::AheadOfLog { archived, log_end });
                self.store.failed(Task::Archive, &tracked.subject, &error);
            } else if was_ahead {
                self.store.succeeded(Task::Archive, &tracked.subject);
            }
            if !tracked.is_uploading
                && let Some(end) = tracked.schedule.poll(now, led.interval, led.backlog)
            {
                tracked.is_uploading = true;
                self.due.push_back((led, end));
            }
        }
        let oldest = self.tracked.values().filter_map(|tracked| tracked.schedule.due_since()).min();
        self.store.set_pending_since(Task::Archive, oldest);
    }

    fn finish(&mut self, led: &Led, result: Result<Option<Uploaded>, StoreError>) {
        let Some(tracked) = self.tracked.get_mut(&key(led)) else { return };
        tracked.is_uploading = false;
        match result {
            Ok(Some(uploaded)) => {
                tracked.schedule.on_uploaded(uploaded.end);
                self.store.succeeded(Task::Archive, &tracked.subject);
                self.host.uploaded(led, uploaded);
            }
            Ok(None) => tracked.schedule.on_failed(self.host.now().monotonic),
            Err(error) => {
                tracked.schedule.on_failed(self.host.now().monotonic);
                self.store.failed(Task::Archive, &tracked.subject, &error);
            }
        }
        // A round of many objects does not wait for a tick between them.
        if self.due.is_empty() {
            self.poll();
        }
    }
}

fn key(led: &Led) -> Key {
    (led.partition.topic_id, led.partition.partition, led.leader_epoch)
}
