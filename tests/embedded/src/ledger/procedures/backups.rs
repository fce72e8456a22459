//! Restores from the object store, and how much they may lose.
//!
//! The bounds follow from the plan's intervals alone. `cluster status` may promise more, and is then held to that too (rule 5).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::select;
use stream_client::OffsetSpec;
use stream_mirror::api::{Change, StartOptions};
use stream_scheduler::{FileFault, set_file_fault};
use stream_sim::random::Random;
use stream_types::WallMillis;

use super::Complication;
use crate::ledger::faults::for_at_most;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, setup, sleep_ms};
use crate::retry;
use crate::virtual_host::is_virtual;

/// For markers, replication and an upload, while there is no fault.
pub(super) const SLACK_MS: u64 = 700;
/// By the manual, the brokers' clocks may differ by this much. A restore distrusts as much of the slowest one's backup.
const CLOCK_MARGIN_MS: u64 = 500;

impl Run {
    /// The object store of the cluster that clients use.
    pub(in crate::ledger) fn store(&self) -> PathBuf {
        self.scratch.path(&format!("{}-store", self.names[0]))
    }

    /// Afterwards a restore must return everything that was acknowledged before the call.
    pub(in crate::ledger) async fn wait_for_backup(&self) {
        // Real time has no bound on a busy machine.
        if !is_virtual() {
            for cluster in self.clusters() {
                cluster.back_up(cluster.brokers()).await;
            }
            return;
        }
        tokio::time::sleep_until(self.store_recovers_at.get()).await;
        // A new leader's records are safe with its first checkpoint.
        sleep_ms(self.plan.settings.backup_interval_ms + 2 * SLACK_MS).await;
    }

    /// Every volume of a cluster is lost, and one node is restored from the object store.
    pub(super) async fn restore(&mut self, random: &mut Random) {
        if self.plan.has(Feature::Continuous) && self.standby.is_none() && random.chance(300) {
            self.cluster.back_up(self.cluster.brokers()).await;
        } else {
            self.wait_for_backup().await;
        }
        if self.standby.is_some() {
            return Box::pin(self.restore_one_of_two(random)).await;
        }

        let safe_ends = Cell::new(self.ends());
        if self.plan.has(Feature::Continuous) && is_virtual() && random.chance(350) {
            self.delete_before_disaster().await;
        } else if self.cluster.brokers().len() > 1 && is_virtual() && random.chance(700) {
            Box::pin(self.load_with_uneven_backups(random, &safe_ends)).await;
        } else {
            self.load_until_disaster(random, self.watch_backup(&safe_ends, is_virtual())).await;
        }
        if self.is_due(Complication::FalseStart) {
            self.start_without_replication().await;
        }

        self.lose_tiered_manifests();
        self.restore_cluster(None).await;
        self.take_stock(safe_ends.get(), true).await;

        if self.is_due(Complication::StalledMarker) {
            Box::pin(self.restore_without_marker(random)).await;
        }
        if self.is_due(Complication::LostUploads) {
            Box::pin(self.restore_without_last_uploads(random)).await;
        }
        self.model.borrow_mut().reset_producers();
    }

    /// The brokers' clocks differ by up to the margin, and one broker's uploads end before the disaster.
    async fn load_with_uneven_backups(&self, random: &mut Random, safe_ends: &Cell<[i64; 2]>) {
        let brokers = self.cluster.brokers();
        for broker in brokers {
            self.cluster.set_clock_lead(*broker, Duration::from_millis(random.below(CLOCK_MARGIN_MS)));
        }

        // A takeover may have begun another generation.
        let generations = std::fs::read_dir(self.store().join("backup/data")).expect("the store has backups");
        let generation = generations.flatten().map(|entry| entry.path()).max().expect("the store has backups");
        let data = generation.join(random.pick(brokers).to_string());

        let (fails_after_ms, lag_ms) = (random.between(300, 1_500), random.between(100, 2_500));
        let last_moments = async {
            for_at_most(fails_after_ms, self.watch_backup(safe_ends, true)).await;
            set_file_fault(&data, Some(FileFault::Fails { one_in: 1 }));
            sleep_ms(lag_ms).await;
        };
        {
            // Retention goes by those clocks.
            let mut model = self.model.borrow_mut();
            let disaster = stream_client::wall_millis() + (fails_after_ms + lag_ms + CLOCK_MARGIN_MS) as i64;
            model.latest_clock = model.latest_clock.max(disaster + 100);
        }
        self.load_until(last_moments).await;

        sleep_ms(250).await;
        set_file_fault(&data, None);
        self.reach("uneven backups");
    }

