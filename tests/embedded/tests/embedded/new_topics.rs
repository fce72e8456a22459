//! A client can use what it has just created, although a broker's metadata lags.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{Client, ClientConfig, NewTopic, OffsetSpec};
use stream_embedded::{Cluster, never, on_virtual_host, retry, within};

use crate::acks::{NO_TIMEOUTS, with_orders};

/// Runs `work` while this broker gets no metadata, and then lets it catch up.
async fn with_lag<T>(cluster: &Cluster, node: i32, work: impl Future<Output = T>) -> T {
    cluster.cut(&[4], &[node]);
    let mut work = Box::pin(work);
    never("a response from the broker that lags", &mut work).await;
    cluster.heal_network();
    work.await
}

fn topic_on(name: &str, node: i32) -> NewTopic {
    let assignments = vec![vec![node]];
    NewTopic { name: name.to_owned(), partitions: -1, replication_factor: -1, assignments, configs: Vec::new() }
}

#[test]
fn requests_wait_until_their_broker_has_a_new_topic_or_partition() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        let lagging =
            retry("the group has a coordinator", async || cluster.client.find_coordinator("workers").await).await;
        let current = lagging % 3 + 1;
        let client =
            Client::new(ClientConfig::new(vec![cluster.ports(current)[0].to_string()], Duration::from_secs(30)));

        let as_leader = async {
            client.create_topic(&topic_on("tasks", lagging), false).await?;
            client.list_all_offsets("tasks", OffsetSpec::Earliest).await
        };
        assert_eq!(with_lag(&cluster, lagging, as_leader).await.expect("the leader has the topic").len(), 1);

        let as_coordinator = async {
            client.create_partitions("tasks", 2, &[vec![current]]).await?;
            client.set_group_positions("workers", true, &BTreeMap::from([(("tasks".to_owned(), 1), 0)])).await
        };
        with_lag(&cluster, lagging, as_coordinator).await.expect("the coordinator has the partition");

        cluster.freeze(lagging);
        let elsewhere = async {
            client.create_topic(&topic_on("deleted", current), false).await?;
            client.delete_topic("deleted").await?;
            client.create_topic(&topic_on("other", current), false).await?;
            client.list_all_offsets("other", OffsetSpec::Earliest).await
        };
        within(Duration::from_secs(3), "an unused broker delays nothing", elsewhere).await.expect("it is created");
        cluster.thaw(lagging);
    });
}
