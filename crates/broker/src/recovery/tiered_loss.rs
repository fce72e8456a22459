//! `cluster accept-loss` for objects that are missing from tiered storage.
//!
//! A missing segment is only reported: all other records stay readable, and the object may come back. A manifest that
//! cannot be rebuilt hides every segment, so the partition returns to an earlier one.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use stream_client::{AcceptLoss, LossReport, LostOffsets};
use stream_codec::batch::{Batch, BatchHeader};
use stream_metadata::commands::{CommitManifest, SuppliedEvent};
use stream_metadata::{Command, Reply};
use stream_mirror::placeholder;
use stream_store::backup::{Catalog, read_manifest};
use stream_store::read::Source;
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError, Task};
use stream_store_logic::tier::{Gap, Manifest};
use stream_types::{LeaderEpoch, ManifestId, Offset, TieredRange, TopicPartition};

use super::accept_loss::{ACCEPT_LOSS, audit_text};
use crate::broker::Broker;
use crate::features::store::backup::read_image;
use crate::security::audit::AuditedChange;
use crate::storage::partitions::Partition;

/// What to do about a segment with these offsets that is missing.
pub(crate) fn segment_remedy(TopicPartition { topic, partition }: &TopicPartition, offsets: Range<Offset>) -> String {
    let Range { start, end } = offsets;
    format!(
        "put the object back, or else move only the groups that are stuck at offsets {start} to {}; this previews it: \
         'hanzo-stream groups reset-offsets GROUP --topic {topic}:{partition} --to-offset {end}'",
        end.plus(-1)
    )
}

/// For the partition's leader.
pub(super) async fn accept(
    broker: &Broker,
    change: &AuditedChange,
    partition: &Partition,
    request: &AcceptLoss,
    report: &mut LossReport,
) {
    let source = broker.store.remote_reads.source(&broker.image(), partition);
    let Some((store, (_, source))) = broker.store.client.as_ref().zip(source) else { return };
    let loss = TieredLoss { broker, change, partition, store, manifests: Manifests::new(store.clone()), source };

    let checked = match loss.manifests.get(loss.source.key, loss.source.range).await {
        Ok(manifest) => loss.report_missing_segments(&manifest, report).await,
        Err(damage) if damage.is_damage() => {
            report.notes.push(format!("{damage}, and cannot be rebuilt; put it back if you can"));
            report.refusal =
                Box::pin(loss.return_to_earlier(request, report)).await.err().map(|error| error.to_string());
            Ok(())
        }
        Err(error) => Err(error),
    };
    if let Err(error) = checked {
        report.notes.push(format!("the tiered records were not checked: {error}"));
    }

    if broker.config.backup_interval.is_some() && !(report.holes.is_empty() && report.unreadable.is_empty()) {
        let topic = &partition.id.topic;
        report.notes.push(format!(
            "if a backup from before these records were tiered is still kept, 'hanzo-stream topics restore {topic} \
             --as NAME --at TIME' copies them"
        ));
    }
}

struct TieredLoss<'a> {
    broker: &'a Broker,
    change: &'a AuditedChange,
    partition: &'a Partition,
    store: &'a Store,
    manifests: Manifests,
    source: Source,
}

