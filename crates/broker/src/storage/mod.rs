//! The log directories, and the partitions in them.

pub mod data_dir;
pub(crate) mod disk_watch;
pub(crate) mod partitions;
pub(crate) mod requested_compactions;
mod sync_lag;
