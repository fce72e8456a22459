//! The first step of a Fetch: authorizes it, opens its session, and finds its partitions and limits.
//!
//! This runs once for each request, however often the partitions are read afterwards.

use std::sync::Arc;
use std::time::Duration;

use stream_log::ReadBound;
use stream_metadata::{MetadataImage, TopicImage};
use stream_security::quota::QuotaType;
use stream_types::{ErrorCode, NodeId, limits};
use stream_wire::fetch::FetchRequest;

use super::closest::{CLOSEST_VERSION, closest};
use super::following::{self, Follower};
use super::readable::Readable;
use super::{FetchPlan, PartitionFetch, follower, idle, replica_id};
use crate::broker::Broker;
use crate::clock;
use crate::fetch_sessions::RequestedPartition;
use crate::handlers::list_offsets::DEBUGGING_REPLICA_ID;
use crate::handlers::request::Request;
use crate::net::Session;
use crate::security::audit::AccessKind;

/// The first version that names topics by id.
const TOPIC_ID_VERSION: i16 = 13;
const READ_COMMITTED: i8 = 1;

impl FetchPlan {
    /// Resolves a request. For a follower it also records the fetch offsets, which may advance high watermarks.
    ///
    /// # Errors
    /// The top-level error of the response. A partition's error is part of the plan.
    pub(super) fn new(broker: &Broker, request: &Request, body: FetchRequest) -> Result<FetchPlan, ErrorCode> {
        let image = broker.image();
        let version = request.version();
        let by_id = version >= TOPIC_ID_VERSION;
        let follower_id = follower(version, &body);
        let follower = follower_id.map(|node| Follower::new(&image, node, request, &body));
        let readable = Readable::new(broker, request, &body)?;

        let has_quota = follower.is_none() && broker.quotas.limits_any(QuotaType::Fetch);
        let bytes_max = response_bytes_max(broker, request, &body, has_quota);
        let bytes_min = usize::try_from(body.min_bytes).unwrap_or(0).min(bytes_max);
        let mut wait = Duration::from_millis(u64::try_from(body.max_wait_ms).unwrap_or(0));
        let bound = read_bound(follower_id, &body);
        let sends_tombstone_horizon = follower_id.is_some() || body.wants_tombstone_horizon;

        let rack = body.rack_id.clone();
        let reads_closest = broker.config.cluster.reads_closest && (follower.is_some() || version >= CLOSEST_VERSION);
        // The leader that has sent the consumer here may have a selector that this broker lacks, as during a rolling restart.
        let allows_follower = follower.is_none() && (reads_closest || !rack.is_empty() || is_debugging(version, &body));

        // Any client can send a replica id. Only an authorized, registered broker may evict sessions and skip idle partitions.
        let now = broker.clock.monotonic();
        let replica = follower_id.filter(|node| readable.may_replicate() && image.broker(*node).is_some());
        let broker_epoch = if by_id && replica.is_some() { follower.and_then(Follower::known_epoch) } else { None };
        following::record_contact(broker, replica, now.plus(wait));

        let random = || clock::random_u64() as i32;
        let (session, mut requested) = broker.fetch_sessions.open(now, version, replica, random, body)?;
        let idle = idle::activate_due(broker, now, &session, broker_epoch, &mut requested);

        let is_replication = replica.is_some() && broker.is_on_inter_broker_listener(&request.session);
        let audited = if is_replication { None } else { Some(&request.session) };
        let resolver = Resolver { broker, image: &image, readable, audited, by_id, is_consumer: follower.is_none() };
        let mut fetches = resolver.partitions(requested);

        if let Some(follower) = follower {
            // Before the read, so that the response has the high watermark that this Fetch has advanced.
            for fetch in &mut fetches {
                fetch.record_fetch(broker, follower);
            }

            // A throttled follower gets its response as soon as it may fetch again.
            if fetches.iter().any(|fetch| fetch.is_over_quota) {
                wait = wait.min(broker.replication.leader_throttle.room_after(now));
            }
            wait = wait.min(follower.wait_max());
        } else {
            for fetch in &mut fetches {
                fetch.check_last_fetched_epoch();
                if reads_closest {
                    fetch.closest = closest(broker, &image, fetch, &rack);
                }
            }
        }

        Ok(FetchPlan {
            responder: request.responder,
            listener: Arc::clone(&request.session.listener),
            visit: request.session.visit.clone(),
            session,
            fetches,
            idle,
            skips_idle: broker_epoch.is_some(),
            follower: follower_id,
            bound,
            reads_closest,
            allows_follower,
            sends_tombstone_horizon,
            bytes_max,
            bytes_min,
            wait,
            is_large: request.body.len() > limits::SMALL_FRAME_BYTES_MAX,
            quota: has_quota.then(|| (request.session.clone(), request.client_id.clone())),
        })
    }
}

