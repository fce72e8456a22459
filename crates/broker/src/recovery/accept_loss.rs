//! Giving up records that no copy has: a lost beginning by itself, and anything else when the operator says so.
//!
//! Only the leader does it. Its followers then take over its log start, or fetch what it has put into the hole. A follower that may have
//! the records, and could not give them, truncates its log when it returns.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use stream_client::{AcceptLoss, LossReport, LostOffsets};
use stream_log::{Log, LogError, TransactionFate};
use stream_metadata::commands::{ReplicaReport, SuppliedEvent};
use stream_metadata::image::grows_with_cluster;
use stream_replication::{Absent, Phase, Search, Verdict};
use stream_types::panics::Scope;
use stream_types::{ErrorCode, NodeId, Offset, PartitionIndex};

use super::repair::recover;
use super::{
    LossCause, advance, end_restore, has_lost_disk, report_replica, tiered_loss, tiered_state, undeleted, verdict,
};
use crate::broker::Broker;
use crate::net::Session;
use crate::security::audit::{AuditedChange, ChangeError};
use crate::storage::partitions::{LogDirs, Partition};

/// A log that is busy for so many passes is left to a retry of the command.
const PASSES_MAX: usize = 100;
/// The action of the audit events.
pub(super) const ACCEPT_LOSS: &str = "AcceptLoss";

impl Broker {
    /// Lets a leader's log start behind a hole at its beginning, as Kafka does, if that hole is `absent`.
    pub(crate) async fn pass_lost_beginning(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        absent: &Absent,
    ) -> Result<(), String> {
        // Recovered metadata may not know what is tiered.
        if self.image().is_deletion_suspended() {
            return Ok(());
        }
        let replica = Arc::clone(partition);
        let found = partition.with_writer(move |log| Ok(lost_beginning(&replica, log))).await;
        let Some(lost) = found.map_err(|error| error.to_string())? else { return Ok(()) };
        if !absent.covers(&lost) {
            return Ok(());
        }

        if !lost.is_empty() {
            // First: a standby that sees the new log start has to find out that no deletion has set it.
            let report = ReplicaReport::LosesBeginning(lost.clone());
            report_replica::send(self, partition, partition.leader_epoch(), report).await?;
        }
        let (broker, replica) = (Arc::clone(self), Arc::clone(partition));
        let pass = move |log: &mut Log| {
            let Some(lost) = lost_beginning(&replica, log).filter(|now| now.end == lost.end) else { return Ok(()) };
            // In this order, no crash leaves a loss that nothing reports.
            if !lost.is_empty() {
                log.note_loss(lost.clone())?;
            }
            replica.recovery(|state| state.has_loss = true);
            broker.log_dirs.write_log_starts(&[(Arc::clone(&replica), lost.end)])?;
            log.advance_log_start(lost.end)?;

            if !lost.is_empty() {
                tracing::error!(partition = %replica.id,
                    "offsets {} to {} are lost, because no copy has them: the log now starts at offset {}",
                    lost.start, lost.end.plus(-1), lost.end);
            }
            Ok(())
        };
        partition.with_writer(pass).await.map_err(|error| error.to_string())
    }

    /// Has a standby follow a DeleteRecords up to `offset`, which cannot move the log start if a lost beginning has moved it further.
    pub(crate) async fn delete_from_lost_beginning(&self, partition: &Partition, offset: Offset) -> Result<(), String> {
        let lost = super::assigned(self, partition).and_then(|assigned| assigned.recovery.lost_beginning.clone());
        if lost.is_none_or(|lost| offset <= lost.start) {
            return Ok(());
        }
        report_replica::send(self, partition, partition.leader_epoch(), ReplicaReport::DeletedBelow(offset)).await
    }

    /// `cluster accept-loss`, for this broker's replica. A follower only acknowledges what it has reported as an earlier leader.
    pub(crate) async fn accept_loss(
        self: Arc<Self>,
        session: Session,
        request: AcceptLoss,
    ) -> Result<LossReport, ErrorCode> {
        let topic_id = self.image().topic(&request.topic).map(|topic| topic.id);
        let partition = topic_id.and_then(|topic_id| self.partitions.get(topic_id, PartitionIndex(request.partition)));
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;

        let broker = Arc::clone(&self);
        let accepted = self.audit.run(&session, 0, |change| {
            // It changes a log, so a panic ends the process. A disconnect does not give up the turn to repair halfway.
            Scope::Critical(Some("accept a loss")).wrap(async move {
                tokio::select! {
                    biased;
                    () = broker.stopping.requested() => Err(ChangeError::Interrupted.code()),
                    report = broker.accept_and_audit(&change, &partition, &request) => Ok(report),
                }
            })
        });
        accepted.await.map_err(ChangeError::code)?
    }

