//! Real brokers in one process. Each runs `Node::start` with production's threads and sockets, on a disk in memory that pauses and loses
//! power. [`Cluster`] serves scripted tests, and [`ledger`] runs random features, faults and operator actions.

pub mod ledger;

mod cluster;
mod disk;
mod host;
mod process;
mod requests;
mod trace;
mod wait;

pub use cluster::Cluster;
pub use disk::{Operation, Pause};
pub use requests::fetch_request;
pub use wait::{eventually, retry};
