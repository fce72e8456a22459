//! The task of one queue: it loads the state, runs the timer and the writer of dead letters, and unloads the queue.

use std::sync::Arc;
use std::time::Duration;

use stream_log::{LogReader, ReadBound};
use stream_metadata::config_def::OffsetReset;
use stream_partition::share::{SharePartition, Version};
use stream_types::share::StateWrite;
use stream_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::{sleep, timeout};

use super::queue::count;
use super::read::readable_end;
use super::{Closed, Queue, Queues};
use crate::storage::partitions::{Partition, error_map};

/// How soon a queue without requests notices that its leadership has ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A queue without changes is unloaded after this time. That also repairs a missed notice of a reset.
const IDLE_MAX: Duration = Duration::from_secs(60);
const LOAD_BACKOFF: Duration = Duration::from_millis(200);

impl Queues {
    pub(super) async fn run(self: Arc<Self>, queue: Arc<Queue>, subscribes: bool) {
        match Box::pin(self.load(&queue, subscribes)).await {
            Ok(()) => tokio::select! {
                () = self.run_timer(&queue) => {}
                () = self.write_dead_letters(&queue) => {}
                () = queue.wake_line() => {}
            },
            Err(error @ (ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId)) => {
                // Clients retry without a pause.
                sleep(LOAD_BACKOFF).await;
                queue.close(if subscribes { Closed::Refused(error) } else { Closed::Uninitialized });
            }
            Err(ErrorCode::FencedLeaderEpoch) => queue.close(Closed::Fenced),
            Err(error) => {
                tracing::debug!("share partition {} is not loaded: {error}", queue.key);
                sleep(LOAD_BACKOFF).await;
            }
        }
        queue.close(Closed::Outdated);
        self.hand_over(&queue);
        // Its successor may have the same epochs, and must read everything that this queue confirms.
        queue.wait_for(|state| state.has_ended().then_some(())).await;
        self.unload(&queue);
        // A load that has failed leaves its handover unclaimed.
        self.handovers.changed.notify_one();
        queue.wake_all();
    }

