//! Runs the backup machine of `stream_remote::backup` against the store, and reads backups for `restore`.

mod find;
mod status;
mod task;

pub use find::{Backups, Found, Moment, heartbeats, list, read_blob};
pub use status::BackupStatus;
pub use task::{Host, run};