    /// Deletes the newest manifest of each topic's partition 0. Its segments are intact, so that may cost no record.
    fn lose_tiered_manifests(&self) {
        let mut manifests = self.scratch.files(&format!("{}-store/tier", self.names[0]));
        manifests.retain(|path| path.to_str().is_some_and(|path| path.contains("/0/manifest-") && !path.contains('#')));
        for newest in manifests.chunk_by(|one, next| one.parent() == next.parent()).filter_map(<[_]>::last) {
            std::fs::remove_file(newest).expect("the store is writable");
            self.reach("lost manifest");
        }
    }

    /// The disaster waits for a hole in a chain, which an unattended restore must not take for damage.
    async fn restore_without_last_uploads(&mut self, random: &mut Random) {
        self.wait_for_backup().await;
        let safe_ends = Cell::new(self.ends());
        let data = self.store().join("backup/data");
        let holes_before = self.holes();

        set_file_fault(&data, Some(FileFault::Delays { longest: Duration::from_millis(random.between(20, 200)) }));
        let earliest_ms = random.between(500, 2_500);
        let hole = async {
            sleep_ms(earliest_ms).await;
            while self.holes().is_subset(&holes_before) {
                sleep_ms(20).await;
            }
            self.reach("hole in a chain");
        };
        let last_moments = async {
            for_at_most(5_000, select(Box::pin(hole), Box::pin(self.watch_backup(&safe_ends, false)))).await;
            set_file_fault(&data, Some(FileFault::Fails { one_in: 1 }));
        };
        self.load_until(last_moments).await;
        sleep_ms(250).await;
        set_file_fault(&data, None);

        self.replace_cluster();
        self.cluster.start_from_store_if_empty(&self.scratch).await;
        self.model.borrow_mut().forget_event_ids();
        self.take_stock(safe_ends.get(), true).await;
    }

    /// The missing data objects that have stored ones with the same id before and after them.
    fn holes(&self) -> BTreeSet<(String, u32)> {
        let files = self.scratch.files(&format!("{}-store/backup/data", self.names[0]));
        let names = files.iter().filter_map(|path| path.to_str()?.rsplit_once('-'));
        let mut stored: Vec<(&str, u32)> = names.filter_map(|(id, number)| Some((id, number.parse().ok()?))).collect();
        stored.sort_unstable();

        let gaps = stored.windows(2).filter(|pair| pair[0].0 == pair[1].0 && pair[0].1 + 1 < pair[1].1);
        gaps.map(|pair| (pair[0].0.to_owned(), pair[0].1 + 1)).collect()
    }

    /// Replaces the cluster that clients use.
    pub(super) async fn restore_cluster(&mut self, at: Option<WallMillis>) {
        self.replace_cluster();
        self.cluster.start_from_any_backups(&self.scratch, at).await;
        self.model.borrow_mut().forget_event_ids();
    }

    fn replace_cluster(&mut self) {
        self.count_branches(&self.cluster);
        self.cluster = setup::lone_broker(&self.plan, self.names[0], &self.scratch, self.bugs);
        self.scratch.set_source(self.names[1], &self.cluster);
    }

