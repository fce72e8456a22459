//! Records that arrive over HTTP: events from PostHog's SDKs, and Confluent's REST produce route.
//!
//! A [`Listener`] bounds connections and bodies, [`decode`] turns a body into envelopes without any I/O, and a [`Writer`] commits
//! records through a Kafka client. [`Capture`] joins them, in a broker or in a process of its own. [`Rest`] serves plain
//! produce on the same listener and writer.

pub mod decode;
mod listener;
mod memory;
mod metrics_port;
mod rest;
mod service;
mod tokens;
mod writer;

pub use listener::{BodyError, Handler, Listener, Peer, RequestBody};
pub use memory::{Charge, HttpMemory, NoMemory};
pub use metrics_port::serve_metrics;
pub use rest::{
    QueueAction, QueueName, QueueRequest, QueueResponse, ReceiptOutcome, Refusal, Rest, RestBackend, RestStats,
};
pub use service::{Capture, CaptureConfig, RejectionCount, RejectionReason, StaticSource, Stats, USER};
pub use tokens::{Team, Tokens};
pub use writer::{Outcome, WriteError, Writer, Written};
