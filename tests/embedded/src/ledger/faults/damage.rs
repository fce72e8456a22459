//! What happens to a broker's files while it is down. Nothing announces it: recovery, the scrub and the consumers have
//! to find it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use stream_disk::Disk;
use stream_sim::random::Random;

use super::Fault::*;
use super::{Fault, Step};
use crate::damage::base_offset;
use crate::eventually;
use crate::files::Files;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, log_name, sleep_ms};

const DERIVED_FILES: [&str; 6] =
    [".index", ".timeindex", ".txnindex", ".snapshot", ".hanzo-checkpoint.deleted", EPOCHS];
const EPOCHS: &str = "leader-epoch-checkpoint";
const EXTENTS: &str = "hanzo-extents";
const BLOCK_BYTES: usize = 512;
/// Positions in a batch's header that no checksum covers: in the base offset, the length and the magic byte. The offset becomes
/// one that compaction cannot have freed.
const UNCHECKED_FIELDS: [usize; 3] = [3, 10, 16];
const LEADER_EPOCH_FIELD: usize = 13;

/// A segment with a damaged batch, which the broker has to find.
pub(super) struct Damaged {
    name: OsString,
    offset: i64,
    content: Vec<u8>,
}

impl Run {
    /// For [`OldSnapshot`]. The cluster has moved on when this returns.
    pub(super) async fn take_snapshot(&self, broker: i32) -> Files {
        let cluster = &self.cluster;
        cluster.stop(&[broker]).await;
        let snapshot = cluster.copy_files(broker);
        cluster.start(&[broker]).await;
        self.wait_for_progress().await;
        cluster.wait_until_healthy().await;
        snapshot
    }

    /// Does the step's damage to a broker that is down, the largest first.
    pub(super) fn damage(&self, step: &Step, broker: i32, partition: i32, random: &mut Random) -> Vec<Damaged> {
        let cluster = &self.cluster;
        if step.has(LostDisk) {
            cluster.replace_disk(broker);
        }
        if step.has(RemovedPartition) {
            cluster.remove_partition(broker, &log_name(partition));
        }
        if step.has(RemovedSegments) {
            PARTITIONS.into_iter().for_each(|partition| self.remove_segment(broker, partition, random));
        }
        if self.has_sole_replicas() {
            self.expect_refill();
        }

        let in_batches = step.faults().filter(|fault| matches!(fault, DamagedSegment | DamagedTail | DamagedEpoch));
        let batches: Vec<(PathBuf, i64)> =
            in_batches.filter_map(|fault| self.damage_batch(step, fault, (broker, partition), random)).collect();
        if step.has(DamagedDerivedFiles) {
            self.damage_derived_files(step, broker, partition, random);
        }

        // Last, because two faults may have changed one segment.
        let with_content = |(segment, offset): (PathBuf, i64)| Damaged {
            name: segment.file_name().expect("a segment has a name").to_owned(),
            offset,
            content: cluster.disk(broker).read_ignoring_errors(&segment),
        };
        batches.into_iter().map(with_content).collect()
    }

    pub(super) async fn wait_for_repair(&self, broker: i32, partition: i32, damaged: &Damaged) {
        let cluster = &self.cluster;
        eventually("rule 4: the damage is found", async || {
            let segment = cluster.partition_dir(broker, &log_name(partition)).join(&damaged.name);
            !cluster.disk(broker).read_ignoring_errors(&segment).starts_with(&damaged.content)
                || damaged.offset < self.model.borrow().removable_below(partition)
        })
        .await;
        cluster.wait_until_healthy().await;
    }

    /// A log that no broker has comes back from the backup, which forgets its producers. It has every acknowledged
    /// record, but may lack a later marker.
    fn expect_refill(&self) {
        for partition in PARTITIONS {
            let has_log = |node: &i32| !self.cluster.segments(*node, &log_name(partition)).is_empty();
            if self.cluster.brokers().iter().any(has_log) {
                continue;
            }

            let end = self.ends()[partition as usize];
            self.model.borrow_mut().partition(partition).may_forget_producers_below = end;
            self.histories.borrow_mut()[partition as usize].forget(end..i64::MAX);
        }
    }

    /// An operator who frees space by hand takes the oldest. Only the extent shows that another one is missing.
    fn remove_segment(&self, broker: i32, partition: i32, random: &mut Random) {
        let cluster = &self.cluster;
        let log = log_name(partition);
        let segments = cluster.segments(broker, &log);
        // Without its extents, a broker cannot tell that a segment is missing.
        let extents = cluster.partition_dir(broker, &log).with_file_name(EXTENTS);
        if segments.len() < 2 || cluster.disk(broker).file_len(&extents).is_err() {
            return;
        }

        if random.chance(500) || self.has_lost_checksums(broker, &cluster.partition_dir(broker, &log), partition) {
            self.forget_ids_in_segment(broker, partition, 0);
            cluster.remove_oldest_segment(broker, &log);
        } else if let Some((_, first)) = cluster.headers(broker, random.pick::<PathBuf>(&segments)).first() {
            self.forget_ids_in_segment(broker, partition, first.base_offset.get());
            cluster.remove_segment(broker, &log, first.base_offset.get());
            self.reach("removed any segment");
        }
    }

