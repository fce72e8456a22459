//! The socket server: it accepts connections, passes their request frames to a [`Service`], and sends the responses in request order.

mod authentication;
mod connection;
mod connection_quotas;
mod frame_buffers;
mod frame_reader;
mod http_bodies;
mod listener;
mod memory;
mod memory_pool;
mod output;
mod pending_connections;
mod platform;
mod quick_ack;
mod request_log;
mod request_order;
mod response_queue;
mod service;
mod session;
mod throttle;
mod tls;
mod transport;

pub(crate) use authentication::{Authentication, HandshakeError, Outcome, note_failure};
pub(crate) use connection_quotas::ConnectionQuotas;
pub(crate) use frame_reader::Frame;
pub(crate) use http_bodies::HttpBodies;
pub(crate) use listener::{BoundListener, bind};
pub(crate) use memory::{Memory, MemoryAccount, OTHERS_PART, Reservation};
pub(crate) use memory_pool::{Charge, MemoryPool};
pub(crate) use output::{OutputSegment, Response};
pub(crate) use response_queue::{Pending, ResponseAction};
pub(crate) use service::Service;
pub(crate) use session::{Closer, ListenerInfo, Session};
pub(crate) use throttle::ChannelThrottle;
pub use tls::client_warnings;
pub(crate) use tls::{CertificateWatch, ListenerTls, RefusedReloads, check as check_tls, own_authorities};
