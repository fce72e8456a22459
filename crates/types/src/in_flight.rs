//! The records of a share partition that are delivered and not finished.

use serde::{Deserialize, Serialize};

/// As the partition's leader reports it. Field names are part of the protocol between nodes, and of JSON output.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InFlight {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Records that members hold.
    pub locked: u64,
    /// Records in their retry backoff.
    pub waiting: u64,
    /// Records whose dead letters are not written yet.
    pub archiving: u64,
    /// The lowest locked offset.
    pub oldest_locked_offset: Option<i64>,
    /// Its holder: a member id, or the address of an HTTP worker.
    pub holder: Option<String>,
    /// Why its dead letters cannot be written.
    pub dead_letter_error: Option<String>,
}
