//! A process that is out of file descriptors. That says nothing about its disk.

use stream_codec::batch::BatchBuilder;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, FailingOpens, never, on_virtual_host};

use crate::alter_replica_log_dirs::stopped_with_old_copy;
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node};

/// Starts the stopped node 1 from its present files once for each open of that start and of `check`, which fails.
async fn with_each_failed_open(cluster: &Cluster, check: impl AsyncFn(u64)) {
    let files = cluster.copy_files(1);
    let exits = || cluster.logged("exits after an error").len();
    for successes in 0.. {
        let earlier_exits = exits();
        cluster.restore_files(1, &files);
        cluster.set_failing_opens(1, Some(FailingOpens::one_after(successes)));
        cluster.start(&[1]).await;
        check(successes).await;

        if !cluster.has_failed_open(1) && exits() == earlier_exits {
            return assert!(successes > 30, "a start opens only {successes} files");
        }
        cluster.kill(&[1]).await;
    }
}

#[test]
fn a_voter_waits_for_a_descriptor_to_store_its_vote() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        let controller = cluster.client.describe_quorum().await.expect("the quorum has a leader").leader_id;
        let voters: Vec<i32> = cluster.nodes().into_iter().filter(|node| *node != controller).collect();

        // The election needs both votes.
        cluster.set_failing_opens(voters[0], Some(FailingOpens::all()));
        cluster.kill(&[controller]).await;
        let replicas = [voters.as_slice()];
        let mut creation = Box::pin(cluster.create_topic("orders", &replicas, ""));
        never("an election without the vote", &mut creation).await;
        assert!(cluster.has_failed_open(voters[0]));

        cluster.set_failing_opens(voters[0], None);
        creation.await;
        cluster.produce("orders", 0, "record").await;
    });
}

#[test]
fn a_failed_open_at_the_start_is_not_taken_for_a_lost_metadata_log() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic("orders", &[&[1, 2, 3]], "").await;
        cluster.produce("orders", 0, "record").await;
        cluster.stop(&[2]).await;

        cluster.set_failing_opens(2, Some(FailingOpens::one_after(0)));
        cluster.start(&[2]).await;

        cluster.wait_until_healthy().await;
        assert_eq!(cluster.logged("this node has no metadata log"), [""; 0]);
    });
}

#[test]
fn no_failed_open_of_a_start_takes_a_log_directory_offline() {
    on_virtual_host(async || {
        let cluster = one_node("log.dirs={dir}/a,{dir}/b").await;
        cluster.create_topic("orders", &[&[1], &[1]], "").await;
        for partition in [0, 1] {
            cluster.produce("orders", partition, "record").await;
        }
        cluster.kill(&[1]).await;

        with_each_failed_open(&cluster, async |successes| {
            cluster.set_failing_opens(1, None);
            cluster.wait_until_healthy().await;
            for partition in [0, 1] {
                assert_eq!(cluster.read("orders", partition).await.len(), 1, "after {successes} opens");
            }
        })
        .await;
    });
}

#[test]
fn no_failed_open_of_a_start_forgets_an_event_id() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic("orders", &[&[1]], "hanzo.dedup.id=key segment.ms=300000").await;
        let start = stream_client::wall_millis();
        let event = |id, segment| batch_at(BatchBuilder::new(), start + segment * SEGMENT_STEP_MS, id, id);
        cluster.produce_batch("orders", 0, &event("old", 0)).await;
        cluster.produce_batch("orders", 0, &event("new", 1)).await;
        cluster.stop(&[1]).await;

        with_each_failed_open(&cluster, async |successes| {
            cluster.produce_batch("orders", 0, &event("old", 1)).await;
            cluster.set_failing_opens(1, None);
            assert_eq!(cluster.read("orders", 0).await.len(), 2, "after {successes} opens");
        })
        .await;
    });
}

#[test]
fn no_failed_open_of_a_start_prefers_the_copy_that_a_move_has_left_behind() {
    on_virtual_host(async || {
        let cluster = stopped_with_old_copy().await;

        with_each_failed_open(&cluster, async |successes| {
            cluster.set_failing_opens(1, None);
            assert_eq!(cluster.read("orders", 0).await.len(), 2, "after {successes} opens");
        })
        .await;
    });
}

#[test]
fn no_failed_open_of_a_stop_leaves_acknowledged_records_unsynced() {
    on_virtual_host(async || {
        let cluster = one_node("hanzo.journal.bytes=65536").await;
        cluster.create_topic("orders", &[&[1]], "").await;

        // The logs are closed first, so their opens are among these.
        for successes in 0..20 {
            // The journal makes these durable, and a clean stop removes the journal.
            for _ in 0..3 {
                cluster.produce("orders", 0, "record").await;
            }
            cluster.set_failing_opens(1, Some(FailingOpens::one_after(successes)));
            cluster.stop(&[1]).await;
            cluster.set_failing_opens(1, None);

            cluster.disk(1).crash(Loss::Everything);
            cluster.start(&[1]).await;
            cluster.wait_until_healthy().await;
            assert_eq!(cluster.read("orders", 0).await.len() as u64, 3 * (successes + 1));
        }
    });
}
