//! Audits the kinds by which brokers pass records to each other, if a client with ClusterAction sends one.

use bytes::Bytes;
use serde::Deserialize;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_rpc::{Content, from_json};
use stream_types::Uuid;
use stream_wire::node_message::MessageKind;

use crate::broker::Broker;
use crate::coordinators::internal_topics::AppendRequest;
use crate::net::Session;
use crate::security::audit::AccessKind;

/// What the requests that read have in common.
#[derive(Deserialize)]
struct ReadRequest {
    topic_id: Uuid,
}

/// The request is authorized.
pub(super) fn audit(broker: &Broker, session: &Session, kind: MessageKind, content: &Bytes) {
    if !broker.audit.audits_access() || broker.is_on_inter_broker_listener(session) {
        return;
    }

    match kind {
        MessageKind::LogRange | MessageKind::QueueAcquire => {
            let image = broker.image();
            let request: Option<ReadRequest> = from_json(content);
            if let Some(topic) = request.and_then(|request| image.topics().by_id(request.topic_id)) {
                broker.audit.accessed(session, AccessKind::Read, &topic.name);
            }
        }
        MessageKind::ReadSchemas => broker.audit.accessed(session, AccessKind::Read, SCHEMAS_TOPIC),
        MessageKind::AppendRecords | MessageKind::AppendPriorityRecords => {
            if let Some(request) = AppendRequest::decode(content.clone()) {
                broker.audit.accessed(session, AccessKind::Write, &request.partition.topic);
            }
        }
        _ => {}
    }
}
