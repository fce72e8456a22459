//! Fetch (key 1), versions 4–18.
//!
//! - Readers see what is below the high watermark (read_uncommitted) or the last stable offset (read_committed). The
//!   latter get the aborted transactions that overlap their records, by first offset.
//! - Needs Read on each topic, a follower's Fetch ClusterAction; authorized again for every Fetch of a session.
//! - The first batch found is returned whole even above the size limits (KIP-74); a fetch offset
//!   inside a batch returns that whole batch.
//! - `min_bytes` and `max_wait_ms` are honoured. The response is immediate if any partition has an error, or there are no partitions. A
//!   record that was acknowledged before its sync is waited for.
//! - v11: with `replica.selector.class`, a consumer that names its rack is sent to an in-sync replica there, and followers serve consumers
//!   (KIP-392).
//! - v11: any replica serves replica id -2, which `kafka-replica-verification` sends. In all else, that client is a consumer.
//! - v7: sessions (KIP-227); v9: leader epoch checks; v13: topics by id.
//! - A follower reads to the end of the log, and its fetch offset is its log end. v12: if its log diverges, the response has the diverging
//!   epoch (KIP-595). The same applies to a consumer that sends its last fetched epoch.
//! - A client above `consumer_byte_rate` gets an empty response with a throttle time (KIP-219).
//! - What is not cached and trusted is read and verified on a thread that may wait for the disk, and sent from memory then.
//! - Consumers read tiered records through `remote`; a follower gets OFFSET_MOVED_TO_TIERED_STORAGE for them (KIP-405).
//! - A large request does not wait for bytes while others need its memory.
//! - An empty partition has an empty record set, never a null one (librdkafka 2.0.2).

mod closest;
mod diverging;
mod empty_offsets;
mod following;
mod idle;
mod readable;
mod remote;
mod verify;
mod wait;

use std::sync::Arc;
use std::time::Duration;

use stream_codec::{RecordPart, Records, Str};
use stream_log::disk::file::without_waiting;
use stream_log::disk::throttle::in_background;
use stream_log::{LogSlice, ReadBound, ReadError, SlicePart};
use stream_replica::EpochEnd;
use stream_security::quota::QuotaType;
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, NodeId, Offset, limits};
use stream_wire::api::ApiKey;
use stream_wire::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};

use self::closest::{CLOSEST_VERSION, closest};
use self::following::Follower;
use self::readable::Readable;
use self::remote::RemoteWait;
use self::verify::{is_trusted, with_placeholders};
use super::leaders::{LeaderEndpoint, Leaders};
use super::list_offsets::DEBUGGING_REPLICA_ID;
use super::request::{FileRange, Request, Responder};
use crate::broker::Broker;
use crate::clock;
use crate::features::store::read_partition::ReadRecords;
use crate::fetch_sessions::{RequestedPartition, SessionContext};
use crate::net::{ListenerInfo, Pending, ResponseAction, Session};
use crate::storage::partitions::{ChangedPartitions, Partition, error_map};
use crate::telemetry::clients::Visit;

/// The first version with leader hints.
const HINTS_VERSION: i16 = 16;

/// One partition that a client wants to read.
#[derive(Debug, Clone)]
struct PartitionFetch {
    requested: RequestedPartition,
    partition: Result<Arc<Partition>, ErrorCode>,
    /// Where the client's log diverges from this broker's.
    diverging: Option<EpochEnd>,
    /// The preferred read replica.
    closest: Option<NodeId>,
    /// Whether `leader.replication.throttled.rate` applies.
    is_throttled: bool,
    is_over_quota: bool,
}

impl PartitionFetch {
    fn new(requested: RequestedPartition, partition: Result<Arc<Partition>, ErrorCode>) -> PartitionFetch {
        PartitionFetch {
            requested,
            partition,
            diverging: None,
            closest: None,
            is_throttled: false,
            is_over_quota: false,
        }
    }
}

