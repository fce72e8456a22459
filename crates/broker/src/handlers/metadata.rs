//! Metadata (key 3), versions 0–13.
//!
//! - Null topics (v1+; empty in v0) asks for all, an empty list for none. What is named twice is answered once.
//! - An unknown topic is created where both `allow_auto_topic_creation` and
//!   `auto.create.topics.enable` say so; the answer then waits until it can be used. Above `controller_mutation_rate` it stays unknown.
//! - v12+: topics by id (UNKNOWN_TOPIC_ID) and null names; before, both are INVALID_REQUEST for every topic.
//! - A partition without a leader is LEADER_NOT_AVAILABLE with leader -1 and its last epoch. Replicas are offline on a broker
//!   that is gone, in a log directory that has failed (KIP-112), and where the log cannot be opened: here the broker says so of
//!   its own partitions.
//! - A broker that is cut off from the controller disconnects a client that waits for the new leaders.
//! - A topic that is being restored is LEADER_NOT_AVAILABLE without partitions, and is not among all topics. So no consumer is assigned
//!   to it before its commits are back.
//! - Needs Describe: a named topic without it is TOPIC_AUTHORIZATION_FAILED, whether it exists or not; of all topics those
//!   are left out. Creation needs Create on the cluster or the topic.
//! - Authorized operations are given when asked for, INT_MIN otherwise (KIP-430).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_metadata::commands::{CreateTopics, NewTopic, check_topic_name};
use stream_metadata::{Command, MetadataImage, PartitionImage, Reply, TopicImage};
use stream_security::acl::{Operation, ResourceType};
use stream_types::limits::TOPICS_MADE_BY_ASKING_MAX;
use stream_types::{ErrorCode, NodeId};
use stream_wire::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};

use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::internal_topics::InternalTopic;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::net::{Pending, ResponseAction, Session};

/// The first version that may ask for topics by id (the field is there from 10 on).
const ID_VERSION: i16 = 12;
/// What a topic and a partition take while the answer is built and encoded (bytes).
const TOPIC_BYTES: usize = 256;
const PARTITION_BYTES: usize = 256;
/// A new connection gets stale metadata for this long, so that its client learns of the other brokers.
const STALE_CONNECTION_MAX: Duration = Duration::from_secs(3);

/// Describes brokers and topics.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let mut body: MetadataRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    body.topics.iter_mut().for_each(keep_first_of_each);
    if request.version() < ID_VERSION && names_by_id(&body) {
        return request.ready(&refuse(body));
    }
    if broker.is_isolated() && waits_for_new_leaders(broker, &request.session, &body) {
        let reason = "this broker is cut off from the controller, and cannot name the client's leaders";
        return Pending::Ready(ResponseAction::Close(reason.to_owned()));
    }

    let missing = topics_to_create(broker, &request.session, request.version(), &body);
    let client = (&request.session, request.client_id.as_deref());
    let missing = broker.quotas.granted_changes(client, missing, |topic: &NewTopic| {
        u32::try_from(topic.partition_count).unwrap_or(broker.config.topics.num_partitions.unsigned_abs())
    });
    if missing.is_empty() {
        let bytes = answer_bytes(&broker.image(), request.version(), &body);
        return request.with_room(broker, bytes, move |broker, request| {
            request.ready(&describe(broker, &request.session, request.version(), &body))
        });
    }
    let broker = Arc::clone(broker);
    let session = request.session.clone();
    let responder = request.responder;
    Pending::later(async move {
        create(&broker, &session, missing).await;
        responder.respond(&describe(&broker, &session, responder.version, &body))
    })
}

/// Whether this broker has led partitions of the named topics, and can lead none of them now. Clients refresh their
/// metadata on a connection that is open, so such a client would never ask a broker that knows the new leaders.
fn waits_for_new_leaders(broker: &Broker, session: &Session, body: &MetadataRequest) -> bool {
    if broker.clock.monotonic().since(session.opened) < STALE_CONNECTION_MAX {
        return false;
    }

    let image = broker.image();
    let named = body
        .topics
        .iter()
        .flatten()
        .filter_map(|topic| image.topics().by_id(topic.topic_id).or_else(|| image.topic(topic.name.as_deref()?)));
    let visible =
        named.filter(|topic| broker.would_let(session, Operation::Describe, ResourceType::Topic, &topic.name));
    let led = visible.flat_map(|topic| {
        let own = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(broker.node_id()));
        own.map(|(index, _)| broker.cannot_lead(topic.id, *index))
    });
    led.reduce(|all, is_lost| all && is_lost).unwrap_or(false)
}

/// Each topic is answered once, as by Kafka.
fn keep_first_of_each(topics: &mut Vec<MetadataRequestTopic>) {
    let mut named = HashSet::with_capacity(topics.len());
    let is_first = topics.iter().map(|topic| named.insert((topic.topic_id, topic.name.as_deref())));
    let is_first: Vec<bool> = is_first.collect();
    drop(named);
    let mut is_first = is_first.into_iter();
    topics.retain(|_| is_first.next().unwrap_or(true));
}

