//! ListOffsets (key 2), versions 1–11.
//!
//! - Timestamp -1 is the end (last stable offset for read_committed), -2 the start, -3 (v7) the
//!   record with the largest timestamp, -4 (v8) the earliest on this disk, -5 (v9) the latest in
//!   tiered storage, -6 (v11) the earliest not yet in it. The last two are -1 without tiered storage.
//! - Lookups by time cover both tiers: KAFKA_STORAGE_ERROR if the store is needed and fails, REQUEST_TIMED_OUT after the request's
//!   timeout (v10) or `remote.list.offsets.request.timeout.ms`.
//! - A time of zero or more gives the first record at or after it, found inside batches too; none:
//!   offset -1, timestamp -1.
//! - OFFSET_NOT_AVAILABLE while the result depends on records that a new leader does not know to be committed (KIP-207).
//! - With replica id -2, for debugging, any replica responds, and its end is that of its log.
//! - Needs Describe on each topic.
//! - v4: leader epochs checked and answered.
//! - Records that were acknowledged before the question count: it waits for their sync.
//! - A partition that is named twice is INVALID_REQUEST, as in Kafka.
//! - Lookups that need the disk run one after the other within a request, and few of them at a time in the
//!   whole broker: each may have to open a batch that grows. None is begun for a client that has left.

mod remote;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{LogReader, ReadBound};
use stream_security::acl::{Operation, ResourceType};
use stream_types::panics::isolated_fn;
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use stream_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use self::remote::Tiered;
use super::request::Request;
use crate::broker::Broker;
use crate::clock::Clock;
use crate::net::{Pending, ResponseAction, Session};
use crate::storage::partitions::{Partition, error_map};

pub(super) const DEBUGGING_REPLICA_ID: i32 = -2;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// Offset, timestamp and leader epoch where no record is found.
const NOTHING: (i64, i64, LeaderEpoch) = (-1, -1, LeaderEpoch::NONE);

/// Finds offsets by time.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ListOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let needs_disk =
        body.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| !is_in_memory(partition.timestamp));
    let responder = request.responder;
    let mut lookups = lookups(broker, &request.session, responder.version, &body);
    if !needs_disk && !lookups.iter().any(Lookup::is_too_early) {
        lookups.iter_mut().for_each(Lookup::run);
        return Pending::Ready(responder.respond(&answer(&body, lookups)));
    }
    let broker = Arc::clone(broker);
    Pending::later(async move {
        for lookup in lookups.iter_mut().filter(|lookup| lookup.is_too_early()) {
            lookup.wait(broker.clock).await;
        }
        for lookup in &mut lookups {
            if lookup.partition.is_err() || is_in_memory(lookup.wanted.timestamp) {
                lookup.run();
                continue;
            }
            let turn = broker.permits.time_lookups.acquire().await;
            let room = broker.memory.reserve_for_decompression().await;
            let mut blocking = lookup.clone();
            // Looking into segments may wait for the disk: not on a thread that serves connections.
            let found = tokio::task::spawn_blocking(isolated_fn(move || {
                blocking.run();
                // The turn ends with the work, even if nobody waits for it any more.
                drop((turn, room));
                blocking
            }));
            match found.await {
                Ok(found) => *lookup = found,
                Err(error) => {
                    return ResponseAction::Close(format!("the offset lookup ended without a response: {error}"));
                }
            }
        }
        let requested = u64::try_from(body.timeout_ms).ok().filter(|millis| *millis > 0).map(Duration::from_millis);
        remote::search(&broker, &mut lookups, requested.unwrap_or(broker.store.remote_reads.lookup_timeout())).await;
        responder.respond(&answer(&body, lookups))
    })
}

/// One partition of a request, and what was found.
#[derive(Debug, Clone)]
struct Lookup {
    version: i16,
    bound: ReadBound,
    wanted: ListOffsetsPartition,
    partition: Result<Arc<Partition>, ErrorCode>,
    /// `None` unless the topic is tiered and the lookup is for its uploads.
    tiered: Option<Tiered>,
    found: ListOffsetsPartitionResponse,
}

impl Lookup {
    /// Whether the answer depends on records that are written and not yet to be read.
    fn is_too_early(&self) -> bool {
        let asks_for_start =
            matches!(self.wanted.timestamp, EARLIEST | EARLIEST_LOCAL | LATEST_TIERED | EARLIEST_PENDING_UPLOAD);
        !asks_for_start
            && !matches!(self.bound, ReadBound::LogEnd)
            && self.partition.as_ref().is_ok_and(|partition| partition.is_ahead())
    }

    async fn wait(&mut self, clock: Clock) {
        if let Ok(partition) = &self.partition
            && let Err(error) = partition.catch_up(clock).await
        {
            self.partition = Err(error);
        }
    }

    fn run(&mut self) {
        let located = match &self.partition {
            Ok(partition) => locate(partition, self.version, self.bound, &self.wanted, self.tiered),
            Err(error) => Err(*error),
        };
        self.set(located);
    }

    fn set(&mut self, located: Result<(i64, i64, LeaderEpoch), ErrorCode>) {
        let (offset, timestamp, epoch) = located.unwrap_or(NOTHING);
        (self.found.offset, self.found.timestamp) = (offset, timestamp);
        self.found.error_code = located.err().unwrap_or(ErrorCode::None).code();
        if self.version >= 4 {
            self.found.leader_epoch = epoch.get();
        }
    }
}

