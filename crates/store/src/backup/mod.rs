//! Runs the backup machine of `stream_remote::backup` against the store, and reads backups for `restore` and for the repair of a log.

mod batches;
mod catalog;
mod find;
mod reader;
mod replay;
mod status;
mod tail;
mod task;

pub use batches::SharedBackups;
pub(crate) use batches::stored_from;
pub use catalog::{Catalog, Change, Moment, PointInTime, Summary};
pub use find::{Backups, Found, SignOfLife, read_blob, read_manifest, signs_of_life};
pub use reader::{PieceReader, StoredPiece};
pub use replay::seal_tails;
pub use status::BackupStatus;
pub use task::{Host, Schedule, Scope, run};
