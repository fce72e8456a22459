//! StreamsGroupTopologyDescriptionUpdate (key 93), version 0.
//!
//! - Needs Read on the group.
//! - UNSUPPORTED_VERSION, as in a Kafka without a topology description plugin. No heartbeat asks a member to send it.

use std::sync::Arc;

use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Declines a topology description.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: StreamsGroupTopologyDescriptionUpdateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (error, error_message) =
        match broker.may(&request.session, Operation::Read, ResourceType::Group, &body.group_id) {
            true => (ErrorCode::UnsupportedVersion, Some("This broker does not store topology descriptions.".into())),
            false => (ErrorCode::GroupAuthorizationFailed, None),
        };
    request.ready(&StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: 0,
        error_code: error.code(),
        error_message,
    })
}
