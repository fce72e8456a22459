//! The kernel reports a write error to one fsync, and the next one succeeds although the data is lost.

use std::time::Duration;

use stream_disk::Disk;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, eventually, never, on_virtual_host, produce_request, record};

const SEGMENT: &str = "orders-0/00000000000000000000.log";

/// Produces until the journal, which is created after the first writes, has entries of the segment.
async fn fill_journal(cluster: &Cluster) {
    let journal = cluster.partition_dir(1, "orders-0").with_file_name("hanzo-journal");
    eventually("the journal has a record", async || {
        cluster.produce("orders", 0, "journaled").await;
        cluster.disk(1).read_ignoring_errors(&journal).windows(9).any(|bytes| bytes == b"journaled")
    })
    .await;
}

#[test]
fn a_record_is_not_acknowledged_if_a_checkpoint_got_the_error_of_its_fsync() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;
        fill_journal(&cluster).await;
        let acknowledged = cluster.read("orders", 0).await;

        // Holds two fsyncs before they run, and then the first one before it returns.
        let mut steps = 0;
        let pause = cluster.pause_disk(1, move |operation, path, _| {
            let is_step = operation == Operation::Sync && path.ends_with(SEGMENT);
            steps += usize::from(is_step);
            is_step && steps <= 3
        });

        // The first is that of the journal's periodic checkpoint.
        cluster.fail_next_sync(1, SEGMENT);
        pause.reached().await;

        // This record is too large for the journal, so the log syncs the segment itself.
        let request = produce_request("orders", 0, &record(None, Some(&"large".repeat(60_000))));
        let mut produce = Box::pin(cluster.try_to_produce(1, 12, &request));
        tokio::select! {
            response = &mut produce => panic!("a response before the fsync: {response:?}"),
            () = pause.reached_times(2) => {}
        }

        // The checkpoint's fsync drops the record, and the log's own then finds nothing to write.
        pause.release_oldest();
        pause.reached_times(3).await;
        pause.release_oldest();
        never("the acknowledgement", &mut produce).await;

        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.start(&[1]).await;
        assert_eq!(cluster.read("orders", 0).await, acknowledged);
    });
}

#[test]
fn a_vote_is_stored_after_its_fsync_found_no_space() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;

        // One of the three is the active controller, and its successor needs both other votes.
        let mut has_failed = false;
        for (killed, voters) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
            for voter in voters {
                cluster.fail_next_sync_for_space(voter, "quorum-state");
            }
            cluster.kill(&[killed]).await;
            cluster.create_topic(&format!("without-{killed}"), &[&voters], "").await;
            has_failed |= voters.iter().all(|voter| cluster.has_failed_sync(*voter));
            cluster.start(&[killed]).await;
        }
        assert!(has_failed, "there was no election");
    });
}

#[test]
fn a_directory_stays_online_if_the_fsync_of_a_temporary_file_finds_no_space() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "log.flush.offset.checkpoint.interval.ms=1000");
        cluster.start_all().await;
        cluster.fail_next_sync_for_space(1, "hanzo-journal.tmp");
        cluster.create_topic("orders", &[&[1]], "").await;
        fill_journal(&cluster).await;
        assert!(cluster.has_failed_sync(1));

        let dir = cluster.partition_dir(1, "orders-0");
        let value = "value".repeat(40_000);
        let files = [
            ("hanzo-checkpoint.tmp", dir.join("00000000000000000000.hanzo-checkpoint.deleted")),
            ("hanzo-extents.tmp", dir.with_file_name("hanzo-extents")),
        ];
        for (temporary, path) in files {
            cluster.fail_next_sync_for_space(1, temporary);
            eventually("the fsync fails, and a retry writes the file", async || {
                cluster.produce("orders", 0, &value).await;
                tokio::time::sleep(Duration::from_secs(1)).await;
                cluster.has_failed_sync(1) && cluster.disk(1).file_len(&path).is_ok()
            })
            .await;
        }
        cluster.wait_until_healthy().await;
    });
}
