//! UpdateFeatures (key 57), versions 0–2.
//!
//! - Raises feature levels (KIP-584), all or none. A level that a broker of the cluster does not know is INVALID_UPDATE_VERSION, and so is a
//!   lower one than today's. The only safe downgrade is `transaction.version` 2 to 1.
//! - v0 says whether a downgrade is allowed; v1 names the kind of change and can only validate. Up to v1 the answer repeats the features.
//! - Needs Alter on the cluster.

use std::sync::Arc;

use stream_metadata::commands::{ApiError, FeatureUpdate, UpdateFeatures};
use stream_metadata::{Command, Reply};
use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_wire::update_features::{
    FeatureUpdateKey, UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// The only kind of change that does not lower a level.
const UPGRADE: i8 = 1;

/// Changes feature levels.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: UpdateFeaturesRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return request.ready(&UpdateFeaturesResponse { error_code, error_message: None, ..Default::default() });
    }
    let update = |key: &FeatureUpdateKey| FeatureUpdate {
        name: key.feature.to_string(),
        level: key.max_version_level,
        may_lower: key.allow_downgrade || key.upgrade_type != UPGRADE,
    };
    let command = UpdateFeatures {
        updates: body.feature_updates.iter().map(update).collect(),
        validate_only: body.validate_only,
    };
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let done = match broker.change(&session, Command::UpdateFeatures(command)).await {
            Ok(Reply::UpdateFeatures(done)) => done,
            Ok(_) => Err(ApiError::new(ErrorCode::UnknownServerError, "unexpected response from the controller")),
            Err(error) => Err(ApiError::new(error, "no controller has responded")),
        };
        let (error, message) = match done {
            Ok(()) => (ErrorCode::None, None),
            Err(error) => (error.code, Some(format!("no feature was changed: {}", error.message))),
        };
        let result = |key: FeatureUpdateKey| UpdatableFeatureResult {
            feature: key.feature,
            error_code: error.code(),
            error_message: message.as_deref().map(Into::into),
        };
        let results =
            if responder.version < 2 { body.feature_updates.into_iter().map(result).collect() } else { Vec::new() };
        let error_message = message.as_deref().map(Into::into);
        responder.respond(&UpdateFeaturesResponse {
            error_code: error.code(),
            error_message,
            results,
            ..Default::default()
        })
    })
}
