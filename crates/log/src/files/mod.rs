//! The files around the segments: their names, the small ones of a partition and of a log directory, and moving them.

pub(crate) mod held_dir;
pub(crate) mod leader_epochs;
pub mod log_dir;
pub(crate) mod move_log;
pub(crate) mod name;
pub mod offset_checkpoint;
pub(crate) mod offset_file;
pub mod parallel;
pub(crate) mod partition_metadata;
pub(crate) mod staged_files;
