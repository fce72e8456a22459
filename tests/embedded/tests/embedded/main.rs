//! Tests that run `Node::start`. They are one program, because each would link the whole broker.

mod acks;
mod alter_replica_log_dirs;
mod audit;
mod backup;
mod backup_lag;
mod backup_restart;
mod decisions;
mod deletion;
mod divergence;
mod elections;
mod failed_fsync;
mod groups;
mod idle_partitions;
mod kafka_parity;
mod ledger;
mod limited_retries;
mod loss_clock;
mod lost_segment;
mod migration;
mod new_topics;
mod offset_gaps;
#[cfg(all(feature = "planted", target_env = "gnu"))]
mod planted;
mod purged_start;
mod queue_handovers;
mod queues;
mod recovery;
mod refill;
mod repair;
mod replication;
mod restored;
mod scrub;
mod sessions;
mod short_recovery;
mod sole_replica;
mod standby;
mod standby_divergence;
mod standby_losses;
mod standby_switch;
mod step_aside;
mod tiering;
mod transactions;
mod truncation;
mod undo;
#[cfg(target_env = "gnu")]
mod virtual_time;
