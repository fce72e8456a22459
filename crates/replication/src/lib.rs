//! Leader and follower behaviour of one partition: in-sync replicas, the high watermark, leader
//! epochs, and who waits for what.
//!
//! This crate does not know the log: it is told offsets and answers with decisions.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test fails by panicking"))]

mod commit;
mod epoch;
mod fetch_watch;
mod follower;
mod incomplete;
mod isr;
mod isr_proposer;
mod leader;
mod log_start;
mod progress;
mod purgatory;
mod reassignment;
mod recovery;
mod repair;
mod search;
mod slow_replicas;
mod sync_report;
mod voter_clocks;

pub use epoch::{EpochEnd, EpochMismatch, check_epoch, diverging, truncation_offset};
pub use fetch_watch::{FetchWatch, Unfetched};
pub use follower::{FetchPosition, FetchResult, Follower, FollowerAction};
pub use incomplete::FetchOrigin;
pub use isr::{FollowerStatus, IsrDecision, IsrProposal, NotAReplica};
pub use isr_proposer::{IsrEffects, IsrProposer, PartitionKey};
pub use leader::{FlushPolicy, Leader, SyncNeed};
pub use recovery::{Phase, RecoveryState};
pub use repair::{Repair, RepairStep};
pub use search::{Absent, Observation, Search, Source, Verdict};
pub use sync_report::{SyncReport, SyncSpeed};
pub use voter_clocks::{CLOCK_LEAD_MAX_MS, ClockCheck, VoterClocks};

#[cfg(test)]
mod tests;
