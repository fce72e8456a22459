//! Scripted orders of events between leaders and followers.

use stream_client::Target;
use stream_embedded::{
    Cluster, Operation, Pause, eventually, fetch_request, on_both_hosts, on_threaded_host, record, retry, script_finds,
};
use stream_types::ErrorCode;
use stream_wire::fetch::FetchRequest;

/// As with a leader that has tiered records. A staged copy would keep the fetcher away by itself.
const UNSTAGED: &str = "a-whole-copy-is-not-staged";
pub(crate) const EMPTY_REPLICA: &str =
    "a-whole-copy-is-not-staged,a-follower-fetches-during-a-reset,an-incomplete-follower-stays-in-sync";
const GUARD: &str = "fetches below the high watermark";

#[test]
fn acknowledged_records_survive_the_leaders_power_loss() {
    on_both_hosts(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic("orders", &[&[1, 2, 3]], "min.insync.replicas=2").await;
        let first = cluster.produce("orders", 0, "before").await;
        cluster.lose_power(1).await;
        let second = cluster.produce("orders", 0, "after").await;
        cluster.start(&[1]).await;
        cluster.elect("orders", 0, 1).await;
        let values = cluster.read("orders", 0).await;
        assert_eq!([&values[&first], &values[&second]], ["before", "after"]);
    });
}

#[test]
fn a_replica_does_not_join_the_isr_while_its_log_is_reset() {
    script_finds(&[(EMPTY_REPLICA, "an empty replica is in sync")], async || reset_during_fetches("").await);
    on_threaded_host(reset_during_fetches(if stream_types::planted::ARE_AVAILABLE { UNSTAGED } else { "" }));
}

async fn reset_during_fetches(bugs: &'static str) {
    let cluster = Cluster::with_bugs(&[1, 2, 3], &[1, 2, 3], "replica.fetch.wait.max.ms=20", bugs);
    cluster.start_all().await;
    // Consecutive partitions have different writer threads, so the second is replicated while the first is paused.
    let config = "segment.ms=1 cleanup.policy=compact min.cleanable.dirty.ratio=0.01";
    cluster.create_topic("orders", &[&[1, 3], &[1, 3]], config).await;
    let produce =
        async |index, value: &str| cluster.produce_batch("orders", index, &record(Some(value), Some(value))).await;
    for number in 0..10 {
        produce(0, &number.to_string()).await;
    }
    // Only a compacted log is copied whole.
    eventually("broker 3 has compacted", async || cluster.segments(3, "orders-0").len() <= 2).await;
    let produced = cluster.read("orders", 0).await;
    cluster.stop(&[3]).await;
    assert!(cluster.remove_oldest_segment(3, "orders-0"));
    // A reset renames the new first segment into place, forgets the damage, and then lists the directory for old snapshots.
    let mut is_emptied = false;
    let pause = cluster.pause_disk(3, move |operation, path, _| {
        is_emptied |= operation == Operation::Rename && path.ends_with("orders-0/hanzo-staged-0.tmp");
        is_emptied && operation == Operation::List && path.ends_with("orders-0")
    });
    cluster.start(&[3]).await;
    pause.reached().await;
    cluster.wait_for_partition("orders", 1, |partition| partition.isr.contains(&3)).await;
    // Each acknowledgement needs a new Fetch from broker 3, which must leave the first partition out.
    let fetches = async {
        for _ in 0..20 {
            produce(1, "record").await;
        }
    };
    tokio::select! {
        () = fetches => {}
        joined = cluster.wait_for_partition("orders", 0, |partition| partition.isr.contains(&3)) => panic!("an empty replica is in sync: {joined:?}"),
    }
    drop(pause);
    cluster.elect("orders", 0, 3).await;
    assert_eq!(cluster.read("orders", 0).await, produced);
    assert_eq!(cluster.logged(GUARD), [""; 0], "the guard was not needed");
}

