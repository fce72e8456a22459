//! The steps that fill a log from the object store, for `restore` and for a broker that has lost a disk.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, BatchHeader, BatchIter, Marker};
use stream_log::{AbortedTransaction, EpochStart, Log, LogError, LogState, OpenTransaction};
use stream_store::StoreError;
use stream_store::backup::StoredPiece;
use stream_store::tier::Manifests;
use stream_store_logic::backup::{Outcome, raise_epochs};
use stream_store_logic::tier::{self, PartitionKey};
use stream_types::{LeaderEpoch, Now, Offset, TieredRange, TopicPartition};

/// Why a log could not be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The disk refused.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A request to the object store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The log did not accept a batch.
    #[error("{0}")]
    Write(String),
}

/// Appends the batches of a piece that are not tiered, and that begin below `until`. Absent offsets become an empty
/// batch. `false` if the log has to end at those. The transactions that are open there are added to `aborted`.
pub fn append_piece(
    log: &mut Log,
    name: &TopicPartition,
    piece: &StoredPiece,
    until: Offset,
    now: Now,
    aborted: &mut Vec<OpenTransaction>,
) -> Result<bool, RestoreError> {
    let size_below = |offset: Offset| -> usize {
        let batches = BatchIter::new(piece.bytes.clone()).map_while(Result::ok);
        batches.take_while(|batch| batch.header().base_offset < offset).map(|batch| batch.bytes().len()).sum()
    };
    let append_below = |log: &mut Log, end: Offset| {
        // A piece may begin below the log end, where the records are tiered or appended already.
        let skipped = size_below(log.reader().log_end());
        let batches = piece.bytes.slice(skipped..size_below(end).max(skipped));
        let raised = raise_epochs(&batches, log.reader().latest_epoch().unwrap_or(LeaderEpoch::NONE));
        append(log, name, &raised.map_or(batches, |(bytes, _)| bytes), now)
    };

    for absent in &piece.absent {
        append_below(log, absent.start)?;
        if !skip_absent(log, name, absent.end, now, aborted)? {
            return Ok(false);
        }
    }
    append_below(log, until).map(|()| true)
}

/// Continues the log at `end`. Open transactions are aborted first: their markers may be absent, and their producers'
/// next ones would decide them. `false` if the offsets are too few for that, or the tier has decided one.
fn skip_absent(
    log: &mut Log,
    name: &TopicPartition,
    end: Offset,
    now: Now,
    aborted: &mut Vec<OpenTransaction>,
) -> Result<bool, RestoreError> {
    let reader = log.reader();
    if reader.log_end() >= end {
        return Ok(true);
    }

    while let Some(open) = reader.oldest_open_transaction() {
        if reader.log_end() == end || open.first_offset < reader.local_start() {
            return Ok(false);
        }
        append_marker(log, name, &open, false, now)?;
        aborted.push(open);
    }

    if reader.log_end() < end {
        // The last offset delta has 32 bits. Of a longer range, the batch covers only the end.
        let start = reader.log_end().max(end.plus(-i64::from(i32::MAX)));
        let empty = BatchBuilder::new().last_offset_delta((end.get() - start.get() - 1) as i32).build();
        append_at(log, name, &empty.map_err(|error| RestoreError::Write(error.to_string()))?, start, now)?;
    }
    Ok(true)
}

/// How the transactions ended that were open at the end of the tiered records.
///
/// Only stable records are tiered, and reads take their outcome from the tiered index. A restored marker has to agree
/// with that, or a record would be committed for one Fetch and aborted for another that reaches the marker too.
#[derive(Clone, Debug, Default)]
pub struct TieredOutcomes {
    end: Offset,
    aborted: Vec<AbortedTransaction>,
}

impl TieredOutcomes {
    /// It knows nothing if the last segment's index is damaged.
    pub async fn load(tiered: Manifests, key: PartitionKey, range: TieredRange) -> Result<TieredOutcomes, StoreError> {
        let manifest = tiered.get(key, range).await?;
        let Some(last) = manifest.segments().next_back() else { return Ok(TieredOutcomes::default()) };
        match tiered.index(key, &last.id).await {
            Err(error) if error.is_damage() => Ok(TieredOutcomes::default()),
            index => Ok(TieredOutcomes { end: last.id.end, aborted: index?.aborted }),
        }
    }

