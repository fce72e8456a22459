//! The server behind the `hanzo-stream` binary: configuration, start and stop, listeners, handlers, and the drivers of
//! the machines. It does I/O and decides nothing that a machine can decide.

pub mod adopt;
pub mod config;
pub mod ephemeral;
pub mod node;
pub mod offline;
pub mod process;
pub mod telemetry;

use std::sync::Arc;

use stream_client::clock;
use stream_host::{Host, LinuxHost};
use stream_rpc::stopping;

use config::{Arguments, ConfigError, Loaded, ServerConfig};

pub use net::doubts_about_clients;

/// Reads the file, the environment of the process and the machine, and opens the key stores that they name.
///
/// # Errors
/// What is wrong with the first of them, in one line.
pub fn load_config(arguments: &Arguments) -> Result<Loaded, ConfigError> {
    ServerConfig::load(arguments, net::check_tls)
}

/// The host of production, which writes the queued log lines before the process ends.
pub fn linux_host() -> Arc<dyn Host> {
    use telemetry::logging::{finish, last_words};
    Arc::new(LinuxHost { flush_log: || _ = finish(), write_last_line: |line| last_words(line) })
}

mod audit;
mod authorization;
mod bearer_keys;
mod broker;
mod client_metrics;
mod clients;
mod console;
mod context;
mod controller;
mod coordinator;
mod credentials;
mod data_dir;
mod delegation_tokens;
mod disk_watch;
mod fetch_sessions;
mod forwarding;
mod handlers;
mod health;
mod history;
mod http;
mod internal_topics;
mod lag;
mod large_work;
mod maintenance;
mod mirror;
mod monitoring;
mod net;
mod partitions;
mod quotas;
mod registry;
#[cfg(test)]
mod released_messages;
mod replication;
mod reports;
mod retention_groups;
mod share;
mod share_state;
mod store;
mod tasks;
mod transactions;
mod unsecured;
mod validation;
