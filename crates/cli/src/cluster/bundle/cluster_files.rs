//! The files of a bundle that describe the whole cluster.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use stream_client::{
    AclFilter, Broker, Client, ConfigResource, DescribedCluster, DescribedTransaction, Partition, Reassignment, Topic,
    TransactionFilter, wall_millis,
};
use stream_types::ErrorCode;

use super::archive::{Bundle, Content};
use super::redact;
use crate::cluster::{quorum, status, transactions};
use crate::open_transactions::describe_all;
use crate::{acls, configs};

const TOPIC_CONFIGS: &str = "topic-configs.json";
const REQUESTS_IN_FLIGHT_MAX: usize = 32;

pub(super) async fn collect(bundle: &Bundle, cluster: &DescribedCluster) {
    join_all([
        bundle.add("status.json", health),
        bundle.add("brokers.json", async |_| Ok(brokers(cluster))),
        bundle.add("quorum.json", async |client| Ok(quorum::as_json(&quorum::look(client, Duration::ZERO).await?))),
        bundle.add("topics.json", async |client| Ok(client.all_topics().await?.iter().map(topic).collect())),
        bundle.add(TOPIC_CONFIGS, async |client| topic_configs(client, bundle).await),
        bundle.add("reassignments.json", reassignments),
        bundle.add("transactions.json", open_transactions),
        bundle.add("acls.json", all_acls),
        bundle.add("quotas.json", quotas),
    ])
    .await;
}

async fn health(client: &Client) -> Content {
    Ok(redact::status(status::report(client).await?))
}

fn brokers(cluster: &DescribedCluster) -> Value {
    let broker = |it: &Broker| json!({"id": it.id, "address": it.address(), "rack": it.rack, "fenced": cluster.fenced.contains(&it.id)});
    cluster.brokers.iter().chain(&cluster.fenced_brokers).map(broker).collect()
}

fn topic(topic: &Topic) -> Value {
    let partition = |partition: &Partition| {
        json!({
            "partition": partition.index,
            "leader": partition.leader,
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "isr": partition.isr,
        })
    };
    let partitions: Value = topic.partitions.iter().map(partition).collect();
    json!({"name": topic.name, "id": topic.id.to_string(), "partitions": partitions})
}

/// What is set on each topic. The defaults are in the brokers' files.
async fn topic_configs(client: &Client, bundle: &Bundle) -> Content {
    let requests = client.all_topics().await?.into_iter().map(|topic| async move {
        (client.describe_configs(&ConfigResource::topic(&topic.name), false).await, topic.name)
    });
    let mut responses = futures_util::stream::iter(requests).buffered(REQUESTS_IN_FLIGHT_MAX);
    let mut topics = Map::new();
    while let Some((response, name)) = responses.next().await {
        match response {
            Ok(entries) => {
                topics.insert(name, entries.into_iter().filter(|it| it.source.is_own()).map(redact::config).collect());
            }
            Err(error) => bundle.note_missing(TOPIC_CONFIGS, &error.to_string()),
        }
    }
    Ok(topics.into())
}

async fn reassignments(client: &Client) -> Content {
    let as_json = |Reassignment { topic, partition, replicas, adding, removing }| json!({"topic": topic, "partition": partition, "replicas": replicas, "adding": adding, "removing": removing});
    Ok(client.reassignments().await?.into_iter().map(as_json).collect())
}

async fn open_transactions(client: &Client) -> Content {
    let filter = TransactionFilter { states: DescribedTransaction::OPEN_STATES.to_vec(), ..Default::default() };
    Ok(describe_all(client, &filter).await?.iter().map(|open| transactions::as_json(open, wall_millis())).collect())
}

async fn all_acls(client: &Client) -> Content {
    match client.describe_acls(&AclFilter::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(json!([])),
        found => Ok(acls::as_json(&found?)),
    }
}

async fn quotas(client: &Client) -> Content {
    Ok(client.client_quotas(None).await?.iter().map(configs::quotas::as_json).collect())
}
