//! Whether `_schemas` may have lost its newest records, so that schema ids have to skip ahead.
//!
//! The leader finds that out from what a restore leaves anyway. So the restore writes nothing to a topic that may be a
//! mirror, or may not exist yet, and every way to lose records is treated alike.

use stream_log::LogReader;
use stream_metadata::MetadataImage;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::restore::SKIPPED_EPOCHS;
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

/// How often the partition was restored since its last record was written. Too high a count only wastes ids.
pub(super) fn since_last_record(image: &MetadataImage, reader: &LogReader) -> u32 {
    let index = PartitionIndex(0);
    let Some(topic) = image.topic(SCHEMAS_TOPIC) else { return 0 };
    let Some(partition) = topic.partition(index) else { return 0 };
    let end = reader.log_end();
    let written_in = if end > Offset::ZERO { reader.epoch_of(end.plus(-1)) } else { None };

    // Each restore skips leader epochs, and so does each earlier one from the same store. So does a promotion, which
    // is not counted: a migration keeps its sequence of ids.
    let promoted_in = image.mirror_partition(topic.id, index).promotion.map(|promotion| promotion.leader_epoch);
    let since = written_in.max(promoted_in).map_or(0, LeaderEpoch::get);
    let epochs = partition.leader_epoch.get().saturating_sub(since);
    let by_epochs = u32::try_from(epochs.saturating_add(SKIPPED_EPOCHS / 2) / SKIPPED_EPOCHS).unwrap_or(0);

    // A topic that was created after the restore has skipped no epochs, but the lost cluster may have had one too.
    let generation = if end == Offset::ZERO { image.store_generation() } else { 0 };
    let by_generation = u32::try_from(generation).unwrap_or(u32::MAX);

    // The refill of a lost disk and an accepted loss skip no epochs either.
    let is_refilled = reader.restore_point().is_some_and(|point| point.offset >= end && end > Offset::ZERO);
    let has_loss = partition.recovery.loss.is_some_and(|loss| Some(loss.leader_epoch) > written_in);

    by_epochs.max(by_generation).max(u32::from(is_refilled || has_loss))
}
