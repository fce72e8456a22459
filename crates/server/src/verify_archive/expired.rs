//! The prefix of a partition that the user declares expired.

use std::collections::BTreeMap;

use stream_admin::AdminError;
use stream_admin::error::Tried;
use stream_client::{Client, OffsetSpec};
use stream_store_logic::archive::ArchivedPartition;

use super::PartitionKey;
use super::digests::Digest;
use super::listing::{DAY_MS, Object};
use super::topic_state::{PartitionState, TopicState};

/// Parses a value of `--expired-below`.
pub(super) fn parse_offset(text: &str) -> Result<(i32, i64), String> {
    let parsed = text.split_once(':').and_then(|(index, offset)| Some((index.parse().ok()?, offset.parse().ok()?)));
    match parsed {
        Some((index, offset)) if index >= 0 && offset >= 0 => Ok((index, offset)),
        _ => Err("write PARTITION:OFFSET, such as 0:1500".to_owned()),
    }
}

/// Checks the offsets of `--expired-below`. They apply to the current topic, and not to earlier ones of its name.
pub(super) fn by_partition(
    declared: &[(i32, i64)],
    topic: Option<&TopicState>,
) -> Result<BTreeMap<PartitionKey, i64>, AdminError> {
    let refuse = |reason: String| AdminError::usage(format!("--expired-below: {reason}"));
    let mut offsets = BTreeMap::new();
    for &(index, offset) in declared {
        let topic = topic.ok_or_else(|| refuse("the topic does not exist; use --expired-before".to_owned()))?;
        let key = (topic.id, index);
        let state = topic.partition(key).ok_or_else(|| refuse(format!("the topic has no partition {index}")))?;
        if offset > state.log.end {
            return Err(refuse(format!("partition {index} ends at offset {}", state.log.end)));
        }
        if offsets.insert(key, offset).is_some() {
            return Err(refuse(format!("partition {index} is given twice")));
        }
    }
    Ok(offsets)
}

/// Where a time lies among a partition's offsets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The offsets below this one are shown to be old enough.
    old_end: i64,
    /// This offset is shown to be too new.
    new_start: i64,
}

const UNKNOWN: Bounds = Bounds { old_end: 0, new_start: i64::MAX };

/// What the log's timestamps show.
pub(super) async fn look_up(
    client: &Client,
    partition: &ArchivedPartition,
    state: &PartitionState,
    time: i64,
) -> Result<Bounds, AdminError> {
    if state.log.is_empty() {
        return Ok(UNKNOWN);
    }

    let index = partition.partition.get();
    let found = client.list_offsets(&partition.topic, &[(index, OffsetSpec::At(time.max(0)))]).await;
    let found = found.tried(|| format!("looking up offsets of topic '{}'", partition.topic))?;
    let Some(found) = found.get(&index).filter(|found| found.offset >= 0) else {
        return Ok(Bounds { old_end: state.progress.unwrap_or(0), ..UNKNOWN });
    };

    // A log that begins after the time says nothing about the offsets before it.
    let has_older = found.offset > state.log.start;
    let old_end = if has_older { found.offset.min(state.progress.unwrap_or(0)) } else { 0 };
    Ok(Bounds { old_end, new_start: found.offset })
}

/// The end of the prefix that is older than `time`. It covers no offset that the objects, the digests or the log show to
/// be newer, and none whose age they leave open: otherwise the flag would excuse the deletion of any prefix.
pub(super) fn prefix_end(time: i64, objects: &[Object], saved: &[Digest], in_log: Bounds) -> i64 {
    let Bounds { mut old_end, mut new_start } = in_log;

    // Names have only dates, so the first object that a lifecycle rule leaves can be of the day after `time`.
    for object in objects {
        if object.day - DAY_MS <= time {
            old_end = old_end.max(object.first_offset);
        }
        if object.day + DAY_MS > time {
            new_start = new_start.min(object.first_offset);
        }
    }

    for digest in saved {
        match digest.day {
            Some(day) if day + DAY_MS <= time => old_end = old_end.max(digest.offsets.end),
            Some(_) => new_start = new_start.min(digest.offsets.start),
            None => {}
        }
    }
    old_end.min(new_start)
}
