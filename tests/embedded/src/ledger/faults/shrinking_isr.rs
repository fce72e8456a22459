//! The replicas of a partition fail one after the other, one of them with a loss, and the first returns first.

use stream_client::ConfigResource;
use stream_disk::memory::Loss;
use stream_sim::random::Random;

use super::for_at_most;
use crate::disk::Operation;
use crate::ledger::{PARTITIONS, Run, TOPIC, sleep_ms};

impl Run {
    /// With two replicas, because the third broker may be needed for the quorum.
    pub(super) async fn shrink_isr(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let isr = cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() > 1).await.isr;
        let [first, last] = [isr[0], isr[1]];
        // With one, the last replica goes on alone, and has to sync. With two, the first stays eligible until its loss is known.
        let min_insync_replicas = random.between(1, 2);
        let topic = ConfigResource::topic(TOPIC);
        cluster.reassign(TOPIC, partition, &[first, last]).await;
        cluster.alter_config(&topic, &format!("min.insync.replicas={min_insync_replicas}")).await;
        self.is_idle.take();
        self.wait_for_progress().await;
        self.end_process(&[first], (min_insync_replicas == 2).then_some(Loss::Everything)).await;
        for_at_most(3_000, cluster.wait_for_partition(TOPIC, partition, |state| !state.isr.contains(&first))).await;
        if min_insync_replicas == 1 {
            let _unsynced = cluster.pause_disk(last, |operation, path, _| {
                operation == Operation::Sync && !path.to_string_lossy().contains("hanzo-metadata")
            });
            sleep_ms(random.between(300, 800)).await;
            cluster.lose_power_on(&[last], Loss::Everything).await;
        } else {
            cluster.kill(&[last]).await;
        }
        cluster.launch(&[first]);
        for_at_most(4_000, cluster.wait_until_serving(&[first])).await;
        sleep_ms(random.below(500)).await;
        cluster.launch(&[last]);
        cluster.wait_until_serving(&[first, last]).await;
        cluster.alter_config(&topic, "min.insync.replicas=2").await;
        cluster.reassign(TOPIC, partition, cluster.brokers()).await;
    }
}
