//! No replica gives up committed records on a guess: not for a leader that lacks them, and not for a copy that nobody has verified.

use std::collections::BTreeMap;

use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_embedded::{Cluster, Scratch, eventually, fetch_request, never, on_virtual_host};

use crate::backup::TIERING;
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node, write_segments};

const LOG: &str = "orders-0";
const SETTINGS: &str = "hanzo.journal.bytes=0 hanzo.scrub.bytes.per.second=0";

type Values = BTreeMap<i64, String>;

/// Broker 1 leads again after a clean stop, and nothing on its disk shows that it lacks offsets 12 to 15. Broker 2 is stopped.
async fn leader_with_a_shorter_log(min_isr: i32) -> (Cluster, Values) {
    let cluster = Cluster::with_controller(SETTINGS).await;
    let values = write_segments(&cluster, &[1, 2], &format!("min.insync.replicas={min_isr}")).await;
    let request = fetch_request("orders", 0, 0);
    eventually("the follower knows what is committed", async || {
        cluster.fetch_from(2, &request).await.high_watermark == 16
    })
    .await;
    cluster.stop(&[2]).await;
    cluster.stop(&[1]).await;
    assert!(cluster.remove_segment(1, LOG, 12));
    let (disk, dir) = (cluster.disk(1), cluster.partition_dir(1, LOG).with_file_name(""));
    for file in disk.list(&dir).expect("it is there") {
        if file.name.contains("checkpoint") || file.name.contains("extent") {
            disk.remove(&dir.join(file.name)).expect("it was just listed");
        }
    }
    cluster.start(&[1]).await;
    cluster.wait_for_partition("orders", 0, |partition| partition.leader == 1).await;
    (cluster, values)
}

async fn assert_replicas_have(cluster: &Cluster, nodes: &[i32], values: &Values, complaint: &str) {
    for node in nodes {
        cluster.elect("orders", 0, *node).await;
        assert_eq!(&cluster.read("orders", 0).await, values, "{complaint} on {node}");
        cluster.wait_until_healthy().await;
    }
}

#[test]
fn a_leader_that_lacks_committed_records_yields() {
    on_virtual_host(async || {
        // With 2, the follower is an eligible leader replica.
        for min_isr in [1, 2] {
            let (cluster, values) = leader_with_a_shorter_log(min_isr).await;
            cluster.start(&[2]).await;
            cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;
            assert_replicas_have(&cluster, &[2, 1], &values, "records are lost").await;
        }
    });
}

#[test]
fn if_that_leader_has_acknowledged_others_the_operator_decides() {
    on_virtual_host(async || {
        let (cluster, mut values) = leader_with_a_shorter_log(1).await;
        assert_eq!(cluster.produce("orders", 0, "newer").await, 12);
        cluster.start(&[2]).await;
        cluster.wait_for_problem(&["replica-diverged"]).await;
        never("the follower joins", cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2))
            .await;
        assert_eq!(cluster.stored(2, LOG), values);
        let report = cluster.force_loss(2, "orders").await;
        assert_eq!((report.holes[0].first, report.holes[0].last), (12, 15));
        let set_aside = values.split_off(&12);
        values.insert(12, "newer".to_owned());
        assert_replicas_have(&cluster, &[2, 1], &values, "the replicas differ").await;
        let anywhere = cluster.stored_anywhere(2, LOG);
        assert!(set_aside.into_iter().all(|record| anywhere.contains(&record)), "{anywhere:?}");
    });
}

#[test]
fn a_replica_that_was_absent_when_a_loss_was_accepted_agrees_with_the_others() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let mut values = write_segments(&cluster, &[1, 2], "min.insync.replicas=1").await;
        cluster.stop(&[2]).await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 4));
        cluster.start(&[1]).await;
        assert!(cluster.accept_loss("orders", 0, false).await.refusal.is_some());
        cluster.force_loss(1, "orders").await;
        let lost: Values = values.extract_if(4..8, |_, _| true).collect();
        values.insert(cluster.produce("orders", 0, "next").await, "next".to_owned());
        // The metadata remembers it.
        cluster.stop(&[1, 4]).await;
        cluster.start(&[1, 2, 4]).await;
        assert_replicas_have(&cluster, &[2, 1], &values, "the replicas differ").await;
        let anywhere = cluster.stored_anywhere(2, LOG);
        assert!(lost.into_iter().all(|record| anywhere.contains(&record)), "{anywhere:?}");
    });
}

