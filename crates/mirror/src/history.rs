//! Whether two logs have one history. Equal offsets do not show that: a restored cluster assigns offsets again.

use stream_metadata::MetadataImage;
use stream_metadata::restore::SKIPPED_EPOCHS;
use stream_types::mirror::{FailureCause, MirrorState};
use stream_types::{LeaderEpoch, Offset};

use crate::BatchSummary;

/// The newest offsets are compared one by one, and then ever fewer.
const SINGLE_STEPS: i64 = 16;

/// Whether a partition of one of our clusters was restored since it had the leader epoch `known`. `promoted` is the epoch of its
/// promotion, if it was a mirror itself. A mirror goes by this only until it knows its source's history.
///
/// Every restore and every promotion skips [`SKIPPED_EPOCHS`]. A Fetch names the epoch, so a mirror gets nothing
/// from a restored leader before it has seen the new one. Half the distance allows for a backup that is many elections old.
pub fn was_restored(known: LeaderEpoch, found: LeaderEpoch, promoted: Option<LeaderEpoch>) -> bool {
    let skips_from = |earlier: LeaderEpoch| found.get().saturating_sub(earlier.get()) >= SKIPPED_EPOCHS / 2;
    skips_from(known) && promoted.is_none_or(skips_from)
}

/// Whether a mirror has stopped for that. The source's ACLs and quotas may then be older than the copies.
pub fn has_restored_source(image: &MetadataImage) -> bool {
    image
        .mirrors()
        .any(|(_, mirror)| mirror.state == MirrorState::Failed && mirror.cause() == Some(FailureCause::Restored))
}

/// What a comparison of two logs has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// The newest batch that both hold is equal.
    Same,
    /// They have different records at this offset.
    Different(Offset),
    /// They hold no batch that can be compared.
    None,
}

/// The offsets to compare, newest first, until one gives [`compare`] a result.
pub fn offsets_to_compare(range: std::ops::Range<Offset>) -> impl Iterator<Item = Offset> {
    let distances =
        std::iter::successors(Some(1_i64), |last| last.checked_add(if *last < SINGLE_STEPS { 1 } else { *last }));
    distances
        .map(move |distance| Offset(range.end.get().saturating_sub(distance)))
        .take_while(move |it| *it >= range.start)
}

/// Compares the batches with records that two logs have at one offset. `None` says nothing.
pub fn compare(offset: Offset, batches: [Option<BatchSummary>; 2], is_compacted: bool) -> Option<Evidence> {
    match batches {
        [Some(own), Some(other)] => {
            let differ = BatchSummary::differ(Some(own), Some(other)) || (!is_compacted && own.has_other_bytes(other));
            Some(if differ { Evidence::Different(offset) } else { Evidence::Same })
        }
        [None, None] => None,
        // Only a cleaner removes a record from one copy and not from the other.
        _ => (!is_compacted).then_some(Evidence::Different(offset)),
    }
}
