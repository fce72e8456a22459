//! Damage that nothing announces, on several replicas at once and in the object store. The scrub and the consumers have to find it.

use std::time::Duration;

use stream_log::disk::file::FileDisk;
use stream_sim::random::Random;
use tokio::time::{sleep, timeout};

use super::{Feature, PARTITIONS, Run, TOPIC};
use crate::{Files, eventually};

/// More than a batch has records, so that each batch stays intact on the other replicas.
const DAMAGE_DISTANCE: i64 = 4;
/// At the ledger's rate of the scrub.
const STORE_SCRUB_PERIOD_MAX: Duration = Duration::from_secs(20);

impl Run {
    /// Flips a bit in another batch of each replica. Elections, a full disk and the plan's compaction go on during the repair.
    pub(super) async fn damage_replicas(&self, random: &mut Random) {
        let (cluster, partition) = (&self.cluster, *random.pick(&PARTITIONS));
        let log = format!("{TOPIC}-{partition}");
        let end = self.model.borrow_mut().partition(partition).end();
        let newest = end - 1 - random.below(end as u64 / 3) as i64;
        // A compacted range comes only with the whole log of an intact replica, and a reassignment may leave just two.
        let victims = if self.plan.has(Feature::Compaction) { &cluster.brokers()[..1] } else { cluster.brokers() };
        for (node, count) in victims.iter().zip(0..) {
            cluster.flip_bit(*node, &log, newest - count * DAMAGE_DISTANCE);
        }
        let full = random.chance(500).then(|| *random.pick(cluster.brokers()));
        let millis = random.between(500, 2_000);
        let elections = async {
            loop {
                let _ = cluster.try_to_elect(TOPIC, partition, *random.pick(cluster.brokers())).await;
                sleep(Duration::from_millis(random.below(300))).await;
            }
        };
        tokio::join!(self.fill_disk(full, millis), async { timeout(Duration::from_secs(2), elections).await.ok() });
        let is_healed = async || cluster.brokers().iter().all(|node| cluster.has_only_intact_batches(*node, &log));
        eventually("rule 4: the damage is found", is_healed).await;
        cluster.wait_until_healthy().await;
    }

    /// No file of the broker can grow for this long.
    pub(super) async fn fill_disk(&self, broker: Option<i32>, millis: u64) {
        let Some(broker) = broker else { return };
        self.cluster.set_disk_full(broker, true);
        sleep(Duration::from_millis(millis)).await;
        self.cluster.set_disk_full(broker, false);
    }

    /// Flips a bit in the index of a tiered segment, which is derived and so has no last copy. The audit reads through it.
    pub(super) async fn damage_tiered_index(&self, random: &mut Random) {
        let store = self.scratch.path("primary-store");
        let objects = Files::read(&FileDisk, &store);
        let indexes: Vec<_> = objects.with_extension("index").collect();
        if indexes.is_empty() {
            return;
        }
        let (path, content) = *random.pick(&indexes);
        let mut damaged = content.to_vec();
        damaged[random.below(content.len() as u64) as usize] ^= 1;
        self.cluster.note(format_args!("flip a bit in the object {}", path.display()));
        // A failed read stays in the status until its consumer retries, or for three minutes, and these consumers do not retry.
        self.reads_the_past.set(false);
        sleep(Duration::from_millis(100)).await;
        std::fs::write(store.join(path), &damaged).expect("the store is writable");
        let is_replaced = async || std::fs::read(store.join(path)).ok().as_ref() != Some(&damaged);
        // The index of a segment that has expired is not repaired.
        let _ = timeout(STORE_SCRUB_PERIOD_MAX, eventually("the index is rebuilt", is_replaced)).await;
        self.reads_the_past.set(true);
    }
}
