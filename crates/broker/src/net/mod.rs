//! Sockets to frames to handlers, and answers back in request order.

mod admission;
mod allowance;
mod authentication;
mod connection;
mod frame_buffers;
mod frame_reader;
mod http_bodies;
mod listener;
mod memory;
mod muter;
mod newcomers;
mod output;
mod quick_ack;
mod request_log;
mod request_order;
mod response_queue;
mod service;
mod tls;
mod transport;

pub(crate) use admission::Admission;
pub(crate) use allowance::{Allowance, Charge};
pub(crate) use authentication::{Authentication, HandshakeError, Outcome, note_failure};
pub(crate) use connection::{Closer, ListenerInfo, Session};
pub(crate) use frame_reader::Frame;
pub(crate) use http_bodies::HttpBodies;
pub(crate) use listener::{BoundListener, bind};
pub(crate) use memory::{Memory, OTHERS_PART, Room, Share};
pub(crate) use muter::Muter;
pub(crate) use output::{OutputSegment, Response};
pub(crate) use response_queue::{Answer, Pending};
pub(crate) use service::Service;
pub use tls::client_warnings;
pub(crate) use tls::{ListenerTls, check as check_tls, watch as watch_certificates};
