//! Runs the backup machine of `stream_remote::backup` against the store, and reads backups for `restore` and for the repair of a log.

mod batches;
mod find;
mod status;
mod task;

pub(crate) use batches::read_batches;
pub use find::{Backups, Found, Moment, heartbeats, list, read_blob};
pub use status::BackupStatus;
pub use task::{Host, run};
