//! Changes of the registry, one after the other, at the leader of `_schemas`.

use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_metadata::controller::{CreateTopics, NewTopic, SCHEMAS_REPLICATION_FACTOR, undrained_brokers};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{Command, Reply};
use stream_schema::registry::{RegistryError, Request};
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid};
use tokio::task::spawn_blocking;

use super::{Answered, Place, REPLAY_WAIT_MAX, place, timed_out};
use crate::broker::Broker;
use crate::own_records;

/// Creates the topic if nobody has.
pub(super) async fn ensure_topic(broker: &Broker) -> Result<Place, RegistryError> {
    if let Some(place) = place(broker) {
        return Ok(place);
    }
    // It grows when more brokers join.
    let replicas = undrained_brokers(&broker.image()).count().clamp(1, SCHEMAS_REPLICATION_FACTOR) as i16;
    let topic = NewTopic {
        configs: vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))],
        ..NewTopic::new(SCHEMAS_TOPIC, 1, replicas)
    };
    let command = Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false });
    let created = broker.controller.submit(command).await;
    if let Ok(Reply::CreateTopics(reply)) = &created {
        for (_, outcome) in &reply.topics {
            // Of several that come at once one creates it.
            if let Err(error) = outcome
                && error.code != ErrorCode::TopicAlreadyExists
            {
                return Err(RegistryError::new(50001, format!("the topic {SCHEMAS_TOPIC} cannot be created: {error}")));
            }
        }
    }
    place(broker).ok_or_else(|| timed_out("the topic _schemas could not be created"))
}

/// The topic and the end of all acknowledged changes; none unless this broker leads and knows what is committed.
pub(super) fn high_watermark(broker: &Broker) -> Option<(Uuid, Offset)> {
    let topic = place(broker)?.topic;
    let partition = broker.partitions.get(topic, PartitionIndex(0))?;
    let reader = partition.reader().filter(|_| partition.is_leading() && partition.is_settled())?;
    Some((topic, reader.high_watermark()))
}

/// Decides and stores a change, or answers a question with everything that is stored; none where another broker leads.
pub(super) async fn as_leader(broker: &Arc<Broker>, request: Request) -> Result<Option<Answered>, RegistryError> {
    if request == Request::Contexts {
        // Another broker is catching up, and need not wait for a change in progress.
        let answer = broker.schemas.registry().read(&request)?;
        return Ok(high_watermark(broker).map(|(topic, end)| Answered { answer, is_changed: false, topic, end }));
    }
    let _turn = broker.schemas.changing.lock().await;
    let Some(Place { topic, leader, .. }) = place(broker) else { return Ok(None) };
    if leader != Some(broker.node_id()) {
        return Ok(None);
    }
    let partition = broker.partitions.get(topic, PartitionIndex(0));
    let Some((partition, reader)) = partition.as_ref().and_then(|partition| Some((partition, partition.reader()?)))
    else {
        return Ok(None);
    };
    let end = reader.log_end();
    if !broker.schemas.wait_for(topic, end, REPLAY_WAIT_MAX).await {
        return Err(timed_out("_schemas is not fully replicated yet"));
    }
    let registry = broker.schemas.registry();
    let decided = spawn_blocking(move || registry.decide(&request)).await;
    let decision = decided
        .unwrap_or_else(|_| Err(RegistryError::new(50001, "the schema could not be checked; see the broker's log")))?;
    if decision.records.is_empty() {
        return Ok(Some(Answered { answer: decision.answer, is_changed: false, topic, end }));
    }
    let mut builder = BatchBuilder::new();
    for record in &decision.records {
        builder.push(broker.clock.wall().0, Some(&record.key), record.value.as_deref(), &[]);
    }
    let count = i64::from(builder.record_count());
    let end = match own_records::append(partition, builder).await {
        Ok(base) => base.plus(count),
        Err(ErrorCode::NotLeaderOrFollower) => return Ok(None),
        Err(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
            return Err(RegistryError::new(
                42201,
                "Invalid schema: it is larger than a record of _schemas may be (max.message.bytes)",
            ));
        }
        Err(error) => return Err(RegistryError::new(50001, format!("the change could not be stored: {error}"))),
    };
    broker.schemas.wait_for(topic, end, REPLAY_WAIT_MAX).await;
    Ok(Some(Answered { answer: decision.answer, is_changed: true, topic, end }))
}
