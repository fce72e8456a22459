//! One led partition: the broker's own replica, and the sync that is under way.

use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use stream_codec::batch::{Batch, TimestampType};
use stream_log::{
    AppendError, AppendOrigin, Appended, CheckRules, CheckedBatch, Log, LogConfig, LogError, LogReader, ReadBound,
    SyncWork,
};
use stream_partition::{
    Acks, Append, Appender, Assignment, Effects, OpenPlan, Outcome, Place, Refusal, Replica, Shared,
};
use stream_types::{LeaderEpoch, Now, Offset, TopicPartition, Uuid, WallMillis};

use super::Down;
use crate::journal;

/// The topic whose partition holds the groups.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// `retention.bytes` of the data partitions but the first.
const RETENTION_BYTES: u64 = 6000;

/// Who appended: a producer or a coordinator by its number, and where its batch was placed.
#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) number: u64,
    placed: Arc<Mutex<Vec<(u64, Offset)>>>,
}

impl Appender for Token {
    fn placed(&self, appended: &Appended) {
        self.placed.lock().expect("nobody panics here").push((self.number, appended.first_offset));
    }
}

/// A partition that is led.
#[derive(Debug)]
pub(crate) struct Partition {
    replica: Replica<Token>,
    /// On their way to the thread that writes.
    gathered: Vec<Append<Token>>,
    sync: Option<SyncWork>,
    placed: Arc<Mutex<Vec<(u64, Offset)>>>,
    ended: Vec<(u64, Outcome)>,
}

/// A record as a reader finds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Found {
    pub(crate) offset: Offset,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
}

impl Partition {
    /// Opens or creates the log and leads it.
    pub(crate) fn open(
        shared: &Shared,
        (id, topic_id): (TopicPartition, Uuid),
        place: Place,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Partition, LogError> {
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: log_config(&id),
            flush_messages: i64::MAX,
            high_watermark: place.high_watermark,
            recovery: place.recovery,
            health: place.health,
            journal: place.journal,
            with_many: false,
        };
        let replica = Replica::new(id, topic_id, Assignment::alone(shared.node_id, epoch));
        let opened = replica.open(shared, plan, now)?;
        assert!(opened.unsynced.is_none(), "it was opened alone");
        Ok(Partition { replica, gathered: Vec::new(), sync: None, placed: Arc::default(), ended: Vec::new() })
    }

    pub(crate) fn replica(&self) -> &Replica<Token> {
        &self.replica
    }

    pub(crate) fn reader(&self) -> Arc<LogReader> {
        Arc::clone(self.replica.reader().expect("it is open"))
    }

    /// Leaves a batch with acks=all for the thread that writes.
    pub(crate) fn gather(&mut self, batch: CheckedBatch, leader_epoch: Option<LeaderEpoch>, number: u64) {
        let token = Token { number, placed: Arc::clone(&self.placed) };
        self.gathered.push(Append { batch, origin: AppendOrigin::Client, acks: Acks::All, leader_epoch, token });
    }

    /// Appends everything gathered, with one write.
    pub(crate) fn append(&mut self, now: Now, origin: AppendOrigin) {
        let appends: Vec<_> = self.gathered.drain(..).map(|append| Append { origin, ..append }).collect();
        if !appends.is_empty() {
            let effects = self.replica.writer().append(now, appends);
            self.carry_out(effects);
        }
    }

    /// Does what follows of something that was done with the replica.
    fn carry_out(&mut self, effects: Effects<Token>) {
        assert!(effects.synced_meanwhile.is_none(), "nobody writes while a sync ends");
        self.ended.extend(effects.replies.into_iter().map(|(token, outcome)| (token.number, outcome)));
        if effects.sync.is_some() {
            assert!(self.sync.is_none(), "a log has one sync under way");
            self.sync = effects.sync;
        } else if effects.syncs_soon {
            self.sync = self.replica.writer().sync_now().sync;
        }
    }

    /// Batches that have their place in the log since the last time.
    pub(crate) fn take_placed(&mut self) -> Vec<(u64, Offset)> {
        std::mem::take(&mut *self.placed.lock().expect("nobody panics here"))
    }

    /// Appends that have ended since the last time.
    ///
    /// # Errors
    /// When the log is offline: the process ends.
    pub(crate) fn take_ended(&mut self) -> Result<Vec<(u64, Outcome)>, Down> {
        let ended = std::mem::take(&mut self.ended);
        for (_, outcome) in &ended {
            match outcome {
                Err(Refusal::Log(AppendError::Offline { reason })) => return Err(Down::new(reason)),
                Err(refusal @ Refusal::Offline) => return Err(Down::new(format!("{refusal:?}"))),
                _ => {}
            }
        }
        Ok(ended)
    }

