//! Files that are damaged or lost, on the disks and in the object store. Nothing announces it: recovery, the scrub and the consumers have to
//! find it.

use std::path::{Path, PathBuf};

use stream_log::disk::Disk;
use stream_sim::random::Random;

use super::{Fault, for_at_most};
use crate::damage::base_offset;
use crate::disk::Jitter;
use crate::ledger::clients::read_log;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, log_name, sleep_ms};
use crate::{eventually, retry};

/// More than a batch has records, so that each batch stays intact on the other replicas.
const DAMAGE_DISTANCE: i64 = 4;
/// At the ledger's rate of the scrub.
const STORE_SCRUB_PERIOD_MS_MAX: u64 = 20_000;
const DERIVED_FILES: [&str; 6] =
    [".index", ".timeindex", ".txnindex", ".snapshot", ".hanzo-checkpoint.deleted", EPOCHS];
const EPOCHS: &str = "leader-epoch-checkpoint";
/// Older ones may be about to be deleted.
const RECENT_SEGMENTS: usize = 8;
const BLOCK_BYTES: usize = 512;
/// Positions in a batch's header that no checksum covers: in the base offset, the length and the magic byte. The offset becomes
/// one that compaction cannot have freed.
const UNCHECKED_FIELDS: [usize; 3] = [3, 10, 16];
const LEADER_EPOCH_FIELD: usize = 13;

