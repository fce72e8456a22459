//! Gives the archive task the broker's partitions and its controller.

use std::sync::Arc;

use parking_lot::Mutex;
use stream_codec::batch::BatchIter;
use stream_disk::throttle::in_background;
use stream_log::{LogReader, ReadError};
use stream_metadata::commands::CommitArchive;
use stream_metadata::image::ArchiveSettings;
use stream_metadata::{Command, MetadataImage, Reply, TopicImage};
use stream_store::Store;
use stream_store::archive::{ArchiveHost, Led};
use stream_store::read::{RemoteRead, RemoteRecords};
use stream_store_logic::archive::{ArchivedPartition, Backlog, Batches, Uploaded};
use stream_types::{ArchiveProgress, LeaderEpoch, Now, Offset};
use tokio::task::spawn_blocking;

use super::StoreState;

/// The size of one read of the log (bytes).
const READ_BYTES: usize = 1024 * 1024;

/// Starts the archive task.
pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    let Some(url) = &state.context.config.archive_url else { return };
    let host = Host { state: Arc::clone(state), topics: Mutex::default() };
    super::spawn(&state.context, store, stream_store::archive::run(host, store.at(url)));
}

/// The archived topics, looked up again only when a configuration has changed.
#[derive(Debug, Default)]
pub(super) struct ArchivedTopics {
    image: Arc<MetadataImage>,
    settings: Vec<(String, ArchiveSettings)>,
}

impl ArchivedTopics {
    pub(super) fn of<'a>(
        &'a mut self,
        image: &'a Arc<MetadataImage>,
    ) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a ArchiveSettings)> {
        let before = std::mem::replace(&mut self.image, Arc::clone(image));
        if !image.shares_configs_with(&before) {
            self.settings = image.archived_topics().map(|(name, settings)| (name.to_owned(), settings)).collect();
        }
        self.settings.iter().filter_map(|(name, settings)| Some((image.topic(name)?, settings)))
    }
}

struct Host {
    state: Arc<StoreState>,
    topics: Mutex<ArchivedTopics>,
}

impl Host {
    /// The partition's log, while this broker leads it in that epoch.
    fn reader(&self, led: &Led) -> Option<Arc<LogReader>> {
        let partition = self.state.context.partitions.get(led.partition.topic_id, led.partition.partition)?;
        partition.check_leader_epoch(led.leader_epoch).ok()?;
        partition.online_reader().ok().cloned()
    }

    /// Reads records that are only in tiered storage. `None` if the metadata does not show them yet.
    async fn read_remote(&self, led: &Led, offset: Offset) -> Result<Option<RemoteRead>, String> {
        let partition = self.state.context.partitions.get(led.partition.topic_id, led.partition.partition);
        let source =
            partition.and_then(|partition| self.state.remote_reads.source(&self.state.context.image(), &partition));
        let Some((reader, source)) = source.filter(|(_, source)| offset < source.range.end) else { return Ok(None) };
        let read = reader.read_wait(&source, offset, READ_BYTES).await;
        read.map(Some).map_err(|error| format!("the tiered records at offset {offset} cannot be read: {error}"))
    }
}

impl ArchiveHost for Host {
    fn now(&self) -> Now {
        self.state.context.clock.now()
    }

    fn led(&self) -> Vec<Led> {
        let (image, mut led) = (self.state.context.image(), Vec::new());
        for (topic, settings) in self.topics.lock().of(&image) {
            for index in topic.partitions.keys().copied() {
                let Some(replica) = self.state.context.partitions.get(topic.id, index) else { continue };
                let leader_epoch = replica.leader_epoch();
                let Some(reader) = replica.online_reader().ok().filter(|_| leader_epoch != LeaderEpoch::NONE) else {
                    continue;
                };
                let progress = image.archive_progress(topic.id, index);
                if replica.is_mirror() && reader.log_end() < progress.offset {
                    // It is being copied again, and has not reached the archived records yet.
                    continue;
                }
                led.push(Led {
                    partition: ArchivedPartition {
                        topic: topic.name.to_string(),
                        topic_id: topic.id,
                        partition: index,
                    },
                    leader_epoch,
                    interval: settings.interval,
                    progress,
                    backlog: backlog(reader, progress.offset),
                    log_end: reader.log_end(),
                });
            }
        }
        self.state.archive.counts.lock().retain(|topic_id, _| image.topics().by_id(*topic_id).is_some());
        led
    }

    async fn read(&self, led: &Led, offset: Offset, end: Offset) -> Result<Option<Batches>, String> {
        let Some(reader) = self.reader(led).filter(|reader| reader.last_stable_offset() >= end) else {
            return Ok(None);
        };
        let log_start = reader.log_start();
        let mut offset = offset.max(log_start);
        if offset < reader.local_start() {
            match self.read_remote(led, offset).await? {
                Some(RemoteRead::Records(RemoteRecords { parts, aborted, .. })) => {
                    let batches = parts.into_iter().flat_map(BatchIter::new).map_while(Result::ok).collect();
                    return Ok(Some(Batches { log_start, batches, aborted }));
                }
                Some(RemoteRead::Local(next)) => offset = next,
                None => return Ok(None),
            }
        }
        let read = spawn_blocking(move || in_background(|| read_local(&reader, offset)))
            .await
            .map_err(|error| error.to_string())?;
        // A replica that has become a follower may have truncated its log.
        if self.reader(led).is_none() {
            return Ok(None);
        }
        read.map_err(|error| format!("the log cannot be read at offset {offset}: {error}"))
    }

    async fn commit(&self, led: &Led, from: ArchiveProgress, to: ArchiveProgress) -> bool {
        let ArchivedPartition { topic_id, partition, .. } = led.partition;
        let command = CommitArchive { topic_id, partition, leader_epoch: led.leader_epoch, from, to };
        let reply = self.state.context.controller.submit(Command::CommitArchive(command)).await;
        matches!(reply, Ok(Reply::CommitArchive(Ok(()))))
    }

    fn uploaded(&self, led: &Led, uploaded: Uploaded) {
        let mut counts = self.state.archive.counts.lock();
        let counts = counts.entry(led.partition.topic_id).or_default();
        counts.objects += u64::from(uploaded.records > 0);
        counts.records += uploaded.records;
        counts.bytes += uploaded.bytes;
    }
}

/// Estimates the bytes from the average size of a record, which needs no disk.
fn backlog(reader: &LogReader, archived: Offset) -> Backlog {
    let (start, last_stable) = (reader.log_start(), reader.last_stable_offset());
    let count = |from: Offset, end: Offset| u64::try_from(end.get() - from.get()).unwrap_or(0);
    let record_bytes = reader.size().bytes / count(reader.local_start(), reader.log_end()).max(1);
    Backlog { archived, last_stable, bytes: record_bytes.saturating_mul(count(archived.max(start), last_stable)) }
}

/// `None` if the log start or the local start has just moved.
fn read_local(reader: &LogReader, offset: Offset) -> Result<Option<Batches>, Box<dyn std::error::Error + Send + Sync>> {
    let log_start = reader.log_start();
    let (slice, aborted) = match reader.read_committed(offset.max(log_start), READ_BYTES, true) {
        Err(ReadError::OffsetOutOfRange { .. } | ReadError::Tiered { .. }) => return Ok(None),
        read => read?,
    };
    let batches: Vec<_> = BatchIter::new(slice.to_bytes()?).collect::<Result<_, _>>()?;
    if batches.is_empty() && !slice.is_empty() {
        return Err("its batch is incomplete".into());
    }
    Ok(Some(Batches { log_start, batches, aborted }))
}
