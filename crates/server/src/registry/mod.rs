//! The schema registry of this cluster, at every broker.
//!
//! Each broker replays `_schemas` (`follow`, or `copy` where it has no replica) and answers from that. Changes are decided by the leader of its
//! partition (`change`), to whom the others pass them on (`forward`). `access` says who may ask what.
//! A read waits for changes that other brokers have acknowledged (`catch_up`).

mod access;
mod catch_up;
mod change;
mod copy;
mod follow;
mod forward;
mod listen;
mod protected;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::{RegistryError, Request};
use stream_types::{NodeId, Offset, PartitionIndex, Uuid};
use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::net::Session;
use crate::schemas::Freshness;

pub(crate) use catch_up::catch_up;
pub(crate) use follow::follow;
pub(crate) use listen::{answer, bind, start, static_config, url};

/// How long somebody waits for the replay of `_schemas`.
const REPLAY_WAIT_MAX: Duration = Duration::from_secs(10);

/// An answer, with what this broker has to have replayed before it gives it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Answered {
    answer: Value,
    /// Whether something is stored that was not before.
    is_changed: bool,
    topic: Uuid,
    end: Offset,
}

/// What another broker hears.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Answered(Answered),
    /// `error_code` and message.
    Refused(i32, String),
    /// Somebody else leads the partition.
    NotLeader,
}

/// Where the records of the registry are.
struct Place {
    topic: Uuid,
    leader: Option<NodeId>,
    /// Whether this broker has a replica.
    is_here: bool,
}

fn place(broker: &Broker) -> Option<Place> {
    let image = broker.image();
    let topic = image.topic(SCHEMAS_TOPIC)?;
    let index = PartitionIndex(0);
    let leader = topic.partition(index)?.leader;
    Some(Place { topic: topic.id, leader, is_here: broker.partitions.get(topic.id, index).is_some() })
}

fn timed_out(what: &str) -> RegistryError {
    RegistryError::new(50002, format!("Operation timed out: {what}; try again"))
}

/// Answers whoever asks this broker; whether something was changed.
async fn ask(broker: &Arc<Broker>, session: &Session, request: Request) -> Result<(Value, bool), RegistryError> {
    let place = place(broker);
    if !request.is_change() {
        if let Some(Place { topic, .. }) = place
            && !broker.schemas.wait_for(topic, Offset::ZERO, REPLAY_WAIT_MAX).await
        {
            return Err(timed_out("the records of _schemas are still being read"));
        }
        return Ok((read_current(broker, session, request).await?, false));
    }
    let Answered { answer, is_changed, topic, end } = forward::to_leader(broker, &request).await?;
    // Who asks this broker next is to see the change. Should it take too long, it is stored all the same.
    broker.schemas.wait_for(topic, end, REPLAY_WAIT_MAX).await;
    Ok((answer, is_changed))
}

/// Reads with every acknowledged change. Without the leader it reads local state, but calls no id unknown.
async fn read_current(broker: &Arc<Broker>, session: &Session, request: Request) -> Result<Value, RegistryError> {
    let is_by_id = matches!(request, Request::SchemaById { .. } | Request::SchemaByGuid { .. });
    if is_by_id && let Ok(schema) = read(broker, session, request.clone()).await {
        return Ok(schema);
    }
    let freshness = catch_up(broker, is_by_id).await;
    match read(broker, session, request).await {
        Err(error) if is_by_id && error.status() == 404 && freshness != Freshness::Current => {
            Err(timed_out("this broker does not have the schema, and cannot catch up with the leader of _schemas"))
        }
        result => result,
    }
}

async fn read(broker: &Arc<Broker>, session: &Session, request: Request) -> Result<Value, RegistryError> {
    let registry = broker.schemas.registry();
    if !request.is_long() {
        return registry.read(&request);
    }
    let (broker, session) = (Arc::clone(broker), session.clone());
    let read = spawn_blocking(move || {
        registry.read_visible(&request, &|subject| access::is_visible(&broker, &session, subject))
    })
    .await;
    read.unwrap_or_else(|_| Err(RegistryError::new(50001, "the schema could not be checked; see the broker's log")))
}

/// Answers another broker, which has asked who may.
pub(crate) async fn answer_broker(broker: &Arc<Broker>, request: Request) -> Reply {
    match change::as_leader(broker, request).await {
        Ok(Some(answered)) => Reply::Answered(answered),
        Ok(None) => Reply::NotLeader,
        Err(error) => Reply::Refused(error.code, error.message),
    }
}