/// A Fetch with everything resolved.
#[derive(Debug, Clone)]
struct FetchPlan {
    responder: Responder,
    /// The listener of the request.
    listener: Arc<ListenerInfo>,
    visit: Visit,
    session: SessionContext,
    fetches: Vec<PartitionFetch>,
    /// Changes of the session's other partitions, if it has idle ones.
    idle: Option<Arc<ChangedPartitions>>,
    /// Whether partitions may become idle: the follower is authorized, its registration is known, and it names topics by id.
    skips_idle: bool,
    /// The broker that follows this one, if it is no consumer.
    follower: Option<NodeId>,
    bound: ReadBound,
    /// Whether consumers also read from followers: then these learn soon what is committed.
    is_spread: bool,
    /// Whether a follower may serve it.
    allows_follower: bool,
    bytes_max: usize,
    bytes_min: usize,
    wait: Duration,
    /// Whether the request is larger than small ones are.
    is_large: bool,
    /// Whose quota the bytes count for, if there are quotas.
    quota: Option<(Session, Option<Str>)>,
}

/// What one pass over the partitions found.
#[derive(Debug)]
struct ReadPass {
    /// In the order of [`FetchPlan::fetches`].
    results: Vec<PartitionData>,
    files: Vec<FileRange>,
    bytes: usize,
    /// What counts towards `min_bytes`. As in Apache Kafka, a partition that has more than fits counts with its whole limit.
    available_bytes: usize,
    failed: bool,
    /// Something was not read, because it would have had to be waited for.
    is_cold: bool,
    /// Some partition waits for the object store.
    remote: Option<RemoteWait>,
}

/// What was read of one partition.
struct Read {
    slice: LogSlice,
    /// Only for read_committed.
    aborted: Option<Vec<AbortedTransaction>>,
    /// An empty batch that does not count towards `min_bytes`: a client that cannot pass it would fetch again in a busy loop.
    is_padding: bool,
}

impl From<ReadRecords> for Read {
    fn from(ReadRecords { mut slice, aborted, is_remote }: ReadRecords) -> Read {
        // Local batches get their placeholders when their file range is verified.
        for part in slice.parts.iter_mut().filter(|_| is_remote) {
            if let SlicePart::Bytes(batches) = part {
                *batches = with_placeholders(std::mem::take(batches));
            }
        }
        Read { slice, aborted: aborted.map(|aborted| aborted.into_iter().map(to_wire).collect()), is_padding: false }
    }
}

/// Why a partition was not read.
#[derive(Debug, Clone, Copy)]
enum ReadFailure {
    Error(ErrorCode),
    WouldWait,
    Remote(RemoteWait),
}

impl ReadFailure {
    fn of(partition: &Partition, error: &ReadError) -> ReadFailure {
        if error.would_wait() {
            return ReadFailure::WouldWait;
        }
        partition.read_failed(error);
        ReadFailure::Error(error_map::read_error(&partition.id, error))
    }
}

/// Reads from partitions, waiting for more where the client wants it.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: FetchRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let named: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    if named > limits::FETCH_PARTITIONS_MAX {
        let most = limits::FETCH_PARTITIONS_MAX;
        return Pending::Ready(ResponseAction::Close(format!(
            "a Fetch names {named} partitions; at most {most} are read at once"
        )));
    }
    let plan = match plan(broker, request, body) {
        Ok(plan) => plan,
        Err(error) => {
            let response = FetchResponse { error_code: error.code(), ..Default::default() };
            return request.ready(&response);
        }
    };
    // Before the pass: a sync may commit an acknowledged record just after the pass has missed it.
    let has_no_time = plan.has_no_time();
    if let Some(pass) = plan.pass_now(broker)
        && (plan.is_complete(&pass) || (has_no_time && !pass.awaits_download()))
    {
        return Pending::Ready(plan.respond(broker, pass));
    }
    let deadline = broker.clock.deadline(plan.wait);
    let (broker, plan) = (Arc::clone(broker), Arc::new(plan));
    Pending::later(async move { plan.wait_for_bytes(&broker, deadline).await })
}

