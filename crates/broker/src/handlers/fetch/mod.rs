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
//! - v12: a follower gets each partition's tombstone horizon, and so does a mirror that asks for it.
//! - v15: a follower adds how far it has synced, and may send only that (`sync_report`).
//! - A client above `consumer_byte_rate` gets an empty response with a throttle time (KIP-219).
//! - What is not cached and trusted is read and verified on a thread that may wait for the disk, and sent from memory then.
//! - Consumers read tiered records through `remote`; a follower gets OFFSET_MOVED_TO_TIERED_STORAGE for them (KIP-405).
//! - A leader that is cut off from the controller returns NOT_LEADER_OR_FOLLOWER to a consumer that has read all.
//! - A large request does not wait for bytes while others need its memory.
//! - An empty partition has an empty record set, never a null one (librdkafka 2.0.2).
//!
//! A Fetch has four steps, each in its own file: `plan`, `read`, `wait` if there is too little to return, and `respond`.

mod plan;
mod read;
mod respond;
mod wait;

mod closest;
mod diverging;
mod empty_offsets;
mod following;
mod idle;
mod readable;
mod remote;
mod sync_report;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_log::{LogReader, ReadBound};
use stream_replication::EpochEnd;
use stream_types::{ErrorCode, NodeId, Offset, limits};
use stream_wire::fetch::{FetchRequest, FetchResponse, PartitionData};

use self::remote::RemoteWait;
use super::request::{FileRange, Request, Responder};
use crate::broker::Broker;
use crate::fetch_sessions::{RequestedPartition, SessionContext};
use crate::net::{ListenerInfo, Pending, ResponseAction, Session};
use crate::storage::partitions::{ChangedPartitions, Partition};
use crate::telemetry::clients::Visit;

/// An authorized Fetch, with its session, partitions and limits resolved.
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
    /// `None` for a consumer.
    follower: Option<NodeId>,
    bound: ReadBound,
    /// Whether consumers also read from followers, which then need each new high watermark at once.
    reads_closest: bool,
    /// Whether a follower may serve it.
    allows_follower: bool,
    /// Only to followers and mirrors: other clients get no tagged field that Apache Kafka lacks.
    sends_tombstone_horizon: bool,
    bytes_max: usize,
    bytes_min: usize,
    wait: Duration,
    /// Whether the request holds enough memory to stop waiting when other requests need it.
    is_large: bool,
    /// The user and client id to charge, if any Fetch quota is set.
    quota: Option<(Session, Option<Str>)>,
}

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
    /// Whether that rate is exceeded, so that the follower gets no records.
    is_over_quota: bool,
}

/// The result of reading every partition of a Fetch once.
#[derive(Debug, Default)]
struct ReadPass {
    /// In the order of [`FetchPlan::fetches`].
    results: Vec<PartitionData>,
    /// The file ranges that the records in `results` refer to.
    files: Vec<FileRange>,
    bytes: usize,
    /// What counts towards `min_bytes`. As in Apache Kafka, a partition that has more than fits counts with its whole limit.
    available_bytes: usize,
    /// A partition has an error, a diverging epoch or a preferred read replica, which the client needs at once.
    is_urgent: bool,
    /// The pass was abandoned, because it would have blocked on the disk.
    is_cold: bool,
    /// Some partition waits for the object store.
    remote: Option<RemoteWait>,
}

/// Responds at once if it can, and otherwise waits for `min_bytes` or `max_wait_ms`.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: FetchRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };

    let count: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let count_max = limits::FETCH_PARTITIONS_MAX;
    if count > count_max {
        let reason = format!("a Fetch names {count} partitions; at most {count_max} are read at once");
        return Pending::Ready(ResponseAction::Close(reason));
    }

    if body.is_sync_report {
        return Pending::Ready(sync_report::handle(broker, request, &body));
    }

    let plan = match FetchPlan::new(broker, request, body) {
        Ok(plan) => plan,
        Err(error) => return request.ready(&FetchResponse { error_code: error.code(), ..Default::default() }),
    };

    if let Some(pass) = plan.try_complete(broker) {
        return Pending::Ready(plan.respond(broker, pass));
    }

    let deadline = broker.clock.deadline(plan.wait);
    let broker = Arc::clone(broker);
    let plan = Arc::new(plan);
    Pending::later(async move { plan.wait_for_bytes(&broker, deadline).await })
}

/// The follower that sent this Fetch, or `None` for a consumer.
pub(super) fn follower(version: i16, body: &FetchRequest) -> Option<NodeId> {
    let replica = replica_id(version, body);
    (replica >= 0).then_some(NodeId(replica))
}

fn replica_id(version: i16, body: &FetchRequest) -> i32 {
    if version >= 15 { body.replica_state.replica_id } else { body.replica_id }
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

    fn offset(&self) -> Offset {
        Offset(self.requested.partition.fetch_offset)
    }

    /// The partition's log, if the client may read it and it is open.
    fn reader(&self) -> Option<&Arc<LogReader>> {
        self.partition.as_ref().ok()?.reader()
    }
}
