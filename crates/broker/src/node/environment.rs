//! The configuration and the host of a node that is a process of its own.

use std::sync::Arc;

use stream_config::{Arguments, ConfigError, Loaded, ServerConfig};
use stream_host::{Host, LinuxHost};

use crate::logging::{finish, last_words};
use crate::net;

/// Reads the file, the environment of the process and the machine, and opens the key stores that they name.
///
/// # Errors
/// What is wrong with the first of them, in one line.
pub fn load_config(arguments: &Arguments) -> Result<Loaded, ConfigError> {
    ServerConfig::load(arguments, net::check_tls)
}

/// The host of production, which writes the queued log lines before the process ends.
pub fn linux_host() -> Arc<dyn Host> {
    Arc::new(LinuxHost { flush_log: || _ = finish(), write_last_line: |line| last_words(line) })
}
