//! What everybody tells: log lines, and counters that somebody may read.

pub(crate) mod levels;
mod line_limit;
pub mod logging;
pub(crate) mod metrics;
pub(crate) mod partition_changes;
pub(crate) mod partition_log;
mod rate;
mod standard_error;
