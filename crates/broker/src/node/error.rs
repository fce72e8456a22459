//! Why a node did not start, or did not stop cleanly.

use std::fmt::Display;

use stream_host::Exit;

/// One line for the operator, and the kind of failure.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct NodeError {
    /// Decides the exit status.
    pub exit: Exit,
    /// What was tried, what happened and what to do.
    pub message: String,
    /// Whether it may clear by itself, as the lock of a process that is still stopping does.
    pub is_retriable: bool,
}

impl NodeError {
    /// The configuration or the environment is wrong.
    pub fn configuration(message: impl Display) -> NodeError {
        NodeError { exit: Exit::Configuration, message: message.to_string(), is_retriable: false }
    }

    /// The storage or the operating system has failed.
    pub fn storage(message: impl Display) -> NodeError {
        NodeError { exit: Exit::Storage, message: message.to_string(), is_retriable: false }
    }
}
