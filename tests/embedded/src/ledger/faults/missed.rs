//! A node misses something that the others do meanwhile. Random timing hardly ever leads there.

use stream_client::OffsetSpec;
use stream_sim::random::Random;

use super::for_at_most;
use crate::disk::Operation;
use crate::ledger::operator::Action;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, log_name, sleep_ms};
use crate::requests::describe;
use crate::virtual_host::is_virtual;
use crate::{Cluster, retry};

/// Longer than a leader needs to notice a lagging follower, and then waits for the controller.
const QUORUM_OUTAGE_MS: u64 = 25_000;

impl Run {
    /// Requests of the lagging broker, such as its transaction markers, go to former leaders. It also refuses those of the others.
    pub(super) async fn outrun_metadata(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let controller = self.active_controller().await;
        self.is_idle.take();
        for lagging in cluster.brokers().iter().copied().filter(|broker| *broker != controller) {
            let _pause = cluster.pause_disk(lagging, |operation, path, _| {
                operation == Operation::Write && path.to_string_lossy().contains("hanzo-metadata")
            });
            let others: Vec<i32> = cluster.brokers().iter().copied().filter(|broker| *broker != lagging).collect();
            let elections = async {
                for leader in others.iter().cycle() {
                    let elect = |partition| self.insist_on_leader(*leader, partition);
                    for_at_most(300, futures_util::future::join_all(PARTITIONS.map(elect))).await;
                    sleep_ms(random.between(200, 500)).await;
                }
            };
            for_at_most(2_000, elections).await;
        }
    }

    /// A replica is down during a DeleteRecords. Then all crash, and its log is as long as any, or longer.
    pub(super) async fn miss_deletion(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        self.is_idle.set([true; 2]);
        cluster.wait_until_healthy().await;
        sleep_ms(1_000).await;
        let state = cluster.wait_for_partition(TOPIC, partition, |_| true).await;
        // Of equally long logs, the one with the deletion wins the election.
        let is_longer = is_virtual() && random.chance(700);
        let absent = if is_longer { state.leader } else { state.replicas[0] };
        let others: Vec<i32> = cluster.nodes().into_iter().filter(|node| *node != absent).collect();
        if is_longer {
            cluster.cut(&others, &[absent]);
            // A Fetch that waits at the leader would still get the record.
            sleep_ms(self.plan.settings.replica_fetch_wait_ms + 100).await;
            self.append_unconfirmed(absent, partition, random).await;
            cluster.kill(&[absent]).await;
            cluster.heal(&others, &[absent]);
        } else {
            cluster.kill(&[absent]).await;
        }
        cluster.wait_for_partition(TOPIC, partition, |state| !state.isr.contains(&absent)).await;
        self.delete_records(&cluster.new_client(), partition, self.ends()[partition as usize] / 2).await;
        cluster.kill(&others).await;
        // Two replicas of the last ISR would elect a leader without the absent one.
        let last = *others.iter().find(|node| cluster.brokers().contains(node)).expect("there are three brokers");
        let first: Vec<i32> = cluster.nodes().into_iter().filter(|node| *node != last).collect();
        cluster.launch(&first);
        for_at_most(4_000, cluster.wait_until_serving(&first)).await;
        cluster.start(&[last]).await;
        cluster.wait_for_quorum().await;
        // Now, because the replica learns the log start as soon as it follows another.
        let deleted_below = self.model.borrow_mut().partition(partition).deleted_below;
        let start = offsets(cluster, OffsetSpec::Earliest).await[partition as usize];
        assert!(start >= deleted_below, "rule 1: undeleted: offsets {start}..{deleted_below} of partition {partition}");
    }

    /// The only controller is down when a follower stalls, so that the leader's first AlterPartition is lost.
    pub(super) async fn miss_isr_change(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let state = cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() > 1).await;
        let follower = state.isr.into_iter().find(|replica| *replica != state.leader).expect("there are two");
        self.is_idle.take();
        cluster.kill(self.plan.voters).await;
        let log = log_name(partition);
        let _pause = cluster.pause_disk(follower, move |operation, path, _| {
            operation == Operation::Write && path.to_string_lossy().contains(&log)
        });
        sleep_ms(QUORUM_OUTAGE_MS).await;
        cluster.start(self.plan.voters).await;
        // The follower's own metadata stands still if it has to create a log meanwhile.
        let client = cluster.client_of(state.leader);
        retry("rule 4: the follower leaves the ISR", async || match describe(&client, TOPIC, partition).await {
            Ok(it) if it.leader == follower || !it.isr.contains(&follower) => Ok(()),
            other => Err(other),
        })
        .await;
    }

    /// A broker of the standby is down for long. It must report the records that its source has deleted before it had them.
    pub(super) async fn pass_standby(&self, random: &mut Random) {
        let standby = self.standby.as_ref().expect("the plan has a standby");
        let down = &[*random.pick(standby.brokers())];
        // The standby lists no end while it copies a partition again. If that takes longer than `delete.retention.ms`,
        // it starts over until the producers pause.
        self.is_idle.set([self.plan.has(Feature::Compaction); 2]);

        // A mirror begins wherever its source does, and other brokers would go on copying.
        let is_due = offsets(standby, OffsetSpec::Latest).await.map(|end| end > 0 && standby.brokers() == down);
        standby.kill(down).await;
        let copied_max = offsets(&self.cluster, OffsetSpec::Latest).await;
        self.is_idle.take();
        sleep_ms(random.between(3_500, 5_000)).await;
        if self.plan.actions.contains(&Action::DeleteRecords) {
            self.delete_records(&self.cluster.client, 0, (copied_max[0] + 1).min(self.ends()[0])).await;
        }
        let starts = offsets(&self.cluster, OffsetSpec::Earliest).await;
        standby.start(down).await;
        for index in (0..PARTITIONS.len()).filter(|index| is_due[*index] && starts[*index] > copied_max[*index]) {
            retry("rule 5: the standby reports the records that it has missed", async || {
                let topics = standby.mirror_status().await.map(|status| status.topics).unwrap_or_default();
                let topic = topics.into_iter().find(|topic| topic.name == TOPIC);
                let missed = topic.and_then(|topic| Some(topic.partitions.get(index)?.missed_records));
                if missed >= Some(starts[index] - copied_max[index]) { Ok(()) } else { Err(missed) }
            })
            .await;
            self.reach("passed standby");
        }
    }
}

async fn offsets(cluster: &Cluster, spec: OffsetSpec) -> [i64; 2] {
    let list = async || cluster.client.list_offsets(TOPIC, &PARTITIONS.map(|partition| (partition, spec))).await;
    let found = retry("rule 4: offsets are listed", list).await;
    PARTITIONS.map(|partition| found[&partition].offset)
}
