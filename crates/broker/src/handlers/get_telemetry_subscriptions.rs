//! GetTelemetrySubscriptions (key 71), version 0.
//!
//! - Needs no permission. ApiVersions names it only while a subscription exists, but it is always served.
//! - A client without an instance id gets one.
//! - THROTTLING_QUOTA_EXCEEDED within a push interval of the instance's last request.

use std::sync::Arc;

use stream_codec::Str;
use stream_codec::compression::Compression;
use stream_types::Uuid;
use stream_wire::get_telemetry_subscriptions::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::clock;
use crate::features::client_metrics::Sender;
use crate::net::Pending;

/// In order of preference.
const CODECS: [Compression; 4] = [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

/// Tells a client which metrics to push, and how often.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: GetTelemetrySubscriptionsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let sent_id = body.client_instance_id;
    let instance_id = if sent_id.is_zero() { Uuid::from_random(clock::random_16()) } else { sent_id };
    let client_id = request.client_id.as_deref().unwrap_or_default();
    let sender = Sender { instance_id, client_id, session: &request.session };
    request.ready(&match broker.client_metrics.subscribe(broker.clock.monotonic(), sender) {
        Ok(requested) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance_id,
            subscription_id: requested.id,
            accepted_compression_types: CODECS.map(Compression::id).into(),
            push_interval_ms: requested.interval_ms,
            telemetry_max_bytes: i32::try_from(broker.client_metrics.payload_bytes_max).unwrap_or(i32::MAX),
            delta_temporality: true,
            requested_metrics: requested.prefixes.into_iter().map(Str::from).collect(),
            ..Default::default()
        },
        Err(error) => GetTelemetrySubscriptionsResponse { error_code: error.code(), ..Default::default() },
    })
}
