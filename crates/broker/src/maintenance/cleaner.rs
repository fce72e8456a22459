//! The thread that compacts logs, one after another (`log.cleaner.*`).
//!
//! Only planning and applying are done on a log's own thread; reading and writing segments is done here. What it holds
//! in memory is the keys of one log, bounded by `log.cleaner.dedupe.buffer.size`.
//!
//! How old records are is compared with the wall clock. When that has jumped, nothing is compacted by age, nor kept from it,
//! until retention has been looked at again: somebody may put the clock right meanwhile.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use stream_client::EraseObstacle;
use stream_disk::throttle::in_background;
use stream_host::spawn_thread;
use stream_log::{Compacted, CompactionError, CompactionPlan, LogError};
use stream_metadata::config_def::{self, TopicConfig};
use stream_store_logic::backup::PartitionId;
use stream_types::{Monotonic, Now, Offset, PartitionIndex, Uuid, WallMillis, planted};

use super::maintainer::StopSignal;
use super::retention::has_jumped;
use super::rounds::on_log;
use crate::broker::Broker;
use crate::net::OTHERS_PART;
use crate::storage::partitions::Partition;

const BACKOFF_DEFAULT_MILLIS: i64 = 15_000;
const KEY_BYTES_DEFAULT: i64 = 128 * 1024 * 1024;
/// Of the memory that the broker may use, the part that keys may take. With more, a large answer would wait for a compaction.
const KEY_MEMORY_PART: u64 = OTHERS_PART as u64;

/// The running cleaner. Once this is dropped, the thread ends after its current round.
#[derive(Debug)]
pub(super) struct Cleaner {
    signal: Arc<StopSignal>,
}

impl Cleaner {
    pub(super) fn start(broker: &Arc<Broker>) -> io::Result<Cleaner> {
        let cleaner = Cleaner { signal: Arc::default() };
        let signal = Arc::clone(&cleaner.signal);
        let last = broker.clock.now();
        let mut work = Work {
            broker: Arc::clone(broker),
            uncleanable: HashSet::new(),
            last,
            wall_trusted_from: Monotonic::default(),
        };
        spawn_thread(&broker.host, thread::Builder::new().name("cleaner".into()), move || {
            let mut wait = Duration::ZERO;
            while signal.goes_on_after(wait) {
                work.clean_all();
                wait = work.backoff();
            }
        })?;
        Ok(cleaner)
    }

    /// Begins the next round without waiting for `log.cleaner.backoff.ms`.
    pub(super) fn wake(&self) {
        self.signal.wake();
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        self.signal.stop();
    }
}

struct Work {
    broker: Arc<Broker>,
    /// Partitions with a batch that cannot be read; not tried again before a restart.
    uncleanable: HashSet<(Uuid, PartitionIndex)>,
    /// When logs were looked at last.
    last: Now,
    /// Until then the wall clock may be wrong.
    wall_trusted_from: Monotonic,
}

/// What one look at a log led to.
#[derive(Debug)]
enum Outcome {
    NothingToDo,
    Compacted(Compacted),
}

