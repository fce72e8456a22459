//! Lets a sole replica lead once it has what its backup has. The markers of its last transactions may be lost, so those are decided first.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_log::{Log, LogError, OpenTransaction, TransactionFate};
use stream_replication::Phase;
use stream_store::tier::Manifests;
use stream_store_logic::backup::{AppendTimes, LastTransaction, Outcome};
use stream_types::{Now, ProducerId, WallMillis};

use super::{LossCause, advance, has_lost_disk, key_of, undeleted, write_held};
use crate::broker::Broker;
use crate::features::store::restore_log::{RestoreError, TieredOutcomes, end_open_transactions};
use crate::storage::partitions::Partition;

/// What others know of the transactions that are open in the log. The default aborts them all.
#[derive(Clone, Default)]
struct Evidence {
    tiered: TieredOutcomes,
    last: BTreeMap<ProducerId, LastTransaction>,
    backed_up: WallMillis,
    /// And when the log's records were appended.
    append_times: AppendTimes,
}

/// Ends [`Phase::Restoring`], when no copy has more. The caller has the partition's turn to repair. If it is forced, nothing is awaited.
pub(super) async fn run(
    broker: &Arc<Broker>,
    partition: &Arc<Partition>,
    cause: LossCause,
) -> Result<(), RestoreError> {
    let (has_lost_disk, now) = (has_lost_disk(broker, partition), broker.clock.now());
    let is_forced = matches!(cause, LossCause::Forced);
    if has_lost_disk {
        write_held(partition, move |partition, log| skip_absent(partition, log, &cause, now)).await?;
    }
    let evidence = match gather(broker, partition).await {
        Err(_) if is_forced => Evidence::default(),
        evidence => evidence?,
    };
    let end = move |partition: &Partition, log: &mut Log| {
        let (reader, Evidence { tiered, last, backed_up, append_times }) = (log.reader(), &evidence);
        // Nothing is appended behind a lost end. `accept-loss` decides its transactions.
        if reader.holes().iter().any(|hole| hole.is_tail) {
            return Ok(());
        }
        let decide =
            |open: &OpenTransaction| Outcome::of(open, &partition.id, last.get(&open.producer_id), Some(*backed_up));
        for (open, outcome) in end_open_transactions(log, &partition.id, now, tiered, decide)? {
            let ending = if outcome == Outcome::Commit { "committed" } else { "aborted" };
            tracing::info!(partition = %partition.id,
                "the transaction of producer {} from offset {} has no marker in the backup, and is {ending}", open.producer_id, open.first_offset);
        }
        log.sync_now().map_err(LogError::from)?;
        reader.set_high_watermark(reader.log_end());
        if has_lost_disk && reader.log_end().get() > 0 {
            // Their last batches may be among what is lost.
            log.mark_restored()?;
            log.restore_append_times(now, append_times).map_err(LogError::from)?;
            tracing::info!(partition = %partition.id, "the lost log is restored from its backup, up to offset {}", reader.log_end());
        }
        Ok(())
    };
    write_held(partition, end).await?;
    advance(broker, partition, Phase::Restoring, Phase::Serving).await;
    Ok(())
}

/// The election is about to record a loss anyway, so the offsets that no object has do not stop consumers. They stay a problem.
fn skip_absent(partition: &Partition, log: &mut Log, cause: &LossCause, now: Now) -> Result<(), RestoreError> {
    let reader = log.reader();
    for hole in reader.holes() {
        let offsets = undeleted(&reader, &hole);
        if !cause.covers(&offsets) {
            return Err(RestoreError::Write(format!("the backup may have offset {}", offsets.start)));
        }

        let lost = log.lost_transactions(&hole)?;
        if lost.iter().any(|lost| lost.fate == TransactionFate::LeftOpen) {
            continue;
        }
        // First, so that no crash leaves a loss that nothing reports.
        log.note_loss(offsets.clone())?;
        if !log.accept_loss(&hole, &lost, now.wall)? {
            return Err(RestoreError::Write("the log is busy".to_owned()));
        }
        let transactions: String = lost.iter().map(|lost| format!("; {lost}")).collect();
        tracing::error!(partition = %partition.id,
            "offsets {} to {} are lost, because the backup has no intact copy of them{transactions}", offsets.start, offsets.end.plus(-1));
    }
    Ok(())
}

async fn gather(broker: &Broker, partition: &Partition) -> Result<Evidence, RestoreError> {
    let (key, open) = (key_of(partition), partition.reader().map(|it| it.open_transactions()).unwrap_or_default());
    let mut evidence = Evidence::default();
    if (!open.is_empty() || partition.deduplicates())
        && let Some((plan, time)) = broker.store.backup_of(&*broker.store.read_backups().await?, key)
    {
        (evidence.backed_up, evidence.append_times) = (time, plan.append_times);
    }
    let Some(oldest) = open.first() else { return Ok(evidence) };
    if let Some(range) = broker.image().tiered(key.topic_id, key.partition).filter(|it| oldest.first_offset < it.end) {
        evidence.tiered =
            broker.store.request(|store, _| TieredOutcomes::load(Manifests::new(store), key, range)).await?;
    }
    let producer_ids = open.iter().map(|open| open.producer_id).collect();
    evidence.last = broker.transactions.last_transactions(producer_ids).await.map_err(RestoreError::Write)?;
    Ok(evidence)
}
