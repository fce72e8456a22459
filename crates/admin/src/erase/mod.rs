//! Erasing one key from a compacted topic.
//!
//! 1. [`ErasePlan::of`] reads the topic for the key, and has every replica search its own log. It changes nothing.
//! 2. [`erase`] writes the missing tombstones, has every replica compact them, and has all of them search again.
//!
//! No step changes a setting or leaves state that matters, so an interrupted erasure is completed by running it again. Only the last
//! search proves an erasure: a replica that could not be searched is a [`Blocker`].

mod blocker;
mod copies;
mod plan;
mod replicas;
mod run;
mod settings;

pub use blocker::{Blocker, blocker_lines};
pub use copies::RemainingCopy;
pub use plan::{ErasePlan, PartitionPlan};
pub use run::{Erasure, erase};