#[derive(Debug, thiserror::Error)]
enum CleanError {
    #[error(transparent)]
    Run(#[from] CompactionError),
    #[error(transparent)]
    Log(#[from] LogError),
}

impl Work {
    fn backoff(&self) -> Duration {
        let millis = self.number("log.cleaner.backoff.ms", BACKOFF_DEFAULT_MILLIS);
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }

    fn number(&self, key: &str, default: i64) -> i64 {
        self.broker.static_config.effective_number(&self.broker.image(), key).unwrap_or(default)
    }

    fn key_bytes_max(&self) -> usize {
        let configured = self.number("log.cleaner.dedupe.buffer.size", KEY_BYTES_DEFAULT);
        let allowed = self.broker.config.memory_bytes / KEY_MEMORY_PART;
        usize::try_from(u64::try_from(configured).unwrap_or(0).min(allowed)).unwrap_or(usize::MAX)
    }

    /// What the wall clock says, unless it has jumped.
    fn trusted_wall(&mut self) -> Option<WallMillis> {
        let now = self.broker.clock.now();
        if has_jumped(std::mem::replace(&mut self.last, now), now) {
            self.wall_trusted_from = now.monotonic.plus(self.broker.config.log.retention_check_interval);
        }
        (now.monotonic >= self.wall_trusted_from).then_some(now.wall)
    }

    /// Those for which an erasure waits come first.
    fn partitions_in_order(&self) -> Vec<Arc<Partition>> {
        let (broker, requests) = (&self.broker, &self.broker.requested_compactions);
        requests.prune(|(topic_id, index)| {
            let partition = broker.partitions.get(topic_id, index)?;
            Some(broker.log_dirs.first_dirty(&partition).max(partition.reader()?.log_start()))
        });

        let mut partitions = broker.partitions.all();
        partitions.sort_by_cached_key(|partition| requests.get((partition.topic_id, partition.id.partition)).is_none());
        partitions
    }

    fn clean_all(&mut self) {
        for partition in self.partitions_in_order() {
            if self.number("log.cleaner.threads", 1) == 0 || self.broker.image().is_deletion_suspended() {
                return;
            }
            let key = (partition.topic_id, partition.id.partition);
            if !partition.is_damaged() {
                // It may have been replicated again.
                self.uncleanable.remove(&key);
            }
            let id = PartitionId { topic_id: key.0, index: key.1 };
            if self.uncleanable.contains(&key) || self.broker.store.backups.delays_compaction(id) {
                continue;
            }
            let outcome = self.clean(&partition);
            if outcome.is_err() {
                let failure = EraseObstacle::Other("its compaction has failed; the broker's log has the cause".into());
                self.broker.requested_compactions.set_obstacle(key, Some((Offset::ZERO, failure)));
            }
            match outcome {
                Ok(Outcome::NothingToDo) => {}
                Ok(Outcome::Compacted(done)) => tracing::info!(
                    partition = %partition.id,
                    "compacted {} segments, {} bytes, to {} segments, {} bytes",
                    done.segments_before,
                    done.bytes_before,
                    done.segments_after,
                    done.bytes_after,
                ),
                // Its topic is deleted.
                Err(_) if partition.reader().is_none() => {}
                Err(CleanError::Log(LogError::Offline { .. })) => {}
                Err(error @ CleanError::Run(CompactionError::Corrupt { .. })) => {
                    tracing::error!(partition = %partition.id,
                        "compaction is disabled for this partition until restart: {error}");
                    self.uncleanable.insert(key);
                    partition.note_damaged(&error.to_string());
                }
                Err(CleanError::Run(CompactionError::Disk(error))) if error.is_damage() => {
                    partition.found_damaged(&error.to_string())
                }
                Err(CleanError::Run(CompactionError::Disk(error))) if !error.is_no_space() => {
                    partition.storage_failed(&format!("compaction of {} failed: {error}", partition.id));
                }
                Err(error) => tracing::error!(partition = %partition.id, "compaction failed: {error}"),
            }
        }
    }

    fn clean(&mut self, partition: &Arc<Partition>) -> Result<Outcome, CleanError> {
        let topic =
            config_def::effective_topic_config(&self.broker.image(), &self.broker.static_config, &partition.id.topic);
        if !topic.cleanup_policy.compact {
            return Ok(Outcome::NothingToDo);
        }
        planted::panic_at("panic-in-the-cleaner");
        let wall = self.trusted_wall();
        if let Some(now) = wall.filter(|_| topic.max_compaction_lag_ms < i64::MAX) {
            // What nobody writes to any more would wait for ever.
            on_log(partition, move |log| log.roll_if_due(now)).transpose()?;
        }
        let key = (partition.topic_id, partition.id.partition);
        if let Some(requested) = self.broker.requested_compactions.get(key) {
            let (end, now) = (requested.highest_end, self.broker.clock.wall());
            on_log(partition, move |log| log.roll_below(end, now)).transpose()?;
        }

        let first_dirty = self.broker.log_dirs.first_dirty(partition);
        let Some(Some(mut plan)) = on_log(partition, move |log| log.plan_compaction(first_dirty)) else {
            return Ok(Outcome::NothingToDo);
        };
        plan.keep_tombstones_from(partition.tombstone_removal_limit(self.broker.clock.monotonic()));
        let archive_limit = self.broker.image().archive_limit(&partition.id.topic, partition.id.partition);
        let outcome = match self.is_wanted(key, &topic, &mut plan, wall, archive_limit) {
            Ok(true) => self.run(partition, &plan),
            Ok(false) => {
                abandon(partition);
                Ok(Outcome::NothingToDo)
            }
            Err(error) => {
                abandon(partition);
                Err(error.into())
            }
        };
        match outcome {
            // Checked on the log's thread, after a truncation that is under way.
            Err(CleanError::Run(_)) if on_log(partition, move |_| plan.is_obsolete()) == Some(true) => {
                Ok(Outcome::NothingToDo)
            }
            outcome => outcome,
        }
    }

    /// Takes out of the plan what is too young or not archived, and says whether the rest is worth a compaction. Without a wall clock,
    /// nothing is known to be old.
    fn is_wanted(
        &self,
        key: (Uuid, PartitionIndex),
        topic: &TopicConfig,
        plan: &mut CompactionPlan,
        wall: Option<WallMillis>,
        archive_limit: Option<Offset>,
    ) -> Result<bool, CompactionError> {
        let requests = &self.broker.requested_compactions;
        if archive_limit.is_some_and(|limit| !plan.leave_from(limit)) {
            return Ok(false);
        }

        let ago = |lag_ms: i64| wall.map(|now| WallMillis(now.0.saturating_sub(lag_ms)));
        let end_without_lag = plan.end();
        let mut has_old_records = true;
        if topic.min_compaction_lag_ms > 0 && !planted::is("young-records-are-compacted") {
            has_old_records = match ago(topic.min_compaction_lag_ms) {
                Some(latest) => plan.leave_later_than(latest)?,
                None => false,
            };
        }
        let young_from = if has_old_records { plan.end() } else { Offset::ZERO };
        let is_held_by_lag = young_from < end_without_lag;
        requests.set_obstacle(key, is_held_by_lag.then_some((young_from, EraseObstacle::MinCompactionLag)));
        if !has_old_records {
            return Ok(false);
        }

        let is_requested = requests.get(key).is_some_and(|requested| plan.end() >= requested.lowest_end);
        if is_requested || plan.dirty_ratio() >= topic.min_cleanable_dirty_ratio {
            return Ok(true);
        }
        match ago(topic.max_compaction_lag_ms) {
            Some(earliest) if topic.max_compaction_lag_ms < i64::MAX => plan.has_earlier_than(earliest),
            _ => Ok(false),
        }
    }

    fn run(&self, partition: &Arc<Partition>, plan: &CompactionPlan) -> Result<Outcome, CleanError> {
        let mut room = self.broker.memory.reserve_for_keys();
        let done =
            in_background(|| plan.run(self.broker.clock.wall(), self.key_bytes_max(), &mut |bytes| room.resize(bytes)));
        drop(room);
        let replacement = match done {
            Ok(replacement) => replacement,
            Err(error) => {
                abandon(partition);
                return Err(error.into());
            }
        };
        let (log_dirs, replica) = (Arc::clone(&self.broker.log_dirs), Arc::clone(partition));
        // One step, so that the checkpoint is not raised after a truncation has lowered it.
        let applied = on_log(partition, move |log| {
            let Some(compacted) = log.apply_compaction(replacement)? else { return Ok(Outcome::NothingToDo) };
            log_dirs.write_first_dirty(&replica, compacted.first_dirty)?;
            Ok(Outcome::Compacted(compacted))
        });
        applied.unwrap_or(Ok(Outcome::NothingToDo))
    }
}

fn abandon(partition: &Arc<Partition>) {
    partition.with_log(|_, log| {
        if let Some(log) = log {
            log.abandon_compaction();
        }
    });
}
