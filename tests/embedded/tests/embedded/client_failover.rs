//! The binary's own client follows a failover, although it has looked up the leader or coordinator before.

use std::time::Duration;

use stream_client::{Client, ClientConfig, Consumer, ConsumerOptions, OffsetSpec, StartAt};
use stream_embedded::{Cluster, on_virtual_host, retry, within};

use crate::acks::with_orders;

/// Far more than a failover takes, and less than the client's timeout.
const FAILOVER: Duration = Duration::from_secs(15);

fn new_client(cluster: &Cluster) -> Client {
    Client::new(ClientConfig::new(cluster.client.config().bootstrap.clone(), 2 * FAILOVER))
}

/// The cluster names the dead broker for two more seconds, because its controller is frozen.
async fn after_kill<T>(cluster: &Cluster, node: i32, what: &str, request: impl Future<Output = T>) -> T {
    cluster.freeze(4);
    cluster.kill(&[node]).await;
    let thaw = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.thaw(4);
    };
    let (result, ()) = tokio::join!(within(FAILOVER, what, request), thaw);

    cluster.start(&[node]).await;
    cluster.wait_until_healthy().await;
    result
}

/// The partition's leader, which the client then knows.
async fn leader(client: &Client) -> i32 {
    client.topic("orders").await.expect("it exists").partitions[0].leader
}

#[test]
fn requests_for_a_partition_go_to_its_new_leader() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "").await;
        let client = &new_client(&cluster);

        let list = client.list_offsets("orders", &[(0, OffsetSpec::Latest)]);
        let found = after_kill(&cluster, leader(client).await, "ListOffsets", list).await;
        assert_eq!(found.expect("it is listed")[&0].offset, 1);

        let read = client.read_batches("orders", 0, 0..1, 1000);
        let read = after_kill(&cluster, leader(client).await, "Fetch", read).await;
        assert_eq!(read.expect("it is read").next_offset, 1);

        let next = after_kill(&cluster, leader(client).await, "a search", client.next_record("orders", 0, 0)).await;
        assert_eq!(next.expect("it is found"), Some(0));

        let describe = client.describe_producers("orders", 0, None);
        after_kill(&cluster, leader(client).await, "DescribeProducers", describe).await.expect("they are described");

        let mut consumer = Consumer::new(client.clone(), ConsumerOptions::default());
        consumer.assign(&[("orders".to_owned(), 0, StartAt::Offset(0))]).await.expect("nothing is looked up");
        let batch = after_kill(&cluster, leader(client).await, "a consumer", consumer.next()).await;
        assert_eq!(batch.expect("it is consumed").batch.header().record_count, 1);

        let topic = client.topic("orders").await.expect("it exists");
        let purge = client.delete_all_records(&topic, None);
        let starts = after_kill(&cluster, topic.partitions[0].leader, "DeleteRecords", purge).await;
        assert_eq!(starts[&0].as_ref().ok(), Some(&1), "{starts:?}");
    });
}

#[test]
fn requests_for_a_group_go_to_its_new_coordinator() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "").await;
        let client = &new_client(&cluster);
        crate::backup::commit(&cluster, 1).await;
        cluster.wait_until_healthy().await;

        let coordinator = retry("the group has a coordinator", async || client.find_coordinator("readers").await).await;
        let offsets = after_kill(&cluster, coordinator, "OffsetFetch", client.committed_offsets("readers")).await;
        assert_eq!(offsets.expect("they are fetched")[&("orders".to_owned(), 0)].offset, 1);
    });
}
