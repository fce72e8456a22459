//! The leader's append: checks the batches against its role and ISR, writes them together, and decides when each is acknowledged.

use smallvec::SmallVec;
use stream_codec::batch::BatchHeader;
use stream_log::{AppendError, AppendOrigin, Appended, CheckedBatch, LogReader};
use stream_types::{ErrorCode, LeaderEpoch, Now, planted};

use crate::gap::Gaps;
use crate::replica::{Effects, Writer};
use crate::role::acknowledgements;
use crate::sync::next_sync;

/// One batch.
#[derive(Debug)]
pub struct Append<Token> {
    /// What to append.
    pub batch: CheckedBatch,
    /// Whose rules the log applies.
    pub origin: AppendOrigin,
    /// When it is acknowledged.
    pub acks: Acks,
    /// A coordinator's epoch: the batch is rejected unless the replica leads in it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Identifies the producer's request.
    pub token: Token,
}

/// When an append is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// It is not acknowledged.
    None,
    /// After the append.
    Leader,
    /// After the high watermark passed it.
    All,
}

/// The caller of an append.
pub trait Appender {
    /// The batch has its offsets in the log, and is not committed yet.
    fn placed(&self, appended: &Appended);
}

/// How an append ended.
pub type Outcome = Result<Appended, Refusal>;

/// Why a batch is not stored, or not known to be.
#[derive(Debug, Clone)]
pub enum Refusal {
    /// The log rejected it.
    Log(AppendError),
    /// An earlier batch of the producer got a retriable error and is still missing. This batch gets the given retriable error.
    EarlierBatchRejected(ErrorCode),
    /// The log is not open.
    NotOpen,
    /// This broker is not the leader, or lost leadership before the batch was committed.
    NotLeader,
    /// The ISR is smaller than `min.insync.replicas`. Nothing was appended.
    NotEnoughReplicas,
    /// The ISR fell below `min.insync.replicas` after the append.
    NotEnoughReplicasAfterAppend,
    /// The log directory failed before the batch was committed.
    Offline,
    /// The topic was deleted before the batch was committed.
    Deleted,
    /// The topic is a mirror.
    Mirror,
    /// The topic is being promoted, or is demoted. Producers retry.
    Switching,
}

/// An append that waits for the high watermark.
#[derive(Debug)]
pub(crate) struct PendingAppend<Token> {
    pub(crate) token: Token,
    pub(crate) header: BatchHeader,
    pub(crate) appended: Appended,
}

impl<Token> Append<Token> {
    /// A transaction must not commit without a batch that was acknowledged, so acks=1 waits like acks=all.
    fn effective_acks(&self) -> Acks {
        if self.acks == Acks::Leader && self.batch.header().attributes.is_transactional() {
            Acks::All
        } else {
            self.acks
        }
    }

    /// Whether the leader of `epoch` may pass the batch to its log.
    fn check(
        &self,
        now: Now,
        epoch: LeaderEpoch,
        has_enough_replicas: bool,
        reader: &LogReader,
        gaps: &mut Gaps,
    ) -> Result<(), Refusal> {
        let header = self.batch.header();

        // A coordinator's records and a transaction's verification are valid only in the leader epoch in which they were made.
        let expected_epoch = self.leader_epoch.or(self.batch.guard().map(|guard| guard.leader_epoch));
        if expected_epoch.is_some_and(|expected| expected != epoch) {
            gaps.note(now.monotonic, header, &Refusal::NotLeader);
            return Err(Refusal::NotLeader);
        }

        if self.effective_acks() == Acks::All && !has_enough_replicas {
            gaps.note(now.monotonic, header, &Refusal::NotEnoughReplicas);
            return Err(Refusal::NotEnoughReplicas);
        }

        if self.origin == AppendOrigin::Coordinator {
            return Ok(());
        }

        // A producer's batch must not overtake an earlier one that it is going to retry.
        let next_sequence = || reader.next_sequence(header.producer_id, header.producer_epoch);
        gaps.check(now.monotonic, header, next_sequence).map_err(Refusal::EarlierBatchRejected)
    }
}

