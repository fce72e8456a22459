//! One partition's segmented log over the `Disk` trait, in Kafka's file formats.
//!
//! [`Log`] is the writer's half and belongs to one thread; [`LogReader`] is for everybody and never
//! waits for a write or a sync in progress. Nothing here knows a clock: time is an argument.

pub mod delete;
pub mod journal;
pub mod set_aside;

mod append;
mod compact;
mod config;
mod dedup;
mod derive;
mod error;
mod files;
mod index;
mod integrity;
mod log;
mod memory;
mod open;
mod producer;
mod read;
mod repair;
mod retention;
mod segment;
mod segment_checkpoint;
mod sync;
mod tiered;
mod transaction;
mod truncate;

pub use append::validate::{AfterCheck, CheckError, CheckRules, CheckedBatch};
pub use append::{AppendOrigin, Appended};
pub use compact::{Compacted, CompactionError, CompactionPlan, Replacement};
pub use config::{CLOSED_ABORTS_MAX, LogConfig};
pub use dedup::{BatchIds, DedupConfig, DedupCounts, DedupStats, EventId, IdHasher, IdSource, SampleAge};
pub use derive::{PRODUCER_HOLD, Unknown};
pub use error::{AppendError, DiskError, LogError, ReadError};
pub use files::leader_epochs::{EpochStart, check_epochs, checkpointed_epoch};
pub use files::move_log::{CopyProgress, LogCopy, moves};
pub use files::partition_metadata::read_topic_id;
pub use files::{log_dir, offset_checkpoint, parallel};
pub use integrity::dir_health::DirHealth;
pub use integrity::extent::Extent;
pub use integrity::last_batch::{BatchMatch, LastBatch};
pub use integrity::scrub::{ScrubRange, SegmentDamage};
pub use integrity::verify_reads::{EmptyControlBatches, RangeError};
pub use log::{Log, Recovery};
pub use memory::{Charge, Loan, MemoryBudget, Usage};
pub use open::{Cut, Recovered};
pub use producer::{ActiveProducer, ProducerLimits, ProducerStats, ProducerUsage, VerificationGuard};
pub use read::offset_by_time::TimestampOffset;
pub use read::reader::{CommitPosition, LogOffsets, LogReader, LogSize, ReadBound};
pub use read::{LogSlice, SlicePart};
pub use repair::{
    Fill, FillError, Hole, Isolation, Loss, LostTransaction, RepairPlan, Repaired, StagedLog, TransactionFate,
    WrongEpoch,
};
pub use retention::empty_offsets::Expiry;
pub use retention::forecast::{RetentionLimits, forecast_retention};
pub use retention::grace::ExpiredBatch;
pub use retention::oldest_unread::{FirstRecord, Kept};
pub use retention::retained::RetainedSegment;
pub use retention::{Removal, RetentionHold, RetentionRole};
pub use retention::{group_holds, hard_links};
pub use segment_checkpoint::{CheckpointWork, StagedCheckpoint, SyncedCheckpoint};
pub use set_aside::{SetAside, SetAsideReason};
pub use sync::closed_files::ClosedSync;
pub use sync::{LOGS_WORTH_A_VOLUME_SYNC, SyncWork};
pub use tiered::{LocalRetention, LogState, RemoteRange, SegmentInfo};
pub use transaction::{AbortedTransaction, OpenTransaction};