    /// Deletes records and an ACL of an idle cluster right after a checkpoint, so that only the tail can know it.
    async fn delete_before_disaster(&self) {
        let settings = &self.plan.settings;
        sleep_ms(settings.backup_interval_ms - stream_client::wall_millis() as u64 % settings.backup_interval_ms + 100)
            .await;
        for (partition, end) in PARTITIONS.into_iter().zip(self.ends()) {
            self.delete_records(&self.cluster.client, partition, end / 3).await;
        }
        if settings.has_acls {
            self.replace_acl().await;
        }
        sleep_ms(settings.tail_interval_ms + SLACK_MS).await;
        self.cluster.kill(&self.cluster.nodes()).await;
    }

    /// Keeps raising `safe_ends` to what the backup must have by now: by the status, and by its intervals if the store `is_fast`.
    async fn watch_backup(&self, safe_ends: &Cell<[i64; 2]>, is_fast: bool) {
        let settings = &self.plan.settings;
        let is_continuous = self.plan.has(Feature::Continuous);
        let interval_ms = if is_continuous { settings.tail_interval_ms } else { settings.backup_interval_ms };
        let raise = |ends: &[i64; 2]| safe_ends.set([0, 1].map(|index| safe_ends.get()[index].max(ends[index])));
        let client = self.cluster.new_client();
        let mut acknowledged = Vec::new();
        let mut visible = Vec::new();
        let margin = Duration::from_millis(if self.cluster.brokers().len() > 1 { 2 * CLOCK_MARGIN_MS } else { 0 });
        loop {
            let ends = PARTITIONS.map(|partition| self.model.borrow_mut().partition(partition).stable_end());
            acknowledged.push((Instant::now() + Duration::from_millis(interval_ms + SLACK_MS), ends));
            let now = Instant::now();
            acknowledged.iter().filter(|(due, _)| is_fast && *due < now).for_each(|(_, ends)| raise(ends));
            if is_continuous
                && let Ok(found) = client.list_offsets(TOPIC, &PARTITIONS.map(|it| (it, OffsetSpec::LastStable))).await
            {
                visible.push((Instant::now(), PARTITIONS.map(|it| found[&it].offset.min(ends[it as usize]))));
                let promised = self.cluster.backed_up_until(self.cluster.brokers()).await;
                visible.iter().filter(|(time, _)| *time + margin < promised).for_each(|(_, ends)| raise(ends));
            }
            sleep_ms(100).await;
        }
    }

    /// The cluster that was not lost keeps all its records, and is the primary afterwards.
    async fn restore_one_of_two(&mut self, random: &mut Random) {
        let story = random.below(3);
        if story == 0 {
            self.swap_clusters();
            self.cluster.kill(&self.cluster.nodes()).await;
            self.restore_cluster(None).await;
            self.complete_restored_standby().await;
            return self.swap_clusters();
        }
        let safe_ends = self.ends();
        self.load_until_disaster(random, async {}).await;
        if story == 1 {
            self.restore_cluster(None).await;
            self.standby.as_ref().expect("there are two clusters").wait_for_mirror_problem("mirror-failed").await;
            self.promote_standby(Change::Force).await;
        } else {
            self.standby.as_ref().expect("there are two clusters").promote(Change::Force).await;
            self.model.borrow_mut().promoted();
            self.restore_cluster(None).await;
            self.swap_clusters();
        }
        self.take_stock(safe_ends, false).await;
        self.old_primary().rejoin().await;
    }

    /// A retention group keeps it from copying an empty partition again. It must say so, and the operator then names the topic.
    async fn complete_restored_standby(&self) {
        if !self.plan.has(Feature::Holds) {
            return;
        }
        retry("rule 5: the restored standby has every record, or reports that it is incomplete", async || {
            let status = self.cluster.mirror_status().await?;
            let partition = format!("{TOPIC}-");
            if status.problems.iter().any(|it| it.kind == "mirror-incomplete" && it.message.starts_with(&partition)) {
                let start = super::by_name(Change::Start(StartOptions::default()));
                return self.cluster.try_to_change_mirrors(&start).await.map(drop);
            }
            self.audit_records(&self.cluster).await
        })
        .await;
    }
}
