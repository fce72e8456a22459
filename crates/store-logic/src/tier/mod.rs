//! Tiered storage (KIP-405): the objects of a partition, and the leader's decisions to upload and delete them.
//!
//! ```text
//! segment: .log .index .state  ->  .page  ->  .manifest  ->  commit through the controller  ->  replicas delete local segments
//! ```
//! - An object is stored before anything refers to it, and a name never gets different records.
//! - The segments of a manifest are sorted and do not overlap.
//! - Every name carries the sequence number of the commit that it was written for. Once that commit is decided, an object that the
//!   committed manifest does not need is never needed again. Only such objects are deleted.

mod key;

mod frame;
mod index;
mod later;
mod loader;
mod manifest;
mod state;

mod copy;
mod lost_manifest;
mod rebuild;
mod sweep;
mod uploader;
mod view;

pub use copy::{CopiedSegment, CopyError, SegmentCopy};
pub use frame::FormatError;
pub use index::{IndexEntry, SegmentIndex};
pub use key::{ObjectName, PartitionKey, SegmentId, topic_directory};
pub use later::StoredObjects;
pub use loader::ManifestLoader;
pub use lost_manifest::{Gap, LostObject, ManifestParts};
pub use manifest::{Manifest, PAGE_SEGMENTS, RemoteSegment};
pub use rebuild::IndexRebuild;
pub use state::SegmentState;
pub use sweep::{BACKUPS_BEFORE_DELETION, OldestBackup, TopicRemoval};
pub use uploader::{Action, Backlog, Outcome, TierProblem, Uploader};
pub use view::{PartitionView, TierPolicy};

#[cfg(test)]
mod tests;
