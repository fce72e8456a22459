//! A broker's second disk fails and stays failed. Its replicas stay offline, and the other replicas serve every client.

use std::path::{Path, PathBuf};

use stream_sim::random::Random;

use crate::cluster::LOG_DIR;
use crate::disk::DirFailure;
use crate::ledger::clients::TOTALS;
use crate::ledger::{PARTITIONS, Run, TOPIC, log_name, sleep_ms};
use crate::{eventually, retry};

/// A Fetch from before the failure may still put a replica into the ISR, until its broker has repeated its report.
const REPORT_MS: u64 = 2_000;

impl Run {
    pub(super) async fn fail_disk(&self, random: &mut Random) {
        let cluster = &self.cluster;
        // Each request for the other disk cancels a move. One of a long log takes longer than the operator's pauses,
        // and would never end.
        self.keeps_log_dirs.set(true);
        self.keep_all_replicas().await;

        // A broker notices a failure only when it uses the disk.
        let partition = *random.pick(&PARTITIONS);
        let broker = *random.pick(&cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas);
        let dir = second_disk();
        eventually("rule 4: the replica moves to the second disk", async || {
            let _ = cluster.client.alter_replica_log_dir(broker, (TOPIC, partition), &dir.to_string_lossy()).await;
            cluster.partition_dir(broker, &log_name(partition)).starts_with(&dir)
        })
        .await;

        cluster.set_dir_failure(broker, &dir, Some(*random.pick(&[DirFailure::ReadOnly, DirFailure::Io])));
        self.keeps_log_dirs.set(false);
        self.check_failed_disk(broker).await;

        if random.chance(500) {
            cluster.kill(&[broker]).await;
            cluster.start(&[broker]).await;
            self.reach("start with a failed disk");
            if self.has_sole_replicas() {
                self.expect_forgotten_producers(broker);
            }
            self.check_failed_disk(broker).await;
        }

        cluster.kill(&[broker]).await;
        cluster.set_dir_failure(broker, &dir, None);
        cluster.start(&[broker]).await;
    }

    /// A sole replica that a start has missed counts as lost. Once back, it forgets its producers, as after a refill.
    fn expect_forgotten_producers(&self, broker: i32) {
        for partition in PARTITIONS {
            if self.cluster.partition_dir(broker, &log_name(partition)).starts_with(second_disk()) {
                let end = self.ends()[partition as usize];
                self.model.borrow_mut().partition(partition).may_forget_producers_below = end;
            }
        }
    }

    async fn check_failed_disk(&self, broker: i32) {
        self.cluster.wait_for_problem(&["failed-log-directory"]).await;

        // Only a replica that is at its leader's log end could rejoin.
        self.is_idle.set([true; 2]);
        sleep_ms(REPORT_MS).await;
        self.assert_offline(broker).await;
        self.is_idle.take();

        if !self.has_sole_replicas() {
            self.wait_for_each_client("while a disk stays failed").await;
            self.assert_offline(broker).await;
        }
    }

    async fn assert_offline(&self, broker: i32) {
        let cluster = &self.cluster;
        for topic in [TOPIC, TOTALS, "__consumer_offsets"] {
            let metadata = retry("rule 4: the topic is described", async || cluster.client.topic(topic).await).await;
            for state in PARTITIONS.iter().filter_map(|index| metadata.partition(*index)) {
                let log = format!("{topic}-{}", state.index);
                if !state.replicas.contains(&broker) || !cluster.partition_dir(broker, &log).starts_with(second_disk())
                {
                    continue;
                }

                let what = format!("rule 4: {log} is on the failed disk of {broker}");
                assert!(state.leader != broker, "{what}, and leads: {state:?}");
                assert!(state.replicas.len() == 1 || !state.isr.contains(&broker), "{what}, and in the ISR: {state:?}");
                assert!(state.offline.contains(&broker), "{what}, and not listed as offline: {state:?}");
                self.reach("offline replica");
            }
        }
    }
}

/// The first has the metadata log, without which the broker exits.
fn second_disk() -> PathBuf {
    Path::new(LOG_DIR).join("b")
}
