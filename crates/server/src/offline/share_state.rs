//! Share state beyond the end of a restored log: the records that are written there next would count as finished.

use std::collections::BTreeMap;

use stream_log::Log;
use stream_types::share::Truncation;
use stream_types::{Offset, TopicPartition, WallMillis};

use super::append::append_record;
use super::error::OfflineError;
use super::stopped_node::StoppedNode;
use crate::adopt::read_share_states;

/// Appends a snapshot without that state for each such key in one partition of `__share_group_state`; how many.
pub(super) fn truncate(
    node: &StoppedNode,
    log: &mut Log,
    log_ends: &BTreeMap<TopicPartition, Offset>,
    now: WallMillis,
) -> Result<usize, OfflineError> {
    let (states, _) = read_share_states(&*node.disk, &log.reader().dir()).map_err(failed)?;
    let truncations = states.states().filter_map(|(key, _)| {
        let topic = node.image.topics().by_id(key.topic_id)?;
        let end = log_ends.get(&TopicPartition::new(&*topic.name, key.partition))?;
        Some(((key.topic_id, key.partition), Truncation::of_all_state(*end)))
    });
    let snapshots = states.truncate(now, &truncations.collect());
    for snapshot in &snapshots {
        append_record(log, &snapshot.key, snapshot.value.as_deref().unwrap_or_default(), now).map_err(failed)?;
    }
    Ok(snapshots.len())
}

fn failed(error: impl std::fmt::Display) -> OfflineError {
    OfflineError::Offsets(error.to_string())
}
