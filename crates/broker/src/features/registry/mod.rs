//! The schema registry of this cluster, on every broker.
//!
//! Each broker replays `_schemas` (`replay_local`, or `replay_remote` without a replica) and serves reads from that, after `catch_up`
//! with the changes that other brokers have acknowledged. The topic's leader decides changes (`change`); the others `forward` them.

mod access;
mod catch_up;
mod change;
mod forward;
mod protected;
mod read_on_leader;
mod replay_local;
mod replay_remote;
mod restores;
mod schemas;
mod submit;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::{RegistryError, Request};
use stream_types::panics::isolated_fn;
use stream_types::{NodeId, Offset, PartitionIndex, TopicPartition, Uuid};
use tokio::task::spawn_blocking;

use crate::context::Context;
use crate::security::audit::AuditTrail;
use forward::Served;

pub(crate) use access::RegistryUser;
pub(crate) use catch_up::Freshness;
pub(crate) use forward::ForwardedRequest;
pub(crate) use read_on_leader::ReadRequest;
pub(crate) use schemas::{Replayed, Schemas};

/// How long a request waits for the replay of `_schemas`.
const REPLAY_WAIT_MAX: Duration = Duration::from_secs(10);

/// The partition with the registry's records.
struct SchemasPartition {
    topic: Uuid,
    leader: Option<NodeId>,
    has_local_replica: bool,
}

impl SchemasPartition {
    fn id() -> TopicPartition {
        TopicPartition::new(SCHEMAS_TOPIC, PartitionIndex(0))
    }

    /// `None` while the topic does not exist.
    fn find(context: &Context) -> Option<SchemasPartition> {
        let image = context.image();
        let (topic, index) = (image.topic(SCHEMAS_TOPIC)?, PartitionIndex(0));
        let has_local_replica = context.partitions.get(topic.id, index).is_some();
        Some(SchemasPartition { topic: topic.id, leader: topic.partition(index)?.leader, has_local_replica })
    }
}

impl Schemas {
    /// Starts the replay.
    pub(crate) fn start(self: &Arc<Self>) {
        self.context.spawn("schema replay", replay_local::follow(Arc::clone(self)));
    }

    /// Serves an authorized request, and audits a change.
    pub(crate) async fn handle(
        self: &Arc<Self>,
        audit: &Arc<AuditTrail>,
        user: &RegistryUser,
        request: Request,
    ) -> Result<Value, RegistryError> {
        if let Some(existing) = self.look_up_if_protected(user, &request).await? {
            return Ok(existing);
        }
        if request.is_change() {
            return self.submit(audit, &user.session, request).await;
        }

        if let Some(SchemasPartition { topic, .. }) = SchemasPartition::find(&self.context)
            && !self.wait_for(topic, Offset::ZERO, REPLAY_WAIT_MAX).await
        {
            return Err(timed_out("the records of _schemas are still being read"));
        }
        self.read_current(user, request).await
    }

    /// Reads with every acknowledged change. Without the leader it reads local state, but calls no id unknown.
    async fn read_current(&self, user: &RegistryUser, request: Request) -> Result<Value, RegistryError> {
        let is_by_id = matches!(request, Request::SchemaById { .. } | Request::SchemaByGuid { .. });
        if is_by_id && let Ok(schema) = self.read(user, request.clone()).await {
            return Ok(schema);
        }
        let freshness = self.catch_up(is_by_id).await;
        match self.read(user, request).await {
            Err(error) if is_by_id && error.status() == 404 && freshness != Freshness::Current => {
                Err(timed_out("this broker does not have the schema, and cannot catch up with the leader of _schemas"))
            }
            result => result,
        }
    }

    async fn read(&self, user: &RegistryUser, request: Request) -> Result<Value, RegistryError> {
        let registry = self.registry();
        if !request.is_long() {
            return registry.read(&request);
        }
        let user = user.clone();
        let read =
            spawn_blocking(isolated_fn(move || registry.read_visible(&request, &|subject| user.may_see(subject))))
                .await;
        read.unwrap_or_else(|_| Err(check_failed()))
    }
}

fn timed_out(what: &str) -> RegistryError {
    RegistryError::new(50002, format!("Operation timed out: {what}; try again"))
}

fn check_failed() -> RegistryError {
    RegistryError::new(50001, "the schema could not be checked; see the broker's log")
}