impl Run {
    pub(super) async fn lose_replica(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let (broker, partition) = self.pick_replica(random).await;
        match fault {
            Fault::LostDisk => {
                cluster.kill(&[broker]).await;
                cluster.replace_disk(broker);
                assert!(!cluster.problems().await.is_empty(), "rule 5: the status is healthy without broker {broker}");
            }
            Fault::RemovedPartition => {
                cluster.stop(&[broker]).await;
                cluster.remove_partition(broker, &log_name(partition));
            }
            _ => {
                cluster.stop(&[broker]).await;
                let snapshot = cluster.copy_files(broker);
                cluster.start(&[broker]).await;
                self.wait_for_progress().await;
                cluster.wait_until_healthy().await;
                cluster.stop(&[broker]).await;
                cluster.restore_files(broker, &snapshot);
            }
        }
        if self.has_sole_replicas() {
            self.expect_refill();
        }
        sleep_ms(random.below(500)).await;
        cluster.start(&[broker]).await;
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

    pub(super) async fn remove_segments(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let (broker, _) = self.pick_replica(random).await;
        if random.chance(600) {
            self.is_idle.set([true; 2]);
        }
        cluster.stop(&[broker]).await;
        for partition in PARTITIONS {
            self.forget_ids_in_segment(broker, partition, 0);
            cluster.remove_oldest_segment(broker, &log_name(partition));
        }
        self.model.borrow_mut().resume_event_ids();
        cluster.set_jitter(
            broker,
            Some(Jitter { random: self.new_random(), path: TOPIC, per_mille: 500, millis_max: 30 }),
        );
        cluster.start(&[broker]).await;
        for_at_most(
            4_000,
            futures_util::future::join_all(PARTITIONS.map(|partition| self.insist_on_leader(broker, partition))),
        )
        .await;
    }

    /// The status must name the loss, and the command that it names must end it.
    pub(super) async fn lose_segment(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let (broker, partition) = self.pick_replica(random).await;
        cluster.stop(&[broker]).await;
        let end = cluster.segments(broker, &log_name(partition)).get(1).map_or(0, |next| base_offset(next));
        let standby_start =
            || self.standby.as_ref()?.segments(1, &log_name(partition)).first().map(|it| base_offset(it));
        let copied = standby_start();
        // No report is due for records that were about to be deleted.
        let is_missed = end > 0 && !self.plan.may_delete_records();
        if cluster.remove_oldest_segment(broker, &log_name(partition)) {
            self.model.borrow_mut().partition(partition).destroyed_below = end;
            self.histories.borrow_mut()[partition as usize].forget(0..end);
        }
        cluster.start(&[broker]).await;
        if is_missed {
            cluster.wait_for_problem(&["records-lost", "damaged-log"]).await;
        }
        if is_missed && let Some(copied) = copied {
            sleep_ms(2_500).await;
            assert_eq!(standby_start(), Some(copied), "rule 2: the standby deletes the last copy");
        }
        retry("rule 4: the loss is accepted", async || {
            let report = cluster.accept_loss(TOPIC, partition, false).await;
            let mut problems = cluster.problems().await;
            problems.retain(|problem| problem.contains("records-lost") || problem.contains("damaged-log"));
            if problems.is_empty() { Ok(()) } else { Err((report, problems)) }
        })
        .await;
    }

    /// Flips a bit in another batch of each replica. Elections, a full disk and the plan's compaction go on during the repair.
    pub(super) async fn damage_replicas(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let log = log_name(partition);
        let end = self.ends()[partition as usize];
        let newest = end - 1 - random.between(0, end as u64 / 3) as i64;
        // A compacted range comes only with the whole log of an intact replica, and a reassignment may leave just two.
        let victims = if self.plan.has(Feature::Compaction) { &cluster.brokers()[..1] } else { cluster.brokers() };
        for (node, count) in victims.iter().zip(0..) {
            self.forget_ids_in_segment(*node, partition, newest - count * DAMAGE_DISTANCE);
            cluster.flip_bit(*node, &log, newest - count * DAMAGE_DISTANCE);
        }
        self.is_idle.take();
        let full = random.chance(500).then(|| *random.pick(cluster.brokers()));
        let millis = random.between(500, 2_000);
        let elections = async {
            loop {
                let _ = cluster.try_to_elect(TOPIC, partition, *random.pick(cluster.brokers())).await;
                sleep_ms(random.below(300)).await;
            }
        };
        tokio::join!(self.fill_disk(full, millis), for_at_most(2_000, elections));
        let is_healed = async || cluster.brokers().iter().all(|node| cluster.has_only_intact_batches(*node, &log));
        eventually("rule 4: the damage is found", is_healed).await;
        cluster.wait_until_healthy().await;
        self.model.borrow_mut().resume_event_ids();
    }

    /// The first replica can fill only a part of its hole until the third returns. It then leads, and must serve all of it.
    pub(super) async fn repair_partially(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let log = log_name(partition);
        // A lull also keeps the operator from draining the only intact replica.
        self.is_idle.set([true; 2]);
        sleep_ms(500).await;
        let mut brokers = cluster.brokers().to_vec();
        cluster.reassign(TOPIC, partition, &brokers).await;
        cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() == brokers.len()).await;
        cluster.wait_until_healthy().await;
        brokers.rotate_left(random.below(3) as usize);
        let [holed, damaged, intact] = brokers[..] else { return };
        cluster.stop(&[holed]).await;
        let segments = cluster.segments(holed, &log);
        let recent = segments.iter().rev().skip(1).take(RECENT_SEGMENTS).map(|it| cluster.headers(holed, it));
        let Some(headers) = recent.max_by_key(Vec::len).filter(|headers| headers.len() > 1) else {
            return cluster.start(&[holed]).await;
        };
        let offset = random.pick(&headers[1..]).1.base_offset.get();
        cluster.stop(&[intact]).await;
        self.forget_ids_in_segment(holed, partition, offset);
        self.forget_ids_in_segment(damaged, partition, offset);
        cluster.remove_segment(holed, &log, offset);
        cluster.flip_bit(damaged, &log, offset);
        cluster.start(&[holed]).await;
        sleep_ms(random.between(500, 2_000)).await;
        cluster.start(&[intact]).await;
        cluster.wait_until_healthy().await;
        cluster.elect(TOPIC, partition, holed).await;
        let read = read_log(cluster, (TOPIC, partition)).await;
        self.model.borrow_mut().read_committed(read);
        self.reach("partial repair");
        self.model.borrow_mut().resume_event_ids();
    }

