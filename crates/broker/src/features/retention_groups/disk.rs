//! A hold never fills a disk. A broker whose log directory is nearly full picks the oldest held segments there, and has their leaders
//! delete them: followers cannot advance a log start.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_host::Space;
use stream_log::group_holds::{ExpiredSegment, release_oldest};
use stream_rpc::{NodeRequest, json_content};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Offset};
use stream_wire::node_message::MessageKind;

use super::positions::ROUTE;
use super::{Hold, PartitionKey, RetentionGroups, key_of};
use crate::storage::partitions::Partition;

const GIB: u64 = 1024 * 1024 * 1024;
/// A directory is nearly full with less than this part of its size free above a topic's floor, and less than these bytes.
const NEARLY_FULL_PART: u64 = 20;
const NEARLY_FULL_BYTES: u64 = 2 * GIB;
/// It is low on space with less than this part. That is a risk with less than these bytes, or than are held there.
const LOW_PART: u64 = 4;
const LOW_BYTES: u64 = 16 * GIB;
/// The time for one release to take effect, before the next is measured.
const RELEASE_INTERVAL: Duration = Duration::from_secs(3);
/// The time for a leader to delete what is read.
const DELETION_WAIT_MAX: Duration = Duration::from_secs(15);

/// Lets retention delete a partition's expired segments below `end`, read or not, and has it run now.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReleaseRequest {
    partition: PartitionKey,
    leader_epoch: LeaderEpoch,
    end: Offset,
}

json_content!(ReleaseRequest);

impl NodeRequest for ReleaseRequest {
    const KIND: MessageKind = MessageKind::ReleaseHold;
    type Response = ();
}

impl RetentionGroups {
    /// Whether the next retention check cannot wait for its interval.
    pub(crate) fn is_check_urgent(&self) -> bool {
        self.has_release.swap(false, Ordering::Relaxed)
            || self.nearly_full().iter().any(|(replicas, _)| !replicas.is_empty())
    }

    /// After a retention check that has freed what it could, and a new measurement of the disks.
    pub(crate) fn release_for_disks(self: &Arc<Self>) {
        let (now, mut released_at) = (self.context.clock.monotonic(), self.released_at.lock());
        let is_due = released_at.is_none_or(|at| now.since(at) >= RELEASE_INTERVAL);
        // One directory at a time: several may be on one file system.
        if is_due && self.nearly_full().into_iter().any(|(replicas, lacking)| self.release(replicas, lacking)) {
            *released_at = Some(now);
        }
    }

