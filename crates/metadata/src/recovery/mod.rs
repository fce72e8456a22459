//! Leader election when no replica is known to be complete (KIP-966).
//!
//! 1. A restarted replica stays in the ISR or the ELR only if its disk is provably current (`disk_state`).
//! 2. Every replica of a partition without a leader reports its log ([`LogReporter`]).
//! 3. The controller elects the most complete log once no replica that could hold more is missing ([`compare_logs`]).

mod compare;
mod disk_state;
mod reporter;

pub use compare::{Comparison, compare_logs};
pub(crate) use disk_state::{directory_claim, disk_state};
pub use reporter::{LogReporter, Polled};