    /// On one replica, while its broker is down.
    pub(super) async fn damage_files(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let (broker, partition) = self.pick_replica(random).await;
        let down = if fault == Fault::DamagedEpoch { cluster.nodes() } else { vec![broker] };
        let is_recent = matches!(fault, Fault::DamageAfterCrash | Fault::DamagedEpoch);
        let is_crash = is_recent || random.chance(300);
        if is_crash {
            cluster.kill(&down).await
        } else {
            cluster.stop(&down).await
        }
        let mut closed = cluster.segments(broker, &log_name(partition));
        let active = closed.pop();
        let segment = if is_recent { active } else { (!closed.is_empty()).then(|| random.pick(&closed).clone()) };
        let damaged = segment.filter(|_| fault != Fault::DamagedDerivedFiles).and_then(|segment| {
            self.forget_ids_in_segment(broker, partition, base_offset(&segment));
            Some((self.damage_segment(fault, is_crash, broker, &segment, random)?, segment))
        });
        if matches!(fault, Fault::DamagedDerivedFiles | Fault::DamagedFiles) {
            // A wrong epoch after a crash has its own fault.
            let spares_epochs = is_crash && !self.plan.meets(Fault::DamagedEpoch);
            self.damage_derived_files(broker, partition, spares_epochs, random);
        }
        cluster.start(&down).await;
        for_at_most(1_000, self.insist_on_leader(broker, partition)).await;
        if let Some(((offset, content), segment)) = damaged {
            let name = segment.file_name().expect("a segment has a name");
            let stored = || {
                cluster
                    .disk(broker)
                    .read_ignoring_errors(&cluster.partition_dir(broker, &log_name(partition)).join(name))
            };
            eventually("rule 4: the damage is found", async || {
                !stored().starts_with(&content) || offset < self.model.borrow().removable_below(partition)
            })
            .await;
            cluster.wait_until_healthy().await;
        }
        self.model.borrow_mut().resume_event_ids();
    }

    /// Flips a bit in the index of a tiered segment, which is derived and so has no last copy. The audit reads through it.
    pub(super) async fn damage_tiered_index(&self, random: &mut Random) {
        // A failed read stays in the status until its consumer retries, or for three minutes, and the sampling consumer does not retry.
        self.reads_the_past.set(false);
        self.is_idle.set([true; 2]);
        sleep_ms(100).await;
        if let Some((path, damaged)) = self.damage_object(".index", random) {
            let is_replaced = async || std::fs::read(&path).ok().as_ref() != Some(&damaged);
            // The index of a segment that has expired is not repaired.
            for_at_most(STORE_SCRUB_PERIOD_MS_MAX, eventually("the index is rebuilt", is_replaced)).await;
        }
        self.reads_the_past.set(true);
    }

    /// The disks still have the records. Once the scrub has passed, a restore must not need the damaged object.
    pub(super) fn damage_backup(&self, random: &mut Random) {
        for _ in 0..4 {
            self.damage_object("backup/data/", random);
        }
        self.store_recovers_at
            .set(tokio::time::Instant::now() + std::time::Duration::from_millis(STORE_SCRUB_PERIOD_MS_MAX));
    }

    /// Returns its path and its new content.
    fn damage_object(&self, name_part: &str, random: &mut Random) -> Option<(PathBuf, Vec<u8>)> {
        let mut objects = self.scratch.files(&format!("{}-store", self.names[0]));
        // An upload in progress has a number sign.
        objects.retain(|path| path.to_str().is_some_and(|path| path.contains(name_part) && !path.contains('#')));
        let path = (!objects.is_empty()).then(|| random.pick(&objects))?;
        let mut content = std::fs::read(path).ok()?;
        flip_any_bit(&mut content, random);
        std::fs::write(path, &content).expect("the store is writable");
        self.cluster.note(format_args!("flip a bit in the object {}", path.display()));
        Some((path.clone(), content))
    }