    /// # Errors
    /// Unless this broker leads in the request's epoch.
    pub(crate) fn serve_release(&self, request: &ReleaseRequest) -> Result<(), ErrorCode> {
        let (topic_id, index) = request.partition;
        let partition = self.context.partitions.get(topic_id, index).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partition.check_leader_epoch(request.leader_epoch)?;
        let mut holds = self.holds.lock();
        let released = &mut holds.entry(request.partition).or_default().released;
        *released = Some((request.end, self.context.clock.monotonic())).max(*released);
        self.has_release.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn is_disk_low(&self, partition: &Partition) -> bool {
        self.context.disk_space.known().any(|(dir, space, _)| is_in(partition, dir) && self.is_at_risk(space, u64::MAX))
    }

    pub(super) fn is_at_risk(&self, space: Space, held_bytes: u64) -> bool {
        let margin = (space.total_bytes / LOW_PART).min(held_bytes.max(LOW_BYTES));
        lacking(space, self.context.disk_space.floors.ordinary, margin) > 0
    }

    /// The held replicas in a directory. A reassignment to a disk that is too small must not cost records.
    pub(super) fn replicas_in(&self, dir: &Path) -> Vec<Arc<Partition>> {
        let (image, mut partitions) = (self.context.image(), self.context.partitions.all());
        partitions.retain(|partition| {
            let state =
                image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
            let is_adding = state.is_none_or(|state| state.adding_replicas.contains(&self.context.node_id()));
            !is_adding && self.is_held(partition) && is_in(partition, dir)
        });
        partitions
    }

    /// The held replicas of each nearly full directory, with the bytes that it lacks.
    ///
    /// Each topic counts from its own floor. So a hold does not get its own topic refused, and the headroom never costs a priority topic
    /// its held records.
    fn nearly_full(&self) -> Vec<(Vec<Arc<Partition>>, u64)> {
        let floors = &self.context.disk_space.floors;
        let mut found = Vec::new();
        for (dir, space, _) in self.context.disk_space.known() {
            let margin = (space.total_bytes / NEARLY_FULL_PART).min(NEARLY_FULL_BYTES);

            // The highest floor first: what ordinary topics give up may be enough.
            for floor in BTreeSet::from([floors.priority, floors.ordinary]).into_iter().rev() {
                let bytes = lacking(space, floor, margin);
                if bytes > 0 {
                    let mut replicas = self.replicas_in(dir);
                    replicas.retain(|replica| floors.of_topic(&replica.id.topic).max(floors.priority) == floor);
                    found.push((replicas, bytes));
                }
            }
        }
        found
    }

    /// Returns whether the replicas have segments that can go.
    fn release(self: &Arc<Self>, replicas: Vec<Arc<Partition>>, lacking: u64) -> bool {
        let (image, mut candidates) = (self.context.image(), Vec::new());
        for partition in replicas {
            let state =
                image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
            let mut holds = self.holds.lock();
            if let Some(state) = state.filter(|state| state.leader.is_some())
                && let Some((hold, reader)) = holds.get_mut(&key_of(&partition)).zip(partition.online_reader().ok())
            {
                let expired: Vec<_> = hold.local.iter().filter(|it| it.end > reader.local_start()).copied().collect();
                let read_to = hold.freed_without_loss(self.context.clock.monotonic(), &expired).max(reader.log_start());
                candidates.push((partition, state.leader_epoch, expired, read_to));
            }
        }
        let lists: Vec<_> = candidates.iter().map(|(.., expired, read_to)| (&expired[..], *read_to)).collect();
        let mut has_segments = false;
        for ((partition, leader_epoch, expired, read_to), end) in candidates.iter().zip(release_oldest(&lists, lacking))
        {
            if expired.first().is_some_and(|first| first.end <= end.max(*read_to)) {
                has_segments = true;
                self.send(partition, ReleaseRequest { partition: key_of(partition), leader_epoch: *leader_epoch, end });
            }
        }
        has_segments
    }

    fn send(self: &Arc<Self>, partition: &Partition, request: ReleaseRequest) {
        let (this, id) = (Arc::clone(self), partition.id.clone());
        self.spawn(async move {
            let local = || async { this.serve_release(&request) };
            if let Err(error) = this.context.router.call_leader(&id, ROUTE, None, &request, local).await {
                tracing::debug!(partition = %id, "the leader has not released held segments yet: {error}");
            }
        });
    }
}

impl Hold {
    /// Up to where segments will go because they are read. One that stays for long is part of an unread segment of the leader.
    fn freed_without_loss(&mut self, now: Monotonic, expired: &[ExpiredSegment]) -> Offset {
        let oldest = expired.first().map(|first| first.end).filter(|end| *end <= self.read_to());
        self.awaited = oldest.map(|end| self.awaited.filter(|(awaited, _)| *awaited == end).unwrap_or((end, now)));
        if self.awaited.is_some_and(|(_, since)| now.since(since) > DELETION_WAIT_MAX) {
            Offset::ZERO
        } else {
            self.read_to()
        }
    }
}

/// What has to be freed to have `margin` bytes above `floor`. Nothing where the size is unknown.
fn lacking(space: Space, floor: u64, margin: u64) -> u64 {
    if space.total_bytes == 0 { 0 } else { floor.saturating_add(margin).saturating_sub(space.free_bytes) }
}

fn is_in(partition: &Partition, log_dir: &Path) -> bool {
    partition.reader().is_some_and(|reader| reader.dir().parent() == Some(log_dir))
}
