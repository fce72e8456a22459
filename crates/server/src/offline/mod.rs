//! Commands that fill or repair the data directories of a stopped node: `restore`, `recover-quorum`, `recover-metadata`, `replay-journal`
//! and `repair-log`.
//!
//! Each checks everything before it writes, replaces the metadata last and in one atomic step, and can be repeated after a crash.

mod append;
mod check_store;
mod committed_offsets;
mod error;
mod evict_members;
mod fence_producers;
mod from_store;
mod migrate;
mod recover_metadata;
mod recover_quorum;
mod repair_log;
mod replay_journal;
mod restore;
mod share_state;
mod stopped_node;

pub(crate) use check_store::NO_STORE;
pub use check_store::check_store;
pub use error::OfflineError;
pub use from_store::{RestoreOptions, RollbackPolicy, list_backups, restore_from_store};
pub use recover_metadata::{MetadataSource, recover_metadata};
pub use recover_quorum::{Confirmation, recover_quorum};
pub use repair_log::repair_log;
pub use replay_journal::replay_journal;
pub use restore::restore_in_place;
pub(crate) use stopped_node::{VOLUME_ENTRIES, give_to_owner};
