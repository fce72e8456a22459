//! What operators see: log lines, metrics, lag, health, and the reports behind the console and `cluster status`.

pub(crate) mod client_metrics;
pub(crate) mod clients;
pub(crate) mod exporter;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod lag;
pub(crate) mod large_work;
pub(crate) mod reports;
pub(crate) mod telemetry;
