//! Ends the process after a fatal error of its metadata log.

use stream_controller::ControllerError;
use stream_host::{Exit, Host};
use stream_quorum::QuorumError;

/// Ends the process, or starts it again where that is the remedy.
pub(super) fn end(host: &dyn Host, error: &ControllerError) -> ! {
    match error {
        ControllerError::Log(error @ QuorumError::Diverged { .. }) => {
            tracing::error!(
                "{error}; this node restarts, keeps its metadata log as hanzo-metadata/diverged-log and copies the leader's"
            );
            host.exit(Exit::Restart, &error.to_string())
        }
        ControllerError::Log(error @ (QuorumError::Expelled { .. } | QuorumError::Duplicate { .. })) => {
            host.exit(Exit::Configuration, &error.to_string())
        }
        _ => {
            // Votes and entries that cannot be stored must not be promised.
            tracing::error!("{error}");
            host.exit(Exit::Storage, &format!("{error}; exiting to avoid acknowledging writes that cannot be stored"))
        }
    }
}

/// Starts the process again, which then gives the directory a new id.
pub(super) fn replace_damaged_log(host: &dyn Host, error: &QuorumError, kept_as: &str) -> ! {
    tracing::error!(
        "{error}; this node restarts, keeps its metadata log as hanzo-metadata/{kept_as} and copies it from the others"
    );
    host.exit(Exit::Restart, &error.to_string())
}