    fn outcome(&self, open: &OpenTransaction) -> Option<Outcome> {
        let is_same =
            |aborted: &AbortedTransaction| aborted.producer_id == open.producer_id && aborted.last_offset >= self.end;
        let outcome = if self.aborted.iter().any(is_same) { Outcome::Abort } else { Outcome::Commit };
        (open.first_offset < self.end).then_some(outcome)
    }
}

/// Appends a marker for each open transaction that has an outcome, and returns those. `decide` is called where the tier
/// does not know.
pub fn end_open_transactions(
    log: &mut Log,
    name: &TopicPartition,
    now: Now,
    tiered: &TieredOutcomes,
    decide: impl Fn(&OpenTransaction) -> Outcome,
) -> Result<Vec<(OpenTransaction, Outcome)>, RestoreError> {
    let mut ended = Vec::new();
    for open in log.reader().open_transactions() {
        let outcome = tiered.outcome(&open).unwrap_or_else(|| decide(&open));
        if outcome != Outcome::Open {
            append_marker(log, name, &open, outcome == Outcome::Commit, now)?;
            ended.push((open, outcome));
        }
    }
    Ok(ended)
}

fn append_marker(
    log: &mut Log,
    name: &TopicPartition,
    open: &OpenTransaction,
    is_commit: bool,
    now: Now,
) -> Result<(), RestoreError> {
    let OpenTransaction { producer_id, producer_epoch, coordinator_epoch, .. } = *open;
    let marker = Marker { producer_id, producer_epoch, is_commit, coordinator_epoch: coordinator_epoch.max(0) };
    let end = log.reader().log_end();
    append_at(log, name, &marker.to_batch(now.wall), end, now)
}

/// Appends a batch at `offset`, in the log's latest leader epoch.
pub fn append_at(
    log: &mut Log,
    name: &TopicPartition,
    batch: &Bytes,
    offset: Offset,
    now: Now,
) -> Result<(), RestoreError> {
    let batch = Batch::parse(batch).map_err(|error| RestoreError::Write(error.to_string()))?;
    let partition_leader_epoch = log.reader().latest_epoch().unwrap_or_default();
    let header = BatchHeader { base_offset: offset, partition_leader_epoch, ..*batch.header() };
    append(log, name, &[&header.to_bytes()[..], &batch.stored_body()].concat().into(), now)
}

fn append(log: &mut Log, name: &TopicPartition, batches: &Bytes, now: Now) -> Result<(), RestoreError> {
    if !batches.is_empty() {
        let appended = log.append_as_follower(now, batches);
        appended.map_err(|error| RestoreError::Write(format!("cannot write {name}: {error}")))?;
    }
    Ok(())
}

/// The state of a log after its tiered records. If only the state object is damaged, that error comes with a
/// substitute.
pub async fn tiered_state(
    tiered: Manifests,
    key: PartitionKey,
    range: TieredRange,
) -> Result<(LogState, Option<StoreError>), StoreError> {
    match state_after(&tiered, key, &*tiered.get(key, range).await?).await {
        Err(error) if error.is_damage() => Ok((last_epoch_only(range), Some(error))),
        state => Ok((state?, None)),
    }
}

/// The state of a log after the records of this manifest.
pub async fn state_after(
    tiered: &Manifests,
    key: PartitionKey,
    manifest: &tier::Manifest,
) -> Result<LogState, StoreError> {
    let range = manifest.range();
    let last = manifest.segments().next_back().filter(|last| last.id.end == range.end);
    let Some(last) = last else { return Ok(last_epoch_only(range)) };

    let stored = tiered.state(key, &last.id).await?;
    Ok(LogState { offset: range.end, epochs: stored.epochs, producers: stored.producers })
}

/// What the metadata alone says about the state after the tiered records.
pub fn last_epoch_only(range: TieredRange) -> LogState {
    let last_epoch = EpochStart { epoch: range.last_epoch, start_offset: range.end.plus(-1) };
    let epochs = if range.last_epoch == LeaderEpoch::NONE { Vec::new() } else { vec![last_epoch] };
    LogState { offset: range.end, epochs, ..LogState::default() }
}
