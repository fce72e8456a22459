//! ApiVersions (key 18), versions 0–5.
//!
//! - Says which APIs this listener answers and in which versions, from the one table that dispatch
//!   reads too; Produce is advertised from 0 for old librdkafka (KAFKA-18659).
//! - The telemetry APIs are named only while a subscription exists: every client that sees them sends requests, and librdkafka logs a line.
//! - An unknown version is answered in version 0 with UNSUPPORTED_VERSION and the whole list
//!   (KIP-511), and the connection stays open.
//! - v3: supported and finalized features (KIP-584); a client name that is no name is INVALID_REQUEST.
//! - v4: also supported features whose lowest level is 0, which older Java clients cannot read.
//! - v5: a client that meant another cluster or node is told to look for its cluster again (KIP-1242): REBOOTSTRAP_REQUIRED. One that
//!   names only one of the two is INVALID_REQUEST.

use std::sync::Arc;

use stream_controller::is_expected_node;
use stream_metadata::features::{self, ELIGIBLE_REPLICAS_VERSION};
use stream_metadata::image::SupportedVersions;
use stream_types::{ErrorCode, NodeId};
use stream_wire::api::{API_TABLE, ApiKey};
use stream_wire::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use super::request::{Request, Responder};
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction, Session};

/// The node id of a client that means no certain node.
const NO_NODE: i32 = -1;

/// Answers what is spoken here.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ApiVersionsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let error = check(broker.image().cluster_id(), broker.node_id(), request.version(), &body);
    if !error.is_none() {
        return request.ready(&ApiVersionsResponse { error_code: error.code(), ..Default::default() });
    }
    if request.version() >= 3 {
        request.session.visit.is_made_with(&body.client_software_name, &body.client_software_version);
    }
    let mut response = ApiVersionsResponse { api_keys: versions(broker, &request.session), ..Default::default() };
    if request.version() >= 3 {
        add_features(broker, request.version(), &mut response);
    }
    request.ready(&response)
}

/// What is wrong with the request, for node `node_id` of cluster `cluster_id`.
fn check(cluster_id: &str, node_id: NodeId, version: i16, body: &ApiVersionsRequest) -> ErrorCode {
    let is_named = is_software_name(&body.client_software_name) && is_software_name(&body.client_software_version);
    if version >= 3 && !is_named {
        return ErrorCode::InvalidRequest;
    }
    match &body.cluster_id {
        None if body.node_id == NO_NODE => ErrorCode::None,
        Some(_) if body.node_id == NO_NODE => ErrorCode::InvalidRequest,
        None => ErrorCode::InvalidRequest,
        Some(wanted) if is_expected_node((cluster_id, node_id), (wanted.as_str(), NodeId(body.node_id))) => {
            ErrorCode::None
        }
        Some(_) => ErrorCode::RebootstrapRequired,
    }
}

/// The answer to a version that nobody here knows.
pub(crate) fn unsupported_version(broker: &Broker, session: &Session, correlation_id: i32) -> ResponseAction {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: versions(broker, session),
        ..Default::default()
    };
    Responder { api: ApiKey::ApiVersions, version: 0, correlation_id }.respond(&response)
}

fn versions(broker: &Broker, session: &Session) -> Vec<ApiVersion> {
    let has_telemetry = broker.client_metrics.has_subscriptions();
    API_TABLE
        .iter()
        .filter(|api| super::is_served_on_listener(api, session))
        .filter(|api| has_telemetry || !matches!(api.key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry))
        .filter_map(|api| {
            let (min_version, max_version) = api.advertised()?;
            Some(ApiVersion { api_key: api.code, min_version, max_version })
        })
        .collect()
}

fn add_features(broker: &Broker, version: i16, response: &mut ApiVersionsResponse) {
    let image = broker.image();
    let (mut supported, mut levels) = (features::supported(), image.features().clone());
    supported.insert(ELIGIBLE_REPLICAS_VERSION.to_owned(), SupportedVersions { min: 1, max: 1 });
    levels.insert(ELIGIBLE_REPLICAS_VERSION.to_owned(), 1);
    for (name, versions) in supported {
        if versions.min == 0 && version < 4 {
            continue;
        }
        response.supported_features.push(SupportedFeatureKey {
            name: name.into(),
            min_version: versions.min,
            max_version: versions.max,
        });
    }
    response.finalized_features_epoch = broker.metadata.offset();
    for (name, level) in &levels {
        response.finalized_features.push(FinalizedFeatureKey {
            name: name.as_str().into(),
            max_version_level: *level,
            min_version_level: *level,
        });
    }
}

/// What KIP-511 takes as the name or version of a client library.
fn is_software_name(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    text.chars().all(inner) && edge(text.chars().next()) && edge(text.chars().next_back())
}

#[cfg(test)]
mod tests {
    use stream_codec::Str;

    use super::*;

    /// As Apache Kafka 4.4.0 answers.
    #[test]
    fn clients_that_meant_another_node_are_told() {
        let asked = |cluster_id: Option<&str>, node_id| {
            let name: Str = "x".into();
            let cluster_id = cluster_id.map(Str::from);
            let (client_software_name, client_software_version) = (name.clone(), name);
            let body = ApiVersionsRequest { client_software_name, client_software_version, cluster_id, node_id };
            check("ours", NodeId(1), 5, &body)
        };
        let (good, invalid, misrouted) = (ErrorCode::None, ErrorCode::InvalidRequest, ErrorCode::RebootstrapRequired);
        assert_eq!([asked(None, -1), asked(Some("ours"), 1)], [good; 2]);
        assert_eq!([asked(None, 1), asked(Some("ours"), -1), asked(Some("another"), -1)], [invalid; 3]);
        let another = [asked(Some("ours"), 2), asked(Some("another"), 1), asked(Some(""), 1), asked(Some("ours"), -5)];
        assert_eq!(another, [misrouted; 4]);
    }

    #[test]
    fn names_of_client_software_follow_kip_511() {
        for name in ["apache-kafka-java", "librdkafka", "2.0.2", "v"] {
            assert!(is_software_name(name), "{name}");
        }
        for name in ["", "-x", "x-", "a b", "a\nb"] {
            assert!(!is_software_name(name), "{name:?}");
        }
    }
}
