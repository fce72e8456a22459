//! The metadata quorum's driver: one thread that owns the Raft node and the controller.
//!
//! Commands become records, records become Raft entries, and committed entries become the next image. A reply is sent once the newest
//! entry that it depends on is committed, and this broker has published the image that contains it.

mod catch_up;
mod complaints;
mod discovery;
mod driver;
mod every_voter;
mod fatal;
mod handle;
mod keep_alive;
mod mailbox;
mod members;
mod probe;
mod publisher;
mod submit;

pub(crate) use driver::{ControllerStart, start};
pub(crate) use handle::ControllerHandle;
pub(crate) use members::MemberOutcome;
pub(crate) use probe::UnreachableVoter;
pub(crate) use publisher::Published;
pub(crate) use submit::{LEADERLESS_MAX, REQUEST_TIMEOUT, Submission};

#[cfg(test)]
pub(crate) use mailbox::Decided;