fn plan(broker: &Broker, request: &Request, body: FetchRequest) -> Result<FetchPlan, ErrorCode> {
    let image = broker.image();
    let by_id = request.version() >= 13;
    let follower = follower(request.version(), &body);
    let fetching_replica = follower.map(|node| Follower::new(&image, node, request, &body));
    let bound = read_bound(follower, &body);
    let bytes_max = usize::try_from(body.max_bytes).unwrap_or(0).min(broker.config.network.fetch_bytes_max);
    let (session, client_id) = (&request.session, request.client_id.as_deref());
    let is_limited = follower.is_none() && broker.quotas.limits_any(QuotaType::Fetch);
    let quota = is_limited.then(|| (session.clone(), request.client_id.clone()));
    // More than a window holds could never be given.
    let quota_bytes = broker.quotas.at_once_max(QuotaType::Fetch, session, client_id).filter(|_| is_limited);
    let bytes_max = bytes_max.min(quota_bytes.unwrap_or(usize::MAX));
    let bytes_min = usize::try_from(body.min_bytes).unwrap_or(0).min(bytes_max);
    let wait = Duration::from_millis(u64::try_from(body.max_wait_ms).unwrap_or(0));
    let mut readable = Readable::new(broker, request, &body)?;
    let is_spread = broker.config.cluster.reads_closest && (follower.is_some() || request.version() >= CLOSEST_VERSION);
    let rack = body.rack_id.clone();
    // The leader that has sent the consumer here may have a selector that this broker lacks, as during a rolling restart.
    let allows_follower = follower.is_none() && (is_spread || !rack.is_empty() || is_debugging(request, &body));
    let now = broker.clock.monotonic();
    let replica = follower.filter(|node| readable.may_replicate() && image.broker(*node).is_some());
    following::record_contact(broker, replica, now.plus(wait));
    let random = || clock::random_u64() as i32;
    let (session, mut requested) = broker.fetch_sessions.open(now, request.version(), replica, random, body)?;
    let broker_epoch = fetching_replica.filter(|_| by_id && replica.is_some()).and_then(Follower::known_epoch);
    let idle = idle::activate_due(broker, now, &session, broker_epoch, &mut requested);
    let mut fetches = Vec::with_capacity(requested.len());
    for requested in requested {
        let known = if by_id { image.topics().by_id(requested.topic_id) } else { image.topic(&requested.topic) };
        let partition = match known {
            // What is not known by its id has no name to be denied by.
            Some(known) if !readable.may_known(known) => Err(ErrorCode::TopicAuthorizationFailed),
            None if !by_id && !readable.may(&requested.topic) => Err(ErrorCode::TopicAuthorizationFailed),
            None if by_id => Err(ErrorCode::UnknownTopicId),
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some(known) if fetching_replica.is_none() && image.is_restoring(known.id) => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(known) => broker.partition(known, requested.partition.partition),
        };
        let mut partition_fetch = PartitionFetch::new(requested, partition);
        match fetching_replica {
            Some(fetching_replica) => partition_fetch.record_fetch(broker, fetching_replica),
            None => {
                partition_fetch.check_last_fetched_epoch();
                partition_fetch.closest = is_spread.then(|| closest(broker, &image, &partition_fetch, &rack)).flatten();
            }
        }
        fetches.push(partition_fetch);
    }
    let wait =
        wait.min(throttle_time(broker, now, &fetches)).min(fetching_replica.map_or(Duration::MAX, Follower::wait_max));
    Ok(FetchPlan {
        responder: request.responder,
        listener: Arc::clone(&request.session.listener),
        visit: request.session.visit.clone(),
        session,
        fetches,
        idle,
        skips_idle: broker_epoch.is_some(),
        follower,
        bound,
        is_spread,
        allows_follower,
        bytes_max,
        bytes_min,
        wait,
        is_large: request.body.len() > limits::SMALL_FRAME_BYTES_MAX,
        quota,
    })
}

fn read_bound(follower: Option<NodeId>, body: &FetchRequest) -> ReadBound {
    match follower {
        Some(_) => ReadBound::LogEnd,
        None if body.isolation_level == 1 => ReadBound::LastStable,
        None => ReadBound::HighWatermark,
    }
}

/// A throttled follower gets its response as soon as it may fetch again.
fn throttle_time(broker: &Broker, now: Monotonic, fetches: &[PartitionFetch]) -> Duration {
    let is_held_back = fetches.iter().any(|fetch| fetch.is_over_quota);
    if is_held_back { broker.replication.leader_throttle.room_after(now) } else { Duration::MAX }
}

