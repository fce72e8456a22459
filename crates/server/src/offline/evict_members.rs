//! The members of groups in a restored log. A running consumer may be further than the log now is. As a member it would go on from there
//! and commit, which skips the records that are written next. Evicted, it can commit nothing, and rejoins at the committed offsets.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::stored::classic_group::GroupMetadataValue;
use stream_codec::stored::{GroupRecord, encode_versioned};
use stream_coordinator::group::EVICTED_BY_RESTORE;
use stream_disk::Disk;
use stream_log::Log;
use stream_types::WallMillis;

use super::append::append;
use super::error::OfflineError;
use crate::adopt::each_record;

const CLASSIC_VALUE_VERSION: i16 = 3;

/// Empties the classic, consumer and streams groups of one partition of `__consumer_offsets`. A share consumer has no position of its own.
pub(super) fn evict(disk: &dyn Disk, log: &mut Log, now: WallMillis) -> Result<(), OfflineError> {
    // A key begins with its record type. The assignments have higher ones than their member, and must go before it.
    let (mut classic, mut members) = (BTreeMap::new(), BTreeSet::<Reverse<Bytes>>::new());
    let replay = |key: Bytes, value: Option<Bytes>| match GroupRecord::decode(key.clone(), value.clone()) {
        Ok(GroupRecord::GroupMetadata(name, value)) => {
            classic.insert(name.group.to_string(), value.filter(|it| !it.members.is_empty()).map(|it| (key, *it)));
        }
        // The newest record decides which kind a group is.
        Ok(GroupRecord::ConsumerGroupMetadata(name, Some(_))) => drop(classic.remove(name.group_id.as_str())),
        Ok(GroupRecord::StreamsGroupMetadata(name, Some(_))) => drop(classic.remove(name.group_id.as_str())),
        Ok(GroupRecord::ShareGroupMetadata(name, Some(_))) => drop(classic.remove(name.group_id.as_str())),
        Ok(
            GroupRecord::ConsumerGroupMemberMetadata(..)
            | GroupRecord::ConsumerGroupTargetAssignmentMember(..)
            | GroupRecord::ConsumerGroupCurrentMemberAssignment(..)
            | GroupRecord::StreamsGroupMemberMetadata(..)
            | GroupRecord::StreamsGroupTargetAssignmentMember(..)
            | GroupRecord::StreamsGroupCurrentMemberAssignment(..),
        ) => {
            if value.is_some() {
                members.insert(Reverse(key))
            } else {
                members.remove(&Reverse(key))
            };
        }
        _ => {}
    };
    each_record(disk, &log.reader().dir(), replay).map_err(failed)?;
    for Reverse(key) in members {
        append(log, &key, None, now).map_err(failed)?;
    }
    for (key, group) in classic.into_values().flatten() {
        let empty = GroupMetadataValue {
            generation: group.generation.saturating_add(1),
            protocol: None,
            leader: Some(EVICTED_BY_RESTORE.into()),
            current_state_timestamp: now.0,
            members: Vec::new(),
            ..group
        };
        append(log, &key, Some(&encode_versioned(&empty, CLASSIC_VALUE_VERSION).map_err(failed)?), now)
            .map_err(failed)?;
    }
    Ok(())
}

fn failed(error: impl std::fmt::Display) -> OfflineError {
    OfflineError::Write(format!("cannot evict the members of groups: {error}"))
}
