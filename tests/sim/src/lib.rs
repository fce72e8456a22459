//! Deterministic simulation of the machines under virtual time.
//!
//! The real quorum, controller, metadata image, log, replica and group coordinator, on disks that lose power and
//! networks that lose messages. A seed decides everything; the same seed gives the same trace. `docs/contributors/testing.md` says
//! how to run it, repeat a seed and keep one.

pub mod archive;
pub mod backup;
pub mod broker;
pub mod cluster;
mod journal;
pub mod random;
pub mod regressions;
pub mod scenario;
pub mod storage;
pub mod store;
pub mod tier;
pub mod trace;
pub mod violation;

mod clock;
mod schedule;
