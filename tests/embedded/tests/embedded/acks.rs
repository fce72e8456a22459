//! When a record counts as committed, and when a replica counts as in sync.

use std::time::Duration;

use stream_client::{NewReplicas, OffsetSpec, Target};
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, eventually, fetch_request, never, on_virtual_host, produce_request, record};
use stream_types::ErrorCode;
use stream_wire::metadata::{MetadataRequest, MetadataResponsePartition};
use tokio::time::sleep;

/// No broker is fenced or leaves an ISR for being silent.
pub(crate) const NO_TIMEOUTS: &str = "replica.lag.time.max.ms=600000 broker.session.timeout.ms=600000";

/// Three brokers and a controller, with one committed record in `orders-0`.
pub(crate) async fn with_orders(settings: &str, replicas: &[i32], config: &str) -> Cluster {
    let cluster = Cluster::with_controller(settings).await;
    cluster.create_topic("orders", &[replicas], config).await;
    cluster.produce("orders", 0, "first").await;
    cluster
}

/// Waits until a broker's replica of `orders-0` has a record, committed or not.
pub(crate) async fn wait_until_stored(cluster: &Cluster, node: i32, value: &str) {
    let is_stored = async || cluster.stored(node, "orders-0").values().any(|stored| stored == value);
    eventually(&format!("broker {node} stores {value}"), is_stored).await;
}

/// Has broker 1 commit `second` on three replicas without its followers learning of that. Only broker 3 also gets `third`.
pub(crate) async fn commit_behind_the_followers_backs(cluster: &Cluster) {
    // Broker 2's Fetch is waiting at the leader. Its next one, which confirms the record, is held.
    sleep(Duration::from_millis(100)).await;
    cluster.cut(&[2], &[1]);
    cluster.append(1, "orders", &record(None, Some("second"))).await;
    wait_until_stored(cluster, 2, "second").await;
    cluster.append(1, "orders", &record(None, Some("third"))).await;
    wait_until_stored(cluster, 3, "third").await;
    cluster.cut(&[1], &[2, 3]);
    cluster.heal(&[2], &[1]);
    eventually("the leader commits", async || high_watermark(cluster, 1).await == 2).await;
}

pub(crate) async fn high_watermark(cluster: &Cluster, leader: i32) -> i64 {
    cluster.fetch_from(leader, &fetch_request("orders", 0, 0)).await.high_watermark
}

/// A topic's first partition in one broker's metadata.
pub(crate) async fn metadata_on(cluster: &Cluster, node: i32, topic: &str) -> MetadataResponsePartition {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response = cluster.client.call(Target::Node(node), &request).await.expect("the broker responds");
    let known = response.topics.into_iter().find(|known| known.name.as_deref() == Some(topic));
    known.expect("it knows the topic").partitions.remove(0)
}

#[test]
fn acks_all_waits_for_every_in_sync_replica() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2, 3], "").await;
        cluster.freeze(3);
        let mut produced = Box::pin(cluster.produce("orders", 0, "second"));
        never("an acknowledgement", &mut produced).await;
        cluster.thaw(3);
        assert_eq!(produced.await, 1);
    });
}

#[test]
fn nothing_is_committed_below_min_insync_replicas() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2").await;
        cluster.stop(&[2]).await;
        cluster.append(1, "orders", &record(None, Some("second"))).await;
        let is_committed = async || high_watermark(&cluster, 1).await == 2;
        never("a commit by one replica", eventually("it is committed", is_committed)).await;
        cluster.start(&[2]).await;
        eventually("it is committed", is_committed).await;
    });
}

#[test]
fn a_producer_learns_whether_the_isr_shrank_before_or_after_its_append() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "min.insync.replicas=3").await;
        let send = async |value| {
            let request = produce_request("orders", 0, &record(None, Some(value)));
            cluster.try_to_produce(1, 12, &request).await.map_err(|error| error.code())
        };
        cluster.freeze(3);
        let lose_the_follower = async {
            wait_until_stored(&cluster, 1, "appended").await;
            cluster.kill(&[3]).await;
        };
        let (appended, ()) = tokio::join!(send("appended"), lose_the_follower);
        assert_eq!(appended, Err(Some(ErrorCode::NotEnoughReplicasAfterAppend)));
        assert_eq!(send("refused").await, Err(Some(ErrorCode::NotEnoughReplicas)));
        cluster.start(&[3]).await;
        assert_eq!(cluster.produce("orders", 0, "accepted").await, 2);
        assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["first", "appended", "accepted"]);
    });
}

#[test]
fn a_follower_joins_the_isr_only_with_every_committed_record() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=1").await;
        cluster.stop(&[2]).await;
        cluster.produce("orders", 0, "second").await;
        let pause = cluster.pause_disk(2, |operation, path, _| {
            operation == Operation::Write && path.ends_with("orders-0/00000000000000000000.log")
        });
        cluster.start(&[2]).await;
        pause.reached().await;
        let joined = || cluster.wait_for_line("node 1 INFO ISR expands");
        never("it joins without the record", joined()).await;
        drop(pause);
        joined().await;
    });
}

