//! Evidence that stored bytes are what was written, and the checks that use it. `open` and `repair` act on what they find.

pub(crate) mod dir_health;
pub(crate) mod extent;
pub(crate) mod gaps;
pub(crate) mod intact_batches;
pub(crate) mod last_batch;
pub(crate) mod scrub;
pub(crate) mod torn_write;
pub(crate) mod verify_reads;
