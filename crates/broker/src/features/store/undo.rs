//! Keeps a topic's last records for the next backup, when a change is about to delete them.
//!
//! The change waits only for hard links and a small file, never for the store. Both survive a restart, and go when a backup has them.
//! They also go when the disk runs short, because the change may be the operator's way to free it.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_admin::time::format_moment;
use stream_disk::{Disk, wait_for_descriptor};
use stream_log::{LogReader, delete, hard_links};
use stream_metadata::config_def::{TopicConfig, effective_topic_config};
use stream_metadata::{ConfigResource, ConfigResourceType, MetadataImage, TopicImage};
use stream_store_logic::backup::{Contents, Cut, Manifest, PartitionId, PendingUndo, TopicState, Undo, UndoCause};
use stream_types::{LeaderEpoch, Offset};

use super::StoreState;
use crate::clock;
use crate::storage::partitions::Partition;

const DESCRIPTION: &str = "undo.json.gz";
const DESCRIPTION_BYTES_MAX: usize = 64 << 20;
/// Changes that wait for a store that is down. Further ones cannot be undone.
const PENDING_MAX: usize = 16_384;
/// Changes in one manifest.
const PER_BACKUP_MAX: usize = 256;
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The links go this long before producers would be refused: a twentieth of the disk, and at most this much.
const MARGIN_BYTES_MAX: u64 = 1 << 30;
/// Changes that cannot be undone completely, and that `cluster status` names.
const REPORTED_MAX: usize = 8;

/// The changes that no backup has yet.
#[derive(Debug, Default)]
pub(crate) struct PendingUndos {
    /// A broker that catches up at its start sees changes that happened long ago.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The oldest first.
    pending: VecDeque<Held>,
    /// So many of them are in the backup that is being written.
    taken: usize,
    losses: VecDeque<String>,
}

#[derive(Debug)]
struct Held {
    undo: PendingUndo,
    /// It need not exist.
    dir: PathBuf,
    has_links: bool,
}

/// A change that is about to happen.
#[derive(Debug)]
pub(crate) struct Change {
    image: Arc<MetadataImage>,
    topic: Arc<TopicImage>,
    cause: UndoCause,
    /// Those that this broker leads.
    logs: Vec<(PartitionId, LeaderEpoch, Arc<LogReader>)>,
}

/// What a restore needs to know of a topic.
pub(crate) fn topic_state(image: &MetadataImage, topic: &TopicImage) -> TopicState {
    TopicState {
        name: topic.name.to_string(),
        id: topic.id,
        partition_count: topic.partition_count(),
        replication_factor: topic
            .partitions
            .values()
            .next()
            .map_or(1, |first| first.replicas.len() - first.adding_replicas.len()),
        config: image
            .configs()
            .get(&ConfigResource::topic(&topic.name))
            .map(|own| BTreeMap::clone(own))
            .unwrap_or_default(),
    }
}

impl StoreState {
    /// For how long a deletion of the topic or of its records can be undone (milliseconds).
    pub(crate) fn undo_window_ms(&self, image: &MetadataImage, topic: &str) -> Option<i64> {
        let config = &self.context.config;
        let is_kept = config.backup_interval.is_some() && !config.backup_retention.is_zero() && !image.is_clone();
        (is_kept && matches!(self.contents(image, topic), Contents::Records(_)))
            .then(|| i64::try_from(config.backup_retention.as_millis()).unwrap_or(i64::MAX))
    }

    /// The deletions of these topics of `before`. Call it while their logs still have their roles.
    pub(crate) fn deletions(&self, before: &Arc<MetadataImage>, gone: &[&Arc<TopicImage>]) -> Vec<Change> {
        gone.iter().filter_map(|topic| self.change(before, topic, UndoCause::Deletion, |_| true)).collect()
    }

