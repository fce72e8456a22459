//! What operators ask the broker: metrics, health and readiness over HTTP.

mod archive;
mod backup;
pub(crate) mod capture;
mod client_metrics;
mod dedup;
mod entities;
mod exporter_names;
mod families;
mod fetch_sessions;
mod health;
pub(crate) mod http;
mod lag;
mod memory;
mod mirror;
mod process;
mod queues;
mod remote_reads;
mod replication;
mod rest;
mod retention_groups;
mod sampler;
mod scrape;
mod scrub;
mod series;
mod state;
mod store;
mod tiering;
