//! The server behind the `hanzo-stream` binary: configuration, start and stop, listeners, handlers, and the drivers of
//! the machines. It does I/O and decides nothing that a machine can decide.

pub mod adopt;
pub mod config;
pub mod ephemeral;
pub mod node;
pub mod offline;
pub mod telemetry;

use config::{Arguments, ConfigError, Loaded, ServerConfig};
use stream_client::clock;

pub use net::doubts_about_clients;

/// Reads the file, the environment of the process and the machine, and opens the key stores that they name.
///
/// # Errors
/// What is wrong with the first of them, in one line.
pub fn load_config(arguments: &Arguments) -> Result<Loaded, ConfigError> {
    ServerConfig::load(arguments, net::check_tls)
}

mod archive_status;
mod audit;
mod audit_records;
mod bearer_keys;
mod broker;
mod broker_links;
mod capture;
mod clients;
mod console;
mod controller;
mod coordinator;
mod credentials;
mod data_dir;
mod delegation_tokens;
mod disk_watch;
mod duplicate_broker;
mod fetch_sessions;
mod forwarding;
mod handlers;
mod health;
mod history;
mod http_access;
mod http_login;
mod lag;
mod leader_logs;
mod maintenance;
mod monitoring;
mod net;
mod own_records;
mod partitions;
mod peers;
mod problems;
mod quotas;
mod registry;
#[cfg(test)]
mod released_messages;
mod remote_reads;
mod replication;
mod reports;
mod rest;
mod schemas;
mod stopping;
mod store;
mod transactions;
mod txn_markers;
mod unread;
mod unsecured;
mod validation;
