//! Giving up records that no copy has: a lost beginning by itself, and anything else when the operator says so.
//!
//! Only the leader does it. Its followers then take over its log start, or fetch what it has put into the hole.

use std::sync::Arc;

use stream_client::{AcceptLoss, LossReport, LostOffsets};
use stream_log::{Log, LogError, TransactionFate};
use stream_metadata::image::grows_with_cluster;
use stream_types::{ErrorCode, Offset, PartitionIndex};
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::storage::partitions::Partition;

/// A log that is busy for so many passes is left to a retry of the command.
const PASSES_MAX: usize = 100;

impl Broker {
    /// Lets a leader's log start behind a hole at its beginning, as Kafka does. Every source has said that it lacks the hole.
    pub(crate) async fn pass_lost_beginning(self: &Arc<Self>, partition: &Arc<Partition>) -> Result<(), LogError> {
        // Recovered metadata may not know what is tiered.
        if self.image().is_deletion_suspended() {
            return Ok(());
        }
        let (broker, replica) = (Arc::clone(self), Arc::clone(partition));
        let pass = move |log: &mut Log| {
            let (reader, config) = (log.reader(), log.config());
            // The state of a compacted or internal topic is wrong without its beginning, not just shorter.
            let is_a_stream = config.delete && !config.compact && !grows_with_cluster(&replica.id.topic);
            let Some(hole) = reader.holes().into_iter().next().filter(|_| is_a_stream && replica.is_leading()) else {
                return Ok(());
            };
            let lost = reader.log_start()..hole.offsets.end;
            let is_beginning = hole.offsets.start <= lost.start && !hole.is_tail;
            if !is_beginning || lost.end > reader.high_watermark() {
                return Ok(());
            }
            // In this order, no crash leaves a loss that nothing reports.
            log.note_loss(lost.clone())?;
            broker.log_dirs.write_log_starts(&[(Arc::clone(&replica), lost.end)])?;
            log.advance_log_start(lost.end)?;
            tracing::error!(partition = %replica.id,
                "offsets {} to {} are lost, because no copy has them: the log now starts at offset {}",
                lost.start, lost.end.plus(-1), lost.end);
            Ok(())
        };
        partition.with_writer(pass).await
    }

    /// `cluster accept-loss`, for this broker's replica. A follower only acknowledges what it has reported as an earlier leader.
    pub(crate) async fn accept_loss(self: Arc<Self>, request: AcceptLoss) -> Result<LossReport, ErrorCode> {
        let topic_id = self.image().topic(&request.topic).map(|topic| topic.id);
        let partition = topic_id.and_then(|topic_id| self.partitions.get(topic_id, PartitionIndex(request.partition)));
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let mut report = LossReport { is_leader: partition.is_leading(), ..LossReport::default() };
        // Spawned, so that a client that disconnects does not give up the turn while the log is being changed.
        let (broker, (sender, accepted)) = (Arc::clone(&self), oneshot::channel());
        self.spawn("accept a loss", async move {
            if let Err(error) = broker.accept(&partition, request, &mut report).await {
                report.refusal = Some(error.to_string());
            }
            let _ = sender.send(report);
        });
        accepted.await.map_err(|_| ErrorCode::UnknownServerError)
    }

    async fn accept(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: AcceptLoss,
        report: &mut LossReport,
    ) -> Result<(), LogError> {
        let _turn = partition.turn_to_repair().await;
        if let Some(reason) = partition.unopened() {
            return Err(LogError::Offline { reason: reason.to_string() });
        }
        if report.is_leader && partition.is_damaged() {
            for _ in 0..PASSES_MAX {
                let search = self.fill_holes(partition).await;
                report.obstacles = search.obstacles;
                if !search.is_worth_repeating {
                    break;
                }
            }
        }
        let (replica, mut draft, now) = (Arc::clone(partition), report.clone(), self.clock.wall());
        *report = partition
            .with_writer(move |log| {
                draft.is_leader &= replica.is_leading();
                give_up(&replica, log, &request, now, &mut draft).map(|()| draft)
            })
            .await?;
        Ok(())
    }
}

fn give_up(
    partition: &Partition,
    log: &mut Log,
    request: &AcceptLoss,
    now: stream_types::WallMillis,
    report: &mut LossReport,
) -> Result<(), LogError> {
    let reader = log.reader();
    let offsets =
        |start: Offset, end: Offset| LostOffsets { first: start.get(), last: end.get() - 1, transactions: Vec::new() };
    report.beginnings = reader.unacknowledged_losses().iter().map(|lost| offsets(lost.start, lost.end)).collect();
    let holes = if report.is_leader { reader.holes() } else { Vec::new() };
    for hole in &holes {
        let lost = log.lost_transactions(hole)?;
        let left_open = lost.iter().filter(|lost| lost.fate == TransactionFate::LeftOpen);
        report.obstacles.extend(left_open.map(ToString::to_string));
        let transactions = lost.iter().map(ToString::to_string).collect();
        report.holes.push(LostOffsets {
            transactions,
            ..offsets(hole.offsets.start.max(reader.log_start()), hole.offsets.end)
        });
    }
    if request.dry_run {
        return Ok(());
    }
    if !holes.is_empty() && !report.obstacles.is_empty() && !request.force {
        report.refusal = Some(format!("{}; retry later, or add --force", report.obstacles.join("; ")));
        return Ok(());
    }
    for (hole, reported) in holes.iter().zip(&mut report.holes) {
        // Again, because filling the hole before it may have shown more transactions to be open here.
        let lost = log.lost_transactions(hole)?;
        reported.transactions = lost.iter().map(ToString::to_string).collect();
        if !log.accept_loss(hole, &lost, now)? {
            report.refusal = Some("the log is busy; retry".to_owned());
            return Ok(());
        }
        let transactions: String = lost.iter().map(|lost| format!("; {lost}")).collect();
        tracing::info!(partition = %partition.id,
            "the loss of offsets {} to {} is accepted{transactions}", reported.first, reported.last);
    }
    if !report.beginnings.is_empty() {
        log.acknowledge_losses()?;
    }
    if report.is_leader && partition.has_surveyed_all() && !reader.has_suspects() {
        // A read has failed once, but every batch was found intact.
        partition.is_repaired();
    }
    Ok(())
}
