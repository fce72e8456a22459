//! Retention that waits for named groups (`hanzo.retention.groups`; docs/contributors/adr/2026-12-27-retention-waits-for-groups.md).
//!
//! Only a leader advances the log start, so only it has to decide. It reads the groups' positions before each deletion, and keeps them
//! only for reports. The rules are in `stream_log::group_holds`. Checks block: they are not for tasks.

mod disk;
mod positions;
mod status;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::LogReader;
use stream_log::group_holds::{ExpiredSegment, GroupPosition, forced_end};
use stream_types::{Monotonic, Offset, PartitionIndex, Uuid};
use tokio::runtime::Handle;

use crate::context::Context;
use crate::coordinators::shards::GroupCoordinator;
use crate::coordinators::share_state::ShareState;
use crate::storage::partitions::Partition;

pub(crate) use disk::ReleaseRequest;
pub(crate) use positions::PositionsRequest;
pub(crate) use status::{HoldStatus, Risk};

/// A release that was not carried out by then lapses. A replica repeats it while its disk is nearly full.
const RELEASE_VALID: Duration = Duration::from_secs(60);

pub(crate) type PartitionKey = (Uuid, PartitionIndex);

/// The holds on this broker's partitions.
#[derive(Debug)]
pub(crate) struct RetentionGroups {
    context: Arc<Context>,
    groups: Arc<GroupCoordinator>,
    share_state: Arc<ShareState>,
    runtime: Handle,
    holds: Mutex<HashMap<PartitionKey, Hold>>,
    /// Records that this broker has deleted unread, by topic and group.
    deleted_unread: Mutex<BTreeMap<(String, String), DeletedUnread>>,
    /// When the coordinator of each offsets partition last timed out.
    timed_out: Mutex<HashMap<PartitionIndex, Monotonic>>,
    /// When this broker last released segments for its disks.
    released_at: Mutex<Option<Monotonic>>,
    /// A release has arrived since the last retention check.
    has_release: AtomicBool,
}

/// What one group has lost of one topic.
#[derive(Debug, Default)]
struct DeletedUnread {
    records: u64,
    /// When the last of them were deleted, and why.
    last: Option<(Monotonic, &'static str)>,
}

/// One partition, as of its last check.
#[derive(Debug, Default)]
struct Hold {
    local: Vec<ExpiredSegment>,
    remote: Vec<ExpiredSegment>,
    progress: Vec<Progress>,
    /// The segments below this offset may go unread.
    forced_end: Offset,
    /// The part of that which the byte limit alone demands.
    limit_end: Offset,
    /// The log start when unread records were last counted.
    counted_to: Offset,
    /// A replica has no room for the records below this offset, and when it said so.
    released: Option<(Offset, Monotonic)>,
    /// The end of a segment that is read and that this nearly full replica still has, and since when.
    awaited: Option<(Offset, Monotonic)>,
}

/// How far a named group has read a partition.
#[derive(Debug)]
struct Progress {
    group: String,
    position: GroupPosition,
    read_to: Offset,
}

impl Hold {
    /// Of both tiers, oldest first.
    fn expired(&self, log_start: Offset) -> Vec<ExpiredSegment> {
        let remote_end = self.remote.last().map(|last| last.end);
        let local = self.local.iter().filter(|segment| Some(segment.end) > remote_end);
        self.remote.iter().chain(local).filter(|segment| segment.end > log_start).copied().collect()
    }

    /// Which limit has the records up to `end` deleted.
    fn cause(&self, end: Offset) -> &'static str {
        if end <= self.limit_end {
            "the partition held more than hanzo.retention.groups.max.bytes"
        } else {
            "a replica's log directory was nearly full"
        }
    }

    /// Every group has read the records below.
    fn read_to(&self) -> Offset {
        self.progress.iter().map(|progress| progress.read_to).min().unwrap_or(Offset::ZERO)
    }
}

impl RetentionGroups {
    pub(crate) fn new(
        context: Arc<Context>,
        groups: Arc<GroupCoordinator>,
        share_state: Arc<ShareState>,
    ) -> RetentionGroups {
        let (holds, deleted_unread, timed_out, released_at, has_release) = Default::default();
        let runtime = Handle::current();
        RetentionGroups {
            context,
            groups,
            share_state,
            runtime,
            holds,
            deleted_unread,
            timed_out,
            released_at,
            has_release,
        }
    }

    /// Whether a retention check has to list this replica's expired segments. A follower needs them only to protect its disk.
    pub(crate) fn needs_check(&self, partition: &Partition) -> bool {
        self.is_held(partition) && (partition.is_leading() || self.is_disk_low(partition))
    }

    /// The first offset that each partition has to keep, given its expired local segments.
    pub(crate) fn check_local(
        self: &Arc<Self>,
        expired: Vec<(Arc<Partition>, Vec<ExpiredSegment>)>,
    ) -> HashMap<PartitionKey, Offset> {
        self.forget_unused();
        let mut partitions = Vec::new();
        for (partition, segments) in expired {
            self.holds.lock().entry(key_of(&partition)).or_default().local = segments;
            partitions.push(partition);
        }
        let progress = self.progress(&partitions, &|offset| offset);
        partitions
            .iter()
            .zip(progress)
            .map(|(partition, progress)| (key_of(partition), self.decide(partition, progress)))
            .collect()
    }

