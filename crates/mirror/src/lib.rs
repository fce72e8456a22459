//! The decisions of mirror topics, which copy another cluster with equal offsets.
//!
//! Each partition's leader runs a [`PartitionMirror`]. One broker, the mirror coordinator, reads a [`Survey`] of both clusters at an
//! interval, and gives it to a [`GroupCopier`] and a [`PromotionGate`]. All durable state is in the metadata, so any of them can be
//! dropped and built again at any time.

pub mod api;
pub mod config;
pub mod history;
pub mod peer;
pub mod rejoin;
pub mod review;
pub mod security;
pub mod skip;
pub mod status;
pub mod tombstones;
pub mod verify;

mod batch;
mod groups;
mod partition;
mod promotion;
mod source_topics;
mod survey;

pub use batch::{BatchSummary, abort_markers, placeholder, schema_ids};
pub use groups::{DueOffsets, GroupCopier};
pub use partition::{Fetched, PartitionMirror, Progress, Query, Request, Response, Step, Urgency};
pub use promotion::{PromotionGate, expired_promotions};
pub use source_topics::SourceTopics;
pub use survey::{ClusterProgress, SourceEnd, SourceGroup, Survey, group_scope};
