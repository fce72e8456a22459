//! CreateTopics (key 19), versions 2–7.
//!
//! - Needs Create on the cluster or on each topic; DescribeConfigs to get its configuration in the response.
//! - Dead letters, the archive, deduplication and retention groups need more permissions: see `broker/change`.
//! - Each topic has its own outcome; a bad one does not stop the others.
//! - -1 partitions or replicas take the broker's default (KIP-464); a manual assignment needs both.
//! - POLICY_VIOLATION for a name that `hanzo.catalog.enforce` does not allow.
//! - v5: the response has partitions, replicas and effective configuration (KIP-525); v7: the id.
//! - v6: topics beyond `controller_mutation_rate` get THROTTLING_QUOTA_EXCEEDED (KIP-599).
//! - The response is sent when this broker can serve the new topics.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use stream_codec::Str;
use stream_metadata::commands::{ApiError, CreateTopics, CreatedTopic, NewTopic};
use stream_metadata::config_def::{self, ConfigEntry};
use stream_metadata::{Command, Reply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};

use super::duplicates::remove_duplicates;
use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// Effective configurations, keyed by a topic's overrides. Most topics of one request have the same overrides.
type ConfigCache = HashMap<(BTreeMap<String, String>, i16), Vec<CreatableTopicConfigs>>;

/// Creates topics.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: CreateTopicsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };

    let mut topics = body.topics;
    let mut rejected = Vec::new();
    for name in remove_duplicates(&mut topics, |topic| topic.name.clone()) {
        let error = ApiError::duplicate_topic(&name);
        rejected.push(error_with_message(&name, error.code, error.message.into()));
    }

    // Checked before the quota, so that a topic that is rejected here does not count against it.
    let topics = authorize(broker, &request.session, topics, &mut rejected);

    // Older versions do not know the error code: their topics are created, and the client is throttled afterwards.
    let is_strict = request.version() >= 6;
    let client = (&request.session, request.client_id.as_deref());
    let default_count = broker.config.topics.num_partitions;
    let quota = broker.quotas.sort_changes(is_strict, client, topics, |topic| partition_count(topic, default_count));
    let throttle_time_ms = quota.throttle_time_ms;
    for topic in &quota.refused {
        rejected.push(error_result(&topic.name, ErrorCode::ThrottlingQuotaExceeded));
    }

    let topics = quota.granted;
    if topics.is_empty() && !rejected.is_empty() {
        return request.ready(&CreateTopicsResponse { throttle_time_ms, topics: rejected });
    }

    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let command = CreateTopics { topics, validate_only: body.validate_only };
    let broker = Arc::clone(broker);
    let responder = request.responder;
    let session = request.session.clone();

    Pending::later(async move {
        let outcome = broker.change(&session, Command::CreateTopics(command)).await;

        // Each result lists every configuration key, so results are encoded one by one instead of being collected.
        let head = CreateTopicsResponse { throttle_time_ms, topics: Vec::new() };
        let mut response = match outcome {
            Ok(Reply::CreateTopics(reply)) => {
                let mut response = ListAnswer::new(responder, &head, reply.topics.len() + rejected.len());
                let mut cache = ConfigCache::new();
                for (name, created) in reply.topics {
                    response.push(&topic_result(&broker, &session, &mut cache, name, created));
                }
                response
            }
            failure => {
                let error = failure.err().unwrap_or(ErrorCode::UnknownServerError);
                let mut response = ListAnswer::new(responder, &head, names.len() + rejected.len());
                for name in &names {
                    response.push(&error_result(name, error));
                }
                response
            }
        };

        for result in &rejected {
            response.push(result);
        }
        response.finish()
    })
}

/// Returns the topics that the client may create, and adds the others to `rejected`.
fn authorize(
    broker: &Broker,
    session: &Session,
    topics: Vec<CreatableTopic>,
    rejected: &mut Vec<CreatableTopicResult>,
) -> Vec<NewTopic> {
    let mut authorized = Vec::new();
    for topic in topics.into_iter().map(new_topic) {
        match broker.authorize_new_topic(session, &topic) {
            Ok(()) => authorized.push(topic),
            Err(error) => rejected.push(error_with_message(&topic.name, error.code, error.message.into())),
        }
    }
    authorized
}

/// How many partitions the topic will have, which is its cost against the quota.
fn partition_count(topic: &NewTopic, default_count: i32) -> u32 {
    if !topic.assignments.is_empty() {
        u32::try_from(topic.assignments.len()).unwrap_or(u32::MAX)
    } else if topic.partition_count < 0 {
        default_count.unsigned_abs()
    } else {
        topic.partition_count.unsigned_abs()
    }
}

/// Converts to the controller's own type: state machines never see wire requests.
fn new_topic(topic: CreatableTopic) -> NewTopic {
    let mut new_topic = NewTopic::new(topic.name.to_string(), topic.num_partitions, topic.replication_factor);
    for assignment in topic.assignments {
        new_topic.assignments.push((assignment.partition_index, assignment.broker_ids));
    }
    for config in topic.configs {
        new_topic.configs.push((config.name.to_string(), config.value.map(|value| value.to_string())));
    }
    new_topic
}

fn topic_result(
    broker: &Broker,
    session: &Session,
    cache: &mut ConfigCache,
    name: String,
    created: Result<CreatedTopic, ApiError>,
) -> CreatableTopicResult {
    let created = match created {
        Ok(created) => created,
        Err(error) => return error_with_message(&name, error.code, error.message.into()),
    };

    // The creation has succeeded all the same, so this denial has its own field.
    if !broker.would_let(session, Operation::DescribeConfigs, ResourceType::Topic, &name) {
        return CreatableTopicResult {
            name: name.into(),
            topic_id: created.topic_id,
            error_message: None,
            topic_config_error_code: ErrorCode::TopicAuthorizationFailed.code(),
            ..Default::default()
        };
    }

    CreatableTopicResult {
        name: name.into(),
        topic_id: created.topic_id,
        error_code: ErrorCode::None.code(),
        error_message: None,
        num_partitions: created.partition_count,
        replication_factor: created.replication_factor,
        configs: Some(effective_configs(broker, cache, created.configs, created.replication_factor)),
        topic_config_error_code: 0,
    }
}

fn error_result(name: &str, error: ErrorCode) -> CreatableTopicResult {
    CreatableTopicResult { name: name.into(), error_code: error.code(), error_message: None, ..Default::default() }
}

fn error_with_message(name: &str, error: ErrorCode, message: Str) -> CreatableTopicResult {
    CreatableTopicResult { error_message: (!message.is_empty()).then_some(message), ..error_result(name, error) }
}

fn effective_configs(
    broker: &Broker,
    cache: &mut ConfigCache,
    overrides: BTreeMap<String, String>,
    replication_factor: i16,
) -> Vec<CreatableTopicConfigs> {
    let describe = |(overrides, factor): &(BTreeMap<String, String>, i16)| {
        let factor = usize::try_from(*factor).ok();
        let entries = config_def::describe_topic_values(&broker.image(), &broker.static_config, overrides, factor);
        entries.into_iter().map(config_result).collect()
    };
    cache.entry((overrides, replication_factor)).or_insert_with_key(describe).clone()
}

fn config_result(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: entry.name.into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
    }
}
