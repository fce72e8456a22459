//! Combines one manifest of each broker into the state that restore writes.

use std::collections::BTreeMap;

use super::manifest::{Entry, Manifest, PartitionId};

/// The newest state in a set of manifests.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The manifest with the newest metadata image.
    pub metadata: &'a Manifest,
    /// For each partition, the backup of its latest leader. It includes partitions of topics that the image no longer
    /// has.
    pub partitions: BTreeMap<PartitionId, (&'a Manifest, &'a Entry)>,
}

/// `None` if there are no manifests.
pub fn select<'a>(manifests: &[&'a Manifest]) -> Option<Selection<'a>> {
    // Not by time: a broker that is cut off from the controller keeps writing an old image.
    let metadata = *manifests.iter().max_by_key(|one| (one.writer.generation, one.metadata_offset, one.time))?;

    // The leader epoch counts before the end: after an unclean election, the later leader's log may be shorter.
    let rank = |(manifest, entry): (&Manifest, &Entry)| (manifest.writer.generation, entry.leader_epoch, entry.end);
    let mut partitions = BTreeMap::new();
    for manifest in manifests.iter().copied() {
        for entry in &manifest.partitions {
            let best = partitions.entry(entry.id).or_insert((manifest, entry));
            if rank((manifest, entry)) > rank(*best) {
                *best = (manifest, entry);
            }
        }
    }
    Some(Selection { metadata, partitions })
}
