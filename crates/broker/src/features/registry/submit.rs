//! Submits a client's change to the leader of `_schemas`, and audits it.

use std::sync::Arc;

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request};

use super::forward::{LeaderCall, Served};
use super::{REPLAY_WAIT_MAX, Schemas};
use crate::net::Session;
use crate::security::audit::{AuditTrail, AuditedChange, request_bytes};

impl Schemas {
    /// Returns the leader's response. The change is completed and audited even if this future is dropped.
    pub(super) async fn submit(
        self: &Arc<Self>,
        audit: &Arc<AuditTrail>,
        session: &Session,
        request: Request,
    ) -> Result<Value, RegistryError> {
        let schemas = Arc::clone(self);
        let bytes = request_bytes(&request);
        let served = audit.run(session, bytes, |change| async move { schemas.call_and_audit(&change, request).await });
        let Served { response, topic, end, .. } =
            served.await.map_err(|error| RegistryError::new(503, error.to_string()))??;

        // The client's next read here should see the change. It is stored even if this times out.
        self.wait_for(topic, end, REPLAY_WAIT_MAX).await;
        Ok(response)
    }

    async fn call_and_audit(&self, change: &AuditedChange, request: Request) -> Result<Served, RegistryError> {
        let action = action(&request);
        let attempt = change.attempt(action, intended(&request));
        let call = LeaderCall::new(request.clone());
        let result = self.call_leader(&call).await;

        match &result {
            Ok(served) if served.is_changed => {
                change.changed(action, changed(&request, &served.response));
                attempt.dismiss();
            }
            // The retry of a change that was stored finds nothing left to do.
            _ if call.has_lost_response() => drop(attempt),
            _ => attempt.dismiss(),
        }
        result
    }
}

fn action(request: &Request) -> &'static str {
    match request {
        Request::Register { .. } => "RegisterSchema",
        Request::DeleteSubject { .. } | Request::DeleteVersion { .. } => "DeleteSchema",
        Request::SetMode { .. } => "SetSchemaMode",
        Request::DeleteMode { .. } => "DeleteSchemaMode",
        Request::DeleteConfig { .. } => "DeleteSchemaConfig",
        _ => "SetSchemaConfig",
    }
}

/// What is known of a change without its response.
fn intended(request: &Request) -> String {
    let subject = subject(request);
    match request {
        Request::DeleteSubject { permanent, .. } | Request::DeleteVersion { permanent, .. } => {
            format!("{subject} permanent={permanent}")
        }
        _ => subject,
    }
}

fn changed(request: &Request, response: &Value) -> String {
    let subject = subject(request);
    match request {
        Request::Register { force, .. } => {
            let force = if *force { " force=true" } else { "" };
            format!("{subject} version={} id={}{force}", response["version"], response["id"])
        }
        Request::DeleteMode { recursive: true, .. } => format!("{subject} recursive=true"),
        Request::DeleteSubject { permanent, .. } | Request::DeleteVersion { permanent, .. } => {
            format!("{subject} versions={response} permanent={permanent}")
        }
        Request::DeleteMode { .. } | Request::DeleteConfig { .. } => subject,
        _ => format!("{subject} {response}"),
    }
}

fn subject(request: &Request) -> String {
    request.subject().map_or_else(|| "all subjects".to_owned(), |subject| format!("subject {subject}"))
}
