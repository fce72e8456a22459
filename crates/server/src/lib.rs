//! What the `hanzo-stream` binary has beside the broker and the client commands: the process, and the commands for a stopped node.

pub mod adopt;
pub mod ephemeral;
pub mod help;
pub mod offline;
mod platform;
pub mod process;
pub mod service;
pub mod stored_archive;
pub mod verify_archive;
