//! How far the archive of a partition has come.

use serde::{Deserialize, Serialize};

use crate::Offset;

/// What the controller has committed about the archive of one partition. It only grows, in the order of its fields.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ArchiveProgress {
    /// Every committed record below this offset is in the object store.
    pub offset: Offset,
    /// If set, the next object is named by `offset` and this UTC day (days since 1970). It may exist already.
    pub claimed_day: Option<u32>,
}