/// The broker that fetches, if it is one.
pub(super) fn follower(version: i16, body: &FetchRequest) -> Option<NodeId> {
    let replica = replica_id(version, body);
    (replica >= 0).then_some(NodeId(replica))
}

/// Whether the client compares replicas. Kafka's followers serve no client before KIP-392's version.
fn is_debugging(request: &Request, body: &FetchRequest) -> bool {
    request.version() >= CLOSEST_VERSION && replica_id(request.version(), body) == DEBUGGING_REPLICA_ID
}

fn replica_id(version: i16, body: &FetchRequest) -> i32 {
    if version >= 15 { body.replica_state.replica_id } else { body.replica_id }
}

impl FetchPlan {
    /// Whether a pass is the response, however much time is left.
    fn is_complete(&self, pass: &ReadPass) -> bool {
        pass.failed || (pass.available_bytes >= self.bytes_min && !pass.awaits_download())
    }

    /// Reads every partition once, unless that would wait for the disk: connections share their threads.
    fn pass_now(&self, broker: &Broker) -> Option<ReadPass> {
        let pass = without_waiting(|| self.pass(broker));
        (!pass.is_cold && pass.files.iter().all(is_trusted)).then_some(pass)
    }

    /// Reads every partition once; what is not in memory, on a thread that may wait.
    async fn pass_in_time(self: &Arc<FetchPlan>, broker: &Arc<Broker>) -> ReadPass {
        if let Some(pass) = self.pass_now(broker) {
            return pass;
        }
        let (plan, shared) = (Arc::clone(self), Arc::clone(broker));
        let permits = if self.follower.is_some() { &broker.permits.replica_reads } else { &broker.permits.cold_reads };
        let read = permits.run(move || {
            let mut pass = plan.pass(&shared);
            // This is what reads the records from the disk. Producers may be waiting for a follower too.
            match plan.follower {
                Some(_) => plan.verify_files(&mut pass),
                None => in_background(|| plan.verify_files(&mut pass)),
            }
            pass
        });
        // The thread gives no pass only where the runtime ends.
        read.await.unwrap_or_else(|_| self.pass(broker))
    }

    /// Reads every partition once.
    fn pass(&self, broker: &Broker) -> ReadPass {
        let mut pass = ReadPass {
            results: Vec::with_capacity(self.fetches.len()),
            files: Vec::new(),
            bytes: 0,
            available_bytes: 0,
            failed: false,
            is_cold: false,
            remote: None,
        };
        for fetch in &self.fetches {
            if let Some(diverging) = fetch.diverging {
                // It is to be known at once, as an error is.
                pass.failed = true;
                pass.results.push(diverging_data(fetch, diverging));
                continue;
            }
            if let (Some(closest), Ok(partition)) = (fetch.closest, &fetch.partition) {
                pass.failed = true;
                let mut data = offsets(fetch, Some(partition));
                data.preferred_read_replica = closest.get();
                pass.results.push(data);
                continue;
            }
            if fetch.is_over_quota {
                pass.results.push(offsets(fetch, fetch.partition.as_ref().ok().map(|partition| &**partition)));
                continue;
            }
            let room = self.bytes_max.saturating_sub(pass.bytes);
            let bytes_max = usize::try_from(fetch.requested.partition.partition_max_bytes).unwrap_or(0);
            let data = match self.read(broker, fetch, room.min(bytes_max), pass.bytes == 0) {
                Ok((Read { slice, aborted, is_padding }, partition)) => {
                    pass.bytes += slice.len;
                    let available = if slice.has_more { slice.len.max(bytes_max) } else { slice.len };
                    pass.available_bytes = pass.available_bytes.saturating_add(if is_padding { 0 } else { available });
                    let data = partition_data(fetch, slice, partition, self.bound, &mut pass.files);
                    PartitionData { aborted_transactions: aborted, ..data }
                }
                Err((ReadFailure::WouldWait, _)) => {
                    pass.is_cold = true;
                    return pass;
                }
                Err((ReadFailure::Remote(wait), partition)) => {
                    pass.remote = Some(pass.remote.map_or(wait, |earlier| earlier.and(wait)));
                    let error = if wait.has_failed { ErrorCode::KafkaStorageError } else { ErrorCode::None };
                    failed_data(fetch, error, partition)
                }
                Err((ReadFailure::Error(error), partition)) => {
                    pass.failed = true;
                    failed_data(fetch, error, partition)
                }
            };
            pass.results.push(data);
        }
        pass
    }

