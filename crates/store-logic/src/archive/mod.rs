//! The archive: each committed record of a partition, exactly once, in objects of gzip JSON lines.
//!
//! The objects of a partition form a chain. The leader claims the next object's name through the controller, creates the object
//! if it is absent, and commits the offset after the last record of the object that is then in the store. So
//!
//! - two leaders never write different objects for the same records, even if their logs were compacted differently;
//! - every record below the committed offset is in the store, which releases it for retention on all replicas.

mod name;
mod object;
mod records;
mod schedule;
mod upload;

use stream_codec::batch::BatchError;
use stream_types::Offset;

pub use name::ArchivedPartition;
pub use object::{Contents, LineFormat, ObjectLimits, read_lines};
pub use records::read_batch;
pub use schedule::{Backlog, Schedule};
pub use upload::{Batches, Step, Upload, Uploaded};

/// Why a partition's archive cannot go on. Its records stay in the log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ArchiveError {
    #[error("the batch at offset {offset} cannot be archived: {source}")]
    Batch { offset: Offset, source: BatchError },
    #[error("the archive object {key} is damaged: {reason}; move it away, and it is written again")]
    Damaged { key: String, reason: String },
    #[error("the archive object {key} has another record at offset {offset} than the log; move it away to go on")]
    Conflict { key: String, offset: Offset },
    #[error("the archive reaches offset {archived}, beyond the log end {log_end}: the log has lost committed records")]
    AheadOfLog { archived: Offset, log_end: Offset },
}

#[cfg(test)]
mod tests;