#[test]
fn a_follower_that_fetches_below_the_high_watermark_is_not_electable() {
    on_both_hosts(async || {
        let cluster = Cluster::of_three("replica.lag.time.max.ms=600000 broker.session.timeout.ms=600000").await;
        cluster.create_topic("orders", &[&[1, 2]], "min.insync.replicas=2").await;
        let mut fetch = fetch_request("orders", 0, 0);
        // Opens a connection that is older than the follower's.
        cluster.fetch_from(1, &fetch).await;
        cluster.stop(&[2]).await;
        cluster.start(&[2]).await;
        let offset = cluster.produce("orders", 0, "committed").await;
        let epoch = cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await.leader_epoch;
        // The real follower is held in its next write, and the test fetches in its name.
        let pause = hold_write(&cluster, 2, "orders").await;
        fetch.replica_id = 2;
        fetch.topics[0].partitions[0].current_leader_epoch = epoch;
        for _ in 0..20 {
            assert_eq!(cluster.fetch_from(1, &fetch).await.error_code, 0, "a delayed Fetch does not end the epoch");
        }
        assert_eq!(cluster.logged(GUARD), [""; 0]);

        fetch_as_follower(&cluster, 2, fetch).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.leader == 1 && partition.isr == [1]).await;
        let described = cluster.client.describe_topics(&["orders"]).await.expect("the topic exists");
        assert_eq!(described[0].eligible[0].eligible.as_deref().unwrap_or_default(), [0; 0]);
        drop(pause);
        cluster.elect("orders", 0, 2).await;
        assert_eq!(cluster.read("orders", 0).await[&offset], "committed");
    });
}

#[test]
fn a_follower_that_drops_a_response_gets_the_high_watermark_again() {
    on_both_hosts(drop_a_response);
}

async fn drop_a_response() {
    let settings =
        "broker.rack=rack-{id} replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let cluster = Cluster::of_three(settings).await;
    // On broker 2, the first and the last topic have the same writer thread.
    for (topic, replicas) in [("orders", &[1, 2, 3][..]), ("between", &[2]), ("clicks", &[3, 2])] {
        cluster.create_topic(topic, &[replicas], "").await;
        cluster.produce(topic, 0, "first").await;
    }
    let mut fetch = fetch_request("orders", 0, 0);
    let has_committed =
        async |node, end| cluster.fetch_from(node, &fetch_request("orders", 0, 0)).await.high_watermark >= end;
    // Broker 2 gets a record that broker 3 keeps from being committed, and then its writer is held.
    let commit = hold_write(&cluster, 3, "orders").await;
    eventually("broker 2 has the record", async || {
        cluster.fetch_from(2, &fetch_request("orders", 0, 2)).await.error_code != ErrorCode::OffsetOutOfRange.code()
    })
    .await;
    let writer = hold_write(&cluster, 2, "clicks").await;
    drop(commit);
    eventually("the leader commits", async || has_committed(1, 2).await).await;
    // The response with that high watermark waits for the writer, until a new leader epoch makes it outdated.
    let epoch = cluster.wait_for_partition("orders", 0, |_| true).await.leader_epoch;
    fetch.topics[0].partitions[0].current_leader_epoch = epoch;
    fetch_as_follower(&cluster, 3, fetch.clone()).await;
    eventually("broker 2 knows the new epoch", async || {
        cluster.fetch_from(2, &fetch).await.error_code == ErrorCode::FencedLeaderEpoch.code()
    })
    .await;
    drop(writer);
    eventually("broker 2 knows the high watermark", async || has_committed(2, 2).await).await;
}

/// Sends a record, and holds a follower in its write of it.
pub(crate) async fn hold_write(cluster: &Cluster, follower: i32, topic: &str) -> Pause {
    let segment = format!("{topic}-0/00000000000000000000.log");
    let pause = cluster
        .pause_disk(follower, move |operation, path, _| operation == Operation::Write && path.ends_with(&segment));
    tokio::select! {
        () = pause.reached() => {}
        _ = cluster.produce(topic, 0, "held") => panic!("acknowledged without the follower"),
    }
    pause
}

/// Sends a Fetch to broker 1 in a follower's name, on a new connection.
async fn fetch_as_follower(cluster: &Cluster, replica_id: i32, fetch: FetchRequest) {
    let fetch = |_| FetchRequest { replica_id, ..fetch.clone() };
    retry("the leader responds", async || cluster.new_client().call_versioned(Target::Node(1), 12, fetch).await).await;
}
