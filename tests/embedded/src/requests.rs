//! What clients and operators do, through Kafka's protocol. The methods of [`Cluster`] retry until they succeed.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_client::{
    Client, ClientError, ConfigChange, ConfigOperation, ConfigResource, Election, NewReplicas, NewTopic, OffsetSpec,
    Partition, Target,
};
use stream_codec::Records;
use stream_codec::batch::{Batch, BatchBuilder, BatchIter, RecordHeader};
use stream_types::ErrorCode;
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use stream_wire::find_coordinator::FindCoordinatorRequest;
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

use crate::cluster::pairs;
use crate::{Cluster, retry};

/// The last version of Produce and Fetch that names topics.
pub(crate) const BY_NAME: i16 = 12;
pub(crate) const BYTES_MAX: i32 = 1 << 20;

/// The values of records by their offsets.
pub(crate) type Values = BTreeMap<i64, String>;

impl Cluster {
    /// Creates a topic with these replicas for each partition. `config` is `key=value`, separated by white space.
    pub async fn create_topic(&self, name: &str, replicas: &[&[i32]], config: &str) {
        let assignments = replicas.iter().map(|replicas| replicas.to_vec()).collect();
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments,
            configs: pairs(config),
        };
        retry("the topic is created", async || {
            unless(ErrorCode::TopicAlreadyExists, self.client.create_topic(&topic, false).await)
        })
        .await;
    }

    /// Sets keys, given as `key=value` and separated by white space.
    pub async fn alter_config(&self, resource: &ConfigResource, config: &str) {
        let set = |(name, value)| ConfigChange { name, operation: ConfigOperation::Set, value: Some(value) };
        let changes: Vec<_> = pairs(config).into_iter().map(set).collect();
        retry("the configuration is changed", async || self.client.alter_configs(resource, &changes, false).await)
            .await;
    }

    /// Produces one record with acks=all; its offset.
    pub async fn produce(&self, topic: &str, partition: i32, value: &str) -> i64 {
        self.produce_batch(topic, partition, &record(None, Some(value))).await
    }

    /// Produces a batch with acks=all; its base offset.
    pub async fn produce_batch(&self, topic: &str, partition: i32, batch: &Bytes) -> i64 {
        let client = self.new_client();
        retry("the record is acknowledged", async || produce(&client, topic, partition, batch).await).await
    }

    /// Has this broker append a batch to partition 0, with acks=1; its base offset.
    pub async fn append(&self, leader: i32, topic: &str, batch: &Bytes) -> i64 {
        let request = ProduceRequest { acks: 1, ..produce_request(topic, 0, batch) };
        retry("the leader appends", async || self.try_to_produce(leader, BY_NAME, &request).await).await
    }

    /// Sends a Produce of one batch once, on a new connection; its base offset.
    pub async fn try_to_produce(&self, node: i32, version: i16, request: &ProduceRequest) -> Result<i64, ClientError> {
        send(&self.new_client(), node, version, request).await
    }

    /// Everything that a `read_committed` consumer gets from the leader, once no transaction is open.
    pub async fn read(&self, topic: &str, partition: i32) -> Values {
        let client = self.new_client();
        retry("the partition is read to its end", async || {
            let end = client.list_offsets(topic, &[(partition, OffsetSpec::Latest)]).await?[&partition].offset;
            let mut values = Values::new();
            let mut offset = 0;
            while offset < end {
                let read = client.read_batches(topic, partition, offset..end, BYTES_MAX as usize).await?;
                for batch in &read.batches {
                    if batch
                        .is_committed()
                        .ok_or(ClientError::refused("an open transaction", ErrorCode::OffsetNotAvailable))?
                    {
                        values.extend(values_of(&batch.batch));
                    }
                }
                offset = read.next_offset;
            }
            Ok::<_, ClientError>(values)
        })
        .await
    }

    /// Sends a Fetch of one partition to this broker.
    pub async fn fetch_from(&self, node: i32, request: &FetchRequest) -> PartitionData {
        retry("the broker responds to the Fetch", async || fetch(&self.client, node, request).await).await
    }

    /// Waits until a partition's metadata is as wanted.
    pub async fn wait_for_partition(&self, topic: &str, index: i32, wanted: impl Fn(&Partition) -> bool) -> Partition {
        retry("the partition is as wanted", async || match describe(&self.client, topic, index).await {
            Ok(partition) if wanted(&partition) => Ok(partition),
            other => Err(other),
        })
        .await
    }

    /// Starts to move a partition to these replicas.
    pub async fn reassign(&self, topic: &str, partition: i32, replicas: &[i32]) {
        self.note(format_args!("reassign {topic}-{partition} to {replicas:?}"));
        let target = [NewReplicas { topic: topic.to_owned(), partition, replicas: Some(replicas.to_vec()) }];
        retry("the reassignment begins", async || match self.client.reassign(&target, true).await {
            Ok(refused) if refused.is_empty() => Ok(()),
            other => Err(other),
        })
        .await;
    }

    /// Makes a replica the preferred leader, and elects it as soon as it is in sync.
    pub async fn elect(&self, topic: &str, index: i32, node: i32) {
        self.note(format_args!("elect {node} for {topic}-{index}"));
        retry("the replica leads", async || self.try_to_elect(topic, index, node).await).await;
    }

    /// One step towards that; `Ok` if it leads already.
    pub(crate) async fn try_to_elect(&self, topic: &str, index: i32, node: i32) -> Result<(), ClientError> {
        let mut partition = describe(&self.client, topic, index).await?;
        if partition.leader == node {
            return Ok(());
        }
        if partition.replicas[0] != node {
            partition.replicas.sort_by_key(|replica| *replica != node);
            let order =
                NewReplicas { topic: topic.to_owned(), partition: index, replicas: Some(partition.replicas.clone()) };
            self.client.reassign(&[order], true).await?;
        }
        self.client.elect_leaders(Election::Preferred, Some(&[(topic.to_owned(), index)])).await?;
        Err(ClientError::refused(format!("{partition:?}"), ErrorCode::PreferredLeaderNotAvailable))
    }

    /// The problems that `cluster status` names, and the checks that it could not run.
    pub async fn problems(&self) -> Vec<String> {
        self.status(&["problems", "not_seen"]).await
    }

    /// The entries of these lists of `cluster status -o json`.
    pub async fn status(&self, lists: &[&str]) -> Vec<String> {
        let config = stream_client::ClientConfig::new(
            self.client.config().bootstrap.clone(),
            std::time::Duration::from_secs(10),
        );
        let status =
            retry("the status is reported", async || stream_cli::cluster_status(&Client::new(config.clone())).await)
                .await;
        lists.iter().flat_map(|list| status[list].as_array().expect("a list")).map(ToString::to_string).collect()
    }

    /// Waits until `cluster status` has a problem that contains one of these texts.
    pub async fn wait_for_problem(&self, texts: &[&str]) {
        retry(&format!("rule 5: the status has one of {texts:?}"), async || {
            let problems = self.problems().await;
            let is_named = problems.iter().any(|problem| texts.iter().any(|text| problem.contains(text)));
            if is_named { Ok(()) } else { Err(problems) }
        })
        .await;
    }

    /// Waits until `cluster status --check` would pass.
    pub async fn wait_until_healthy(&self) {
        self.wait_for_quorum().await;
        retry("the cluster is healthy", async || {
            let mut problems = self.problems().await;
            // These follow from a purge or a short retention. The ledger checks itself which records may be gone.
            let expected = ["queue-records-deleted", "group-about-to-lose-records"];
            problems.retain(|problem| !expected.iter().any(|kind| problem.contains(kind)));
            if problems.is_empty() { Ok(()) } else { Err(problems) }
        })
        .await;
    }

    /// The coordinator of a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> Result<Target, ClientError> {
        let request = |_| FindCoordinatorRequest { key: id.into(), key_type: 1, ..Default::default() };
        let response = self.client.call_versioned(Target::Any, 3, request).await?;
        ClientError::check("FindCoordinator", response.error_code, None).map(|()| Target::Node(response.node_id))
    }
}

