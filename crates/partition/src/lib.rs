//! One replica of a partition: its log, its role, and the appends that wait to be committed. And the log
//! directories that hold replicas ([`dirs`]).
//!
//! [`Replica`] runs unchanged in the broker and in the simulator. Its caller gives it threads and a clock, and carries out the
//! [`Effects`] of what it does: it responds, wakes waiting fetches, and syncs files.
//!
//! Two locks, always taken in this order, keep a slow disk from delaying anything else:
//! - the *log* is held while records are written, and while the replica's role changes. A [`Writer`] holds it;
//! - the *state*, the role and what it knows, is held for moments only: a sync that ends while the log is busy moves the high
//!   watermark all the same.

pub mod dirs;
pub mod share;

mod append;
mod dedup;
mod delete_records;
mod election;
mod follow;
mod gap;
mod lead;
mod mirror;
mod open;
mod recovery;
mod reject;
mod replica;
mod reset;
mod role;
mod sync;
mod tiered;
mod transaction;

pub use append::{Acks, Append, Appender, Outcome, Refusal};
pub use dirs::{
    Confirmation, FailedDir, GiveUpError, HeldDir, KnownDir, LogDirListener, LogDirs, Place, ReassignedLog,
    ReassignedState, Relocation, RunFacts,
};
pub use follow::{FetchedPartition, FollowError, NextFetch};
pub use gap::ConnectionId;
pub use mirror::MirrorAppend;
pub use open::{OpenPlan, Opened, Shared, Unsynced};
pub use reject::{EarlyRejections, TopicRef};
pub use replica::{Effects, Replica, Writer};
pub use role::Assignment;
pub use tiered::RemoteStart;
pub use transaction::{TransactionProtocol, Verification};
