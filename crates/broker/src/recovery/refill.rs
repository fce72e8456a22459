//! Fills the empty log of a partition's only replica from the backups, after this broker has lost a disk.
//!
//! Such a partition has no leader until the broker reports its log. The report waits for the refill, so the election records a loss only
//! from the end of the backup.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use stream_log::Log;
use stream_metadata::MetadataImage;
use stream_remote::backup::{Contents, PartitionId, select};
use stream_remote::tier::PartitionKey;
use stream_store::backup::Backups;
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError, Task};
use stream_types::{LeaderEpoch, Offset};
use tokio::sync::{OnceCell, oneshot};

use crate::broker::Broker;
use crate::features::store::restore_log::{
    RestoreError, TieredOutcomes, append_piece, end_open_transactions, tiered_state,
};
use crate::storage::partitions::{Partition, blocking};

const SYNC_POLL: Duration = Duration::from_millis(5);

/// The refills that this process has begun.
#[derive(Debug, Default)]
pub(crate) struct Refills {
    /// A sender is closed when its refill has ended.
    begun: BTreeMap<PartitionId, oneshot::Sender<()>>,
    /// Shared by the refills that run at the same time.
    backups: Weak<OnceCell<Backups>>,
}

impl Refills {
    /// Whether the report of this replica has to wait. Begins its refill if that is due.
    pub(crate) fn delays_report(
        &mut self,
        broker: &Arc<Broker>,
        image: &MetadataImage,
        partition: &Arc<Partition>,
    ) -> bool {
        let Some(store) = broker.store.client.as_ref().filter(|_| broker.config.backup_interval.is_some()) else {
            return false;
        };
        let id = id_of(partition);
        if !awaits_election(broker, image, id) {
            self.begun.remove(&id);
            return false;
        }
        if let Some(refill) = self.begun.get(&id) {
            return !refill.is_closed();
        }
        let is_empty = partition.reader().is_some_and(|reader| reader.log_end() == Offset::ZERO);
        if !is_empty || image.is_clone() || broker.store.contents(image, &partition.id.topic) == Contents::Bounds {
            return false;
        }
        let ((refill, running), backups) = (oneshot::channel(), self.backups.upgrade().unwrap_or_default());
        self.begun.insert(id, refill);
        self.backups = Arc::downgrade(&backups);
        let refill = Refill { broker: Arc::clone(broker), store: store.clone(), partition: Arc::clone(partition) };
        broker.spawn("refill from a backup", async move {
            let _held = (running, refill.broker.permits.refills.acquire().await);
            if let Err(error) = Box::pin(refill.run(&backups)).await {
                tracing::error!(partition = %refill.partition.id, "the lost log is not completely restored from its backup: {error}; \
                    `hanzo-stream topics restore {} --as NAME --at TIME` reads what the backups have", refill.partition.id.topic);
            }
        });
        true
    }
}

struct Refill {
    broker: Arc<Broker>,
    store: Store,
    partition: Arc<Partition>,
}