impl TieredLoss<'_> {
    async fn report_missing_segments(&self, manifest: &Manifest, report: &mut LossReport) -> Result<(), StoreError> {
        let Source { key, log, .. } = &self.source;
        for segment in self.manifests.missing_segments(*key, manifest).await? {
            // What is still on the disk is uploaded again before it is deleted there.
            let offsets = segment.id.base.max(log.log_start())..segment.end.min(log.local_start());
            if !offsets.is_empty() {
                report.unreadable.push(lost(&offsets));
                let remedy = segment_remedy(&self.partition.id, offsets);
                report.notes.push(format!("the object {} is missing; {remedy}", key.log(&segment.id)));
            }
        }
        Ok(())
    }

    async fn return_to_earlier(&self, request: &AcceptLoss, report: &mut LossReport) -> Result<(), StoreError> {
        let Source { key, range, log, .. } = &self.source;
        let leader_epoch = self.partition.leader_epoch();
        // An empty volume, or another cluster's bucket, lacks everything and proves nothing.
        self.store.check_owner().await?;

        let backed_up = Box::pin(self.backed_up_manifest()).await?;
        let Some(mut manifest) = self.manifests.earlier(*key, *range, backed_up, log).await? else {
            report.unreadable.push(lost(&(range.start..range.end)));
            report.notes.push(format!(
                "no earlier manifest is intact and known to have been committed; deleting the records below offset {} \
                 lets uploads go on (docs/tiered-storage.md)",
                range.end
            ));
            return Ok(());
        };

        let kept_end = manifest.range().end;
        let gap = kept_end..log.local_start();
        let name = key.manifest(&manifest.id());
        report.notes.push(format!("the partition returns to {name}, which has the records below offset {kept_end}"));
        report.earlier_manifest = Some(name);
        report.holes.extend((!gap.is_empty()).then(|| lost(&gap)));
        if request.dry_run {
            return Ok(());
        }

        let gap = if gap.is_empty() { None } else { Some(self.gap_until(gap.end).await?) };
        self.store.renew_claim().await?;
        for (name, object) in manifest.succeed(key, range, leader_epoch, gap) {
            self.store.put(&name, object).await?;
        }

        let event = audit_text(request, report).map(|what| SuppliedEvent::new(ACCEPT_LOSS, what));
        self.commit(manifest.range(), Vec::from_iter(event)).await?;
        // The reader that met the lost manifest may never retry.
        self.store.succeeded(Task::Read, &self.source.name);
        tracing::warn!(partition = %self.partition.id,
            "the operator has accepted the loss of a tiered manifest; its segments below offset {kept_end} are kept");
        Ok(())
    }

    /// The controller refuses the manifest if the leader or the committed one has changed meanwhile.
    async fn commit(&self, range: TieredRange, events: Vec<SuppliedEvent>) -> Result<(), StoreError> {
        let (broker_id, key) = (self.broker.node_id(), self.source.key);
        let command = CommitManifest { broker_id, topic_id: key.topic_id, partition: key.partition, range };

        match self.change.submit_step(&self.broker.context, Command::CommitManifest(command), events).await {
            Ok(Reply::CommitManifest(Ok(()))) => Ok(()),
            Ok(Reply::CommitManifest(Err(refusal))) => Err(other(format!("the controller has refused: {refusal}"))),
            Ok(_) => Err(other("the controller has sent an unexpected response")),
            Err(error) => Err(other(format!("the controller has not answered: {error}"))),
        }
    }

    /// The newest manifest before the lost one that the metadata in a backup names.
    async fn backed_up_manifest(&self) -> Result<Option<ManifestId>, StoreError> {
        let Source { key, range, .. } = &self.source;
        let generation = self.broker.image().store_generation();
        let mut backups = Catalog::read(self.store).await?.summaries().to_vec();
        // Another generation may have had another history.
        backups.retain(|backup| backup.writer.generation == generation);
        backups.dedup_by_key(|backup| backup.image);
        backups.sort_by_key(|backup| Reverse(backup.id));

        for backup in backups {
            let read =
                async { read_image(self.store, &read_manifest(self.store, backup.writer, backup.id).await?).await };
            match read.await.map(|image| image.tiered(key.topic_id, key.partition)) {
                Ok(Some(earlier)) if earlier.manifest.sequence < range.manifest.sequence => {
                    return Ok(Some(earlier.manifest));
                }
                Err(error) if !error.is_damage() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    async fn gap_until(&self, end: Offset) -> Result<Gap, StoreError> {
        let log = Arc::clone(&self.source.log);
        let now = self.broker.clock.wall();
        let partition_leader_epoch = log.epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch::NONE);
        let state = tokio::task::spawn_blocking(move || log.state_at(end, now)).await.map_err(other)?.map_err(other)?;

        let header = BatchHeader { partition_leader_epoch, ..*placeholder(end).header() };
        let placeholder = Batch::parse_checked(&header.to_placeholder().to_vec().into()).map_err(other)?;
        Ok(Gap { placeholder, state, generation: self.broker.image().store_generation(), now })
    }
}

fn lost(offsets: &Range<Offset>) -> LostOffsets {
    LostOffsets { first: offsets.start.get(), last: offsets.end.get() - 1, transactions: Vec::new() }
}

fn other(error: impl ToString) -> StoreError {
    StoreError::Other(error.to_string())
}