    #[allow(clippy::type_complexity)]
    fn read<'a>(
        &self,
        broker: &Broker,
        fetch: &'a PartitionFetch,
        bytes_max: usize,
        first: bool,
    ) -> Result<(Read, &'a Partition), (ReadFailure, Option<&'a Partition>)> {
        let partition = match &fetch.partition {
            Ok(partition) => partition,
            Err(error) => return Err((ReadFailure::Error(*error), None)),
        };
        let Some(reader) = partition.reader() else {
            return Err((ReadFailure::Error(partition.not_open()), None));
        };
        let requested = &fetch.requested.partition;
        let epoch = LeaderEpoch(requested.current_leader_epoch);
        let checked = match self.allows_follower {
            true => partition.check_epoch(epoch),
            false => partition.check_leader_epoch(epoch),
        };
        checked.map_err(|error| (ReadFailure::Error(error), Some(&**partition)))?;
        let offset = Offset(requested.fetch_offset);
        let read = self.read_records(broker, partition, reader, offset, (bytes_max, first));
        read.map(|read| (read, &**partition)).map_err(|failure| (failure, Some(&**partition)))
    }

    /// Charges the bytes of a response to the quota. `Err`: the records are withheld, and the client gets a throttle time (KIP-219).
    fn charge(&self, broker: &Broker, bytes: usize) -> Result<i32, ResponseAction> {
        let Some((session, client_id)) = &self.quota else { return Ok(0) };
        let (client_id, bytes) = (client_id.as_deref(), bytes as f64);
        let usage = broker.quotas.record(QuotaType::Fetch, session, client_id, bytes);
        let throttle_time_ms = broker.quotas.pause(&session.channel_throttle, usage.throttle);
        if throttle_time_ms == 0 || usage.alone {
            return Ok(throttle_time_ms);
        }
        broker.quotas.unrecord(QuotaType::Fetch, session, client_id, bytes);
        let session_id = match &self.session {
            SessionContext::Incremental(session) => session.lock().id,
            // The client's next request is a full Fetch.
            SessionContext::Sessionless | SessionContext::Full(_) => 0,
        };
        let response = FetchResponse { throttle_time_ms, session_id, ..Default::default() };
        Err(self.responder.respond(&response))
    }

    fn respond(&self, broker: &Broker, mut pass: ReadPass) -> ResponseAction {
        self.withhold_from_offline(broker, &mut pass);
        self.add_append_times(broker, &mut pass);
        let throttle_time_ms = match self.charge(broker, pass.bytes) {
            Ok(throttle_time_ms) => throttle_time_ms,
            Err(empty) => return empty,
        };
        let mut session = self.session.lock();
        let incremental = matches!(self.session, SessionContext::Incremental(_));
        let mut responses: Vec<FetchableTopicResponse> = Vec::new();
        let mut leaders: Option<Leaders> = None;
        for (fetch, mut data) in self.fetches.iter().zip(drain_and_free(pass.results)) {
            if let Some(error) = ErrorCode::from_code(data.error_code).filter(|error| !error.is_none()) {
                broker.metrics.error(ApiKey::Fetch, error);
                self.visit.client().inspect(|client| client.failed(ApiKey::Fetch));
                let leaders = leaders.get_or_insert_with(|| Leaders::new(broker));
                let RequestedPartition { topic, topic_id, .. } = &fetch.requested;
                let leader = leaders.of(error, (*topic_id, topic), data.partition_index);
                if let Some((leader_id, leader_epoch)) = leader.filter(|_| self.responder.version >= HINTS_VERSION) {
                    data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                }
            }
            match (&fetch.partition, &data.records) {
                (Ok(partition), Some(records)) if self.follower.is_none() => {
                    partition.traffic.fetched(records.len() as u64);
                }
                (_, Some(records)) if fetch.is_throttled => {
                    broker.replication.leader_throttle.copied(broker.clock.monotonic(), records.len());
                }
                _ => {}
            }
            let must_respond = session.as_mut().is_none_or(|session| session.must_respond(&fetch.requested, &data));
            if incremental && !must_respond {
                if let Some((session, follower)) = session.as_mut().zip(self.follower).filter(|_| self.skips_idle) {
                    fetch.make_idle(session, follower);
                }
                continue;
            }
            let RequestedPartition { topic, topic_id, .. } = &fetch.requested;
            match responses.last_mut() {
                Some(last) if last.topic == *topic && last.topic_id == *topic_id => last.partitions.push(data),
                _ => responses.push(FetchableTopicResponse {
                    topic: topic.clone(),
                    topic_id: *topic_id,
                    partitions: vec![data],
                }),
            }
        }
        let session_id = session.map_or(0, |session| session.id);
        let mut response = FetchResponse { throttle_time_ms, session_id, responses, ..Default::default() };
        if let Some(leaders) = leaders.filter(|_| self.responder.version >= HINTS_VERSION) {
            let endpoints = leaders.endpoints(&self.listener.name).into_iter();
            let node = |LeaderEndpoint { node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack };
            response.node_endpoints = endpoints.map(node).collect();
        }
        self.responder.respond_with_files(&response, &pass.files)
    }
}