    /// Returns the segment and the batch's offset, if the replica has a batch for this fault.
    fn damage_batch(
        &self,
        step: &Step,
        fault: Fault,
        (broker, partition): (i32, i32),
        random: &mut Random,
    ) -> Option<(PathBuf, i64)> {
        let mut closed = self.cluster.segments(broker, &log_name(partition));
        let active = closed.pop()?;
        let segment = match fault {
            DamagedSegment => (!closed.is_empty()).then(|| random.pick(&closed).clone())?,
            _ => active,
        };
        let headers = self.cluster.headers(broker, &segment);
        let last = headers.last()?;
        let (start, header) = if fault == DamagedEpoch { last } else { random.pick(&headers) };

        // No checksum covers an epoch, so the other evidence for it has to stay.
        let is_epoch_known = step.is_clean_stop() && !step.has(DamagedDerivedFiles);
        let (kind, position) = match (fault, random.below(4)) {
            (DamagedEpoch, _) => ("the leader epoch", Some(LEADER_EPOCH_FIELD)),
            (DamagedSegment, 0) if is_epoch_known => ("the leader epoch", Some(LEADER_EPOCH_FIELD)),
            (_, 1) => ("a header field", Some(*random.pick(&UNCHECKED_FIELDS))),
            (_, 2) => ("a block", None),
            _ => ("a record", Some(header.size() - 1)),
        };

        let offset = header.base_offset.get();
        self.forget_ids_in_segment(broker, partition, base_offset(&segment));
        self.cluster
            .note(format_args!("damage {kind} ({position:?}) at offset {offset} in {} on {broker}", segment.display()));
        let change = |content: &mut Vec<u8>| match position {
            Some(position) => content[start + position] ^= 1,
            None => content.chunks_mut(BLOCK_BYTES).nth(start / BLOCK_BYTES).expect("the batch is there").fill(0),
        };
        self.cluster.disk(broker).damage(&segment, change).expect("it was just read");
        Some((segment, offset))
    }

    /// A full disk removes `hanzo-extents`. Until the next checkpoint, a log's line in it has only Kafka's offsets, and no checksums.
    fn has_lost_checksums(&self, broker: i32, dir: &Path, partition: i32) -> bool {
        const FIELDS_WITHOUT_EXTENT: usize = 7;
        if ![FullDisk, FilledDisk, FailedOpen, DamagedReplicas].iter().any(|it| self.plan.meets(*it)) {
            return false;
        }
        let content = self.cluster.disk(broker).read_ignoring_errors(&dir.with_file_name(EXTENTS));
        let text = String::from_utf8_lossy(&content);
        let line = text.lines().find(|line| line.starts_with(&format!("{TOPIC} {partition} ")));
        text.is_empty() || line.is_some_and(|line| line.split_whitespace().count() == FIELDS_WITHOUT_EXTENT)
    }

    fn damage_derived_files(&self, step: &Step, broker: i32, partition: i32, random: &mut Random) {
        let disk = self.cluster.disk(broker);
        let dir = self.cluster.partition_dir(broker, &log_name(partition));
        let mut kinds: Vec<&str> = DERIVED_FILES.into_iter().filter(|_| random.chance(500)).collect();
        let is_removed = random.chance(500);

        // The epoch checkpoint and the batches' headers are each other's only evidence.
        if step.has(DamagedEpoch) {
            kinds.retain(|kind| *kind != EPOCHS);
        }
        if self.has_lost_checksums(broker, &dir, partition) {
            kinds.retain(|kind| ![EPOCHS, ".txnindex"].contains(kind));
        }
        if self.plan.has(Feature::Tiering) && kinds.contains(&EPOCHS) {
            // The saved ids of tiered records count only with their leader epochs.
            self.model.borrow_mut().forget_event_ids();
        }

        let verb = if is_removed { "remove" } else { "damage" };
        self.cluster.note(format_args!("{verb} {kinds:?} in {} on {broker}", dir.display()));
        for entry in disk.list(&dir).into_iter().flatten().filter(|it| kinds.iter().any(|kind| it.name.ends_with(kind)))
        {
            let path = dir.join(entry.name);
            let result = if is_removed {
                disk.remove(&path)
            } else {
                disk.damage(&path, |content| flip_any_bit(content, random))
            };
            result.and_then(|()| disk.sync_dir(&dir)).expect("it was just listed");
        }
    }

    /// A replica may not know the event ids of a damaged segment until its repair. The active one grows meanwhile.
    pub(super) fn forget_ids_in_segment(&self, broker: i32, partition: i32, offset: i64) {
        let bases: Vec<i64> =
            self.cluster.segments(broker, &log_name(partition)).iter().map(|it| base_offset(it)).collect();
        let index = bases.partition_point(|base| *base <= offset).saturating_sub(1);
        if let Some(start) = bases.get(index) {
            self.model
                .borrow_mut()
                .partition(partition)
                .unknown_ids
                .push(*start..bases.get(index + 1).copied().unwrap_or(i64::MAX));
        }
    }

    /// A broker, and a partition that it has.
    pub(super) async fn pick_replica(&self, random: &mut Random) -> (i32, i32) {
        let partition = *random.pick(&PARTITIONS);
        (*random.pick(&self.cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas), partition)
    }

    /// The election is refused for as long as the replica is not in sync.
    pub(super) async fn insist_on_leader(&self, broker: i32, partition: i32) {
        while !self.has_sole_replicas() && self.cluster.try_to_elect(TOPIC, partition, broker).await.is_err() {
            sleep_ms(50).await;
        }
    }
}

pub(super) fn flip_any_bit(content: &mut [u8], random: &mut Random) {
    if !content.is_empty() {
        content[random.below(content.len() as u64) as usize] ^= 1;
    }
}
