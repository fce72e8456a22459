//! A follower removes exactly the records that its new leader lacks, and everything that it derived from them.

use std::time::Duration;

use stream_client::ConfigResource;
use stream_codec::batch::BatchBuilder;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, FailingOpens, Operation, eventually, never, on_virtual_host, record, script_finds};
use tokio::time::sleep;

use crate::acks::{NO_TIMEOUTS, commit_behind_the_followers_backs, with_orders};
use crate::deletion::delete_records;
use crate::elections::assert_every_replica_has;
use crate::repair::{SEGMENT_STEP_MS, batch_at};

/// Broker 1 appends `orphan` alone, and then follows broker 2.
async fn orphan_a_record(cluster: &Cluster) {
    cluster.cut(&[1], &[2]);
    cluster.append(1, "orders", &record(None, Some("orphan"))).await;
    cluster.elect("orders", 0, 2).await;
    cluster.wait_for_line("node 2 INFO broker 2 elected leader").await;
    cluster.heal_network();
}

#[test]
fn a_former_leader_truncates_what_was_never_committed() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "").await;
        orphan_a_record(&cluster).await;
        cluster.produce("orders", 0, "second").await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}

/// The broker's disk is full, and refuses a truncation. Then it has room until the retry is about to do `removal` to the segment.
async fn refuse_and_fill_halfway(cluster: &Cluster, node: i32, removal: Operation) {
    let refusal = cluster.wait_for_line("cannot truncate the log").await;
    assert!(refusal.contains("no storage space"), "{refusal}");
    let halfway = cluster.pause_disk(node, move |operation, path, _| {
        operation == removal && path.ends_with("orders-0/00000000000000000000.log")
    });
    cluster.set_disk_full(node, false);
    halfway.reached().await;
    cluster.set_disk_full(node, true);
    drop(halfway);
    never("a full disk ends the broker", cluster.wait_for_line("exited")).await;
    cluster.set_disk_full(node, false);
}

#[test]
fn a_truncation_that_has_begun_waits_for_a_file_descriptor() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "").await;
        orphan_a_record(&cluster).await;
        let halfway = cluster.pause_disk(1, |operation, path, _| {
            operation == Operation::Write && path.ends_with("orders-0/00000000000000000000.log")
        });
        halfway.reached().await;

        cluster.set_failing_opens(1, Some(FailingOpens::all()));
        drop(halfway);
        never("a lack of descriptors ends the broker", cluster.wait_for_line("exited")).await;
        assert!(cluster.has_failed_open(1));
        cluster.set_failing_opens(1, None);

        cluster.produce("orders", 0, "second").await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_truncation_waits_for_space() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "").await;
        orphan_a_record(&cluster).await;
        cluster.set_disk_full(1, true);
        refuse_and_fill_halfway(&cluster, 1, Operation::Write).await;
        cluster.produce("orders", 0, "second").await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_new_replica_waits_for_space_to_begin_at_the_leaders_log_start() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        delete_records(&cluster, 1, "orders", 1).await;
        cluster.produce("orders", 0, "second").await;
        cluster.cut(&[1], &[2]);
        cluster.reassign("orders", 0, &[1, 2]).await;
        eventually("broker 2 has an empty log", async || cluster.segments(2, "orders-0").len() == 1).await;
        cluster.set_disk_full(2, true);
        cluster.heal_network();
        refuse_and_fill_halfway(&cluster, 2, Operation::Remove).await;
        cluster.elect("orders", 0, 2).await;
        assert_eq!(Vec::from_iter(cluster.stored(2, "orders-0")), [(1, "second".to_owned())]);
        assert_eq!(cluster.logged("damaged"), [""; 0]);
    });
}

#[test]
fn a_follower_keeps_committed_records_above_its_own_high_watermark() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2, 3], "").await;
        commit_behind_the_followers_backs(&cluster).await;
        let truncated = cluster.pause_disk(3, |operation, path, is_done| {
            is_done && operation == Operation::Write && path.ends_with("orders-0/00000000000000000000.log")
        });
        cluster.kill(&[1]).await;
        truncated.reached().await;
        let stored = Vec::from_iter(cluster.stored(3, "orders-0").into_values());
        assert_eq!(stored, ["first", "second"], "only the last record is truncated");
    });
}