    /// The topics that keep less in `image` than in `before`.
    pub(crate) fn lowered_retentions(&self, before: &Arc<MetadataImage>, image: &MetadataImage) -> Vec<Change> {
        if !self.undos.is_active.load(Ordering::Acquire) {
            return Vec::new();
        }
        let changed = image.configs_changed_since(before);
        let topics: Vec<&Arc<TopicImage>> =
            match changed.iter().any(|resource| resource.kind == ConfigResourceType::Broker) {
                true => before.topics().iter().collect(),
                false => changed.iter().filter_map(|resource| before.topic(&resource.name)).collect(),
            };
        let config =
            |image, topic: &TopicImage| effective_topic_config(image, &self.context.static_config, &topic.name);
        let lowered = topics.into_iter().filter(|topic| {
            image.topics().by_id(topic.id).is_some() && keeps_less(&config(image, topic), &config(before, topic))
        });
        lowered.filter_map(|topic| self.change(before, topic, UndoCause::Retention, |_| true)).collect()
    }

    /// DeleteRecords that moves the starts of these logs.
    pub(crate) fn purges(&self, starts: &[(Arc<Partition>, Offset)]) -> Vec<Change> {
        let image = self.context.image();
        let mut purged = BTreeMap::<_, Vec<_>>::new();
        for (partition, start) in starts {
            if partition.reader().is_some_and(|reader| reader.log_start() < *start) {
                purged.entry(partition.topic_id).or_default().push(partition.id.partition);
            }
        }
        let change = |(topic_id, indexes): (_, Vec<_>)| {
            self.change(&image, image.topics().by_id(topic_id)?, UndoCause::Purge, |id| indexes.contains(&id.index))
        };
        purged.into_iter().filter_map(change).collect()
    }

    fn change(
        &self,
        image: &Arc<MetadataImage>,
        topic: &Arc<TopicImage>,
        cause: UndoCause,
        is_affected: impl Fn(&PartitionId) -> bool,
    ) -> Option<Change> {
        let is_active = self.undos.is_active.load(Ordering::Acquire);
        // The source of an unfinished restore has all of it.
        self.undo_window_ms(image, &topic.name).filter(|_| is_active && !image.is_restoring(topic.id))?;
        let ids = topic.partitions.keys().map(|index| PartitionId { topic_id: topic.id, index: *index });
        let led = |id: PartitionId| {
            let partition =
                self.context.partitions.get(id.topic_id, id.index).filter(|partition| partition.is_leading())?;
            Some((id, partition.leader_epoch(), Arc::clone(partition.online_reader().ok()?)))
        };
        Some(Change {
            image: Arc::clone(image),
            topic: Arc::clone(topic),
            cause,
            logs: ids.filter(is_affected).filter_map(led).collect(),
        })
    }

    /// Links the records that the changes would delete. Waits for the disk.
    pub(crate) fn keep(&self, changes: Vec<Change>) {
        for change in changes {
            let mut by_dir = BTreeMap::<PathBuf, Vec<_>>::new();
            for log in &change.logs {
                by_dir.entry(log.2.dir().parent().unwrap_or(Path::new("")).to_owned()).or_default().push(log);
            }
            if change.cause == UndoCause::Deletion && by_dir.is_empty() {
                // This broker may coordinate groups, whose commits go with the topic.
                by_dir.insert(PathBuf::new(), Vec::new());
            }
            by_dir.into_iter().for_each(|(log_dir, logs)| self.keep_in(&log_dir, &change, &logs));
            // A purge waits for the next backup, because Kafka Streams sends two a minute.
            if change.cause != UndoCause::Purge {
                self.backups.begin_soon();
            }
        }
    }