    async fn accept_and_audit(
        self: &Arc<Self>,
        change: &AuditedChange,
        partition: &Arc<Partition>,
        request: &AcceptLoss,
    ) -> LossReport {
        let attempt =
            (!request.dry_run).then(|| change.attempt(ACCEPT_LOSS, format_args!("partition {}", partition.id)));

        let mut report = LossReport { is_leader: decides(partition), ..LossReport::default() };
        if let Err(error) = self.accept(change, partition, request.clone(), &mut report).await {
            report.refusal = Some(error.to_string());
        }
        // One kind of loss at a time: a damaged local log may have to be accepted while the store is down.
        if report.is_leader && report.refusal.is_none() && report.holes.is_empty() && report.obstacles.is_empty() {
            Box::pin(tiered_loss::accept(self, change, partition, request, &mut report)).await;
        }

        // The return to an earlier manifest was committed with this event.
        if report.earlier_manifest.is_none()
            && let Some(what) = audit_text(request, &report)
        {
            change.changed(ACCEPT_LOSS, what);
        }
        if let Some(attempt) = attempt {
            attempt.dismiss();
        }
        report
    }

    async fn accept(
        self: &Arc<Self>,
        change: &AuditedChange,
        partition: &Arc<Partition>,
        request: AcceptLoss,
        report: &mut LossReport,
    ) -> Result<(), LogError> {
        let _turn = partition.turn_to_repair().await;
        if let Some(reason) = partition.unopened() {
            return Err(LogError::Offline { reason: reason.to_string() });
        }
        if let Phase::Diverged { offset, .. } = partition.phase() {
            return self.accept_divergence(partition, &request, offset, report).await;
        }
        let mut search = Search::new([]);
        for _ in 0..PASSES_MAX {
            if !report.is_leader || !(partition.is_damaged() || partition.phase().delays_leadership()) {
                break;
            }
            search = recover(self, partition).await;
            if verdict(&search, partition) != Verdict::Retry {
                break;
            }
        }
        let cause = match verdict(&search, partition) {
            _ if request.force => LossCause::Forced,
            Verdict::Absent(absent) => LossCause::Absent(absent),
            Verdict::Retry | Verdict::Wait => LossCause::Absent(Absent::NOTHING),
        };

        let is_forced = request.force && !request.dry_run;
        if is_forced && let Err(refusal) = self.record_loss(change, partition, search.uncertain_replicas()).await {
            report.refusal = Some(format!("{refusal}; retry"));
            return Ok(());
        }
        report.obstacles = search.obstacles();
        let gives_up_state = request.force || request.truncates;
        let note = Box::pin(tiered_state::accept_loss(self, partition, gives_up_state, request.dry_run)).await?;
        let lacks_producers = partition.reader().is_some_and(|reader| reader.lacks_tiered_producers());
        if lacks_producers && partition.is_damaged() && !request.dry_run {
            report.obstacles.push("transactions that began in tiered storage may have ended in the hole".to_owned());
        }
        report.notes.extend(note);
        if partition.is_mirror() && partition.is_damaged() {
            report.obstacles.push(format!(
                "the mirror's source may have the records: 'hanzo-stream mirror start {}' copies the topic again",
                partition.id.topic
            ));
        }
        let (replica, mut draft, now) = (Arc::clone(partition), report.clone(), self.clock.wall());
        let log_dirs = Arc::clone(&self.log_dirs);
        let may_await_election = has_lost_disk(self, partition);
        *report = partition
            .with_writer(move |log| {
                draft.is_leader &= decides(&replica) || may_await_election;
                give_up(&log_dirs, &replica, log, &request, &cause, now, &mut draft).map(|()| draft)
            })
            .await?;
        if is_forced && report.refusal.is_none() && partition.phase().delays_leadership() {
            tracing::warn!(partition = %partition.id, "the log no longer waits for its backup, because the operator has accepted the loss");
            advance(self, partition, Phase::AwaitsBackup, Phase::Serving).await;
            if partition.phase() == Phase::Restoring {
                report.refusal =
                    end_restore::run(self, partition, LossCause::Forced).await.err().map(|error| error.to_string());
            }
        }
        Ok(())
    }

    /// Has the controller record that these replicas may have records which are about to be given up.
    async fn record_loss(
        &self,
        change: &AuditedChange,
        partition: &Partition,
        replicas: BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let hole = partition.reader().and_then(|reader| reader.missing_offsets());
        let Some(hole) = hole.filter(|_| !replicas.is_empty()) else { return Ok(()) };

        // It has an event of its own, because those replicas truncate their logs even if this broker gets no further.
        let ids: Vec<String> = replicas.iter().map(NodeId::to_string).collect();
        let what = format!("partition {} from={} replicas={} force=true", partition.id, hole.start, ids.join(","));
        let events = vec![SuppliedEvent::new(ACCEPT_LOSS, what)];

        let report = ReplicaReport::AcceptsLoss { offset: hole.start, replicas: replicas.into_iter().collect() };
        let command = report_replica::command(self, partition, partition.leader_epoch(), report);
        report_replica::outcome(change.submit_step(&self.context, command, events).await)
    }