impl Refill {
    async fn run(&self, backups: &OnceCell<Backups>) -> Result<(), RestoreError> {
        let (store, id, now) = (&self.store, id_of(&self.partition), self.broker.clock.now());
        // Otherwise the backups may be those of another copy of the cluster.
        self.read(|| store.check_owner()).await?;
        let backups = backups.get_or_try_init(|| self.read(|| Backups::find(store, None))).await?;
        let image = self.broker.image();
        let manifests = backups.found().map(|found| &found.manifest);
        let manifests: Vec<_> = manifests
            .filter(|one| one.writer.generation == image.store_generation() && one.entry(id).is_some())
            .collect();
        let Some((manifest, entry)) = select(&manifests).and_then(|mut selection| selection.partitions.remove(&id))
        else {
            return Ok(());
        };
        let tiered = image.tiered(id.topic_id, id.index);
        let log_start = tiered.map_or(entry.log_start, |range| range.start.max(entry.log_start));
        let tiered = tiered.filter(|range| range.end > log_start);
        let from = tiered.map_or(log_start, |range| range.end);
        let pieces: Vec<_> = entry.pieces.iter().filter(|piece| piece.end > from).collect();
        // Without pieces the log still needs its start, or it would reuse offsets or serve deleted records from the tier.
        if pieces.is_empty() && log_start == Offset::ZERO {
            return Ok(());
        }
        let first = pieces.first().map_or(log_start, |piece| piece.from);
        let mut outcomes = TieredOutcomes::default();
        if let Some(range) = tiered {
            let key = PartitionKey { topic_id: id.topic_id, partition: id.index };
            let (state, _) = self.read(|| tiered_state(Manifests::new(store.clone()), key, range)).await?;
            outcomes = self.read(|| TieredOutcomes::load(Manifests::new(store.clone()), key, range)).await?;
            self.write(move |_, log| Ok(log.reset_tiered(log_start, &state, now.wall, |_| Ok(()))?)).await?;
        } else {
            self.write(move |_, log| Ok(log.truncate_fully(first, now.wall)?)).await?;
        }
        let reader = backups.reader();
        let appended = async {
            for piece in pieces {
                let stored = self.read(|| reader.read(id, manifest.writer, piece)).await?;
                let (until, damage) = (piece.end, stored.damage.clone());
                let append = move |partition: &Partition, log: &mut Log| {
                    // First, so that no crash leaves a loss that nothing reports.
                    for absent in stored.absent.iter().filter(|absent| absent.end > from) {
                        log.note_loss(absent.start.max(from)..absent.end)?;
                    }
                    append_piece(log, &partition.id, &stored, until, now)
                };
                let can_continue = self.write(append).await?;
                match damage {
                    Some(damage) if !can_continue => return Err(damage.into()),
                    Some(damage) => {
                        tracing::warn!(partition = %self.partition.id, "{damage}; every intact batch is restored")
                    }
                    None => {}
                }
            }
            Ok(())
        }
        .await;
        // The markers and the producers' last batches may be among what is lost.
        self.write(move |partition, log| {
            end_open_transactions(log, &partition.id, now, &outcomes, |_, is_commit| is_commit.unwrap_or(false))?;
            log.sync_now().map_err(stream_log::LogError::from)?;
            let end = log.reader().log_end();
            log.reader().set_high_watermark(end);
            log.advance_log_start(log_start.min(end))?;
            log.forget_producers()?;
            tracing::info!(partition = %partition.id, "the lost log is restored from its backup, up to offset {end}");
            Ok(())
        })
        .await?;
        // Before the election. After a crash the deleted records would otherwise return, or count as missing.
        let log_dirs = Arc::clone(&self.broker.log_dirs);
        let start = self.partition.reader().map(|reader| (Arc::clone(&self.partition), reader.log_start()));
        blocking(move || log_dirs.write_log_starts(start.as_slice())).await?;
        appended
    }

    /// Waits for the end of an outage.
    async fn read<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let attempt = || async {
            match request().await {
                Err(error) if !matches!(error.kind(), "store-object" | "store-owner") => Err(error),
                result => Ok(result),
            }
        };
        self.store.retry(Task::Read, &self.partition.id.to_string(), attempt).await
    }

    /// Runs on the log's thread, between two syncs, and only while the replica has no role.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Partition, &mut Log) -> Result<T, RestoreError> + Clone + Send + 'static,
    ) -> Result<T, RestoreError> {
        loop {
            let ((sender, result), work) = (oneshot::channel(), work.clone());
            self.partition.with_log(move |partition, log| {
                let is_idle = partition.leader_epoch() == LeaderEpoch::NONE && !partition.is_following();
                if let Some(log) = log.filter(|_| is_idle) {
                    // The broker may be stopping.
                    let _ = sender.send((!log.is_syncing()).then(|| work(partition, log)));
                }
            });
            match result.await {
                Ok(Some(result)) => return result,
                Ok(None) => tokio::time::sleep(SYNC_POLL).await,
                Err(_) => return Err(RestoreError::Write("it was closed, or has got a leader".to_owned())),
            }
        }
    }
}

fn id_of(partition: &Partition) -> PartitionId {
    PartitionId { topic_id: partition.topic_id, index: partition.id.partition }
}

fn awaits_election(broker: &Broker, image: &MetadataImage, id: PartitionId) -> bool {
    let (node, state) =
        (broker.node_id(), image.topics().by_id(id.topic_id).and_then(|topic| topic.partition(id.index)));
    state.is_some_and(|state| state.leader.is_none() && state.replicas == [node] && !state.has_all(node))
}
