//! Tests that run `Node::start`. They are one program, because each would link the whole broker.

mod decisions;
mod ledger;
#[cfg(feature = "planted")]
mod planted;
mod replication;
