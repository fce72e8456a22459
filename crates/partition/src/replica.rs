//! What a replica is made of, and how it begins and ends.

use std::cmp::Ordering;
use std::sync::atomic::{AtomicBool, AtomicI8, AtomicI32, AtomicI64, Ordering as Memory};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use stream_log::{Log, LogReader, SyncWork};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Offset, TopicPartition, Uuid};

use crate::append::{Outcome, PendingAppend, Refusal};
use crate::dedup::DedupState;
use crate::gap::Gaps;
use crate::role::{Assignment, ReplicaConfig, ReplicaState, acknowledgements};

/// One replica of a partition. `Token` stands for the sender of an append, until its response.
#[derive(Debug)]
pub struct Replica<Token> {
    /// Topic name and number.
    pub id: TopicPartition,
    /// The topic's id.
    pub topic_id: Uuid,
    log: Mutex<Option<Log>>,
    reader: OnceLock<Arc<LogReader>>,
    pub(crate) state: Mutex<ReplicaState<Token>>,
    /// The epoch in which this broker leads; -1 while it does not.
    pub(crate) leading_epoch: AtomicI32,
    /// The code of the assigned mirror state; -1 for an ordinary topic.
    pub(crate) mirror_state: AtomicI8,
    is_deleted: AtomicBool,
    /// Batches that were rejected and will be retried.
    pub(crate) gaps: Mutex<Gaps>,
    pub(crate) dedup: DedupState<Token>,
    /// Everything below was acknowledged, perhaps before it was committed.
    acknowledged: AtomicI64,
    /// The log start that a follower reports, because a restart would find it.
    pub(crate) saved_log_start: AtomicI64,
}

/// What the caller has to do, in this order.
#[derive(Debug)]
#[must_use]
pub struct Effects<Token> {
    /// Send these responses.
    pub replies: SmallVec<(Token, Outcome), 1>,
    /// Wake the requests that wait for records, or for the log.
    pub has_news: bool,
    /// Wake the followers that wait for records.
    pub has_appended: bool,
    /// A sync to run, and to report to [`Replica::sync_ended`].
    pub sync: Option<SyncWork>,
    /// Call [`Writer::sync_now`] within a fraction of a second.
    pub syncs_soon: bool,
    /// Take the log's next sync now: a commit waits for records that were written without one.
    pub syncs_at_once: bool,
    /// Send the leader this follower's synced offset.
    pub has_sync_report: bool,
    /// A sync up to this offset ended while the log was busy. The next [`Writer`] passes it to [`Writer::synced`].
    pub synced_meanwhile: Option<Offset>,
    /// Call [`Writer::load_ids`] as soon as other work has had its turn.
    pub loads_ids: bool,
}

impl<Token> Default for Effects<Token> {
    fn default() -> Effects<Token> {
        Effects {
            replies: SmallVec::new(),
            has_news: false,
            has_appended: false,
            sync: None,
            syncs_soon: false,
            syncs_at_once: false,
            has_sync_report: false,
            synced_meanwhile: None,
            loads_ids: false,
        }
    }
}

/// The right to write to a replica's log.
#[derive(Debug)]
pub struct Writer<'a, Token> {
    pub(crate) replica: &'a Replica<Token>,
    pub(crate) log: MutexGuard<'a, Option<Log>>,
}

impl<Token> Writer<'_, Token> {
    /// The log, if it is open.
    pub fn log(&mut self) -> Option<&mut Log> {
        self.log.as_mut()
    }
}

impl<Token> Replica<Token> {
    /// A replica that is not open yet.
    pub fn new(id: TopicPartition, topic_id: Uuid, assignment: Assignment) -> Replica<Token> {
        Replica {
            id,
            topic_id,
            log: Mutex::new(None),
            reader: OnceLock::new(),
            state: Mutex::new(ReplicaState::new(assignment)),
            leading_epoch: AtomicI32::new(LeaderEpoch::NONE.get()),
            mirror_state: AtomicI8::new(-1),
            is_deleted: AtomicBool::new(false),
            gaps: Mutex::default(),
            dedup: DedupState::new(),
            acknowledged: AtomicI64::new(0),
            saved_log_start: AtomicI64::new(0),
        }
    }

