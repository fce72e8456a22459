//! The integration tests of `stream-quorum`, linked as one program.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod power_loss;
mod restores;
mod single_voter;
mod support;
