//! Runs the backup machine of `stream_store_logic::backup` against the store, and reads backups for `restore` and for the repair of a log.

mod batches;
mod catalog;
mod find;
mod later;
mod pace;
mod reader;
mod replay;
mod requests;
mod signs_of_life;
mod spool;
mod status;
mod tail;
mod task;

pub use batches::{JOINED_PIECES_MAX, SharedBackups};
pub(crate) use batches::{extend, stored_from};
pub use catalog::{Catalog, Change, Moment, PointInTime, Summary};
pub use find::{Backups, Found, read_blob, read_manifest};
pub use later::stored_since;
pub use reader::{PieceReader, StoredPiece};
pub use signs_of_life::{SignOfLife, SignsOfLife, seal_tails, signs_of_life};
pub use spool::Spool;
pub use status::{BackupStatus, Covered};
pub use task::{Host, Schedule, Scope, period, run};