#[test]
fn a_leader_waits_for_a_follower_that_it_has_proposed() {
    on_virtual_host(async || {
        let settings = "replica.lag.time.max.ms=2000 broker.session.timeout.ms=600000";
        let cluster = with_orders(settings, &[3, 2], "min.insync.replicas=1").await;
        cluster.cut(&[2], &[3]);
        cluster.append(3, "orders", &record(None, Some("lagging"))).await;
        cluster.wait_for_line("node 3 INFO ISR shrinks").await;
        // The controller adds the follower, and the leader does not hear of it.
        cluster.cut(&[4], &[3]);
        cluster.heal(&[2], &[3]);
        eventually("broker 2 is in sync", async || metadata_on(&cluster, 1, "orders").await.isr_nodes.len() == 2).await;
        cluster.freeze(2);
        let mut produced = Box::pin(cluster.produce("orders", 0, "second"));
        never("an acknowledgement", &mut produced).await;
        cluster.heal_network();
        produced.await;
    });
}

#[test]
fn a_leader_that_has_missed_a_change_cannot_alter_the_isr() {
    on_virtual_host(async || {
        let settings = "replica.lag.time.max.ms=1000 broker.session.timeout.ms=600000";
        let cluster = with_orders(settings, &[3, 2], "min.insync.replicas=1").await;
        cluster.cut(&[4], &[3]);
        cluster.reassign("orders", 0, &[3, 2, 1]).await;
        cluster.cut(&[2], &[3]);
        cluster.append(3, "orders", &record(None, Some("lagging"))).await;
        let shrinks = || {
            eventually("broker 2 is out of sync", async || {
                !metadata_on(&cluster, 1, "orders").await.isr_nodes.contains(&2)
            })
        };
        never("the ISR shrinks by a request with an old partition epoch", shrinks()).await;
        cluster.heal(&[4], &[3]);
        shrinks().await;
    });
}

#[test]
fn the_latest_offset_does_not_go_back_after_a_failover() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2, 3], "").await;
        commit_behind_the_followers_backs(&cluster).await;
        cluster.cut(&[3], &[2]);
        cluster.kill(&[1]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.leader == 2).await;
        let list = async |spec| {
            let offsets = cluster.client.list_offsets("orders", &[(0, spec)]).await;
            offsets.map(|offsets| offsets[&0].offset).map_err(|error| error.code())
        };
        eventually("the new leader serves", async || list(OffsetSpec::Earliest).await == Ok(0)).await;
        let latest = list(OffsetSpec::Latest).await;
        assert_eq!(latest, Err(Some(ErrorCode::OffsetNotAvailable)), "the latest offset is not known yet (KIP-207)");
        cluster.heal(&[3], &[2]);
        eventually("it is known", async || list(OffsetSpec::Latest).await == Ok(2)).await;
    });
}

#[test]
fn a_fenced_follower_gets_no_records() {
    on_virtual_host(async || {
        let cluster = with_orders("broker.session.timeout.ms=3000", &[1, 2], "min.insync.replicas=1").await;
        cluster.cut(&[2], &[4]);
        cluster.wait_for_line("node 4 INFO fencing broker 2: it has not responded for 3000 ms").await;
        cluster.wait_for_line("node 1 INFO ISR shrinks").await;
        cluster.produce("orders", 0, "second").await;
        never("it gets the record", wait_until_stored(&cluster, 2, "second")).await;
        cluster.heal_network();
        wait_until_stored(&cluster, 2, "second").await;
    });
}

#[test]
fn a_busy_segment_is_synced_before_the_checkpoint_and_delays_no_acknowledgement() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "hanzo.journal.bytes=67108864");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;
        let produce = async |count, bytes| {
            for _ in 0..count {
                cluster.produce("orders", 0, &"x".repeat(bytes)).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        // Until the journal has grown, records are synced in their segment. The next checkpoint is ten seconds away.
        produce(10, 100).await;
        let sync = cluster.pause_disk(1, |operation, path, _| {
            operation == Operation::Sync && path.ends_with("orders-0/00000000000000000000.log")
        });
        produce(5, 100).await;
        assert!(!sync.is_reached(), "a quiet segment waits for the checkpoint");
        produce(8, 40_000).await;
        assert!(sync.is_reached(), "the segment is not written back");
        produce(1, 100).await;
    });
}

#[test]
fn a_log_directory_with_new_parents_survives_a_power_loss() {
    on_virtual_host(async || {
        let cluster = crate::repair::one_node("log.dirs={dir}/kafka/data").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "acknowledged").await;
        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.start(&[1]).await;
        assert_eq!(cluster.read("orders", 0).await[&0], "acknowledged");
    });
}

#[test]
fn a_new_replica_counts_for_min_isr_only_once_it_has_been_in_sync() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1], "min.insync.replicas=2").await;
        let produce = async |value| {
            let request = produce_request("orders", 0, &record(None, Some(value)));
            cluster.try_to_produce(1, 9, &request).await.map_err(|error| error.code())
        };
        let wait_for = async |replicas: usize, in_sync: usize| {
            eventually("the leader has the change", async || {
                let partition = metadata_on(&cluster, 1, "orders").await;
                (partition.replica_nodes.len(), partition.isr_nodes.len()) == (replicas, in_sync)
            })
            .await;
        };

        cluster.cut(&[2, 3], &[1]);
        let target = NewReplicas { topic: "orders".to_owned(), partition: 0, replicas: Some(vec![1, 2, 3]) };
        cluster.client.reassign(&[target], true).await.expect("the reassignment begins");
        wait_for(3, 1).await;
        assert_eq!(produce("during the copy").await, Ok(1));

        cluster.heal(&[2], &[1]);
        wait_for(3, 2).await;
        assert_eq!(produce("on two replicas").await, Ok(2));

        cluster.stop(&[2]).await;
        wait_for(3, 1).await;
        assert_eq!(produce("on fewer than before").await, Err(Some(ErrorCode::NotEnoughReplicas)));
    });
}
