//! PushTelemetry (key 72), version 0.
//!
//! - Needs no permission. Only the metrics that the client's subscriptions request are kept.
//! - INVALID_REQUEST for a reserved instance id, and after the instance's terminating push.
//! - TELEMETRY_TOO_LARGE above `telemetry.max.bytes`. INVALID_RECORD if the payload decompresses to more, or is malformed.

use std::sync::Arc;

use stream_types::{ErrorCode, Uuid};
use stream_wire::push_telemetry::{PushTelemetryRequest, PushTelemetryResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::features::client_metrics::Sender;
use crate::net::Pending;

/// Takes a client's metrics.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: PushTelemetryRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if [Uuid::ZERO, Uuid::METADATA_TOPIC].contains(&body.client_instance_id) {
        return request.ready(&response(ErrorCode::InvalidRequest));
    }
    request.with_room(broker, broker.client_metrics.payload_bytes_max, move |broker, request| {
        let client_id = request.client_id.as_deref().unwrap_or_default();
        let sender = Sender { instance_id: body.client_instance_id, client_id, session: &request.session };
        let pushed = broker.client_metrics.push(broker.clock.now(), sender, &body);
        request.ready(&response(pushed.err().unwrap_or_default()))
    })
}

fn response(error: ErrorCode) -> PushTelemetryResponse {
    PushTelemetryResponse { throttle_time_ms: 0, error_code: error.code() }
}