    /// Whether a sync is under way.
    pub(crate) fn is_syncing(&self) -> bool {
        self.sync.is_some()
    }

    /// Finishes the sync of one partition, and those in the same round of a journal.
    ///
    /// # Errors
    /// When it fails: the process ends.
    pub(crate) fn finish_sync(partitions: &mut [Partition], index: usize) -> Result<(), Down> {
        let Some(work) = partitions[index].sync.take() else { return Ok(()) };
        let mut round = Vec::new();
        for (other, partition) in partitions.iter_mut().enumerate() {
            round.extend(
                partition.sync.take_if(|waiting| journal::share_a_round(&work, waiting)).map(|work| (other, work)),
            );
        }
        round.push((index, work));
        let results = journal::run_round(round, |index| &partitions[index].replica);
        results.into_iter().try_for_each(|(index, work, result)| partitions[index].sync_ended(&work, result))
    }

    fn sync_ended(&mut self, work: &SyncWork, result: io::Result<()>) -> Result<(), Down> {
        let failed = result.as_ref().err().map(Down::new);
        let effects = self.replica.sync_ended(work, result);
        self.carry_out(effects);
        failed.map_or(Ok(()), Err)
    }

    /// Has something done with the log, as its worker does; a segment that was begun or removed has to be durable too.
    pub(crate) fn with_log<R>(&mut self, work: impl FnOnce(&mut Log) -> R) -> R {
        let mut writer = self.replica.writer();
        let log = writer.log().expect("it is open");
        let result = work(log);
        if let Some(sync) = log.take_sync() {
            assert!(self.sync.is_none(), "a log has one sync under way");
            self.sync = Some(sync);
        }
        result
    }
}

/// All records from `from` to a bound, with the checksums of their batches checked.
pub(crate) fn read_all(reader: &LogReader, from: Offset, bound: ReadBound) -> Result<Vec<Found>, String> {
    let mut found = Vec::new();
    read_batches(reader, from, bound, |batch| {
        let batch = Batch::parse_checked(batch.bytes()).map_err(|error| error.to_string())?;
        for record in batch.records(1 << 24).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let offset = batch.offset_of(&record);
            if offset >= from {
                found.push(Found { offset, key: record.key.clone(), value: record.value.clone() });
            }
        }
        Ok(())
    })?;
    Ok(found)
}

/// Gives every batch from `from` to a bound to `take`.
pub(crate) fn read_batches(
    reader: &LogReader,
    from: Offset,
    bound: ReadBound,
    mut take: impl FnMut(&Batch) -> Result<(), String>,
) -> Result<(), String> {
    let mut offset = from;
    loop {
        let batches = reader.read_batches(offset, 4096, bound).map_err(|error| error.to_string())?;
        let Some(last) = batches.last() else { return Ok(()) };
        offset = last.header().next_offset();
        batches.iter().try_for_each(&mut take)?;
    }
}

/// Checks what a producer sent as the broker does.
pub(crate) fn check(records: Bytes) -> CheckedBatch {
    let rules = CheckRules {
        message_bytes_max: 1_048_588,
        record_bytes_max: usize::MAX,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        keys_required: false,
        compression: None,
        compression_level: None,
    };
    CheckedBatch::check(records, &rules, WallMillis(0)).expect("the workload's batches are valid")
}

pub(crate) fn log_config(id: &TopicPartition) -> LogConfig {
    let is_data = id.topic != OFFSETS_TOPIC;
    LogConfig {
        segment_bytes_max: 1500,
        segment_ms: 7 * 24 * 3600 * 1000,
        segment_jitter_ms: 0,
        segment_index_bytes_max: 10 << 20,
        index_interval_bytes: 300,
        delete: is_data,
        compact: !is_data,
        retention_ms: None,
        retention_grace_ms: 0,
        retention_bytes: (is_data && id.partition.get() > 0).then_some(RETENTION_BYTES),
        local_retention: None,
        delete_retention_ms: 24 * 3600 * 1000,
        producer_id_expiration_ms: 24 * 3600 * 1000,
        tail_cache_bytes_max: 700,
        disk_reserve_bytes: 0,
        closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
    }
}