fn names_by_id(body: &MetadataRequest) -> bool {
    body.topics.iter().flatten().any(|topic| topic.name.is_none() || !topic.topic_id.is_zero())
}

fn refuse(body: MetadataRequest) -> MetadataResponse {
    let refused = |topic: MetadataRequestTopic| MetadataResponseTopic {
        error_code: ErrorCode::InvalidRequest.code(),
        // The answer's name cannot be null in these versions.
        name: Some(topic.name.unwrap_or_default()),
        ..Default::default()
    };
    MetadataResponse { topics: body.topics.into_iter().flatten().map(refused).collect(), ..Default::default() }
}

/// Whether unknown topics are to come into being. Before v4 a client cannot say no.
fn wants_creation(broker: &Broker, version: i16, body: &MetadataRequest) -> bool {
    broker.config.topics.auto_create && (version < 4 || body.allow_auto_topic_creation)
}

/// The unknown topics that the client may create. Only these count against its quota.
fn topics_to_create(broker: &Broker, session: &Session, version: i16, body: &MetadataRequest) -> Vec<NewTopic> {
    let mut topics = Vec::new();
    if !wants_creation(broker, version, body) {
        return topics;
    }

    let image = broker.image();
    let by_name = body.topics.iter().flatten().filter(|topic| topic.topic_id.is_zero());
    for name in by_name.filter_map(|topic| topic.name.as_deref()) {
        let is_missing = image.topic(name).is_none() && check_topic_name(name).is_ok();
        if !is_missing || !broker.would_let(session, Operation::Describe, ResourceType::Topic, name) {
            continue;
        }

        let topic = new_topic(broker, name);
        match broker.authorize_new_topic(session, &topic) {
            Ok(()) => topics.push(topic),
            Err(error) if error.code == ErrorCode::PolicyViolation => {
                tracing::warn!("automatic topic creation was rejected: {}", error.message);
            }
            // The response reports the denial.
            Err(_) => {}
        }
        if topics.len() == TOPICS_MADE_BY_ASKING_MAX {
            break;
        }
    }
    topics
}

fn new_topic(broker: &Broker, name: &str) -> NewTopic {
    match name {
        OFFSETS_TOPIC => InternalTopic::Offsets.settings(broker),
        TRANSACTIONS_TOPIC => InternalTopic::Transactions.settings(broker),
        SHARE_STATE_TOPIC => InternalTopic::ShareState.settings(broker),
        // A consumer may request it before the first event has created it.
        name if broker.config.audit_topic.as_deref() == Some(name) => InternalTopic::Audit(name).settings(broker),
        name => broker.default_topic(name),
    }
}

async fn create(broker: &Broker, session: &Session, topics: Vec<NewTopic>) {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });

    // Whatever it says, the description that follows tells what exists. A stopping broker refuses the change or gets no
    // reply, and a refusal for too many changes has its own warning.
    match broker.change(session, command).await {
        Ok(Reply::CreateTopics(reply)) => {
            // The client hears only that its topic is unknown. One line is enough for a request.
            let mut errors = reply.topics.iter().filter_map(|(name, result)| Some((name, result.as_ref().err()?)));
            if let Some((name, error)) = errors.find(|(_, error)| error.code == ErrorCode::PolicyViolation) {
                tracing::warn!("automatic creation of topic {name} was rejected: {}", error.message);
            }
        }
        Ok(_) | Err(ErrorCode::NotController | ErrorCode::ThrottlingQuotaExceeded) => {}
        Err(_) if broker.stopping.is_requested() => {}
        Err(error) => tracing::warn!("automatic creation of {names:?} failed: {error}"),
    }
}

/// The topics that are asked for by name or id; none for all.
fn named(version: i16, body: &MetadataRequest) -> Option<&[MetadataRequestTopic]> {
    body.topics.as_deref().filter(|topics| version > 0 || !topics.is_empty())
}

/// About how much memory it takes to describe the topics (bytes).
fn answer_bytes(image: &MetadataImage, version: i16, body: &MetadataRequest) -> usize {
    let of_topic = |topic: &TopicImage| TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES;
    let of_named = |topic: &MetadataRequestTopic| {
        let known = match &topic.name {
            Some(name) if topic.topic_id.is_zero() => image.topic(name),
            _ => image.topics().by_id(topic.topic_id),
        };
        known.map_or(TOPIC_BYTES, |topic| of_topic(topic))
    };
    match named(version, body) {
        Some(topics) => topics.iter().map(of_named).sum(),
        None => image.topics().iter().map(|topic| of_topic(topic)).sum(),
    }
}

/// Who asks, and for what.
struct Asker<'a> {
    broker: &'a Broker,
    session: &'a Session,
    image: &'a MetadataImage,
    wants_creation: bool,
    wants_operations: bool,
}

