//! What the other modules record: log lines, counters, connected clients and recent history. It imports none of them.

pub(crate) mod clients;
pub(crate) mod expired_arrivals;
pub(crate) mod history;
pub(crate) mod large_work;
pub(crate) mod levels;
mod line_limit;
pub mod logging;
pub(crate) mod metrics;
pub(crate) mod partition_changes;
pub(crate) mod partition_log;
pub(crate) mod produce_refusals;
mod rate;
mod standard_error;