    async fn load(&self, queue: &Queue, subscribes: bool) -> Result<(), ErrorCode> {
        let Queue { key, partition, leader_epoch, .. } = queue;
        if *leader_epoch == LeaderEpoch::NONE {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let last_reader = self.state.last_reader(key).await?;
        let previous = last_reader.filter(|previous| previous < leader_epoch);
        if let Some(previous) = previous {
            self.await_handover(key, previous).await;
        }
        // No state of that leader can be about a later record.
        let log = partition.online_reader()?;
        let known_end = previous.map(|epoch| end_of_epoch(log, epoch));
        let mut stored = match self.state.read(key, *leader_epoch, known_end).await {
            Err(ErrorCode::GroupIdNotFound) if subscribes => {
                self.state.subscribe(&key.group_id, key.topic_id).await?;
                // This broker's metadata may lack the internal topics that were just created.
                self.state.read(key, *leader_epoch, None).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?
            }
            result => result?,
        };
        stored.leader_epoch = *leader_epoch;
        if stored.start_offset >= Offset::ZERO {
            let log_end = log.log_end();
            queue.install(&stored, log_end, |machine| self.take_over(queue, machine, last_reader, log_end));
            return Ok(());
        }
        let start_offset = self.initial_offset(queue).await?;
        // Stored before the first delivery: after a crash, `latest` would be beyond the records that were delivered.
        let write = StateWrite {
            state_epoch: stored.state_epoch,
            leader_epoch: *leader_epoch,
            start_offset,
            ranges: Vec::new(),
        };
        self.state.write(vec![(key.clone(), write)]).await.into_iter().collect::<Result<(), _>>()?;
        stored.start_offset = start_offset;
        if self.context.image().is_held_by(&partition.id.topic, &key.group_id) {
            // Retention has kept them for this group, and now deletes them.
            queue.count_deleted(count(&(log.log_start()..start_offset)));
        }
        queue.install(&stored, Offset::ZERO, |_| {});
        Ok(())
    }

    async fn initial_offset(&self, queue: &Queue) -> Result<Offset, ErrorCode> {
        let (config, log) = (queue.config(), queue.partition.online_reader()?);
        if !queue.partition.is_settled() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let end = readable_end(log, config.starts_at_last_stable);
        match config.offset_reset {
            OffsetReset::Earliest => Ok(log.log_start()),
            OffsetReset::Latest => Ok(end),
            OffsetReset::ByDuration(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                let timestamp = self.context.clock.wall().0.saturating_sub(age_ms).max(0);
                Ok(self.offset_for_time(&queue.partition, timestamp).await?.unwrap_or(end))
            }
        }
    }

    /// Searches the local log first, so that a segment that becomes tiered meanwhile is not missed.
    async fn offset_for_time(&self, partition: &Partition, timestamp: i64) -> Result<Option<Offset>, ErrorCode> {
        let log = partition.online_reader()?;
        let searched = Arc::clone(log);
        let local = self.on_disk_thread(move || searched.offset_for_time(timestamp, ReadBound::HighWatermark)).await?;
        let local = local.inspect_err(|error| partition.read_failed(error));
        let mut found = local.map_err(|error| error_map::read_error(&partition.id, &error))?;
        let local_start = log.local_start();
        let tiered = log.log_start()..local_start;
        if !tiered.is_empty() {
            let source = self.store.remote_reads.source(&self.context.image(), partition);
            let source = source.filter(|(_, source)| source.range.end >= local_start);
            let (reader, source) = source.ok_or(ErrorCode::KafkaStorageError)?;
            let remote = reader.offset_for_time(&source, tiered, timestamp).await;
            found = remote.map_err(|_| ErrorCode::KafkaStorageError)?.or(found);
        }
        Ok(found.map(|found| found.offset))
    }

    /// Ends locks and backoffs in time. Returns when the queue is closed.
    async fn run_timer(self: &Arc<Self>, queue: &Arc<Queue>) {
        let (mut last_version, mut changed_at) = (Version::default(), self.context.clock.monotonic());
        while let Some((version, now)) = queue.update(|machine, now| {
            // Without workers too, so that a loss is reported when it happens.
            queue.advance_log_start(machine, queue.partition.reader().map_or(Offset::ZERO, |log| log.log_start()));
            (machine.version(), now)
        }) {
            self.write([queue]);
            if version != last_version {
                (last_version, changed_at) = (version, now);
            }
            let timer = {
                let mut state = queue.lock();
                if now.since(changed_at) >= IDLE_MAX && state.machine.as_ref().is_some_and(SharePartition::is_idle) {
                    state.closed.get_or_insert(Closed::Outdated);
                    return;
                }
                let (deadline, check) =
                    (state.machine.as_ref().and_then(SharePartition::deadline), now.plus(CHECK_INTERVAL));
                state.timer = deadline.map_or(check, |deadline| deadline.min(check));
                state.timer
            };
            let _ = timeout(timer.since(now), queue.rescheduled.notified()).await;
        }
    }

    fn unload(&self, Queue { key, .. }: &Queue) {
        let mut by_group = self.by_group.write();
        let queues = by_group.get_mut(&key.group_id).expect("only its own task removes a queue");
        queues.remove(&(key.topic_id, key.partition));
        if queues.is_empty() {
            by_group.remove(&key.group_id);
        }
    }
}

/// Where the records of the leader epochs up to `epoch` end. The log start, if the log knows no epochs.
fn end_of_epoch(log: &LogReader, epoch: LeaderEpoch) -> Offset {
    // An epoch without records is unknown to a log that was refilled from its backup.
    let known = log.latest_epoch().and_then(|latest| log.epoch_end_offset(epoch.min(latest)));
    known.map_or(log.log_start(), |(_, end)| end)
}
