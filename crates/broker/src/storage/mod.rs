//! The log directories, the partitions in them, and their background work.

pub(crate) mod cordon;
pub mod data_dir;
pub(crate) mod disk_watch;
pub(crate) mod maintenance;
pub(crate) mod partitions;
