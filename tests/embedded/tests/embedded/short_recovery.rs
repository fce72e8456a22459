//! After a crash, a broker reads only what follows its segment checkpoints, and still heals damage on either side of one.

use std::collections::BTreeMap;

use stream_disk::Disk;
use stream_embedded::{Cluster, Operation, Scratch, eventually, on_virtual_host, record};

use crate::backup::CONTINUOUS;
use crate::recovery::{assert_nothing_is_lost, damage_epoch};
use crate::repair::one_node;

const LOG: &str = "orders-0";
const RESUMED: &str = "before segment checkpoints";
const EVERY_FIVE_SECONDS: &str = "log.flush.offset.checkpoint.interval.ms=5000";
const VALUE_BYTES: usize = 1_000;

type Values = BTreeMap<i64, String>;

async fn write(cluster: &Cluster, values: &mut Values) {
    for _ in 0..5 {
        let value = format!("{:0VALUE_BYTES$}", values.len());
        assert_eq!(cluster.produce("orders", 0, &value).await, values.len() as i64, "offsets are reused");
        values.insert(values.len() as i64, value);
    }
}

async fn wait_for_checkpoints(cluster: &Cluster) {
    let has_checkpoint = |node: &i32| {
        let path = cluster.partition_dir(*node, LOG).join("00000000000000000000.hanzo-checkpoint.deleted");
        cluster.disk(*node).file_len(&path).is_ok()
    };
    eventually("every replica has a checkpoint", async || cluster.brokers().iter().all(has_checkpoint)).await;
}

/// Ten batches in one segment, with a checkpoint after the fifth.
async fn write_around_a_checkpoint(cluster: &Cluster) -> Values {
    let mut values = Values::new();
    // With this, a checkpoint takes more than four batches.
    cluster.create_topic("orders", &[cluster.brokers()], "index.interval.bytes=75").await;
    write(cluster, &mut values).await;
    wait_for_checkpoints(cluster).await;
    write(cluster, &mut values).await;
    values
}

#[test]
fn a_damaged_leader_epoch_is_corrected_on_both_sides_of_a_checkpoint() {
    on_virtual_host(async || {
        for offset in [2, 4, 5, 9] {
            let settings = format!("{EVERY_FIVE_SECONDS} hanzo.journal.bytes=0 min.insync.replicas=2");
            let cluster = Cluster::with_controller(&settings).await;
            let mut values = write_around_a_checkpoint(&cluster).await;
            cluster.kill(&cluster.nodes()).await;
            damage_epoch(&cluster, 2, offset);
            cluster.start(&cluster.nodes()).await;
            // The checkpoint's own batch no longer matches it.
            assert_eq!(cluster.logged(RESUMED).len(), if offset == 4 { 2 } else { 3 });
            let elected = cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 3).await;
            assert!(elected.leader_epoch < 1 << 16, "the damaged epoch has won the election");
            write(&cluster, &mut values).await;
            assert_nothing_is_lost(&cluster, &values).await;
        }
    });
}

#[test]
fn the_backup_heals_the_active_segment_on_both_sides_of_a_checkpoint() {
    on_virtual_host(async || {
        let batch = record(None, Some(&"0".repeat(VALUE_BYTES))).len();
        for (harm, offset) in [("zeros", 1), ("zeros", 4), ("zeros", 7), ("cut", 0), ("cut", 3), ("cut", 7), ("rm", 0)]
        {
            let scratch = Scratch::create();
            let cluster = one_node(&format!("{EVERY_FIVE_SECONDS} {CONTINUOUS} {}", scratch.store("store"))).await;
            let mut values = write_around_a_checkpoint(&cluster).await;
            cluster.wait_for_tail(&[1]).await;
            cluster.kill(&[1]).await;
            let segment = &cluster.segments(1, LOG)[0];
            let block = (offset * batch).next_multiple_of(512);
            let harmed = match harm {
                "zeros" => cluster.disk(1).damage(segment, |content| content[block..][..512].fill(0)),
                "cut" => cluster.disk(1).damage(segment, |content| content.truncate(offset * batch)),
                _ => cluster.disk(1).remove(segment),
            };
            harmed.expect("the segment is there");
            cluster.start(&[1]).await;
            write(&cluster, &mut values).await;
            // No consumer has read it yet.
            eventually("the log is healed", async || cluster.stored(1, LOG) == values).await;
            assert_eq!(cluster.logged(RESUMED).len(), usize::from(matches!(offset, 1 | 7)), "{harm} at {offset}");
            cluster.kill(&[1]).await;
            cluster.start(&[1]).await;
            assert_eq!(cluster.read("orders", 0).await, values, "{harm} at {offset}");
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn the_scrub_reads_what_recovery_has_skipped_first_and_active_segments_later() {
    on_virtual_host(async || {
        // At the first rate, the first pass begins after an hour and a half.
        for (rate, crashes) in [(100_000, true), (1 << 30, false)] {
            let cluster = one_node(&format!("{EVERY_FIVE_SECONDS} hanzo.scrub.bytes.per.second={rate}")).await;
            write_around_a_checkpoint(&cluster).await;
            assert!(cluster.flip_bit(1, LOG, 1));
            if crashes {
                cluster.kill(&[1]).await;
                cluster.start(&[1]).await;
            }
            cluster.wait_for_line("the scrub found damage").await;
            cluster.wait_for_problem(&["damaged-log"]).await;
        }
    });
}

#[test]
fn a_long_recovery_logs_its_progress() {
    on_virtual_host(async || {
        let cluster = one_node(EVERY_FIVE_SECONDS).await;
        write_around_a_checkpoint(&cluster).await;
        cluster.kill(&[1]).await;
        let segment = cluster.segments(1, LOG).remove(0);
        let pause = cluster.pause_disk(1, move |operation, path, _| operation == Operation::Read && path == segment);
        cluster.launch(&[1]);
        cluster.wait_for_line("still opening logs after 5 s: 0 of 1 are done, and orders-0 is next").await;
        drop(pause);
        cluster.wait_for_line(RESUMED).await;
    });
}
