//! The command line: one file per command.
//!
//! A command parses its arguments, asks the cluster through `stream_client`, and prints a table for people or JSON for
//! scripts. Errors are one line on stderr; the exit status is in [`CliError`].

mod acls;
mod catalog;
mod cluster;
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
mod kafka_tools;
mod loss;
mod man;
mod moving;
mod open_transactions;
mod output;
mod perf;
mod produce;
mod profile;
mod progress;
mod properties;
mod registry;
mod retention;
mod schemas;
mod text_file;
mod time;
mod topics;
mod units;
mod users;
mod watch;

pub use cluster::{ClusterFacts, Diagnosis, Unread};
pub use command::{Command, run};
pub use completions::answer_shell;
pub use connection::client_config;
pub use consume::record_format::as_json as record_as_json;
pub use dead_letters::{LetterCount, LettersToReplay, REPLAY_GROUP, Replayed, count_letters, replay_letters};
pub use error::CliError;
pub use groups::plan::{Destination, Planned};
pub use groups::reset::{IfOffline, OffsetReset, ResetPlan, check_inactive};
pub use kafka_tools::run_called_as;
pub use loss::{Loss, LossCounter, LossEstimate};
pub use retention::{ConfigLevel, Retention, effective_value};
pub use time::{format_moment, parse_moment};
pub use topics::internal::holds_cluster_state;
pub use topics::purge::{partitions_to_purge, purge};
pub use units::{meaning, setting};