/// Finds and authorizes the partitions of one request.
struct Resolver<'a> {
    broker: &'a Broker,
    image: &'a MetadataImage,
    readable: Readable<'a>,
    /// The client, unless it is another broker that replicates.
    audited: Option<&'a Session>,
    by_id: bool,
    is_consumer: bool,
}

impl<'a> Resolver<'a> {
    fn partitions(&self, requested: Vec<RequestedPartition>) -> Vec<PartitionFetch> {
        let mut fetches: Vec<PartitionFetch> = Vec::with_capacity(requested.len());
        let mut topic = Err(ErrorCode::UnknownTopicOrPartition);

        for requested in requested {
            // Consecutive partitions of a topic share one lookup and one authorization.
            if fetches.last().is_none_or(|previous| !previous.requested.has_topic_of(&requested)) {
                topic = self.topic(&requested);
            }

            let partition = topic.and_then(|topic| self.broker.partition(topic, requested.partition.partition));
            fetches.push(PartitionFetch::new(requested, partition));
        }
        fetches
    }

    fn topic(&self, requested: &RequestedPartition) -> Result<&'a TopicImage, ErrorCode> {
        let image = self.image;
        let topic = if self.by_id { image.topics().by_id(requested.topic_id) } else { image.topic(&requested.topic) };

        let Some(topic) = topic else {
            // ACLs match names, so an unknown id cannot be authorized.
            if self.by_id {
                return Err(ErrorCode::UnknownTopicId);
            }
            // An unauthorized client must not learn whether the topic exists.
            if !self.readable.may(&requested.topic) {
                return Err(ErrorCode::TopicAuthorizationFailed);
            }
            return Err(ErrorCode::UnknownTopicOrPartition);
        };

        if !self.readable.may(&topic.name) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        // Consumers retry this error, so they wait until the restore is complete.
        if self.is_consumer && image.is_restoring(topic.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        if let Some(session) = self.audited {
            self.broker.audit.accessed(session, AccessKind::Read, &topic.name);
        }
        Ok(topic.as_ref())
    }
}

fn response_bytes_max(broker: &Broker, request: &Request, body: &FetchRequest, has_quota: bool) -> usize {
    let bytes_max = usize::try_from(body.max_bytes).unwrap_or(0).min(broker.config.network.fetch_bytes_max);
    if !has_quota {
        return bytes_max;
    }

    // A response that exceeds the whole quota window would be throttled at every retry.
    let window = broker.quotas.at_once_max(QuotaType::Fetch, &request.session, request.client_id.as_deref());
    bytes_max.min(window.unwrap_or(usize::MAX))
}

/// Whether the client compares replicas. Kafka's followers serve no client before KIP-392's version.
fn is_debugging(version: i16, body: &FetchRequest) -> bool {
    version >= CLOSEST_VERSION && replica_id(version, body) == DEBUGGING_REPLICA_ID
}

fn read_bound(follower: Option<NodeId>, body: &FetchRequest) -> ReadBound {
    match follower {
        Some(_) => ReadBound::LogEnd,
        None if body.isolation_level == READ_COMMITTED => ReadBound::LastStable,
        None => ReadBound::HighWatermark,
    }
}
