//! What connections need from the broker. `net` does not decode request bodies.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use stream_config::ListenerSasl;
use stream_security::sasl::server::{Exchange, Step};
use stream_types::Monotonic;
use tokio::sync::Notify;

use super::authentication::Authentication;
use super::connection_quotas::ConnectionQuotas;
use super::frame_reader::Frame;
use super::memory::Memory;
use super::response_queue::Pending;
use super::session::Session;
use crate::clock::Clock;
use crate::stopping::Stopping;
use crate::telemetry::clients::Clients;
use crate::telemetry::metrics::Metrics;

/// Handles the requests of all connections.
pub(crate) trait Service: Send + Sync + 'static {
    fn clock(&self) -> Clock;
    fn metrics(&self) -> &Metrics;
    fn memory(&self) -> &Arc<Memory>;
    fn connection_quotas(&self) -> &Arc<ConnectionQuotas>;
    fn clients(&self) -> &Clients;
    fn stopping(&self) -> &Stopping;

    /// Notified to close every connection, except those of controller listeners.
    fn disconnect(&self) -> &Notify;

    /// How long a connection may be idle (`connections.max.idle.ms`).
    fn idle_max(&self) -> Option<Duration>;

    /// The largest frame before authentication (`sasl.server.max.receive.size`, bytes).
    fn sasl_frame_bytes_max(&self) -> usize;

    /// Evaluates the next message of a SASL exchange.
    fn sasl_step(&self, sasl: &ListenerSasl, exchange: &mut Exchange, message: &[u8]) -> Step;

    /// Whether the connection has to end, because the credential of its login is revoked.
    fn must_close(&self, session: &Session, client_id: &str) -> bool;

    /// Reports a failed authentication. `reason` contains no credentials.
    fn authentication_failed(&self, listener: &str, peer: SocketAddr, mechanism: &str, reason: &str);

    /// Reports a connection that was refused before authentication began.
    fn connection_refused(&self, listener: &str, from: IpAddr, reason: &str);

    /// While the result lives, the requests that a connection begins are appended together, so that one fsync covers them.
    fn pipeline(&self) -> impl Sized + use<Self>;

    /// Begins the request in `frame`.
    fn begin(
        self: &Arc<Self>,
        session: &mut Session,
        authentication: &mut Authentication,
        frame: Frame,
        now: Monotonic,
    ) -> Pending;
}