fn lookups(broker: &Broker, session: &Session, version: i16, body: &ListOffsetsRequest) -> Vec<Lookup> {
    let image = broker.image();
    let bound = match (body.replica_id, body.isolation_level) {
        (DEBUGGING_REPLICA_ID, _) => ReadBound::LogEnd,
        (_, 1) => ReadBound::LastStable,
        _ => ReadBound::HighWatermark,
    };
    let mut count_of: HashMap<(&str, i32), u32> = HashMap::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            *count_of.entry((&topic.name, partition.partition_index)).or_default() += 1;
        }
    }
    let mut lookups = Vec::with_capacity(count_of.len());
    for topic in &body.topics {
        let known = image.topic(&topic.name);
        let is_denied = !broker.may(session, Operation::Describe, ResourceType::Topic, &topic.name);
        for wanted in &topic.partitions {
            let index = wanted.partition_index;
            let partition = if is_denied {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if count_of.get(&(&*topic.name, index)).is_some_and(|count| *count > 1) {
                Err(ErrorCode::InvalidRequest)
            } else if known.is_some_and(|known| image.is_restoring(known.id)) {
                Err(ErrorCode::NotLeaderOrFollower)
            } else {
                known.ok_or(ErrorCode::UnknownTopicOrPartition).and_then(|known| broker.partition(known, index))
            };
            let found = ListOffsetsPartitionResponse { partition_index: index, ..Default::default() };
            let is_for_uploads = matches!(wanted.timestamp, LATEST_TIERED | EARLIEST_PENDING_UPLOAD);
            let tiered = known.filter(|known| is_for_uploads && image.is_tiered(&known.name)).map(|known| {
                let range = image.tiered(known.id, PartitionIndex(index)).filter(|range| range.segments > 0);
                Tiered { end: range.map(|range| range.end) }
            });
            lookups.push(Lookup { version, bound, wanted: wanted.clone(), partition, tiered, found });
        }
    }
    lookups
}

fn answer(body: &ListOffsetsRequest, lookups: Vec<Lookup>) -> ListOffsetsResponse {
    let mut found = lookups.into_iter().map(|lookup| lookup.found);
    let topics = body
        .topics
        .iter()
        .map(|topic| ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: found.by_ref().take(topic.partitions.len()).collect(),
        })
        .collect();
    ListOffsetsResponse { throttle_time_ms: 0, topics }
}

fn is_in_memory(timestamp: i64) -> bool {
    timestamp < 0 && timestamp != MAX_TIMESTAMP
}

/// The epoch that wrote `offset`; -1 where nothing did.
fn epoch_at(reader: &LogReader, offset: Offset) -> LeaderEpoch {
    reader.epoch_of(offset).unwrap_or(LeaderEpoch::NONE)
}

fn locate(
    partition: &Partition,
    version: i16,
    bound: ReadBound,
    wanted: &ListOffsetsPartition,
    tiered: Option<Tiered>,
) -> Result<(i64, i64, LeaderEpoch), ErrorCode> {
    let reader = partition.online_reader()?;
    let (epoch, is_debugging) = (LeaderEpoch(wanted.current_leader_epoch), matches!(bound, ReadBound::LogEnd));
    // A follower compares the epoch first too: a client that is ahead of it learns that a retry can succeed (KIP-320).
    partition.check_epoch(epoch)?;
    if !is_debugging {
        partition.check_leader_epoch(epoch)?;
    }
    let at = |offset: Offset| (offset.get(), -1, epoch_at(reader, offset));
    // Read before the high watermark is.
    let is_settled = is_debugging || (partition.is_settled() && !partition.is_copied_again(reader));
    Ok(match wanted.timestamp {
        // What earlier leaders have shown must not seem to be gone (KIP-207).
        LATEST if !is_settled => return Err(ErrorCode::OffsetNotAvailable),
        MAX_TIMESTAMP if version >= 7 && !is_settled => return Err(ErrorCode::OffsetNotAvailable),
        LATEST => {
            let end = match bound {
                ReadBound::LastStable => reader.last_stable_offset(),
                ReadBound::LogEnd => reader.log_end(),
                _ => reader.high_watermark(),
            };
            (end.get(), -1, partition.leader_epoch())
        }
        EARLIEST => at(reader.log_start()),
        EARLIEST_LOCAL if version >= 8 => at(reader.local_start()),
        LATEST_TIERED if version >= 9 => tiered.and_then(Tiered::latest).map_or(NOTHING, at),
        EARLIEST_PENDING_UPLOAD if version >= 11 => {
            tiered.map_or(NOTHING, |tiered| at(tiered.earliest_pending(reader)))
        }
        MAX_TIMESTAMP if version >= 7 => {
            match reader.max_timestamp(bound).inspect_err(|error| partition.read_failed(error)) {
                Ok(Some(found)) => (found.offset.get(), found.timestamp, found.leader_epoch),
                Ok(None) => NOTHING,
                Err(error) => return Err(error_map::read_error(&partition.id, &error)),
            }
        }
        time if time >= 0 => {
            match reader.offset_for_time(time, bound).inspect_err(|error| partition.read_failed(error)) {
                Ok(None) if !is_settled => return Err(ErrorCode::OffsetNotAvailable),
                Ok(Some(found)) => (found.offset.get(), found.timestamp, found.leader_epoch),
                Ok(None) => NOTHING,
                Err(error) => return Err(error_map::read_error(&partition.id, &error)),
            }
        }
        _ => return Err(ErrorCode::UnsupportedVersion),
    })
}
