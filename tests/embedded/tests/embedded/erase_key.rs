//! `topics erase` confirms an erasure exactly if no replica's segments have a value of the key.

use stream_admin::AdminError;
use stream_admin::erase::{ErasePlan, Erasure, blocker_lines, erase};
use stream_client::{ConfigResource, FetchedBatch};
use stream_codec::batch::{RecordHeader, RecordView};
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, record};

use crate::repair::one_node;
use crate::transactions::Producer;

const TOPIC: &str = "orders";
const KEY: &str = "ada";
const ALL: &[i32] = &[1, 2, 3];

async fn erase_key(cluster: &Cluster) -> Erasure {
    let client = cluster.new_client();
    let select = async |_: &FetchedBatch, found: RecordView| -> Result<Option<Vec<RecordHeader>>, AdminError> {
        Ok((found.key.as_deref() == Some(KEY.as_bytes())).then(Vec::new))
    };
    let plan = Box::pin(ErasePlan::of(&client, TOPIC, KEY.as_bytes(), select)).await.expect("the topic is compacted");
    Box::pin(erase(&client, &plan)).await.expect("the cluster responds")
}

async fn write_people(cluster: &Cluster, partition: i32) {
    for (key, value) in [(KEY, "ada 1"), ("bob", "bob 1"), (KEY, "ada 2")] {
        cluster.produce_batch(TOPIC, partition, &record(Some(key), Some(value))).await;
    }
}

/// What a replica's segments have, without tombstones.
fn values(cluster: &Cluster, broker: i32, partition: i32) -> Vec<String> {
    let stored = cluster.stored(broker, &format!("{TOPIC}-{partition}"));
    stored.into_values().filter(|value| !value.is_empty()).collect()
}

fn assert_blocked(erasure: &Erasure, reason: &str) {
    let lines = blocker_lines(&erasure.blockers);
    assert!(lines.len() == 1 && lines[0].contains(reason), "{lines:?}");
    assert!(erasure.copies.is_empty());
}

/// Completes an erasure of partition 0 that has its tombstone already.
async fn assert_completes(cluster: &Cluster) {
    let erasure = erase_key(cluster).await;
    assert_eq!(blocker_lines(&erasure.blockers), Vec::<String>::new());
    assert_eq!(erasure.written, Vec::<i32>::new(), "a second tombstone would restart the wait");
    for broker in cluster.brokers() {
        assert_eq!(values(cluster, *broker, 0), ["bob 1"], "broker {broker}");
    }
}

/// Repeats the command, as an operator would, until nothing blocks it.
async fn repeat_until_unblocked(cluster: &Cluster) {
    eventually("nothing blocks the erasure", async || {
        let erasure = Box::pin(erase_key(cluster)).await;
        assert_eq!(erasure.written, Vec::<i32>::new(), "a second tombstone would restart the wait");
        erasure.blockers.is_empty()
    })
    .await;
}

#[test]
fn a_key_leaves_every_replica_of_the_partitions_that_have_it_without_traffic() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic(TOPIC, &[ALL, ALL, &[3, 1, 2]], "cleanup.policy=compact").await;
        write_people(&cluster, 0).await;
        write_people(&cluster, 2).await;
        let resource = ConfigResource::topic(TOPIC);
        let settings = cluster.client.describe_configs(&resource, false).await.expect("the topic exists");

        let erasure = erase_key(&cluster).await;
        assert_eq!(blocker_lines(&erasure.blockers), Vec::<String>::new());
        assert_eq!((erasure.written, erasure.confirmed_replicas), (vec![0, 2], 9));
        for broker in ALL {
            assert_eq!([values(&cluster, *broker, 0), values(&cluster, *broker, 2)], [["bob 1"], ["bob 1"]]);
        }
        assert!(cluster.read(TOPIC, 1).await.is_empty(), "a partition without the key gets no tombstone");
        assert_eq!(cluster.client.describe_configs(&resource, false).await.expect("the topic exists"), settings);
    });
}

#[test]
fn an_offline_replica_blocks_the_erasure_until_it_is_back() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        cluster.create_topic(TOPIC, &[ALL], "cleanup.policy=compact").await;
        write_people(&cluster, 0).await;
        eventually("broker 3 has the records", async || values(&cluster, 3, 0).len() == 3).await;
        cluster.stop(&[3]).await;

        assert_blocked(&erase_key(&cluster).await, "partition 0 on broker 3: the broker is offline");
        assert_eq!(values(&cluster, 2, 0), ["bob 1"], "the other replicas do not wait");

        // The leader has only the tombstone by now.
        cluster.start(&[3]).await;
        cluster.wait_for_partition(TOPIC, 0, |partition| partition.isr.len() == 3).await;
        assert_completes(&cluster).await;
    });
}