/// Frees the results as they move into the response, so that a Fetch of very many partitions does not hold them twice.
fn drain_and_free(mut results: Vec<PartitionData>) -> impl Iterator<Item = PartitionData> {
    const UNUSED_MAX: usize = 4096;
    results.reverse();
    std::iter::from_fn(move || {
        if results.capacity() - results.len() > UNUSED_MAX {
            results.shrink_to_fit();
        }
        results.pop()
    })
}

fn partition_data(
    fetch: &PartitionFetch,
    slice: LogSlice,
    partition: &Partition,
    bound: ReadBound,
    files: &mut Vec<FileRange>,
) -> PartitionData {
    let mut records = Records::empty();
    for part in slice.parts {
        records.parts.push(match part {
            SlicePart::Bytes(bytes) => RecordPart::Bytes(bytes),
            SlicePart::File { file, position, len } => file_part(files, FileRange { file, position, len }),
        });
    }
    let mut data = offsets(fetch, Some(partition));
    data.records = Some(records);
    if bound == ReadBound::LogEnd {
        data.tombstone_horizon = partition.reader().map_or(0, |reader| reader.tombstone_horizon().get());
    }
    data
}

fn file_part(files: &mut Vec<FileRange>, range: FileRange) -> RecordPart {
    let part = RecordPart::External { id: files.len() as u32, len: range.len };
    files.push(range);
    part
}

fn to_wire(aborted: stream_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id.get(), first_offset: aborted.first_offset.get() }
}

fn diverging_data(fetch: &PartitionFetch, diverging: EpochEnd) -> PartitionData {
    let mut data = offsets(fetch, fetch.partition.as_ref().ok().map(|partition| &**partition));
    data.diverging_epoch = EpochEndOffset { epoch: diverging.epoch.get(), end_offset: diverging.end_offset.get() };
    data
}

fn failed_data(fetch: &PartitionFetch, error: ErrorCode, partition: Option<&Partition>) -> PartitionData {
    let mut data = offsets(fetch, partition);
    data.error_code = error.code();
    data
}

fn offsets(fetch: &PartitionFetch, partition: Option<&Partition>) -> PartitionData {
    let mut data = PartitionData {
        partition_index: fetch.requested.partition.partition,
        records: Some(Records::empty()),
        ..Default::default()
    };
    data.high_watermark = Offset::NONE.get();
    if let Some(reader) = partition.and_then(|partition| partition.reader()) {
        // In this order the last stable offset is never above the high watermark.
        data.last_stable_offset = reader.last_stable_offset().get();
        data.high_watermark = reader.high_watermark().get();
        data.log_start_offset = reader.log_start().get();
    }
    data
}