/// A batch of one record. Its header `id` repeats the value.
pub fn record(key: Option<&str>, value: Option<&str>) -> Bytes {
    let id = RecordHeader { key: "id".into(), value: value.map(|value| value.to_owned().into()) };
    let mut batch = BatchBuilder::new();
    batch.push(stream_client::wall_millis(), key.map(str::as_bytes), value.map(str::as_bytes), &[id]);
    batch.build().expect("one record makes a batch")
}

/// A Produce of one batch with acks=all.
pub fn produce_request(topic: &str, index: i32, batch: &Bytes) -> ProduceRequest {
    let partition_data = vec![PartitionProduceData { index, records: Some(batch.clone()) }];
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 20_000,
        topic_data: vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }],
    }
}

/// A consumer's Fetch of one partition, which does not wait.
pub fn fetch_request(topic: &str, partition: i32, fetch_offset: i64) -> FetchRequest {
    let partitions =
        vec![FetchPartition { partition, fetch_offset, partition_max_bytes: BYTES_MAX, ..Default::default() }];
    FetchRequest {
        topics: vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// For a retry whose first attempt may have succeeded.
pub(crate) fn unless<T>(done: ErrorCode, result: Result<T, ClientError>) -> Result<(), ClientError> {
    result.map(drop).or_else(|error| if error.code() == Some(done) { Ok(()) } else { Err(error) })
}

/// A partition that has a leader.
pub(crate) async fn describe(client: &Client, topic: &str, index: i32) -> Result<Partition, ClientError> {
    let partition = client.topic(topic).await?.partition(index).filter(|partition| partition.leader >= 0).cloned();
    partition.ok_or_else(|| ClientError::refused(topic, ErrorCode::LeaderNotAvailable))
}

/// One attempt with acks=all; the batch's base offset.
async fn produce(client: &Client, topic: &str, index: i32, batch: &Bytes) -> Result<i64, ClientError> {
    let leader = describe(client, topic, index).await?.leader;
    send(client, leader, BY_NAME, &produce_request(topic, index, batch)).await
}

async fn send(client: &Client, node: i32, version: i16, request: &ProduceRequest) -> Result<i64, ClientError> {
    let response = client.call_versioned(Target::Node(node), version, |_| request.clone()).await?;
    let result = &response.responses[0].partition_responses[0];
    ClientError::check("Produce", result.error_code, result.error_message.as_deref()).map(|()| result.base_offset)
}

pub(crate) async fn fetch(client: &Client, node: i32, request: &FetchRequest) -> Result<PartitionData, ClientError> {
    let mut response = client.call_versioned(Target::Node(node), BY_NAME, |_| request.clone()).await?;
    ClientError::check("Fetch", response.error_code, None)?;
    Ok(response.responses.swap_remove(0).partitions.swap_remove(0))
}

/// The whole batches of a response.
pub(crate) fn batches(records: &Records) -> impl Iterator<Item = Batch> + use<> {
    BatchIter::new(records.to_bytes().unwrap_or_default()).map_while(Result::ok)
}

/// Nothing for a marker. A tombstone is represented by its first header.
pub fn values_of(batch: &Batch) -> Values {
    let records = batch
        .records(BYTES_MAX as usize)
        .expect("the batch is intact")
        .filter(|_| !batch.header().attributes.is_control());
    let records = records.map(|record| record.expect("the record is intact"));
    records
        .map(|record| {
            let value = record.value.clone().or_else(|| record.headers.first()?.value.clone());
            (batch.offset_of(&record).get(), String::from_utf8_lossy(&value.unwrap_or_default()).into_owned())
        })
        .collect()
}
