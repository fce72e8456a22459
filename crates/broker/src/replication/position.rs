//! A follower's position in a partition, as a Fetch request has it. Both directions are here, so that the codes stand once.

use stream_replication::{FetchPosition, FlushPolicy, SyncReport, SyncSpeed};
use stream_types::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use stream_wire::fetch::{FetchPartition, FollowerSync};

/// The code of each is its index.
const POLICIES: [FlushPolicy; 3] = [FlushPolicy::Auto, FlushPolicy::Always, FlushPolicy::Never];
const SPEEDS: [SyncSpeed; 3] = [SyncSpeed::Fast, SyncSpeed::Delayed, SyncSpeed::Slow];

pub(super) fn to_wire(index: PartitionIndex, position: FetchPosition, partition_max_bytes: i32) -> FetchPartition {
    FetchPartition {
        partition: index.get(),
        current_leader_epoch: position.current_leader_epoch.get(),
        fetch_offset: position.fetch_offset.get(),
        last_fetched_epoch: position.last_fetched_epoch.get(),
        log_start_offset: position.log_start.get(),
        partition_max_bytes,
        follower_sync: position.sync.map(report_to_wire).unwrap_or_default(),
        ..FetchPartition::default()
    }
}

/// The position in a request that `leader` has received.
pub(crate) fn from_wire(leader: NodeId, requested: &FetchPartition) -> FetchPosition {
    FetchPosition {
        leader,
        current_leader_epoch: LeaderEpoch(requested.current_leader_epoch),
        fetch_offset: Offset(requested.fetch_offset),
        last_fetched_epoch: LeaderEpoch(requested.last_fetched_epoch),
        log_start: Offset(requested.log_start_offset),
        sync: report_from_wire(&requested.follower_sync),
    }
}

/// `None` if the request has no report, or an invalid one. The follower then counts as not having synced.
pub(crate) fn report_from_wire(sync: &FollowerSync) -> Option<SyncReport> {
    if sync.synced_offset < 0 {
        return None;
    }

    Some(SyncReport {
        offset: Offset(sync.synced_offset),
        truncations: sync.truncations.cast_unsigned(),
        flush_policy: *POLICIES.get(usize::try_from(sync.flush_policy).ok()?)?,
        speed: *SPEEDS.get(usize::try_from(sync.speed).ok()?)?,
    })
}

fn report_to_wire(report: SyncReport) -> FollowerSync {
    FollowerSync {
        synced_offset: report.offset.get(),
        truncations: report.truncations.cast_signed(),
        flush_policy: code(&POLICIES, report.flush_policy),
        speed: code(&SPEEDS, report.speed),
    }
}

fn code<T: PartialEq>(all: &[T], value: T) -> i8 {
    all.iter().position(|listed| *listed == value).expect("every value is listed") as i8
}
