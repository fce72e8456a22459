//! What connections ask of whoever serves their requests: `net` knows no request.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use stream_config::ListenerSasl;
use stream_security::sasl::server::{Exchange, Step};
use tokio::sync::Notify;

use super::admission::Admission;
use super::authentication::Authentication;
use super::connection::Session;
use super::frame_reader::Frame;
use super::memory::Memory;
use super::response_queue::Pending;
use crate::clock::Clock;
use crate::monitoring::clients::Clients;
use crate::monitoring::telemetry::metrics::Metrics;
use crate::stopping::Stopping;

/// Whoever serves the requests of all connections.
pub(crate) trait Service: Send + Sync + 'static {
    fn clock(&self) -> Clock;
    fn metrics(&self) -> &Metrics;
    fn memory(&self) -> &Arc<Memory>;
    fn admission(&self) -> &Arc<Admission>;
    fn clients(&self) -> &Clients;
    fn stopping(&self) -> &Stopping;

    /// Notified to close every connection, except those of controller listeners.
    fn disconnect(&self) -> &Notify;

    /// How long a connection may be idle (`connections.max.idle.ms`).
    fn idle_max(&self) -> Option<Duration>;

    /// Largest frame of a client that has not logged in (`sasl.server.max.receive.size`, bytes).
    fn login_bytes_max(&self) -> usize;

    /// Takes the next message of a login.
    fn log_in(&self, sasl: &ListenerSasl, exchange: &mut Exchange, message: &[u8]) -> Step;

    /// Somebody did not prove who they are. `reason` does not hold what they sent as a proof.
    fn login_failed(&self, listener: &str, peer: SocketAddr, mechanism: &str, reason: &str);

    /// Somebody did not get in, and had not come so far as to say who it is.
    fn connection_refused(&self, listener: &str, from: IpAddr, reason: &str);

    /// Several requests of one connection are begun while the result lives: one fsync can cover them all.
    fn pipeline(&self) -> impl Sized + use<Self>;

    /// Begins the request in `frame`.
    fn begin(self: &Arc<Self>, session: &mut Session, authentication: &mut Authentication, frame: Frame) -> Pending;
}
