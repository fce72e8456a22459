//! One partition's segmented log over the `Disk` trait, in Kafka's file formats.
//!
//! [`Log`] is the writer's half and belongs to one thread; [`LogReader`] is for everybody and never
//! waits for a write or a sync in progress. Nothing here knows a clock: time is an argument.

pub mod checkpoint;
pub mod delete;
pub mod hold;
pub mod journal;
pub mod linked;
pub mod log_dir;
pub mod parallel;
pub mod set_aside;

mod append;
mod check;
mod close;
mod closed_files;
mod compact;
mod config;
mod copy;
mod damage;
mod dedup;
mod derive;
mod dir_health;
mod empty_offsets;
mod empty_runs;
mod epoch;
mod error;
mod extent;
mod forecast;
mod gaps;
mod held_dir;
mod index;
mod last_batch;
mod log;
mod lookup;
mod memory;
mod mirror;
mod name;
mod offset_file;
mod open;
mod partition_metadata;
mod placed;
mod producer;
mod read;
mod reader;
mod repair;
mod retain;
mod roll;
mod scan;
mod scrub;
mod segment;
mod segment_checkpoint;
mod slice_batches;
mod staged_files;
mod sync;
mod tail;
mod take_out;
mod tiered;
mod transaction;
mod truncate;
mod unread;
mod verify;
mod write;

pub use append::{AppendOrigin, Appended};
pub use check::{AfterCheck, CheckError, CheckRules, CheckedBatch};
pub use closed_files::ClosedSync;
pub use compact::{Compacted, CompactionError, CompactionPlan, Replacement};
pub use config::LogConfig;
pub use copy::{CopyProgress, LogCopy, moves};
pub use dedup::{BatchIds, DedupConfig, DedupCounts, DedupStats, EventId, IdHasher, IdSource, SampleAge};
pub use derive::{PRODUCER_HOLD, Unknown};
pub use dir_health::DirHealth;
pub use empty_offsets::Expiry;
pub use epoch::{EpochStart, check_epochs, checkpointed_epoch};
pub use error::{AppendError, DiskError, LogError, ReadError};
pub use extent::Extent;
pub use forecast::{RetentionLimits, forecast_retention};
pub use last_batch::{BatchMatch, LastBatch};
pub use log::{Log, Recovery};
pub use lookup::TimestampOffset;
pub use memory::{Charge, Loan, MemoryBudget, Usage};
pub use open::{Cut, Recovered};
pub use partition_metadata::read_topic_id;
pub use producer::{ActiveProducer, ProducerLimits, ProducerStats, ProducerUsage, VerificationGuard};
pub use read::{LogSlice, SlicePart};
pub use reader::{CommitPosition, LogOffsets, LogReader, LogSize, ReadBound};
pub use repair::{
    Fill, FillError, Hole, Isolation, Loss, LostTransaction, RepairPlan, Repaired, StagedLog, TransactionFate,
    WrongEpoch,
};
pub use retain::{Removal, RetentionHold, RetentionRole};
pub use scrub::{ScrubRange, SegmentDamage};
pub use segment_checkpoint::{CheckpointWork, StagedCheckpoint, SyncedCheckpoint};
pub use set_aside::{SetAside, SetAsideReason};
pub use sync::{LOGS_WORTH_A_VOLUME_SYNC, SyncWork};
pub use tiered::{LocalRetention, LogState, RemoteRange, SegmentInfo};
pub use transaction::{AbortedTransaction, OpenTransaction};
pub use unread::{FirstRecord, Kept};
pub use verify::{EmptyControlBatches, RangeError};
