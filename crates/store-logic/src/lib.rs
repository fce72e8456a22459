//! What is kept in the object store, and the state machines that decide what to upload and delete. No I/O.

pub mod archive;
pub mod backup;
pub mod buffers;
pub mod claim;
pub mod tier;
