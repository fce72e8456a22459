//! Recovering the logs of a directory without a broker: what its next start would do, and a clean stop after it.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_log::journal::Replayed;
use stream_log::{Log, LogConfig, LogError, Recovery, log_dir};
use stream_types::{TopicPartition, Uuid, WallMillis};

use super::journals::replay_journal;
use super::notes::{Noted, Notes};

/// Replays the journal of `dir`, reads every log again, cuts off what a crash tore, and marks the directory as one that was stopped cleanly.
/// `topic_id` knows the partitions that there are; other directories are left alone.
///
/// # Errors
/// When the disk refuses, or a log is damaged below what had been synced.
pub fn recover(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    topic_id: impl Fn(&TopicPartition) -> Option<Uuid>,
    broker_epoch: i64,
    now: WallMillis,
) -> Result<Replayed, LogError> {
    recover_with(disk, dir, topic_id, broker_epoch, now, |_, _| Ok(()))
}

/// As [`recover`], and calls `visit` with each recovered log before it is closed.
///
/// # Errors
/// The same, and the first error of `visit`.
pub fn recover_with<E: From<LogError>>(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    topic_id: impl Fn(&TopicPartition) -> Option<Uuid>,
    broker_epoch: i64,
    now: WallMillis,
    mut visit: impl FnMut(&TopicPartition, &mut Log) -> Result<(), E>,
) -> Result<Replayed, E> {
    let replayed = replay_journal(&**disk, dir)?;
    let (mut notes, _) = Notes::load(&**disk, dir, &[])?;
    let mut after = notes.clone();
    for (id, path) in log_dir::partitions(&**disk, dir)? {
        let Some(topic_id) = topic_id(&id) else { continue };
        let recovery = Recovery { may_lack_txn_indexes: true, ..notes.recovery(&id, topic_id) };
        let mut log = Log::open(Arc::clone(disk), &path, topic_id, LogConfig::OFFLINE, recovery, now)?;
        visit(&id, &mut log)?;
        let reader = log.reader();
        let (start, end) = (reader.log_start(), log.close()?);
        for (noted, offset) in [(Noted::RecoveryPoint, end), (Noted::HighWatermark, end), (Noted::LogStart, start)] {
            after.set(noted, &id, topic_id, offset);
        }
        after.set_extent(&id, Some(reader.extent()));
    }
    notes.write(&**disk, dir, after)?;
    log_dir::write_clean_shutdown(&**disk, dir, broker_epoch)?;
    Ok(replayed)
}
