//! The partitions of this broker: the threads that write and sync their logs, and the requests that wait for them.
//!
//! `stream_partition::Replica` decides what a partition does. Here it gets its threads. One writes at a time: its worker, its journal's
//! thread or, without fsyncs, the thread of a producer's connection. All others read through the `LogReader` and follow the high
//! watermark, so a write(2) or a sync that takes half a second delays only its own producer.

mod append;
mod append_route;
mod catch_up;
mod damage;
mod dedup;
mod direct;
mod disk_space;
pub(crate) mod error_map;
mod fetch_waiter;
mod flusher;
mod journal_writer;
mod log_dirs;
mod mirror;
mod other_replicas;
mod partition;
mod produce_job;
mod relocations;
mod remover;
mod round_pacing;
mod slow_work;
mod space_floors;
mod sync_round;
mod synced_followers;
mod table;
mod topic_settings;
mod unopened;
mod unreadable;
mod worker;

pub(crate) use catch_up::SYNC_WAIT_MAX;
pub(crate) use disk_space::DiskSpace;
pub(crate) use fetch_waiter::{ChangedPartitions, FetchWaiter, FetchWaiters};
pub(crate) use flusher::{Arriving, Flusher};
pub(crate) use log_dirs::LogDirs;
pub(crate) use other_replicas::OtherReplicas;
pub(crate) use partition::Partition;
pub(crate) use produce_job::{AppendListener, AppendOutcome, AppendOutcomes, AppendReply, ProduceJob};
pub(crate) use relocations::Moving;
pub(crate) use slow_work::blocking;
pub(crate) use space_floors::SpaceFloors;
pub(crate) use synced_followers::SyncedFollowers;
pub(crate) use table::{PartitionTable, TopicPartitions};
pub use topic_settings::TopicSettings;
pub(crate) use topic_settings::TopicValidation;
#[cfg(test)]
pub(crate) use topic_settings::{FlushSettings, ThrottledReplicas};
pub(crate) use worker::{Acks, AppendRequest, AppendRequests, Opened, WorkerContext, WorkerEvent, Workers};
