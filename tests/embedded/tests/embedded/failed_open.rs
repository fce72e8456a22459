//! A process that is out of file descriptors. That says nothing about its disk.

use stream_embedded::{Cluster, FailingOpens, never, on_virtual_host};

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

        cluster.set_failing_opens(2, Some(FailingOpens::only_the_next()));
        cluster.start(&[2]).await;

        cluster.wait_until_healthy().await;
        assert_eq!(cluster.logged("this node has no metadata log"), [""; 0]);
    });
}