#[test]
fn the_journal_does_not_bring_a_truncated_record_back() {
    script_finds(&[("journal-replayed-across-truncation", "it stays truncated")], async || {
        let cluster = with_orders(&format!("{NO_TIMEOUTS} hanzo.flush.policy=always"), &[1, 2], "").await;
        orphan_a_record(&cluster).await;
        eventually("broker 1 truncates", async || cluster.stored(1, "orders-0").len() == 1).await;
        sleep(Duration::from_millis(20)).await;
        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.cut(&[2], &[1]);
        cluster.start(&[1]).await;
        assert_eq!(cluster.stored(1, "orders-0").len(), 1, "it stays truncated");
    });
}

#[test]
fn the_event_id_of_a_truncated_record_is_forgotten() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "hanzo.dedup.id=header:id").await;
        orphan_a_record(&cluster).await;
        cluster.produce("orders", 0, "second").await;
        cluster.elect("orders", 0, 1).await;
        cluster.produce("orders", 0, "orphan").await;
        assert_every_replica_has(&cluster, &["first", "second", "orphan"]).await;
    });
}

#[test]
fn a_repeated_event_is_not_acknowledged_while_its_original_can_be_truncated() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "hanzo.dedup.id=header:id").await;
        cluster.freeze(2);
        cluster.append(1, "orders", &record(None, Some("second"))).await;
        let mut repeated = Box::pin(cluster.produce("orders", 0, "second"));
        never("an acknowledgement", &mut repeated).await;
        cluster.thaw(2);
        repeated.await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn an_unclean_election_brings_back_the_values_that_a_follower_had_compacted() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        let config =
            "cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0 unclean.leader.election.enable=true";
        cluster.create_topic("orders", &[&[1, 2]], config).await;
        for (key, value) in [("price", "old"), ("name", "kept")] {
            cluster.produce_batch("orders", 0, &record(Some(key), Some(value))).await;
        }
        cluster.stop(&[2]).await;
        eventually("the old value is compacted", async || {
            cluster.produce_batch("orders", 0, &record(Some("price"), Some("lost"))).await;
            !cluster.logged("INFO compacted").is_empty() && !cluster.stored(1, "orders-0").contains_key(&0)
        })
        .await;
        cluster.stop(&[1]).await;
        cluster.start(&[2]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.leader == 2).await;
        cluster.start(&[1]).await;
        assert_every_replica_has(&cluster, &["old", "kept"]).await;
        assert!(cluster.stored_anywhere(1, "orders-0").iter().any(|(_, value)| value == "lost"), "it is set aside");
    });
}

#[test]
fn an_unclean_election_brings_back_the_values_of_a_compaction_that_a_crash_interrupted() {
    on_virtual_host(async || interrupt_compaction_and_elect("cleanup.policy=compact").await);
}

#[test]
fn those_values_come_back_although_compaction_was_turned_off_meanwhile() {
    on_virtual_host(async || interrupt_compaction_and_elect("cleanup.policy=delete").await);
}

async fn interrupt_compaction_and_elect(later_policy: &str) {
    let cluster = Cluster::with_controller("").await;
    let config = "segment.ms=300000 unclean.leader.election.enable=true min.insync.replicas=1";
    cluster.create_topic("orders", &[&[1, 2]], config).await;
    let write = async |segment: i64, key, value| {
        let timestamp = stream_client::wall_millis() + segment * SEGMENT_STEP_MS;
        cluster.produce_batch("orders", 0, &batch_at(BatchBuilder::new(), timestamp, key, value)).await;
    };
    write(0, "key", "kept").await;
    write(0, "other key", "kept too").await;
    cluster.stop(&[2]).await;
    write(1, "key", "lost").await;
    write(2, "last key", "lost too").await;

    // The new segment is durable, so the next start completes the compaction. No checkpoint knows of it.
    let pause = cluster.pause_disk(1, |operation, path, _| {
        operation == Operation::Remove && path.ends_with("orders-0/00000000000000000000.log")
    });
    cluster.alter_config(&ConfigResource::topic("orders"), "cleanup.policy=compact").await;
    pause.reached().await;
    cluster.kill(&[1]).await;
    drop(pause);

    cluster.start(&[2]).await;
    cluster.wait_for_partition("orders", 0, |partition| partition.leader == 2).await;
    cluster.alter_config(&ConfigResource::topic("orders"), later_policy).await;
    cluster.start(&[1]).await;
    assert_every_replica_has(&cluster, &["kept", "kept too"]).await;
}
