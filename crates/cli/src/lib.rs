//! The command line: one file per command.
//!
//! A command parses its arguments, asks the cluster through `stream_client`, and prints a table for people or JSON for
//! scripts. Errors are one line on stderr; the exit status is in [`CliError`].

mod acls;
mod backup;
mod catalog;
mod cluster;
mod cluster_name;
mod command;
mod completions;
mod configs;
mod confirm;
mod connection;
mod consume;
mod dead_letters;
mod dump;
mod error;
mod groups;
mod holds;
mod kafka_tools;
mod man;
mod mirror;
mod offsets_csv;
mod open_transactions;
mod output;
mod perf;
mod produce;
mod profile;
mod progress;
mod properties;
mod queues;
mod registry;
mod schemas;
mod topics;
mod users;
mod validation;
mod watch;

use stream_admin::{loss, moving, retention, time, units};

pub use backup::{BackupCommand, ListBackupsArguments, key_and_value};
pub use cluster::status::report as cluster_status;
pub use command::{Command, run};
pub use completions::answer_shell;
pub use connection::{ConnectionArguments, client_config};
pub use consume::archive::{ArchiveObject, ArchiveSource, ArchiveStore};
pub use error::CliError;
pub use kafka_tools::run_called_as;
pub use output::{Rows, print, print_json};
pub use progress::objects as object_progress;
