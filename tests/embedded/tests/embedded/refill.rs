//! A broker with two disks refills its sole replicas from the backup.

use std::path::Path;

use stream_client::ConfigResource;
use stream_embedded::{Cluster, Operation, Scratch, eventually, on_virtual_host};

use crate::alter_replica_log_dirs::{FIRST, SECOND};
use crate::backup::{CONTINUOUS, commit, committed, set_store_down};
use crate::repair::write_segments;

const LOG: &str = "orders-0";

/// Broker 1 is a single node if it is the voter.
async fn two_disks(voter: i32, scratch: &Scratch) -> Cluster {
    let settings =
        format!("log.dirs={{dir}}/a,{{dir}}/b hanzo.journal.bytes=0 {CONTINUOUS} {}", scratch.store("store"));
    let cluster = Cluster::new(&[1], &[voter], &settings);
    cluster.start_all().await;
    cluster
}

async fn move_to(cluster: &Cluster, dir: &str) {
    eventually("the partition has moved", async || {
        let _ = cluster.client.alter_replica_log_dir(1, ("orders", 0), dir).await;
        cluster.partition_dir(1, LOG).starts_with(dir)
    })
    .await;
}

#[test]
fn a_partition_that_moves_during_its_repair_keeps_its_beginning() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = two_disks(1, &scratch).await;
        let values = write_segments(&cluster, &[1], "").await;
        move_to(&cluster, FIRST).await;
        cluster.back_up(&[1]).await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 0));

        let is_staged = |path: &Path| path.to_string_lossy().ends_with(".log.repaired");
        let pause = cluster
            .pause_disk(1, move |operation, path, is_done| operation == Operation::Sync && is_done && is_staged(path));
        cluster.start(&[1]).await;
        pause.reached().await;
        move_to(&cluster, SECOND).await;
        drop(pause);

        let outcome = cluster.wait_for_line("offsets 0 to 3 are restored");
        tokio::select! {
            _ = outcome => {}
            line = cluster.wait_for_line("offsets 0 to 3 are lost") => panic!("the backup has them: {line}"),
        }
        assert_eq!(cluster.read("orders", 0).await, values);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_forgotten_disk_is_refilled_even_after_an_outage_of_the_store_and_a_crash() {
    on_virtual_host(async || {
        for (voter, crashes) in [(1, false), (1, true), (2, false), (2, true)] {
            let scratch = Scratch::create();
            let cluster = two_disks(voter, &scratch).await;
            let values = write_segments(&cluster, &[1], "").await;
            move_to(&cluster, SECOND).await;
            // As if the group had read records that the backup lacks.
            commit(&cluster, 20).await;
            cluster.wait_for_tail(&[1]).await;
            cluster.kill(&[1]).await;

            cluster.change_settings(&format!("log.dirs={FIRST}"));
            cluster.start(&[1]).await;
            set_store_down(&scratch, "store", true);
            cluster.alter_config(&ConfigResource::broker(1), &format!("hanzo.log.dirs.forget={SECOND}")).await;
            cluster.wait_for_problem(&["awaited-backup"]).await;
            if crashes {
                cluster.kill(&[1]).await;
                cluster.start(&[1]).await;
            }
            set_store_down(&scratch, "store", false);

            assert_eq!(cluster.read("orders", 0).await, values);
            eventually("the commit is reset to the log end", async || committed(&cluster, "orders").await == Some(16))
                .await;
            assert_eq!(cluster.produce("orders", 0, "new").await, 16);
            cluster.wait_until_healthy().await;
        }
    });
}
