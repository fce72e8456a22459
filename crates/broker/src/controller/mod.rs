//! The metadata quorum's driver: one thread that owns the Raft node and the controller.
//!
//! Commands become records, records become Raft entries, committed entries become the next image.
//! A reply leaves when the newest entry that its answer depends on is committed and this broker
//! works with the image that holds it.

mod catch_up;
mod complaints;
mod discovery;
mod driver;
mod every_voter;
mod fatal;
mod members;
mod publisher;
mod submit;

pub(crate) use driver::{ControllerHandle, ControllerStart, start};
pub(crate) use publisher::Published;
pub(crate) use submit::LEADERLESS_MAX;

#[cfg(test)]
pub(crate) use driver::Decided;
