//! Subjects that a catalog declares. `apply` sets `protected` in their configuration, and a new version then needs AlterConfigs.
//! Serializers register their schema before they produce, so Write is still enough to get the id of an existing version.

use std::sync::Arc;

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request};
use stream_security::acl::{Operation, ResourceType};

use super::ask;
use super::forward::to_leader;
use crate::broker::Broker;
use crate::net::Session;

/// Handles an authorized request; returns the response, and whether the registry changed.
pub(super) async fn handle(
    broker: &Arc<Broker>,
    session: &Session,
    request: Request,
) -> Result<(Value, bool), RegistryError> {
    let Request::Register { subject, schema, normalize } = &request else { return ask(broker, session, request).await };
    if broker.would_let(session, Operation::AlterConfigs, ResourceType::Topic, subject.topic()) {
        return ask(broker, session, request).await;
    }
    // This broker may not have replayed the setting yet.
    let config = Request::Config { subject: Some(subject.clone()), default_to_global: true };
    if to_leader(broker, &config).await?.answer["protected"].as_bool() != Some(true) {
        return ask(broker, session, request).await;
    }
    let lookup =
        Request::Lookup { subject: subject.clone(), schema: schema.clone(), normalize: *normalize, deleted: false };
    // Metadata without a schema always requests a new version.
    if !schema.schema.is_empty() {
        match to_leader(broker, &lookup).await {
            Err(error) if matches!(error.code, 40401 | 40403) => {}
            found => return Ok((found?.answer, false)),
        }
    }
    let message = format!(
        "a catalog declares the subject {subject}; for a new version change the catalog and apply it, or give {} AlterConfigs on the topic {}",
        session.principal,
        subject.topic()
    );
    Err(RegistryError::new(40301, message))
}