impl<Token: Appender> Writer<'_, Token> {
    /// Appends batches, in this order, with one write.
    pub fn append(&mut self, now: Now, appends: impl IntoIterator<Item = Append<Token>>) -> Effects<Token> {
        if !self.replica.dedup.is_used() {
            return self.append_now(now, appends);
        }

        match self.park_while_loading(now, appends) {
            Some(appends) => self.append_now(now, appends),
            None => Effects { loads_ids: true, ..Effects::default() },
        }
    }

    fn append_now(&mut self, now: Now, appends: impl IntoIterator<Item = Append<Token>>) -> Effects<Token> {
        let mut effects = Effects::default();
        let leading = self.replica.state.lock().leader().map(|leader| (leader.epoch(), leader.has_enough_replicas()));
        let (Some(log), Some((epoch, has_enough_replicas))) = (self.log.as_mut(), leading) else {
            let refusal = if self.log.is_some() { self.replica.not_leading() } else { Refusal::NotOpen };
            return self.reject_all(now, appends, &refusal);
        };

        // Every rejection is noted in `gaps` at once, because it decides about the same producer's next batch.
        let mut gaps = self.replica.gaps.lock();
        let mut batches: SmallVec<(CheckedBatch, AppendOrigin), 1> = SmallVec::new();
        let mut waiting: SmallVec<(Acks, Token, BatchHeader), 1> = SmallVec::new();
        let reader = log.reader();
        for append in appends {
            if let Some(refusal) = self.replica.mirror_refusal(append.batch.header().attributes.is_control()) {
                gaps.note(now.monotonic, append.batch.header(), &refusal);
                effects.replies.push((append.token, Err(refusal)));
                continue;
            }
            if let Err(refusal) = append.check(now, epoch, has_enough_replicas, &reader, &mut gaps) {
                effects.replies.push((append.token, Err(refusal)));
                continue;
            }

            let acks = append.effective_acks();
            let Append { batch, origin, token, .. } = append;
            waiting.push((acks, token, *batch.header()));
            batches.push((batch, origin));
        }
        drop(gaps);

        // The state is unlocked during the write, so a slow disk blocks no Fetch. The role cannot change: that needs this `Writer`.
        let mut results = log.append_each(now, epoch, batches.drain(..));
        let log_end = reader.log_end();
        assert!(results.len() == waiting.len(), "every batch has its own result");

        let mut state = self.replica.state.lock();
        let leader = state.leader().expect("the role cannot change during a write");
        let mut committed = leader.appended(log_end);
        if planted::is("what-is-written-counts-as-synced") {
            committed.extend(leader.synced(log_end));
        }

        // A duplicate has the offsets of its original, and so is not acknowledged before that is.
        for (result, (acks, token, header)) in results.drain(..).zip(waiting.drain(..)) {
            let appended = match result.map_err(Refusal::Log) {
                Ok(appended) => appended,
                Err(refusal) => {
                    self.replica.gaps.lock().note(now.monotonic, &header, &refusal);
                    effects.replies.push((token, Err(refusal)));
                    continue;
                }
            };
            token.placed(&appended);

            let end = appended.last_offset.plus(1);
            // A batch that reaches `flush.messages` is acknowledged only after its sync, whatever its acks.
            if acks == Acks::All || (acks == Acks::Leader && leader.owes_sync(end)) {
                committed.extend(leader.wait(end, PendingAppend { token, header, appended }));
            } else {
                self.replica.acknowledge_early(end);
                effects.replies.push((token, Ok(appended)));
            }
        }

        if self.replica.is_offline() {
            // The log may have failed, and its waiting appends been rejected, just before these began to wait.
            for pending in leader.drain_waiting() {
                effects.replies.push((pending.token, Err(Refusal::Offline)));
            }
        }

        // The high watermark is published before the caller sends the replies, so a producer can read what was committed for it.
        effects.has_appended = leader.has_followers();
        effects.has_news = self.replica.publish_high_watermark(&mut state);
        effects.replies.extend(acknowledgements(committed));
        (effects.sync, effects.syncs_soon) = next_sync(log, state.sync_need());
        effects
    }

    fn reject_all(
        &self,
        now: Now,
        appends: impl IntoIterator<Item = Append<Token>>,
        refusal: &Refusal,
    ) -> Effects<Token> {
        let mut effects = Effects::default();
        let mut gaps = self.replica.gaps.lock();
        for append in appends {
            gaps.note(now.monotonic, append.batch.header(), refusal);
            effects.replies.push((append.token, Err(refusal.clone())));
        }
        effects
    }
}

impl Refusal {
    /// Whether the disk has no room for the batch.
    pub fn is_no_space(&self) -> bool {
        matches!(self, Refusal::Log(AppendError::NoSpace(_)))
    }
}
