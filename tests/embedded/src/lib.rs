//! Real brokers in one process. Each runs `Node::start` with production's threads and sockets, on a disk in memory that pauses and loses
//! power. [`Cluster`] serves scripted tests, and [`ledger`] runs random features, faults and operator actions. Both run in real time, or
//! on the [`VirtualHost`].

pub mod ledger;

mod cluster;
mod damage;
mod disk;
mod files;
mod host;
mod mirrors;
mod permit;
mod process;
mod requests;
mod store;
mod trace;
mod upgrade;
mod virtual_host;
mod wait;

pub use cluster::Cluster;
pub use disk::{FailingOpens, Operation, Pause};
pub use files::Files;
pub use mirrors::PROMOTE;
pub use requests::{fetch_request, produce_request, record, values_of};
pub use store::Scratch;
pub use virtual_host::{Report, VirtualHost, on_both_hosts, on_threaded_host, on_virtual_host, script_finds, seeds_in};
pub use wait::{eventually, never, retry, within};
