//! Requests for the committed batches of a range, from a replica whose log has lost them. Any replica responds, whatever its role.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_codec::batch::BatchHeader;
use stream_log::{LogReader, ReadError};
use stream_rpc::{CallError, Content, Lane, NodeRequest, Route, from_json, json_content, to_json};
use stream_types::{NodeId, Offset, PartitionIndex, Uuid};
use stream_wire::node_message::MessageKind;

use crate::context::Context;
use crate::storage::partitions::{LogDirs, Partition};

const RESPONSE_BYTES_MAX: usize = 4 << 20;
const ROUTE: Route = Route { lane: Lane::Repair, timeout: Duration::from_secs(10) };
/// The replica reads its whole log.
const SURVEY_ROUTE: Route = Route { lane: Lane::Survey, timeout: Duration::from_secs(3600) };

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogRangeRequest {
    topic_id: Uuid,
    partition: PartitionIndex,
    /// Empty to ask only whether the log is intact.
    offsets: Range<Offset>,
    /// The sender's. Batches below it are committed if their leader epochs are the sender's too, which the sender checks.
    high_watermark: Offset,
    /// Whether to verify the whole log first.
    surveys: bool,
    /// The sender copies the whole log, so compaction and gaps do not matter.
    is_copy: bool,
}

json_content!(LogRangeRequest);

impl NodeRequest for LogRangeRequest {
    const KIND: MessageKind = MessageKind::LogRange;
    type Response = LogRange;
}

/// A line of JSON, and then the batches.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogRange {
    /// The log is open, and no damage is known.
    pub(crate) is_intact: bool,
    pub(crate) holding: Holding,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    /// Read after the batches.
    pub(crate) tombstone_horizon: Offset,
    /// For a copy of a log that deduplicates: the offsets of its samples, and their ages in milliseconds. Read after the batches.
    pub(crate) append_times: Vec<(Offset, i64)>,
    #[serde(skip)]
    pub(crate) records: Bytes,
}

/// What a replica has of the first requested offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Holding {
    /// The response has its batch, and some that follow.
    Batches,
    /// It has nothing below this offset, though its log has, or had, such offsets.
    Lacks(Offset),
    /// The same, because they are below its log start or in tiered storage.
    Deleted(Offset),
    /// Compaction may have removed tombstones there, without which older values would return.
    Cleaned,
    /// It cannot tell yet: its log is not open, has just turned out to be damaged, or has not committed the batch.
    Unknown,
}

impl Content for LogRange {
    fn encode(&self) -> Bytes {
        [&to_json(self)[..], b"\n", &self.records].concat().into()
    }

    fn decode(content: Bytes) -> Option<LogRange> {
        let end = content.iter().position(|byte| *byte == b'\n')?;
        Some(LogRange { records: content.slice(end + 1..), ..from_json(&content[..end])? })
    }
}

/// Asks the replica on `node` for the batches from `offsets.start` on.
pub(crate) async fn request(
    context: &Context,
    node: NodeId,
    partition: &Partition,
    offsets: Range<Offset>,
) -> Result<LogRange, CallError> {
    context.router.call(node, ROUTE, &LogRangeRequest { offsets, ..LogRangeRequest::new(partition) }).await
}

/// The next committed batches of the replica on `node`, for a copy of its log. None if there are no more.
pub(crate) async fn request_copy(
    context: &Context,
    node: NodeId,
    partition: &Partition,
    from: Offset,
) -> Result<LogRange, CallError> {
    let (offsets, high_watermark) = (from..Offset(i64::MAX), Offset::ZERO);
    let request = LogRangeRequest { offsets, high_watermark, is_copy: true, ..LogRangeRequest::new(partition) };
    context.router.call(node, ROUTE, &request).await
}

/// Whether the replica on `node` knows of no damage; with `surveys`, after it has verified its whole log.
pub(crate) async fn is_intact(
    context: &Context,
    node: NodeId,
    partition: &Partition,
    surveys: bool,
) -> Result<bool, CallError> {
    let request = LogRangeRequest { surveys, ..LogRangeRequest::new(partition) };
    Ok(context.router.call(node, if surveys { SURVEY_ROUTE } else { ROUTE }, &request).await?.is_intact)
}

impl LogRangeRequest {
    fn new(partition: &Partition) -> LogRangeRequest {
        LogRangeRequest {
            topic_id: partition.topic_id,
            partition: partition.id.partition,
            offsets: Offset::ZERO..Offset::ZERO,
            high_watermark: partition.reader().map_or(Offset::ZERO, |reader| reader.high_watermark()),
            surveys: false,
            is_copy: false,
        }
    }
}

/// May wait for the disk.
pub(crate) fn serve(context: &Context, request: &LogRangeRequest) -> LogRange {
    let partition = context.partitions.get(request.topic_id, request.partition);
    let Some((partition, reader)) = partition.as_ref().and_then(|it| Some((it, it.online_reader().ok()?))) else {
        let [log_start, high_watermark, tombstone_horizon] = [Offset::ZERO; 3];
        let (is_intact, holding, append_times, records) = (false, Holding::Unknown, Vec::new(), Bytes::new());
        return LogRange { is_intact, holding, log_start, high_watermark, tombstone_horizon, append_times, records };
    };
    let mut is_verified = true;
    if request.surveys {
        let plan = reader.survey_all();
        if plan.as_ref().is_ok_and(|plan| !plan.is_empty()) {
            partition.found_damaged("the log has damaged records, which were found before another replica copied it");
        }
        is_verified = plan.is_ok();
    }
    let (holding, records) = match read(&context.log_dirs, partition, reader, request) {
        Ok(records) => (Holding::Batches, records),
        Err(holding) => (holding, Bytes::new()),
    };
    let samples = request.is_copy.then(|| reader.sample_ages(context.clock.monotonic(), Offset::ZERO));
    LogRange {
        is_intact: is_verified && !partition.is_damaged(),
        holding,
        log_start: reader.log_start(),
        high_watermark: reader.high_watermark(),
        tombstone_horizon: reader.tombstone_horizon(),
        append_times: samples.into_iter().flatten().map(|sample| (sample.offset, sample.age_ms)).collect(),
        records,
    }
}

fn read(
    log_dirs: &LogDirs,
    partition: &Partition,
    reader: &LogReader,
    request: &LogRangeRequest,
) -> Result<Bytes, Holding> {
    let Range { start, end } = request.offsets;
    if !request.is_copy && (start >= end || start >= reader.log_end()) {
        return Err(Holding::Lacks(end));
    }
    let committed_end = reader.high_watermark().max(request.high_watermark);
    let records = reader.read_for_repair(start..end.min(committed_end), RESPONSE_BYTES_MAX).map_err(|error| {
        partition.read_failed(&error);
        match error {
            ReadError::Missing { offsets } => Holding::Lacks(offsets.end),
            ReadError::Tiered { local_start, .. } => Holding::Deleted(local_start),
            ReadError::OffsetOutOfRange { log_start, .. } if start < log_start => Holding::Deleted(log_start),
            _ => Holding::Unknown,
        }
    })?;
    if request.is_copy {
        return Ok(records);
    }
    // After the read, so that a compaction in between is seen.
    if partition.has_cleaned(log_dirs, start) {
        return Err(Holding::Cleaned);
    }
    match BatchHeader::parse(&records) {
        Ok(first) if first.base_offset <= start => Ok(records),
        // A gap of its own, as the offline repair of an earlier release left them.
        Ok(first) => Err(Holding::Lacks(first.base_offset)),
        Err(_) if end <= committed_end => Err(Holding::Lacks(end)),
        Err(_) => Err(Holding::Unknown),
    }
}
