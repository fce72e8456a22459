//! Rule 7. It ends a run, because the clocks cannot go back afterwards.

use std::path::PathBuf;
use std::time::Duration;

use super::clients::read_log;
use super::model::{Fate, Read};
use super::{PARTITIONS, Run, TOPIC, sleep_ms};
use crate::virtual_host::is_virtual;
use crate::{retry, values_of};

const HOUR_MS: u64 = 3_600_000;
const WEEK_MS: u64 = 7 * 24 * HOUR_MS;
/// The default of `hanzo.backup.retention.ms`.
const BACKUP_RETENTION_MS: u64 = 24 * HOUR_MS;
/// Enough for the rewriting of all objects, of which one checkpoint examines only some.
const CHECKPOINTS: u64 = 4;

impl Run {
    /// Deletes all records of one partition and half of the other, and then only lets time pass.
    pub(super) async fn audit_erasure(&self) {
        if !self.plan.has_store() || !is_virtual() {
            return;
        }

        self.cluster.note("erasure");
        self.cluster.back_up(self.cluster.brokers()).await;
        let [first_end, second_end] = self.ends();
        for (partition, start) in PARTITIONS.into_iter().zip([first_end, second_end / 2]) {
            let delete = async || self.cluster.client.delete_records(TOPIC, partition, start).await;
            retry("rule 4: records are deleted", delete).await;
        }

        let mut logs = Vec::new();
        for partition in PARTITIONS {
            logs.push(read_log(&self.cluster, (TOPIC, partition)).await);
        }
        self.cluster.back_up(self.cluster.brokers()).await;
        if !self.dead_in_backups(&logs).is_empty() {
            self.reach("erased");
        }

        let mut lead_ms = 0;
        for step_ms in [self.plan.rewrite_after_ms.unwrap_or(WEEK_MS), BACKUP_RETENTION_MS] {
            lead_ms += step_ms + HOUR_MS;
            self.clusters().for_each(|cluster| cluster.skip_ahead(Duration::from_millis(lead_ms)));
            sleep_ms(CHECKPOINTS * self.plan.settings.backup_interval_ms).await;
        }

        retry("rule 7: deleted records leave the backups", async || {
            let left = self.dead_in_backups(&logs);
            if left.is_empty() { Ok(()) } else { Err(left) }
        })
        .await;
    }

    /// The object, partition and offset of each committed record that the backups have, and these logs no longer had.
    fn dead_in_backups(&self, logs: &[Read]) -> Vec<(PathBuf, i32, i64)> {
        let mut model = self.model.borrow_mut();
        let mut found = Vec::new();
        for (path, batch) in self.scratch.backed_up_batches(&format!("{}-store", self.names[0])) {
            let header = batch.header();
            let times = header.base_timestamp..=header.max_timestamp;

            // A log keeps the whole batch in which it starts.
            let has_start =
                |log: &&Read| (header.base_offset.get() + 1..header.next_offset().get()).contains(&log.offsets.start);
            for log in logs.iter().filter(|log| !has_start(log)) {
                let records = &model.partition(log.partition).records;
                for (offset, value) in values_of(&batch) {
                    // A batch does not name its topic, and another topic may have the same value at the same offset.
                    let is_of_log = records.get(&offset).is_some_and(|record| {
                        record.fate == Fate::Committed && record.value == value && times.contains(&record.timestamp)
                    });
                    if is_of_log && !log.values.contains_key(&offset) {
                        found.push((path.clone(), log.partition, offset));
                    }
                }
            }
        }
        found
    }
}