    /// The same by new positions, just before a deletion. `None` if the topic names no group.
    pub(crate) fn check_again(self: &Arc<Self>, partition: &Arc<Partition>) -> Option<Offset> {
        self.is_held(partition)
            .then(|| if partition.is_leading() { self.check(partition, &|offset| offset) } else { Offset::ZERO })
    }

    /// The same for the remote tier. `skip_empty` moves a position past the tiered offsets that have no record.
    pub(crate) fn check_remote(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        expired: Vec<ExpiredSegment>,
        skip_empty: &dyn Fn(Offset) -> Offset,
    ) -> Offset {
        self.count_deleted(partition);
        let end = expired.last().map(|last| last.end);
        self.holds.lock().entry(key_of(partition)).or_default().remote = expired;
        end.map_or(Offset::ZERO, |end| {
            self.check(partition, &|offset| if offset < end { skip_empty(offset) } else { offset })
        })
    }

    /// Counts and logs the unread records that the limits have cost since the last call.
    pub(crate) fn count_deleted(&self, partition: &Partition) {
        let Some(reader) = partition.reader() else { return };
        let mut ranges = Vec::new();
        if let Some(hold) = self.holds.lock().get_mut(&key_of(partition)) {
            // The log start follows a trimmed manifest only once the local copies are gone too.
            let tiered = self.context.image().tiered(partition.topic_id, partition.id.partition);
            let log_start = reader.log_start().max(tiered.map_or(Offset::ZERO, |range| range.start));
            let (start, end) = (std::mem::replace(&mut hold.counted_to, log_start), log_start.min(hold.forced_end));
            ranges.extend(
                hold.progress
                    .iter()
                    .map(|progress| (progress.group.clone(), progress.read_to.max(start)..end, hold.cause(end))),
            );
        }
        for (group, offsets, cause) in ranges.into_iter().filter(|(_, offsets, _)| !offsets.is_empty()) {
            let Ok(count @ 1..) = reader.deleted_records(offsets) else { continue };
            tracing::warn!(
                partition = %partition.id,
                "retention deleted {count} records that group {group} had not read, because {cause}"
            );
            let mut all = self.deleted_unread.lock();
            let deleted = all.entry((partition.id.topic.clone(), group)).or_default();
            deleted.records += count;
            deleted.last = Some((self.context.clock.monotonic(), cause));
        }
    }

    fn is_held(&self, partition: &Partition) -> bool {
        self.context.image().hold_settings(&partition.id.topic).is_some()
    }

    fn check(self: &Arc<Self>, partition: &Arc<Partition>, skip_empty: &dyn Fn(Offset) -> Offset) -> Offset {
        let progress = self.progress(std::slice::from_ref(partition), skip_empty).pop().unwrap_or_default();
        self.decide(partition, progress)
    }

    /// For each partition, the progress of each group that its topic names.
    fn progress(
        self: &Arc<Self>,
        partitions: &[Arc<Partition>],
        skip_empty: &dyn Fn(Offset) -> Offset,
    ) -> Vec<Vec<Progress>> {
        let read_to = |reader: &LogReader, position| match (position, reader.read_by(position)) {
            (GroupPosition::At(offset), read_to) if offset.max(read_to) < reader.local_start() => skip_empty(read_to),
            (_, read_to) => read_to,
        };
        let of_partition = |(partition, positions): (&Arc<Partition>, Vec<(String, GroupPosition)>)| {
            let read_to = |position| partition.reader().map_or(Offset::ZERO, |reader| read_to(reader, position));
            positions
                .into_iter()
                .map(|(group, position)| Progress { group, position, read_to: read_to(position) })
                .collect()
        };
        partitions.iter().zip(self.read_positions(partitions)).map(of_partition).collect()
    }

    /// The first offset that stays.
    fn decide(&self, partition: &Partition, progress: Vec<Progress>) -> Offset {
        self.count_deleted(partition);
        let (image, now) = (self.context.image(), self.context.clock.monotonic());
        // A group may have been named while the positions were read.
        let settings = image.hold_settings(&partition.id.topic);
        let settings = settings.filter(|settings| settings.groups.iter().eq(progress.iter().map(|it| &it.group)));
        let Some(settings) = settings else { return Offset::ZERO };
        let mut holds = self.holds.lock();
        let hold = holds.entry(key_of(partition)).or_default();
        hold.released.take_if(|(_, at)| now.since(*at) > RELEASE_VALID);
        hold.progress = progress;
        if !partition.is_leading() {
            (hold.forced_end, hold.released, hold.remote) = (Offset::ZERO, None, Vec::new());
            return Offset::ZERO;
        }
        let released = hold.released.map_or(Offset::ZERO, |(offset, _)| offset);
        let expired = hold.expired(hold.counted_to);
        hold.limit_end = forced_end(&expired, settings.bytes_max, Offset::ZERO);
        hold.forced_end = forced_end(&expired, settings.bytes_max, released);
        hold.read_to().max(hold.forced_end)
    }

    fn forget_unused(&self) {
        let (partitions, image) = (&self.context.partitions, self.context.image());
        self.holds
            .lock()
            .retain(|(topic_id, index), _| partitions.get(*topic_id, *index).is_some_and(|it| self.needs_check(&it)));
        self.deleted_unread.lock().retain(|(topic, group), _| image.is_held_by(topic, group));
    }
}

pub(crate) fn key_of(partition: &Partition) -> PartitionKey {
    (partition.topic_id, partition.id.partition)
}