impl Asker<'_> {
    fn would_let(&self, operation: Operation, topic: &str) -> bool {
        self.broker.would_let(self.session, operation, ResourceType::Topic, topic)
    }

    fn may_describe(&self, topic: &str) -> bool {
        self.broker.may(self.session, Operation::Describe, ResourceType::Topic, topic)
    }

    fn may_create(&self, topic: &str) -> bool {
        self.broker.would_let_on_cluster(self.session, Operation::Create) || self.would_let(Operation::Create, topic)
    }

    fn operations(&self, topic: &str) -> i32 {
        if !self.wants_operations {
            return i32::MIN;
        }
        self.broker.authorized_operations(self.session, ResourceType::Topic, topic)
    }
}

fn describe(broker: &Broker, session: &Session, version: i16, body: &MetadataRequest) -> MetadataResponse {
    let image = broker.image();
    let mut response = MetadataResponse {
        brokers: brokers(&image, &session.listener.name),
        cluster_id: Some(image.cluster_id().into()),
        controller_id: broker.controller_id().get(),
        ..Default::default()
    };
    if body.include_cluster_authorized_operations {
        response.cluster_authorized_operations = broker.authorized_cluster_operations(session);
    }
    let asker = Asker {
        broker,
        session,
        image: &image,
        wants_creation: wants_creation(broker, version, body),
        wants_operations: body.include_topic_authorized_operations,
    };
    response.topics = match named(version, body) {
        Some(topics) => topics.iter().map(|topic| wanted_topic(&asker, topic)).collect(),
        None => {
            let seen = image.topics().iter().filter(|topic| asker.would_let(Operation::Describe, &topic.name));
            seen.filter(|topic| !image.is_restoring(topic.id)).map(|topic| known_topic(&asker, topic)).collect()
        }
    };
    response
}

fn brokers(image: &MetadataImage, listener: &str) -> Vec<MetadataResponseBroker> {
    image
        .unfenced_brokers()
        .filter_map(|broker| {
            let endpoint = broker.endpoint(listener)?;
            Some(MetadataResponseBroker {
                node_id: broker.id.get(),
                host: endpoint.host.as_str().into(),
                port: i32::from(endpoint.port),
                rack: broker.rack.as_deref().map(Str::from),
            })
        })
        .collect()
}

fn wanted_topic(asker: &Asker<'_>, wanted: &MetadataRequestTopic) -> MetadataResponseTopic {
    if !wanted.topic_id.is_zero() {
        let failed = |error: ErrorCode| MetadataResponseTopic {
            error_code: error.code(),
            name: None,
            topic_id: wanted.topic_id,
            ..Default::default()
        };
        return match asker.image.topics().by_id(wanted.topic_id) {
            Some(topic) if asker.may_describe(&topic.name) => known_topic(asker, topic),
            Some(_) => failed(ErrorCode::TopicAuthorizationFailed),
            None => failed(ErrorCode::UnknownTopicId),
        };
    }
    let name = wanted.name.clone().unwrap_or_default();
    let failed = |error: ErrorCode, operations| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        topic_authorized_operations: operations,
        ..Default::default()
    };
    if !asker.may_describe(&name) {
        // Nobody has looked whether there is such a topic.
        return failed(ErrorCode::TopicAuthorizationFailed, i32::MIN);
    }
    match asker.image.topic(&name) {
        Some(topic) => known_topic(asker, topic),
        None if asker.wants_creation && !asker.may_create(&name) => {
            failed(ErrorCode::TopicAuthorizationFailed, i32::MIN)
        }
        None => {
            let error = match check_topic_name(&name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            failed(error, asker.operations(&name))
        }
    }
}

fn known_topic(asker: &Asker<'_>, topic: &TopicImage) -> MetadataResponseTopic {
    let is_restoring = asker.image.is_restoring(topic.id);
    MetadataResponseTopic {
        error_code: if is_restoring { ErrorCode::LeaderNotAvailable } else { ErrorCode::None }.code(),
        name: Some((&*topic.name).into()),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions: topic
            .partitions
            .iter()
            .filter(|_| !is_restoring)
            .map(|(index, partition)| {
                let cannot_lead = asker.broker.cannot_lead(topic.id, *index);
                known_partition(asker.image, index.get(), partition, cannot_lead)
            })
            .collect(),
        topic_authorized_operations: asker.operations(&topic.name),
    }
}

fn known_partition(
    image: &MetadataImage,
    partition_index: i32,
    partition: &PartitionImage,
    cannot_lead: bool,
) -> MetadataResponsePartition {
    let (leader, not_led) = if cannot_lead { (None, partition.leader) } else { (partition.leader, None) };
    let error = if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index,
        leader_id: leader.map_or(-1, NodeId::get),
        leader_epoch: partition.leader_epoch.get(),
        replica_nodes: partition.replicas.iter().map(|id| id.get()).collect(),
        isr_nodes: partition.isr.iter().map(|id| id.get()).collect(),
        offline_replicas: image.offline_replicas(partition).chain(not_led).map(NodeId::get).collect(),
    }
}