    /// Waits for exclusive access to the log.
    pub fn writer(&self) -> Writer<'_, Token> {
        Writer { replica: self, log: self.log.lock() }
    }

    /// Exclusive access to the log, if no other thread has it.
    pub fn try_writer(&self) -> Option<Writer<'_, Token>> {
        Some(Writer { replica: self, log: self.log.try_lock()? })
    }

    /// The reading half, once the log is open and while the topic exists.
    pub fn reader(&self) -> Option<&Arc<LogReader>> {
        if self.is_deleted() { None } else { self.reader.get() }
    }

    /// Whether the topic is deleted.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Memory::Acquire)
    }

    /// Whether the log's directory has failed.
    pub fn is_offline(&self) -> bool {
        self.reader().is_some_and(|reader| reader.offline().is_some())
    }

    /// Everything below was acknowledged, synced or not.
    pub fn acknowledged(&self) -> Offset {
        Offset(self.acknowledged.load(Memory::Acquire))
    }

    pub(crate) fn acknowledge_early(&self, end: Offset) {
        self.acknowledged.fetch_max(end.get(), Memory::Release);
    }

    pub(crate) fn forget_acknowledged(&self) {
        self.acknowledged.store(0, Memory::Release);
    }

    /// Whether acknowledged records are above the high watermark, and will soon be committed.
    pub fn is_ahead(&self) -> bool {
        self.reader().is_some_and(|reader| reader.high_watermark() < self.acknowledged()) && self.commits_alone()
    }

    /// Whether a commit waits only for this broker's disk. Other replicas may be down for any length of time.
    fn commits_alone(&self) -> bool {
        let mut state = self.state.lock();
        state.leader().is_some_and(|leader| leader.has_enough_replicas() && !leader.has_others_in_sync())
    }

    /// Whether the record at `offset` is acknowledged and still above the high watermark.
    pub fn owes(&self, offset: Offset) -> bool {
        let is_synced = |reader: &Arc<LogReader>| offset < reader.high_watermark();
        offset < self.acknowledged()
            && !self.is_offline()
            && self.reader().is_some_and(|reader| !is_synced(reader))
            && self.commits_alone()
    }

    /// Puts an opened log to work, which is durable up to `synced`, in the role that the replica is assigned.
    pub(crate) fn activate(&self, now: Monotonic, log: Log, replica_config: ReplicaConfig, synced: Offset) {
        let reader = log.reader();
        let mut place = self.log.lock();
        let mut state = self.state.lock();
        let log = place.insert(log);
        if let Some(range) = state.remote {
            reader.set_remote(range);
        }
        state.resume_after_remote(replica_config.node, log);
        state.apply_missed_deletion(replica_config.node, log);
        log.set_promotion_offset(state.assignment.promotion_offset());
        log.set_restore_point(state.assignment.restore_point);
        state.open(now, replica_config, &reader, synced);
        self.note_role(&state);
        assert!(self.reader.set(reader).is_ok(), "a replica is opened once");
        drop(state);

        // New replicas open by the thousand, so an empty log leaves this to its first append. After a failure the point
        // applies all the same, and the next assignment retries.
        if log.reader().log_end() > Offset::ZERO {
            let _ = log.save_restore_point();
        }
    }

    /// The epoch in which this broker leads; -1 when it does not.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leading_epoch.load(Memory::Acquire))
    }

    /// Whether this broker leads.
    pub fn is_leading(&self) -> bool {
        self.leader_epoch() != LeaderEpoch::NONE
    }

    /// Checks a client's leader epoch. With -1, it only checks that this broker leads.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER where it does not, KAFKA_STORAGE_ERROR if that is because its directory has failed, FENCED_LEADER_EPOCH for an older epoch, UNKNOWN_LEADER_EPOCH for a newer one (KIP-320).
    pub fn check_leader_epoch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let leading = self.leader_epoch();
        if leading == LeaderEpoch::NONE {
            let error = if self.is_offline() { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower };
            return Err(error);
        }
        if epoch == LeaderEpoch::NONE {
            return Ok(());
        }
        match epoch.cmp(&leading) {
            Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            Ordering::Equal => Ok(()),
            Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
        }
    }

    /// Appends that wait for the high watermark.
    pub fn waiting_appends(&self) -> usize {
        self.state.lock().leader().map_or(0, |leader| leader.waiting())
    }

    /// Takes over `flush.messages`: before so many records are acknowledged, the log is synced.
    pub fn set_flush_messages(&self, flush_messages: i64) -> Effects<Token> {
        self.with_state(|state| state.set_flush_messages(flush_messages))
    }

    /// Takes over `min.insync.replicas`. Without a configured value, the assignment's default applies.
    pub fn set_min_insync_replicas(&self, configured: Option<usize>) {
        self.state.lock().set_min_insync_replicas(configured);
    }

    /// Updates the replica's state, and completes the appends that this commits.
    pub(crate) fn with_state(
        &self,
        work: impl FnOnce(&mut ReplicaState<Token>) -> Vec<PendingAppend<Token>>,
    ) -> Effects<Token> {
        let mut state = self.state.lock();
        let committed = work(&mut state);
        let replies = acknowledgements(committed).collect();
        Effects { replies, has_news: self.publish_high_watermark(&mut state), ..Effects::default() }
    }

    /// Makes a leader's high watermark visible to readers; whether it has moved.
    pub(crate) fn publish_high_watermark(&self, state: &mut ReplicaState<Token>) -> bool {
        let Some(high_watermark) = state.leader().map(|leader| leader.high_watermark()) else { return false };
        let Some(reader) = self.reader.get().filter(|reader| high_watermark > reader.high_watermark()) else {
            return false;
        };
        reader.set_high_watermark(high_watermark);
        true
    }

    /// The topic is deleted: takes the log away and refuses everything that waits.
    pub fn retire(&self) -> (Option<Log>, Effects<Token>) {
        self.is_deleted.store(true, Memory::Release);
        let log = self.log.lock().take();
        let waiting = self.state.lock().leader().map(|leader| leader.drain_waiting()).unwrap_or_default();
        let mut effects = refuse(waiting, &Refusal::Deleted);
        effects
            .replies
            .extend(self.dedup.take_parked().into_iter().map(|append| (append.token, Err(Refusal::Deleted))));
        (log, effects)
    }

    /// Takes the log to close it, after the last write.
    pub fn take_log(&self) -> Option<Log> {
        self.log.lock().take()
    }

    /// The log directory cannot be trusted any more, for this reason.
    pub fn fail(&self, reason: &str) -> Effects<Token> {
        if let Some(reader) = self.reader() {
            reader.fail_dir(reason);
        }
        self.fail_pending_appends()
    }

    /// The directory is offline: nothing that waits for a sync can be promised any more. Later appends find the log
    /// offline.
    pub fn fail_pending_appends(&self) -> Effects<Token> {
        match self.state.lock().leader() {
            Some(leader) => refuse(leader.drain_waiting(), &Refusal::Offline),
            None => Effects::default(),
        }
    }
}

pub(crate) fn refuse<Token>(waiting: Vec<PendingAppend<Token>>, refusal: &Refusal) -> Effects<Token> {
    let replies = waiting.into_iter().map(|waiting| (waiting.token, Err(refusal.clone()))).collect();
    Effects { replies, has_news: true, ..Effects::default() }
}
