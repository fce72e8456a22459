//! Logs requests with their connection, client id and correlation id.
//!
//! - At `debug`, each completed request is one line of the target `request`.
//! - If a request closes its connection, the line names it. Raw SASL tokens are never parsed.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use stream_codec::Decoder;
use stream_wire::header;

use super::response_queue::{Received, ResponseAction};
use super::session::Session;

/// Longest part of a client id that is kept (bytes).
const CLIENT_ID_BYTES_MAX: usize = 128;

/// What a connection keeps for its log lines.
#[derive(Debug)]
pub(super) struct RequestLog {
    /// The connection's number, in the order of acceptance.
    pub(super) connection: u64,
    client_id: Option<String>,
    closed_for: Option<Received>,
}

impl RequestLog {
    /// Numbers the connection.
    pub(super) fn new() -> RequestLog {
        static CONNECTIONS: AtomicU64 = AtomicU64::new(1);
        RequestLog { connection: CONNECTIONS.fetch_add(1, Ordering::Relaxed), client_id: None, closed_for: None }
    }

    /// Keeps the client id of the first request that has one.
    pub(super) fn record_client_id(&mut self, frame: &Bytes) {
        if self.client_id.is_some() {
            return;
        }
        if let Ok(header) = header::decode(&mut Decoder::new(frame.clone())) {
            let kept = |id: &str| id[..id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned();
            self.client_id = header.client_id.map(|id| kept(&id));
        }
    }

    /// The client id; empty if there is none yet.
    pub(super) fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// Logs a completed request.
    pub(super) fn completed(&mut self, session: &Session, received: Received, action: &ResponseAction, micros: u128) {
        let response_bytes = match action {
            ResponseAction::Send(response) => response.len(),
            ResponseAction::NoOp => 0,
            ResponseAction::Close(_) => {
                self.closed_for = Some(received);
                return;
            }
        };
        if !tracing::enabled!(target: "request", tracing::Level::DEBUG) {
            return;
        }
        let Received { bytes, api, version, correlation_id, .. } = received;
        let Session { listener, peer, principal, .. } = session;
        tracing::debug!(
            target: "request",
            connection = self.connection,
            %peer,
            listener = listener.name,
            %principal,
            client_id = self.client_id.as_deref(),
            api = api.map(tracing::field::display),
            version,
            correlation_id,
            request_bytes = bytes,
            response_bytes,
            micros = u64::try_from(micros).unwrap_or(u64::MAX),
            "request completed"
        );
    }

    /// Logs why the connection was closed.
    pub(super) fn closed(&self, session: &Session, reason: &str) {
        let Session { listener, peer, principal, .. } = session;
        tracing::info!(
            connection = self.connection,
            %peer,
            listener = listener.name,
            protocol = listener.protocol.name(),
            %principal,
            client_id = self.client_id.as_deref(),
            api = self.closed_for.and_then(|request| request.api).map(tracing::field::display),
            correlation_id = self.closed_for.and_then(|request| request.correlation_id),
            "connection closed: {reason}"
        );
    }
}
