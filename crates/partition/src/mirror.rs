//! Replicas of mirror topics: which appends are allowed, the leader's copies, and the truncations that the metadata orders.
//!
//! A replica that has yet to truncate neither leads nor follows, so the records that have to go are never read or replicated.

use std::sync::atomic::Ordering;

use stream_codec::batch::Batch;
use stream_log::{Log, LogError, LogReader, SetAsideReason};
use stream_types::mirror::{MirrorState, Truncation};
use stream_types::{LeaderEpoch, Now, Offset};

use crate::role::ReplicaState;
use crate::sync::next_sync;
use crate::{Assignment, Effects, Refusal, Replica, Writer};

/// Batches for the leader of a mirror partition.
#[derive(Debug, Clone)]
pub struct MirrorAppend {
    /// They are rejected unless the replica leads in this epoch.
    pub leader_epoch: LeaderEpoch,
    /// And unless its log ends here.
    pub log_end: Offset,
    /// With their final offsets.
    pub batches: Vec<Batch>,
    /// How long ago the source appended them, if that is known.
    pub age_ms: Option<i64>,
}

impl Assignment {
    pub(crate) fn promotion_offset(&self) -> Option<Offset> {
        Some(self.mirror?.promotion?.offset)
    }
}

impl<Token> ReplicaState<Token> {
    pub(crate) fn due_truncation(&self, reader: &LogReader) -> Option<Truncation> {
        let mirror = self.assignment.mirror?;
        let truncation = mirror.truncation.filter(|truncation| reader.log_end() > truncation.offset)?;
        let is_older = match reader.latest_epoch() {
            Some(epoch) => epoch < truncation.leader_epoch,
            // An empty log has no age. It restarts only where it can be filled again.
            None => reader.log_end() <= truncation.previous_end && (mirror.state.is_copying() || !self.is_electable()),
        };
        is_older.then_some(truncation)
    }
}

impl<Token> Replica<Token> {
    /// Whether another cluster assigns this partition's offsets.
    pub fn is_mirror(&self) -> bool {
        self.mirror_state().is_some_and(MirrorState::is_mirror)
    }

    /// Whether it refuses records for a planned switch.
    pub fn is_demoted(&self) -> bool {
        self.mirror_state() == Some(MirrorState::Demoted)
    }

    /// Whether a second copy has yet to reach offsets that consumers have seen.
    pub fn is_copied_again(&self, reader: &LogReader) -> bool {
        let truncation = || self.state.lock().assignment.mirror?.truncation;
        self.is_mirror() && truncation().is_some_and(|it| reader.high_watermark() < it.valid_end)
    }

    /// Whether [`Writer::truncate_mirror`] is due.
    pub fn must_truncate_mirror(&self) -> bool {
        self.state.lock().awaits_truncation
    }

    fn mirror_state(&self) -> Option<MirrorState> {
        MirrorState::from_code(self.mirror_state.load(Ordering::Acquire))
    }

    /// Why the topic's state allows no batch of this cluster. A demoted topic lets its open transactions end.
    pub(crate) fn mirror_refusal(&self, is_marker: bool) -> Option<Refusal> {
        match self.mirror_state()? {
            MirrorState::Promoted => None,
            MirrorState::Demoted if is_marker => None,
            MirrorState::Mirroring | MirrorState::Failed => Some(Refusal::Mirror),
            _ => Some(Refusal::Switching),
        }
    }

    /// Where an epoch from before a promotion or a truncation ends for clients, which may bring the epochs of the source.
    pub(crate) fn end_of_mirrored_epoch(&self, epoch: LeaderEpoch, reader: &LogReader) -> Option<Offset> {
        let mirror = self.state.lock().assignment.mirror?;
        let Some(promotion) = mirror.promotion else {
            return mirror.truncation.filter(|it| epoch < it.leader_epoch).map(|truncation| truncation.valid_end);
        };
        // An election may have lost records below the promotion offset.
        let own = reader.epoch_end_offset(LeaderEpoch(promotion.leader_epoch.get() - 1));
        (epoch < promotion.leader_epoch).then(|| promotion.offset.min(own.map_or(reader.log_end(), |(_, end)| end)))
    }
}

impl<Token> Writer<'_, Token> {
    /// Appends what a mirror has copied. It is committed like any other batch. The effects count after an error too.
    pub fn append_mirrored(&mut self, now: Now, append: &MirrorAppend) -> (Result<(), Refusal>, Effects<Token>) {
        let refuse = |refusal| (Err(refusal), Effects::default());
        let Some(log) = self.log.as_mut() else { return refuse(Refusal::NotOpen) };
        let (replica, reader) = (self.replica, log.reader());
        let is_open = replica.mirror_state().is_some_and(|state| state.is_copying() || state == MirrorState::Forcing);
        if !is_open || replica.leader_epoch() != append.leader_epoch || reader.log_end() != append.log_end {
            return refuse(Refusal::NotLeader);
        }
        if !replica.state.lock().leader().is_some_and(|leader| leader.has_enough_replicas()) {
            return refuse(Refusal::NotEnoughReplicas);
        }
        replica.dedup.configure(now, log);
        let result = log.append_mirrored(now, append.leader_epoch, &append.batches, append.age_ms);
        let mut effects = replica
            .with_state(|state| state.leader().expect("roles change while nobody writes").appended(reader.log_end()));
        effects.has_appended = true;
        let need = replica.state.lock().sync_need();
        (effects.sync, effects.syncs_soon) = next_sync(log, need);
        (result.map_err(Refusal::Log), effects)
    }

    /// Sets aside what the metadata orders, and takes up the assigned role. Does nothing while a sync is under way. `note_end` is as
    /// for [`Writer::follow`]; `save_start` stores the log start, which may have moved back.
    ///
    /// # Errors
    /// When the disk refuses. The replica stays without a role.
    pub fn truncate_mirror(
        &mut self,
        now: Now,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
        save_start: impl FnOnce() -> Result<(), LogError>,
    ) -> Result<Effects<Token>, LogError> {
        let is_due = self.replica.must_truncate_mirror();
        let Some(log) = self.log.as_mut().filter(|log| is_due && !log.is_syncing()) else {
            return Ok(Effects::default());
        };
        let truncation = self.replica.state.lock().due_truncation(&log.reader());
        if let Some(truncation) = truncation {
            truncate(log, truncation, now, note_end)?;
        }
        save_start()?;
        log.sync_now()?;
        let assignment = {
            let mut state = self.replica.state.lock();
            state.awaits_truncation = false;
            state.assignment.clone()
        };
        Ok(self.assign(now.monotonic, assignment))
    }
}

fn truncate(
    log: &mut Log,
    Truncation { leader_epoch, offset, valid_end, .. }: Truncation,
    now: Now,
    note_end: impl FnOnce(Offset) -> Result<(), LogError>,
) -> Result<(), LogError> {
    if offset == Offset::ZERO && log.reader().log_end() <= valid_end {
        return log.reset(offset, Some(SetAsideReason::MissedTombstones), now.wall, note_end);
    }
    log.truncate_for_rejoin(offset, leader_epoch, now.wall, note_end)
}