    /// Returns the batch's offset, and the new content.
    fn damage_segment(
        &self,
        fault: Fault,
        is_crash: bool,
        broker: i32,
        segment: &Path,
        random: &mut Random,
    ) -> Option<(i64, Vec<u8>)> {
        let headers = self.cluster.headers(broker, segment);
        let last = headers.last()?;
        let (start, header) = if fault == Fault::DamagedEpoch { last } else { random.pick(&headers) };
        let disk = self.cluster.disk(broker);
        let mut content = disk.read_ignoring_errors(segment);
        let (kind, position) = match (fault, random.below(4)) {
            (Fault::DamagedEpoch, _) => ("the leader epoch", Some(LEADER_EPOCH_FIELD)),
            (Fault::DamagedSegment, 0) if !is_crash => ("the leader epoch", Some(LEADER_EPOCH_FIELD)),
            (_, 1) => ("a header field", Some(*random.pick(&UNCHECKED_FIELDS))),
            (_, 2) => ("a block", None),
            _ => ("a record", Some(header.size() - 1)),
        };
        match position {
            Some(position) => content[start + position] ^= 1,
            None => content.chunks_mut(BLOCK_BYTES).nth(start / BLOCK_BYTES)?.fill(0),
        }
        self.cluster.note(format_args!(
            "damage {kind} ({position:?}) at offset {} in {} on {broker}",
            header.base_offset,
            segment.display()
        ));
        disk.damage(segment, |stored| stored.clone_from(&content)).expect("it was just read");
        Some((header.base_offset.get(), content))
    }

    /// A full disk removes `hanzo-extents`. Until the next checkpoint, a log's line in it has only Kafka's offsets, and no checksums.
    fn has_lost_checksums(&self, broker: i32, dir: &Path, partition: i32) -> bool {
        const FIELDS_WITHOUT_EXTENT: usize = 7;
        if ![Fault::FullDisk, Fault::FullDiskCrash, Fault::DamagedReplicas].iter().any(|it| self.plan.meets(*it)) {
            return false;
        }
        let content = self.cluster.disk(broker).read_ignoring_errors(&dir.with_file_name("hanzo-extents"));
        let text = String::from_utf8_lossy(&content);
        let line = text.lines().find(|line| line.starts_with(&format!("{TOPIC} {partition} ")));
        text.is_empty() || line.is_some_and(|line| line.split_whitespace().count() == FIELDS_WITHOUT_EXTENT)
    }

    fn damage_derived_files(&self, broker: i32, partition: i32, spares_epochs: bool, random: &mut Random) {
        let disk = self.cluster.disk(broker);
        let dir = self.cluster.partition_dir(broker, &log_name(partition));
        let mut kinds: Vec<&str> = DERIVED_FILES.into_iter().filter(|_| random.chance(500)).collect();
        let is_removed = random.chance(500);
        kinds.retain(|kind| *kind != EPOCHS || is_removed || !spares_epochs);
        if self.has_lost_checksums(broker, &dir, partition) {
            kinds.retain(|kind| ![EPOCHS, ".txnindex"].contains(kind));
        }
        if self.plan.has(Feature::Tiering) && kinds.contains(&EPOCHS) {
            // The saved ids of tiered records count only with their leader epochs.
            self.model.borrow_mut().forget_event_ids();
        }
        self.cluster.note(format_args!(
            "{} {kinds:?} in {} on {broker}",
            if is_removed { "remove" } else { "damage" },
            dir.display()
        ));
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
    fn forget_ids_in_segment(&self, broker: i32, partition: i32, offset: i64) {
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
    async fn pick_replica(&self, random: &mut Random) -> (i32, i32) {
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

fn flip_any_bit(content: &mut [u8], random: &mut Random) {
    if !content.is_empty() {
        content[random.below(content.len() as u64) as usize] ^= 1;
    }
}
