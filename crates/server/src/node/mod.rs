//! One node: how it starts and stops, and what it does with committed metadata. It alone knows everybody.

mod audit_topic;
mod dir_failures;
mod expired_tokens;
mod full_dirs;
mod hung_disk;
mod in_sync;
mod internal_topics;
mod membership;
mod open_logs;
mod others;
mod patience;
mod publish;
mod register;
mod relocate;
mod repair;
mod report_logs;
mod start;
mod stop;

pub use start::{check_data, missing_log_dirs, run};
