//! One node: how it starts and stops, and what it does with committed metadata. It alone knows everybody.

mod capture_process;
mod check;
mod dir_failures;
mod expired_tokens;
mod founding;
mod full_dirs;
mod hung_disk;
mod in_sync;
mod internal_topics;
mod isolation;
mod membership;
mod open_logs;
mod others;
mod owned_store;
mod patience;
mod publish;
mod reassigned;
mod redundant_credentials;
mod refill;
mod register;
mod relocate;
mod remote_ranges;
mod repair;
mod report_logs;
mod start;
mod stop;
mod voter_clocks;

pub use capture_process::run_capture;
pub use check::check_data;
pub use start::{missing_log_dirs, run};