#[test]
fn an_interrupted_erasure_is_completed_after_a_failover() {
    on_virtual_host(async || {
        // Without a cleaner, the first run cannot get beyond its tombstone.
        let cluster = Cluster::with_controller("log.cleaner.threads=0").await;
        cluster.create_topic(TOPIC, &[ALL], "cleanup.policy=compact").await;
        write_people(&cluster, 0).await;
        tokio::select! {
            _ = Box::pin(erase_key(&cluster)) => panic!("it waits for the obstacle to go away"),
            () = eventually("the tombstone is committed", async || cluster.read(TOPIC, 0).await.len() == 4) => {}
        }

        cluster.change_settings("log.cleaner.threads=1");
        for broker in ALL {
            cluster.kill(&[*broker]).await;
            cluster.start(&[*broker]).await;
            cluster.wait_until_healthy().await;
        }
        assert_completes(&cluster).await;
    });
}

#[test]
fn the_minimum_compaction_lag_blocks_the_erasure_until_it_has_passed() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(TOPIC, &[&[1]], "cleanup.policy=compact min.compaction.lag.ms=60000").await;
        write_people(&cluster, 0).await;

        assert_blocked(&erase_key(&cluster).await, "min.compaction.lag.ms=60000 (1m)");
        assert_eq!(values(&cluster, 1, 0).len(), 3);

        repeat_until_unblocked(&cluster).await;
        assert_completes(&cluster).await;
    });
}

#[test]
fn an_open_transaction_blocks_the_erasure_and_its_aborted_value_goes_too() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(TOPIC, &[&[1]], "cleanup.policy=compact").await;
        write_people(&cluster, 0).await;
        let mut producer = Producer::alone(&cluster).await;
        producer.produce(0, KEY).await;

        assert_blocked(&erase_key(&cluster).await, "the open transaction at offset 3");

        producer.abort().await;
        assert_completes(&cluster).await;
    });
}

#[test]
fn the_archive_blocks_the_erasure_until_it_has_the_tombstone() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&scratch.store("store")).await;
        cluster.create_topic(TOPIC, &[&[1]], "cleanup.policy=compact").await;
        write_people(&cluster, 0).await;

        // The first round is due at once, so it has to be under way before the tombstone is written. The next waits for a day.
        let topic = ConfigResource::topic(TOPIC);
        cluster.alter_config(&topic, "hanzo.archive=jsonl hanzo.archive.interval.ms=86400000").await;
        let has_object = || scratch.files("store").iter().any(|path| path.to_string_lossy().contains(".jsonl"));
        eventually("the archive has the values", async || has_object()).await;

        assert_blocked(&erase_key(&cluster).await, "until the archive has the tombstone");

        cluster.alter_config(&topic, "hanzo.archive.interval.ms=1000").await;
        repeat_until_unblocked(&cluster).await;
        assert_completes(&cluster).await;
        let places: Vec<&str> = erase_key(&cluster).await.copies.iter().map(|copy| copy.place).collect();
        assert_eq!(places, ["tombstone", "journal", "backup", "archive", "dead-letters", "mirrors", "set-aside"]);
    });
}

#[test]
fn a_form_of_the_key_that_only_a_follower_has_is_found() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        cluster.create_topic(TOPIC, &[ALL], "cleanup.policy=compact delete.retention.ms=0").await;

        // Broker 3 stays in sync without compacting. One that was away would replicate the partition again.
        cluster.stop(&[3]).await;
        cluster.change_settings("log.cleaner.threads=0");
        cluster.start(&[3]).await;
        cluster.wait_for_partition(TOPIC, 0, |partition| partition.isr.len() == 3).await;
        for value in [Some("eve 1"), None] {
            cluster.produce_batch(TOPIC, 0, &record(Some("v1:eve"), value)).await;
        }
        eventually("broker 3 has the value", async || values(&cluster, 3, 0) == ["eve 1"]).await;

        // Each erasure of another key compacts the leader once.
        eventually("the leader has removed the value and its tombstone", async || {
            write_people(&cluster, 0).await;
            Box::pin(erase_key(&cluster)).await;
            cluster.stored(1, &format!("{TOPIC}-0")).into_keys().all(|offset| offset > 1)
        })
        .await;

        let select = async |_: &FetchedBatch, found: RecordView| -> Result<Option<Vec<RecordHeader>>, AdminError> {
            Ok(found.key.is_some_and(|key| key.ends_with(b"eve")).then(Vec::new))
        };
        let client = cluster.new_client();
        let plan = Box::pin(ErasePlan::of(&client, TOPIC, b"eve", select)).await.expect("the topic is compacted");
        assert!(values(&cluster, 3, 0).contains(&"eve 1".to_owned()), "broker 3 still has the value");
        assert_eq!(plan.values(), 1, "{plan:?}");
    });
}

#[test]
fn values_below_the_log_start_are_listed_as_remaining_copies() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(TOPIC, &[&[1]], "cleanup.policy=compact,delete").await;
        write_people(&cluster, 0).await;
        cluster.produce_batch(TOPIC, 0, &record(Some("bob"), Some("bob 2"))).await;
        cluster.client.delete_records(TOPIC, 0, 3).await.expect("the policy allows it");

        let copies = erase_key(&cluster).await.copies;
        assert!(copies.iter().any(|copy| copy.place == "log-start" && copy.text.contains("partition 0")), "{copies:?}");
    });
}
