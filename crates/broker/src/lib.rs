//! The broker as a library: listeners, handlers, and the drivers that give the state machines threads, clocks and sockets. It does I/O,
//! and decides nothing that a state machine can decide. [`Node::start`] is the way in.

mod node;

mod fetch_sessions;
mod handlers;
mod net;

mod coordinators;
mod cordon;
mod maintenance;
mod quorum_driver;
mod recovery;
mod replication;
mod storage;

mod console;
mod exporter;
mod features;
mod http;
mod monitoring;
mod security;

mod broker;
mod context;
mod tasks;
mod telemetry;

pub mod offline;
#[cfg(test)]
mod released_messages;

use stream_client::clock;
use stream_rpc::stopping;

pub use net::client_warnings;
pub use node::{
    Node, NodeError, NodeFuture, check_data, check_subnet_acls, linux_host, load_config, missing_log_dirs,
    notify_systemd, read_metadata, serve_capture,
};
pub use telemetry::logging;
