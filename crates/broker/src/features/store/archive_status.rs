//! What the archive task of this broker has done, for metrics and `cluster status`.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use stream_types::Uuid;

/// What this broker has stored of one topic since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ArchiveCounts {
    pub(crate) objects: u64,
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ArchiveStatus {
    /// By topic id, while the topic exists.
    pub(crate) counts: Mutex<BTreeMap<Uuid, ArchiveCounts>>,
    /// The groups that refuse the archive's offsets because they have members.
    pub(crate) groups_with_members: Mutex<BTreeSet<String>>,
}
