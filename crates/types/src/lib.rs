//! Nouns with little behaviour: ids, offsets, epochs, error codes, time values, consumer lag and limits.
//!
//! Every other crate may use these; this crate uses none of them. What can be swapped by mistake
//! (an offset for a sequence, a topic id for a cluster id) is a type of its own here.

mod archive;
mod error_code;
mod id;
mod in_flight;
mod iso_duration;
mod problem_kind;
mod store_claim;
mod tiered;
mod time;
mod tls;
mod uuid;

pub mod cow_map;
pub mod lag;
pub mod limits;
pub mod mirror;
pub mod panics;
pub mod planted;
pub mod platform;
pub mod recovery;
pub mod share;
pub mod text;

pub use archive::ArchiveProgress;
pub use error_code::ErrorCode;
pub use id::{
    LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition,
};
pub use in_flight::InFlight;
pub use iso_duration::parse_iso_duration;
pub use problem_kind::{ProblemKind, Severity};
pub use store_claim::StoreClaim;
pub use tiered::{ManifestId, TieredRange};
pub use time::{Monotonic, Now, WallMillis};
pub use tls::IGNORED_TLS_VERSIONS;
pub use uuid::Uuid;
