//! How the process ends when its metadata log cannot go on.

use std::os::unix::process::CommandExt;
use std::process::{Command, exit};

use stream_controller::ControllerError;
use stream_quorum::QuorumError;

use crate::telemetry::logging::{self, last_words};

const EXIT_CONFIGURATION: i32 = 2;
const EXIT_STORAGE: i32 = 4;

/// Ends the process, or starts it again where that is the remedy.
pub(super) fn end(error: &ControllerError) -> ! {
    match error {
        ControllerError::Log(error @ QuorumError::Diverged { .. }) => {
            tracing::error!(
                "{error}; this node restarts, keeps its metadata log as hanzo-metadata/diverged-log and copies the leader's"
            );
            restart_after(error)
        }
        ControllerError::Log(error @ (QuorumError::Expelled { .. } | QuorumError::Duplicate { .. })) => {
            last_words(error);
            exit(EXIT_CONFIGURATION)
        }
        _ => {
            // Votes and entries that cannot be stored must not be promised.
            tracing::error!("{error}");
            last_words(format_args!("{error}; exiting to avoid acknowledging writes that cannot be stored"));
            exit(EXIT_STORAGE)
        }
    }
}

/// Starts the process again, which then gives the directory a new id.
pub(super) fn replace_damaged_log(error: &QuorumError, kept_as: &str) -> ! {
    tracing::error!(
        "{error}; this node restarts, keeps its metadata log as hanzo-metadata/{kept_as} and copies it from the others"
    );
    restart_after(error)
}

fn restart_after(error: &QuorumError) -> ! {
    logging::finish();
    last_words(format_args!("{error}; start this node again, it could not restart itself: {}", restart()));
    exit(EXIT_STORAGE)
}

/// Replaces the process, which keeps its id. A running broker cannot follow metadata that goes back.
fn restart() -> std::io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    Command::new(program).arg0(name).args(arguments).exec()
}
