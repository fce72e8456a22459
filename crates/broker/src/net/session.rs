//! What a request's handler knows of its connection: the listener, the client, and the means to close or mute it.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use stream_config::ListenerSasl;
use stream_metadata::SecurityProtocol;
use stream_security::Principal;
use stream_security::sasl::server::LoginCredential;
use stream_types::Monotonic;
use tokio::sync::Notify;

use super::throttle::ChannelThrottle;
use super::tls::ListenerTls;
use crate::telemetry::clients::Visit;

/// The listener that accepted a connection.
#[derive(Debug, Clone)]
pub(crate) struct ListenerInfo {
    /// Its name in the configuration, in capitals.
    pub(crate) name: String,
    /// Its security protocol.
    pub(crate) protocol: SecurityProtocol,
    /// Its SASL settings, if it has SASL.
    pub(crate) sasl: Option<ListenerSasl>,
    /// Its certificates, if it has TLS.
    pub(crate) tls: Option<Arc<ListenerTls>>,
    /// Largest request frame (bytes).
    pub(crate) frame_bytes_max: usize,
    /// Whether this is a controller listener (9094), which serves the controller's APIs.
    pub(crate) is_controller: bool,
    /// Whether this is the inter-broker listener and clients have another one: broker-wide connection limits do not apply.
    pub(crate) is_inter_broker: bool,
}

/// What handlers know of a request's connection.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    /// The listener.
    pub(crate) listener: Arc<ListenerInfo>,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    /// Whether the connection comes from this node's own host. Never set for a client that came over HTTP.
    pub(crate) is_from_own_host: bool,
    /// Whether this request has no permission at all, even without an authorizer (`security/controller_port`).
    pub(crate) is_denied: bool,
    /// A connection that was accepted later has a higher one.
    pub(crate) number: u64,
    /// When the connection was accepted.
    pub(crate) opened: Monotonic,
    /// The authenticated principal.
    pub(crate) principal: Principal,
    /// What verified the login, if a change of the metadata can revoke that.
    pub(crate) credential: Option<Arc<LoginCredential>>,
    /// Closes the connection from another task.
    pub(crate) closer: Closer,
    /// Mutes the connection when its client exceeds a quota.
    pub(crate) channel_throttle: ChannelThrottle,
    /// The client's software and statistics.
    pub(crate) visit: Visit,
}

impl Session {
    /// Whether the client came over HTTP, to this broker or to one that forwards its request.
    pub(crate) fn is_http(&self) -> bool {
        self.number == 0
    }
}

/// Closes a connection from another task: after an error with acks=0, or for an eviction.
#[derive(Debug, Clone, Default)]
pub(crate) struct Closer(Arc<CloserState>);

#[derive(Debug, Default)]
struct CloserState {
    reason: OnceLock<String>,
    notify: Notify,
}

impl Closer {
    /// Asks the connection to close.
    pub(crate) fn close(&self, reason: String) {
        // The first reason is the one worth a log line.
        let _ = self.0.reason.set(reason);
        // After the reason, so that the woken task finds it. `notify_one` keeps a permit if the task is not waiting yet.
        self.0.notify.notify_one();
    }

    /// Whether a close was requested.
    #[cfg(test)]
    pub(crate) fn is_closed(&self) -> bool {
        self.0.reason.get().is_some()
    }

    /// Waits for a request to close, and returns its reason.
    pub(super) async fn closed(&self) -> String {
        loop {
            if let Some(reason) = self.0.reason.get() {
                return reason.clone();
            }
            self.0.notify.notified().await;
        }
    }
}
