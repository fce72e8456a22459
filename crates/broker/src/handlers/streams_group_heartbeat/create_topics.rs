//! Creates an application's repartition and changelog topics, with every check of CreateTopics.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::stored::streams_group::TopicInfo;
use stream_metadata::commands::{CreateTopics, NewTopic};
use stream_metadata::{ApiError, Command, Reply};
use stream_types::ErrorCode;

use crate::broker::Broker;
use crate::handlers::request::Request;
use crate::net::Session;

/// A heartbeat waits no longer for the controller. The creation goes on, and the next heartbeat sees its result.
const WAIT_MAX: Duration = Duration::from_secs(2);
const BROKER_DEFAULT: i16 = -1;

/// # Errors
/// A sentence about the first topic that failed.
pub(super) async fn create(broker: &Arc<Broker>, request: &Request, topics: &[TopicInfo]) -> Result<(), String> {
    let session = request.session.clone();
    let topics: Vec<NewTopic> = topics.iter().map(new_topic).collect();
    // Before the quota, and so that an application gets all of its topics or none.
    for topic in &topics {
        broker.authorize_new_topic(&session, topic).map_err(|error| failure(&session, &topic.name, &error))?;
    }

    let client = (&session, request.client_id.as_deref());
    let topics = broker.quotas.granted_changes(client, topics, |topic: &NewTopic| topic.partition_count.unsigned_abs());
    if topics.is_empty() {
        return Err("Their creation is throttled by controller_mutation_rate.".to_owned());
    }

    let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });
    let Ok(Ok(Reply::CreateTopics(reply))) = tokio::time::timeout(WAIT_MAX, broker.change(&session, command)).await
    else {
        return Err("The controller has not created them yet.".to_owned());
    };
    reply.topics.into_iter().try_for_each(|(name, result)| match result {
        // Every member's heartbeat tries to create them.
        Err(error) if error.code != ErrorCode::TopicAlreadyExists => Err(failure(&request.session, &name, &error)),
        _ => Ok(()),
    })
}

fn new_topic(topic: &TopicInfo) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partition_count: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { BROKER_DEFAULT } else { topic.replication_factor },
        assignments: Default::default(),
        configs: topic.topic_configs.iter().map(|it| (it.key.to_string(), Some(it.value.to_string()))).collect(),
        may_exceed_limits: false,
    }
}

/// The reason may quote a long configuration value.
fn failure(session: &Session, topic: &str, error: &ApiError) -> String {
    if error.message.is_empty() {
        return format!("Creating {topic} failed: {} needs Create on it.", session.principal);
    }
    format!("Creating {topic} failed: {:.500}.", error.message)
}
