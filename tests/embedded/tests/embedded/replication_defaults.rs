//! Without any setting, a topic has as many replicas as the cluster has brokers, up to three, and two of three have to be in sync.

use std::time::Duration;

use stream_client::{ConfigResource, NewTopic};
use stream_embedded::{Cluster, on_virtual_host, produce_request, record, retry};
use stream_types::ErrorCode;

/// Creates a topic with the defaults, and returns its number of replicas.
async fn create(cluster: &Cluster, name: &str) -> usize {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    retry("the topic is created", async || cluster.client.create_topic(&topic, false).await).await;
    cluster.wait_for_partition(name, 0, |_| true).await.replicas.len()
}

async fn described(cluster: &Cluster, resource: ConfigResource, key: &str) -> String {
    let entries = retry("it is described", async || cluster.client.describe_configs(&resource, false).await).await;
    let entry = entries.into_iter().find(|entry| entry.name == key).expect("the key is listed");
    assert!(entry.source.is_default());
    entry.value.expect("it has a value")
}

async fn min_isr(cluster: &Cluster, topic: &str) -> String {
    described(cluster, ConfigResource::topic(topic), "min.insync.replicas").await
}

async fn produce_once(cluster: &Cluster, leader: i32, topic: &str) -> Result<i64, Option<ErrorCode>> {
    let request = produce_request(topic, 0, &record(None, Some("value")));
    cluster.try_to_produce(leader, 12, &request).await.map_err(|error| error.code())
}

#[test]
fn the_default_replication_factor_counts_brokers_that_are_down_but_not_drained_ones() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2, 3, 4], &[5], "");
        cluster.start(&[5]).await;
        for (node, replicas) in [(1, 1), (2, 2), (3, 3), (4, 3)] {
            cluster.start(&[node]).await;
            assert_eq!(create(&cluster, &format!("on-{node}")).await, replicas);
            assert_eq!(min_isr(&cluster, &format!("on-{node}")).await, if replicas == 3 { "2" } else { "1" });
        }

        cluster.stop(&[3, 4]).await;
        assert_eq!(create(&cluster, "during-an-outage").await, 3);
        assert_eq!(described(&cluster, ConfigResource::broker(1), "default.replication.factor").await, "3");
        assert_eq!(described(&cluster, ConfigResource::broker(1), "min.insync.replicas").await, "2");

        let all_brokers = ConfigResource { name: String::new(), ..ConfigResource::broker(1) };
        cluster.alter_config(&all_brokers, "hanzo.drained.brokers=3,4").await;
        assert_eq!(create(&cluster, "after-a-drain").await, 2);
    });
}

#[test]
fn the_first_topic_of_a_new_cluster_waits_for_a_voter_that_registers_late() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2, 3], &[1, 2, 3], "");
        // A broker writes this file just before it registers.
        let pause = cluster.pause_disk(3, |_, path, _| path.to_string_lossy().contains("hanzo-broker-starts"));
        cluster.launch(&[1, 2, 3]);

        let register_late = async {
            pause.reached().await;
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            drop(pause);
        };
        let create_early = async {
            cluster.wait_until_serving(&[1]).await;
            create(&cluster, "first").await
        };
        assert_eq!(tokio::join!(register_late, create_early).1, 3);
    });
}

#[test]
fn one_of_three_replicas_does_not_acknowledge_alone_unless_that_is_set() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        cluster.create_topic("three", &[&[1, 2, 3]], "").await;
        cluster.create_topic("three-with-one", &[&[1, 2, 3]], "min.insync.replicas=1").await;
        cluster.create_topic("two", &[&[1, 2]], "").await;
        cluster.create_topic("growing", &[&[1]], "").await;

        cluster.stop(&[2, 3]).await;
        cluster.reassign("growing", 0, &[1, 2, 3]).await;
        assert_eq!(produce_once(&cluster, 1, "three").await, Err(Some(ErrorCode::NotEnoughReplicas)));
        for topic in ["three-with-one", "two", "growing"] {
            assert_eq!(produce_once(&cluster, 1, topic).await, Ok(0), "{topic}");
        }
        assert_eq!(min_isr(&cluster, "growing").await, "1");

        cluster.start(&[2, 3]).await;
        cluster.wait_until_healthy().await;
        cluster.wait_for_partition("growing", 0, |state| state.isr.len() == 3).await;
        cluster.stop(&[2, 3]).await;
        assert_eq!(min_isr(&cluster, "growing").await, "2");
        assert_eq!(produce_once(&cluster, 1, "growing").await, Err(Some(ErrorCode::NotEnoughReplicas)));
    });
}

#[test]
fn both_defaults_wait_for_the_upgrade() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2, 3], &[4], "");
        cluster.start_at_level_6().await;
        assert_eq!(create(&cluster, "before").await, 1);
        cluster.create_topic("three", &[&[1, 2, 3]], "").await;
        cluster.stop(&[2, 3]).await;
        assert_eq!(produce_once(&cluster, 1, "three").await, Ok(0));
        assert_eq!(min_isr(&cluster, "three").await, "1");

        cluster.upgrade().await;
        assert_eq!(create(&cluster, "after").await, 3);
        assert_eq!(produce_once(&cluster, 1, "three").await, Err(Some(ErrorCode::NotEnoughReplicas)));
    });
}
