//! What the cluster's metadata records about a partition's segments in the object store (KIP-405).

use serde::{Deserialize, Serialize};

use crate::{LeaderEpoch, Offset};

/// The name of a manifest. It includes the checksum, so a delayed write can never replace a manifest with a different one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct ManifestId {
    /// Counts the commits of the partition, from 1.
    pub sequence: i64,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: LeaderEpoch,
    /// The CRC-32C of its content.
    pub checksum: u32,
}

/// A committed manifest, and a summary of it that needs no request to the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TieredRange {
    /// The manifest. One without segments is not stored.
    pub manifest: ManifestId,
    /// The records below this offset are deleted in both tiers.
    pub start: Offset,
    /// The offset after the last tiered record; equal to `start` if there are no segments.
    pub end: Offset,
    /// The leader epoch that wrote the last tiered record, or [`LeaderEpoch::NONE`].
    pub last_epoch: LeaderEpoch,
    /// The size of all segments.
    pub bytes: u64,
    /// The number of segments.
    pub segments: u32,
    /// The largest record timestamp, or -1.
    pub max_timestamp: i64,
}
