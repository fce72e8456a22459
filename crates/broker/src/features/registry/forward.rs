//! Sends a registry request to the leader of `_schemas`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_rpc::{Backoff, Call, CallError, Lane, NodeRequest, Peer, Route, json_content};
use stream_schema::registry::{RegistryError, Request};
use stream_types::{ErrorCode, Offset, Uuid};
use stream_wire::node_message::MessageKind;

use super::{Schemas, SchemasPartition, timed_out};
use crate::coordinators::internal_topics::InternalTopic;

/// The timeout is longer than the leader may wait for its own replay.
const ROUTE: Route = Route { lane: Lane::SchemaChange, timeout: Duration::from_secs(30) };
/// Enough for an election.
const RETRIES: u32 = 20;
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// The registry's code for a change that could not be stored.
pub(super) const STORE_ERROR: i32 = 50001;

/// A request that the sending broker has authorized.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct ForwardedRequest(Request);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ForwardedResponse {
    #[serde(rename = "Answered")]
    Served(Served),
    /// `error_code` and message.
    #[serde(rename = "Refused")]
    Rejected(i32, String),
    NotLeader,
}

/// The leader's response, and how far a broker must have replayed before it passes that on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Served {
    #[serde(rename = "answer")]
    pub(super) response: Value,
    /// Whether records were appended.
    pub(super) is_changed: bool,
    pub(super) topic: Uuid,
    pub(super) end: Offset,
}

json_content!(ForwardedRequest, ForwardedResponse);

impl NodeRequest for ForwardedRequest {
    const KIND: MessageKind = MessageKind::Registry;
    type Response = ForwardedResponse;
}

/// Turns [`ForwardedResponse::NotLeader`] into an error that the router retries.
pub(super) struct LeaderCall {
    request: ForwardedRequest,
    /// How often a leader may have received the request, without a response that says what became of it.
    lost_responses: AtomicU32,
}

impl LeaderCall {
    pub(super) fn new(request: Request) -> LeaderCall {
        LeaderCall { request: ForwardedRequest(request), lost_responses: AtomicU32::new(0) }
    }

    /// Whether an attempt may have stored a change that the last response does not report.
    pub(super) fn has_lost_response(&self) -> bool {
        self.lost_responses.load(Ordering::Relaxed) > 0
    }

    /// Counts one attempt as lost until it has a definite response. The router drops it when the leader changes.
    async fn count<E>(
        &self,
        attempt: impl Future<Output = Result<Result<Served, RegistryError>, E>>,
    ) -> Result<Result<Served, RegistryError>, E> {
        self.lost_responses.fetch_add(1, Ordering::Relaxed);
        let response = attempt.await?;

        // A record that missed its commit is in the log all the same.
        if !response.as_ref().is_err_and(|error| error.code == STORE_ERROR) {
            self.lost_responses.fetch_sub(1, Ordering::Relaxed);
        }
        Ok(response)
    }
}

impl Call for LeaderCall {
    type Response = Result<Served, RegistryError>;

    async fn send(&self, peer: Peer<'_>) -> Result<Self::Response, CallError> {
        self.count(async {
            match self.request.send(peer).await? {
                ForwardedResponse::Served(served) => Ok(Ok(served)),
                ForwardedResponse::Rejected(code, message) => Ok(Err(RegistryError::new(code, message))),
                ForwardedResponse::NotLeader => Err(CallError::rejected(ErrorCode::NotLeaderOrFollower)),
            }
        })
        .await
    }
}

impl Schemas {
    /// Has the leader serve the request, which may be this broker. The topic is created if it is missing.
    pub(super) async fn call_leader(&self, call: &LeaderCall) -> Result<Served, RegistryError> {
        InternalTopic::Schemas.ensure(&self.context).await.map_err(|error| match error.code {
            ErrorCode::RequestTimedOut | ErrorCode::NotController => {
                timed_out("the topic _schemas could not be created")
            }
            _ => RegistryError::new(50001, format!("the topic {SCHEMAS_TOPIC} cannot be created: {error}")),
        })?;
        self.route(call, ROUTE, Some(Backoff::new(RETRY_BACKOFF).retries(RETRIES))).await.map_err(|error| {
            let problem = match error {
                CallError::NoLeader => "the topic _schemas has no leader".to_owned(),
                other => other.to_string(),
            };
            RegistryError::new(
                50003,
                format!("Error while forwarding the request to the primary: {problem}; try again"),
            )
        })?
    }

    pub(super) async fn route(
        &self,
        call: &LeaderCall,
        route: Route,
        backoff: Option<Backoff>,
    ) -> Result<Result<Served, RegistryError>, CallError> {
        let local = || {
            call.count(async {
                self.serve_as_leader(call.request.0.clone()).await.transpose().ok_or(ErrorCode::NotLeaderOrFollower)
            })
        };
        self.context.router.call_leader(&SchemasPartition::id(), route, backoff, call, local).await
    }

    /// Serves another broker's request.
    pub(crate) async fn serve_forwarded(&self, request: ForwardedRequest) -> ForwardedResponse {
        match self.serve_as_leader(request.0).await {
            Ok(Some(served)) => ForwardedResponse::Served(served),
            Ok(None) => ForwardedResponse::NotLeader,
            Err(error) => ForwardedResponse::Rejected(error.code, error.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;

    type Response = Result<Result<Served, RegistryError>, ErrorCode>;

    /// Whether a response counts as lost after this attempt, and a retry that finds no subject.
    fn is_lost(attempt: impl Future<Output = Response>) -> bool {
        let call = LeaderCall::new(Request::Contexts);
        call.count(attempt).now_or_never();
        call.count(ready(rejected(40401))).now_or_never();
        call.has_lost_response()
    }

    fn rejected(code: i32) -> Response {
        Ok(Err(RegistryError::new(code, "")))
    }

    #[test]
    fn only_a_definite_response_rules_out_that_an_attempt_was_stored() {
        assert!(!is_lost(ready(rejected(409))));
        assert!(is_lost(ready(rejected(STORE_ERROR))));
        assert!(is_lost(ready(Err(ErrorCode::NotLeaderOrFollower))));
        assert!(is_lost(pending()), "the router has dropped it");
    }
}
