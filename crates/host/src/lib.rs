//! What a broker needs of its machine and its process. Production runs on [`LinuxHost`]. Tests give each node a host of its own, so that
//! several run in one process, on disks that pause and lose power.

mod host;
pub mod linux;
mod platform;

pub use host::{DirIdentity, Exit, Host, Space, spawn_thread};
pub use linux::LinuxHost;
