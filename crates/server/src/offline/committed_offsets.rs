//! Committed offsets beyond the end of a restored log: the group would skip the records that are written there next.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_codec::stored::offset_commit::{OffsetCommitKey, OffsetCommitValue};
use stream_codec::stored::{GroupRecord, encode_key, encode_versioned};
use stream_disk::Disk;
use stream_log::Log;
use stream_types::{Offset, PartitionIndex, TopicPartition, WallMillis};

use super::append::append_record;
use super::error::OfflineError;
use crate::adopt::each_record;

/// The version of an offset commit that has the topic id.
const VALUE_VERSION: i16 = 4;

/// Appends a commit of the log end for each such offset in one partition of `__consumer_offsets`; how many.
pub(super) fn lower(
    disk: &dyn Disk,
    log: &mut Log,
    log_ends: &BTreeMap<TopicPartition, Offset>,
    now: WallMillis,
) -> Result<usize, OfflineError> {
    let reader = log.reader();
    let mut beyond = BTreeMap::new();
    let replay = |key, value| {
        let Some((key, value)) = offset_commit(key, value) else { return };
        let partition = TopicPartition::new(key.topic.as_str(), PartitionIndex(key.partition));
        let end = log_ends.get(&partition).map_or(i64::MAX, |end| end.get());
        let name = (key.group.to_string(), partition);
        match value.filter(|value| value.offset > end) {
            Some(value) => beyond.insert(name, (key, OffsetCommitValue { offset: end, leader_epoch: -1, ..value })),
            None => beyond.remove(&name),
        };
    };
    each_record(disk, &reader.dir(), replay).map_err(failed)?;
    for (key, value) in beyond.values() {
        let (key, value) = (encode_key(key).map_err(failed)?, encode_versioned(value, VALUE_VERSION).map_err(failed)?);
        append_record(log, &key, &value, now).map_err(failed)?;
    }
    Ok(beyond.len())
}

/// The commit or its tombstone, if the record is one.
pub(super) fn offset_commit(key: Bytes, value: Option<Bytes>) -> Option<(OffsetCommitKey, Option<OffsetCommitValue>)> {
    match GroupRecord::decode(key, value).ok()? {
        GroupRecord::OffsetCommit(key, value) => Some((key, value.map(|value| *value))),
        GroupRecord::LegacyOffsetCommit(key, value) => {
            let value = value.map(|value| OffsetCommitValue {
                offset: value.offset,
                commit_timestamp: value.commit_timestamp,
                metadata: value.metadata,
                ..OffsetCommitValue::default()
            });
            Some((OffsetCommitKey { group: key.group, topic: key.topic, partition: key.partition }, value))
        }
        _ => None,
    }
}

fn failed(error: impl std::fmt::Display) -> OfflineError {
    OfflineError::Offsets(error.to_string())
}
