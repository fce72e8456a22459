//! A full disk leaves nothing behind that outlasts it. The files that the next start depends on are written even then.

use std::path::Path;

use stream_client::ConfigResource;
use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_embedded::{Cluster, Operation, on_virtual_host};

use crate::acks::{wait_until_stored, with_orders};
use crate::deletion::delete_records;
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node, write_segments};

const RUN_MARKER: &str = "hanzo-broker-epoch";

/// Takes broker 1's reserved space for this file away, as if the disk had always been full.
fn remove_spare(cluster: &Cluster, name: &str) {
    let spare = cluster.partition_dir(1, "orders-0").with_file_name(format!("{name}.spare"));
    cluster.disk(1).remove(&spare).expect("removes");
}

/// Starts broker 1, and kills it before it does this to its run marker.
async fn crash_before(cluster: &Cluster, change: Operation) {
    let is_marker = |path: &Path| path.to_string_lossy().contains(RUN_MARKER);
    let pause = cluster.pause_disk(1, move |operation, path, _| operation == change && is_marker(path));
    tokio::select! {
        () = cluster.start(&[1]) => panic!("it is ready without its run marker"),
        () = pause.reached() => cluster.kill(&[1]).await,
    }
}

async fn assert_nothing_is_lost(cluster: &Cluster) {
    cluster.start(&[1]).await;
    assert_eq!(cluster.produce("orders", 0, "second").await, 1);
    assert_eq!(cluster.logged("no complete replica"), [""; 0]);
}

#[test]
fn a_crash_after_the_registration_on_a_full_disk_is_not_taken_for_a_lost_disk() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1], "").await;
        cluster.kill(&[1]).await;

        // The registered broker finds no room for its new marker, and is about to remove the old one.
        cluster.set_disk_full(1, true);
        crash_before(&cluster, Operation::Remove).await;
        let starts = cluster.partition_dir(1, "orders-0").with_file_name("hanzo-broker-starts");
        assert!(cluster.disk(1).file_len(&starts).is_ok_and(|bytes| bytes > 0));

        assert_nothing_is_lost(&cluster).await;
    });
}

#[test]
fn a_crash_after_a_registration_that_could_not_be_recorded_is_not_taken_for_a_lost_disk() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1], "").await;
        cluster.kill(&[1]).await;

        remove_spare(&cluster, "hanzo-broker-starts");
        cluster.fail_next_sync_for_space(1, "hanzo-broker-starts");
        crash_before(&cluster, Operation::Create).await;

        assert_nothing_is_lost(&cluster).await;
    });
}

#[test]
fn a_segment_that_is_lost_after_a_full_disk_is_reported() {
    on_virtual_host(async || {
        let cluster = one_node("log.flush.offset.checkpoint.interval.ms=100").await;
        write_segments(&cluster, &[1], "").await;
        cluster.create_topic("other", &[&[1]], "").await;
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;

        cluster.produce("other", 0, "moves the recovery point").await;
        cluster.set_disk_full(1, true);
        cluster.wait_for_line("cannot write the checkpoint files").await;
        cluster.kill(&[1]).await;

        // Only `hanzo-extents` knows that the log began earlier.
        assert!(cluster.remove_segment(1, "orders-0", 0));
        cluster.start(&[1]).await;
        cluster.wait_for_problem(&["orders-0 has lost its records at offsets 0 to 3"]).await;
    });
}

#[test]
fn retention_on_a_full_disk_is_no_loss_after_two_crashes() {
    on_virtual_host(async || {
        for has_spare in [true, false] {
            let cluster = one_node("").await;
            write_segments(&cluster, &[1], "").await;
            if !has_spare {
                remove_spare(&cluster, "hanzo-extents");
            }
            cluster.set_disk_full(1, true);
            cluster.alter_config(&ConfigResource::topic("orders"), "retention.bytes=1").await;
            cluster.wait_for_line("the log starts at 12").await;
            for _ in 0..2 {
                cluster.kill(&[1]).await;
                cluster.start(&[1]).await;
            }
            cluster.wait_until_healthy().await;
            assert_eq!(cluster.logged("are missing"), [""; 0]);
        }
    });
}

#[test]
fn retention_on_a_full_disk_is_no_loss_after_another_topics_checkpoint() {
    on_virtual_host(async || {
        for has_spare in [true, false] {
            let cluster = one_node("log.flush.offset.checkpoint.interval.ms=600000").await;
            write_segments(&cluster, &[1], "").await;
            cluster.create_topic("other", &[&[1]], "").await;
            cluster.stop(&[1]).await;
            cluster.start(&[1]).await;
            cluster.produce("other", 0, "purged").await;
            if !has_spare {
                remove_spare(&cluster, "hanzo-extents");
            }
            cluster.set_disk_full(1, true);
            cluster.alter_config(&ConfigResource::topic("orders"), "retention.bytes=1").await;
            cluster.wait_for_line("the log starts at 12").await;
            cluster.wait_for_line("cannot write the checkpoint files").await;
            cluster.set_disk_full(1, false);
            delete_records(&cluster, 1, "other", 1).await;
            cluster.kill(&[1]).await;
            cluster.start(&[1]).await;
            assert_eq!(cluster.logged("are missing"), [""; 0], "nothing is missing");
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn a_follower_resumes_after_its_disk_has_filled_in_the_middle_of_a_response() {
    on_virtual_host(async || {
        for policy in ["auto", "always"] {
            // No checkpoint syncs the follower's log for it.
            let settings = format!("hanzo.flush.policy={policy} log.flush.offset.checkpoint.interval.ms=3600000");
            let cluster = with_orders(&settings, &[1, 2, 3], "").await;
            cluster.stop(&[3]).await;

            // The leader keeps these in one segment, and the follower will need two.
            let start = stream_client::wall_millis();
            for (value, time) in [("early", start), ("late", start + SEGMENT_STEP_MS)] {
                cluster.produce_batch("orders", 0, &batch_at(BatchBuilder::new(), time, value, value)).await;
            }
            cluster.alter_config(&ConfigResource::topic("orders"), "segment.ms=300000").await;

            let segment = cluster.segments(3, "orders-0").remove(0);
            let first_write = cluster.pause_disk(3, move |operation, path, is_done| {
                operation == Operation::Write && path == segment && is_done
            });
            cluster.launch(&[3]);
            first_write.reached().await;
            cluster.set_disk_full(3, true);
            drop(first_write);
            cluster.wait_for_line("cannot append the leader's records: no space").await;
            assert_eq!(cluster.stored(3, "orders-0").len(), 2, "a part of the response is written");

            cluster.set_disk_full(3, false);
            wait_until_stored(&cluster, 3, "late").await;
            cluster.wait_until_healthy().await;
        }
    });
}