#[test]
fn the_last_replica_is_verified_before_the_others_go() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &[1, 2, 3], "").await;
        cluster.stop(&[3]).await;
        assert!(cluster.flip_bit(3, LOG, 5));
        cluster.start(&[3]).await;
        cluster.wait_until_healthy().await;
        cluster.reassign("orders", 0, &[3]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.replicas == [3]).await;
        assert!(cluster.has_only_intact_batches(3, LOG), "the only copy is damaged");
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_tiered_segment_is_verified_before_local_retention_deletes_its_other_copy() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} hanzo.scrub.bytes.per.second=0 {}", scratch.store("store"))).await;
        let values = write_segments(&cluster, &[1], "remote.storage.enable=true").await;
        eventually("three segments are tiered", async || scratch.tiered_records("store").len() == 12).await;
        let is_log = |path: &std::path::PathBuf| path.extension().is_some_and(|extension| extension == "log");
        let object = scratch.files("store").into_iter().find(is_log).expect("a segment is tiered");
        let intact = std::fs::read(&object).expect("it was just listed");
        let mut damaged = intact.clone();
        damaged[intact.len() - 2] ^= 1;
        std::fs::write(&object, damaged).expect("the store is writable");
        cluster.alter_config(&stream_client::ConfigResource::topic("orders"), "local.retention.bytes=1").await;
        eventually("local retention has run", async || cluster.segments(1, LOG).len() == 1).await;
        assert!(std::fs::read(&object).is_ok_and(|content| content == intact), "the only copy is damaged");
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_former_leader_that_has_lost_the_segment_of_its_uncommitted_records_follows_the_tier() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = Cluster::with_controller(&format!("{TIERING} {SETTINGS} {}", scratch.store("store"))).await;
        let mut values = write_segments(&cluster, &[1, 2], "remote.storage.enable=true local.retention.bytes=1").await;
        eventually("three segments are only in the tier", async || cluster.segments(1, LOG).len() == 1).await;
        let batch = |segment: i64, value: &str| {
            batch_at(BatchBuilder::new(), stream_client::wall_millis() + segment * SEGMENT_STEP_MS, "key", value)
        };

        // Its high watermark then starts at the second of these, although neither is committed.
        cluster.cut(&[1], &[2]);
        assert_eq!(cluster.append(1, "orders", &batch(3, "orphan")).await, 16);
        assert_eq!(cluster.append(1, "orders", &batch(4, "orphan in the next segment")).await, 17);
        cluster.kill(&[1]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.leader == 2).await;
        cluster.heal_network();
        assert!(cluster.remove_segment(1, LOG, 16));

        for (segment, value) in [(3, "a"), (3, "b"), (3, "c"), (4, "d")] {
            values.insert(cluster.produce_batch("orders", 0, &batch(segment, value)).await, value.to_owned());
        }
        eventually("those offsets are tiered", async || scratch.tiered_records("store").len() == 19).await;
        cluster.start(&[1]).await;

        cluster.wait_until_healthy().await;
        cluster.elect("orders", 0, 1).await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn committed_records_that_recovery_sets_aside_are_a_problem_without_another_copy() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        for _ in 0..3 {
            cluster.produce("orders", 0, "acknowledged").await;
        }
        cluster.kill(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 2));
        for _ in 0..2 {
            cluster.start(&[1]).await;
            cluster.produce("orders", 0, "another").await;
            cluster.wait_for_problem(&["were committed and are in no log"]).await;
            cluster.stop(&[1]).await;
        }
    });
}