    /// For a follower whose leader lacks its committed records from `offset` on.
    async fn accept_divergence(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: &AcceptLoss,
        offset: Offset,
        report: &mut LossReport,
    ) -> Result<(), LogError> {
        let last = partition.reader().map_or(offset, |reader| reader.log_end().plus(-1));
        report.holes.push(LostOffsets { first: offset.get(), last: last.get(), transactions: Vec::new() });
        let obstacle =
            format!("broker {} has committed records from offset {offset} on that the leader lacks", self.node_id());
        if !request.dry_run && !request.truncates {
            report.refusal = Some(format!("{obstacle}; add --force to set them aside"));
        } else if !request.dry_run && !report_replica::truncate(self, partition, offset, None).await? {
            report.refusal = Some("the log is busy; retry".to_owned());
        }
        report.obstacles.push(obstacle);
        Ok(())
    }
}

/// What the request has given up. The command goes to every replica, so a follower counts only with a loss of its own.
pub(super) fn audit_text(request: &AcceptLoss, report: &LossReport) -> Option<String> {
    let lost = report.beginnings.iter().chain(&report.holes);
    let ranges: Vec<String> = lost.map(|lost| format!("{}-{}", lost.first, lost.last)).collect();
    if request.dry_run || report.refusal.is_some() || (ranges.is_empty() && !report.is_leader) {
        return None;
    }

    let offsets = if ranges.is_empty() { "none".to_owned() } else { ranges.join(",") };
    let force = request.force || request.truncates;
    Some(format!("partition {}-{} offsets={offsets} force={force}", request.topic, request.partition))
}

/// The hole at the beginning of a leader's log, if the log may start behind it. Records that have expired are no loss, so
/// the range is empty if the hole had only those.
fn lost_beginning(partition: &Partition, log: &Log) -> Option<Range<Offset>> {
    let (reader, config) = (log.reader(), log.config());
    // The state of a compacted or internal topic is wrong without its beginning, not just shorter.
    let is_a_stream = config.delete && !config.compact && !grows_with_cluster(&partition.id.topic);
    let hole = reader.holes().into_iter().next().filter(|_| is_a_stream && partition.is_leading())?;

    let (log_start, end) = (reader.log_start(), hole.offsets.end);
    let may_pass = hole.offsets.start <= log_start && !hole.is_tail && end <= reader.high_watermark();
    may_pass.then(|| log_start.max(reader.expired_below()).min(end)..end)
}

/// Whether this replica gives up holes: it leads, or will once it no longer waits for its backup.
fn decides(partition: &Partition) -> bool {
    partition.is_leading() || partition.phase().delays_leadership()
}

fn give_up(
    log_dirs: &LogDirs,
    partition: &Partition,
    log: &mut Log,
    request: &AcceptLoss,
    cause: &LossCause,
    now: stream_types::WallMillis,
    report: &mut LossReport,
) -> Result<(), LogError> {
    let reader = log.reader();
    let offsets =
        |start: Offset, end: Offset| LostOffsets { first: start.get(), last: end.get() - 1, transactions: Vec::new() };
    report.beginnings = reader.unacknowledged_losses().iter().map(|lost| offsets(lost.start, lost.end)).collect();
    let holes = if report.is_leader { reader.holes() } else { Vec::new() };
    for hole in &holes {
        let missing = undeleted(&reader, hole);
        // Any obstacle leads to the refusal below, and the others say more.
        if !cause.covers(&missing) && report.obstacles.is_empty() {
            report.obstacles.push(format!("the repair from offset {} on has not finished", missing.start));
        }

        let lost = log.lost_transactions(hole)?;
        let left_open = lost.iter().filter(|lost| lost.fate == TransactionFate::LeftOpen);
        report.obstacles.extend(left_open.map(ToString::to_string));
        let transactions = lost.iter().map(ToString::to_string).collect();
        report.holes.push(LostOffsets { transactions, ..offsets(missing.start, missing.end) });
    }
    if request.dry_run {
        return Ok(());
    }
    let is_waiting = !holes.is_empty() || partition.phase().delays_leadership();
    if is_waiting && !report.obstacles.is_empty() && !request.force {
        report.refusal = Some(format!("{}; retry later, or add --force", report.obstacles.join("; ")));
        return Ok(());
    }
    if !holes.is_empty() {
        // See `Log::accept_loss`.
        log_dirs.write_checkpoint(partition)?;
    }
    for (hole, reported) in holes.iter().zip(&mut report.holes) {
        // Again, because filling the hole before it may have shown more transactions to be open here.
        let lost = log.lost_transactions(hole)?;
        reported.transactions = lost.iter().map(ToString::to_string).collect();
        partition.recovery(|state| state.has_loss = true);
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
    if report.is_leader && partition.recovery(|state| state.is_surveyed()) && !reader.has_suspects() {
        // A read has failed once, but every batch was found intact.
        partition.clear_damage_report();
    }
    Ok(())
}