    fn keep_in(&self, log_dir: &Path, change: &Change, logs: &[&(PartitionId, LeaderEpoch, Arc<LogReader>)]) {
        let Change { image, topic, cause, .. } = change;
        let has_records = logs.iter().any(|(.., log)| log.log_start() < log.high_watermark());
        if !has_records && *cause != UndoCause::Deletion {
            return;
        }
        let mut undo = PendingUndo::new(topic_state(image, topic), self.context.clock.wall(), *cause);
        if self.undos.state.lock().pending.len() >= PENDING_MAX {
            return self.report_loss(&undo.undo, "too many changes wait for the object store");
        }
        let dir = log_dir.join(hard_links::DIR).join(format!("{}.{:016x}", undo.undo.time.0, clock::random_u64()));
        let disk = &*self.disk;
        let mut failure = match has_records {
            true if self.is_short_of_space(log_dir, MARGIN_BYTES_MAX) => Some("the disk is nearly full".to_owned()),
            true => disk.create_dir(&dir).err().map(|error| format!("cannot create {}: {error}", dir.display())),
            false => None,
        };
        let has_links = has_records && failure.is_none();
        for (id, leader_epoch, log) in logs.iter().copied() {
            let tiered = image.tiered(id.topic_id, id.index);
            let from = if has_links { tiered.map_or(Offset::ZERO, |range| range.end) } else { Offset(i64::MAX) };
            let (linked, result) = log.link_segments(&dir, id.index, from);
            failure = failure.or(result.err().map(|error| error.to_string()));
            undo.add(*id, *leader_epoch, &linked, tiered, image.archived_offset(id.topic_id, id.index));
        }
        if has_links {
            // Durable before the change removes the segments' own names.
            let parents =
                || [log_dir.join(hard_links::DIR), log_dir.to_owned()].iter().try_for_each(|dir| disk.sync_dir(dir));
            let written = disk.replace(&dir.join(DESCRIPTION), &undo.encode()).and_then(|()| parents());
            failure = failure.or(written.err().map(|error| format!("cannot write to {}: {error}", dir.display())));
        }
        failure.iter().for_each(|reason| self.report_loss(&undo.undo, reason));
        self.undos.state.lock().pending.push_back(Held { undo, dir, has_links });
    }

    /// Reads what an earlier process has left, or removes it if no backup will take it. Waits for the disk.
    pub(super) fn load_undos(&self) {
        // A change of this process would be found on the disk, and be pending twice.
        assert!(!self.undos.is_active.load(Ordering::Acquire), "earlier changes are loaded before new ones are kept");
        let config = &self.context.config;
        let is_active =
            config.backup_interval.is_some() && !config.backup_retention.is_zero() && !self.context.image().is_clone();

        let mut found = Vec::new();
        for root in self.context.disk_space.known().map(|(log_dir, ..)| log_dir.join(hard_links::DIR)) {
            let entries = wait_for_descriptor(|| self.disk.list(&root)).unwrap_or_default();
            for dir in entries.into_iter().filter(|entry| entry.is_dir).map(|entry| root.join(entry.name)) {
                match if is_active { read_description(&*self.disk, &dir) } else { Ok(None) } {
                    Ok(Some(undo)) => found.push(Held { undo, dir, has_links: true }),
                    Ok(None) => remove(&*self.disk, &dir),
                    Err(error) => tracing::error!(
                        "cannot back up the deleted records in {}, so they stay there until a start can read their \
                         {DESCRIPTION}: {error}",
                        dir.display()
                    ),
                }
            }
        }

        found.sort_by_key(|held| held.undo.undo.time);
        self.undos.state.lock().pending.extend(found);
        self.undos.is_active.store(is_active, Ordering::Release);
    }

    /// Has a checkpoint upload the oldest changes.
    pub(super) fn add_undos(&self, cut: &mut Cut) {
        let mut state = self.undos.state.lock();
        state.taken = state.pending.len().min(PER_BACKUP_MAX);
        state.pending.iter().take(state.taken).for_each(|held| cut.add_undo(&held.undo, &self.disk, &held.dir));
    }

    /// That checkpoint is stored. Waits for the disk.
    pub(super) fn release_undos(&self, manifest: &Manifest) {
        let (stored, has_more) = {
            let state = &mut *self.undos.state.lock();
            let taken = std::mem::take(&mut state.taken);
            assert!(taken <= state.pending.len(), "a change stays pending until its checkpoint is stored");
            (state.pending.drain(..taken).collect::<Vec<_>>(), taken == PER_BACKUP_MAX)
        };
        for (held, undo) in stored.iter().zip(&manifest.undo).filter(|(held, _)| held.has_links) {
            if undo.partitions.iter().any(|partition| partition.entry.end < partition.end) {
                self.report_loss(undo, "they could not be read");
            }
            remove(&*self.disk, &held.dir);
        }
        if has_more {
            self.backups.begin_soon();
        }
    }

    /// Whether a change waits for a backup.
    pub(crate) fn has_pending_undos(&self) -> bool {
        !self.undos.state.lock().pending.is_empty()
    }

    /// The recent changes whose last records are in no backup.
    pub(crate) fn undo_losses(&self) -> Vec<String> {
        self.undos.state.lock().losses.iter().cloned().collect()
    }

    /// Gives up links where the disk runs short, until the broker stops.
    pub(super) async fn free_space_of_undos(self: Arc<Self>) {
        while self.context.stopping.sleep(SPACE_CHECK_INTERVAL).await {
            if self.undos.state.lock().pending.iter().any(|held| held.has_links) {
                let state = Arc::clone(&self);
                // It ends early only with the runtime.
                let _ = tokio::task::spawn_blocking(move || state.evict_undos()).await;
            }
        }
    }

    fn evict_undos(&self) {
        let log_dirs: Vec<PathBuf> = self.context.disk_space.known().map(|(log_dir, ..)| log_dir.to_owned()).collect();
        for log_dir in log_dirs {
            while self.is_short_of_space(&log_dir, MARGIN_BYTES_MAX) {
                let mut state = self.undos.state.lock();
                let Some(held) = state.pending.iter_mut().find(|held| held.has_links && held.dir.starts_with(&log_dir))
                else {
                    break;
                };
                held.has_links = false;
                let (undo, dir) = (held.undo.undo.clone(), held.dir.clone());
                drop(state);
                remove(&*self.disk, &dir);
                self.report_loss(&undo, "the disk is nearly full");
            }
        }
    }

    /// Whether the free space is within a margin of the first refusal: a twentieth of the disk, and at most `margin_bytes_max`.
    pub(crate) fn is_short_of_space(&self, log_dir: &Path, margin_bytes_max: u64) -> bool {
        let Ok(Some(space)) = self.context.host.space(log_dir) else { return false };
        let margin = (space.total_bytes / 20).min(margin_bytes_max);
        space.free_bytes <= self.context.config.disk_floor_bytes().saturating_add(margin)
    }

    fn report_loss(&self, undo: &Undo, reason: &str) {
        let (cause, topic, time) = (undo.cause.name(), &undo.topic.name, format_moment(undo.time.0));
        let message = format!(
            "the {cause} of topic {topic} at {time} can be undone only as far as earlier backups go: its last records were not kept, \
             because {reason}"
        );
        tracing::warn!("{message}");
        let losses = &mut self.undos.state.lock().losses;
        losses.push_back(message);
        losses.drain(..losses.len().saturating_sub(REPORTED_MAX));
    }
}

/// Whether `after` can delete a record that `before` keeps.
fn keeps_less(after: &TopicConfig, before: &TopicConfig) -> bool {
    let limits = |config: &TopicConfig| {
        [config.retention_ms, config.retention_bytes]
            .map(|limit| if limit < 0 || !config.cleanup_policy.delete { i64::MAX } else { limit })
    };
    limits(after).into_iter().zip(limits(before)).any(|(after, before)| after < before)
        || (after.cleanup_policy.compact && !before.cleanup_policy.compact)
        || (after.tiering.is_none() && before.tiering.is_some())
}

/// `None` without a description: the change had not happened yet, and the log still has the records.
fn read_description(disk: &dyn Disk, dir: &Path) -> io::Result<Option<PendingUndo>> {
    match wait_for_descriptor(|| disk.read(&dir.join(DESCRIPTION), DESCRIPTION_BYTES_MAX)) {
        Ok(bytes) => PendingUndo::decode(&bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn remove(disk: &dyn Disk, dir: &Path) {
    if let Err(error) = delete::remove_links(disk, dir) {
        tracing::error!("cannot remove the links to deleted records, the next start retries: {error}");
    }
}
