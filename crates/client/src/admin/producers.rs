//! DescribeProducers and WriteTxnMarkers: transactions as their partitions see them (KIP-664).

use std::collections::BTreeMap;

use stream_wire::describe_producers::{DescribeProducersRequest, PartitionResponse, ProducerState, TopicRequest};
use stream_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};

use crate::client::{Client, Target};
use crate::error::ClientError;

/// A response has every producer of each partition, so requests stay small.
const PARTITIONS_PER_REQUEST: usize = 500;

/// A producer that a partition remembers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ActiveProducer {
    /// The partition's topic.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The producer's id.
    pub producer_id: i64,
    /// Its latest epoch in this partition.
    pub producer_epoch: i16,
    /// The coordinator epoch of its latest marker; -1 without one.
    pub coordinator_epoch: i32,
    /// The sequence of its latest record.
    pub last_sequence: i32,
    /// The timestamp of its latest batch (milliseconds).
    pub last_timestamp: i64,
    /// The first offset of its open transaction.
    pub transaction_start_offset: Option<i64>,
}

impl Client {
    /// The producers of a partition, by id, as its leader or the replica on `broker` knows them.
    ///
    /// # Errors
    /// Kafka's error for the partition, or when the broker does not respond in time.
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: i32,
        broker: Option<i32>,
    ) -> Result<Vec<ActiveProducer>, ClientError> {
        let request = describe_request(&[(topic, partition)]);
        let describe = |target| {
            let request = &request;
            async move {
                let response = self.call(target, request).await?;
                let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
                let what = format!("partition {topic}-{partition}");
                ClientError::check(what, found.error_code, found.error_message.as_deref())?;
                Ok(producers(topic, &found))
            }
        };
        match broker {
            Some(broker) => describe(Target::Node(broker)).await,
            None => self.on_leader(topic, partition, |leader| describe(Target::Leader(leader))).await,
        }
    }

    /// The producers with an open transaction in these partitions, each given with the broker to request it from. Partitions that are
    /// offline, or that the client may not read, are left out.
    ///
    /// # Errors
    /// When a broker does not respond in time.
    pub async fn open_transactions<'a>(
        &self,
        partitions: impl IntoIterator<Item = (i32, &'a str, i32)>,
    ) -> Result<Vec<ActiveProducer>, ClientError> {
        self.find_producers(partitions, |producer| producer.transaction_start_offset.is_some()).await
    }

    /// As [`Client::open_transactions`], for the producers that `is_wanted` selects.
    ///
    /// # Errors
    /// When a broker does not respond in time.
    pub async fn find_producers<'a>(
        &self,
        partitions: impl IntoIterator<Item = (i32, &'a str, i32)>,
        is_wanted: fn(&ActiveProducer) -> bool,
    ) -> Result<Vec<ActiveProducer>, ClientError> {
        let mut by_broker: BTreeMap<i32, Vec<(&str, i32)>> = BTreeMap::new();
        for (broker, topic, partition) in partitions.into_iter().filter(|(broker, ..)| *broker >= 0) {
            by_broker.entry(broker).or_default().push((topic, partition));
        }
        let mut wanted = Vec::new();
        for (broker, partitions) in by_broker {
            for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
                for topic in self.call(Target::Node(broker), &describe_request(chunk)).await?.topics {
                    let all = topic.partitions.iter().flat_map(|found| producers(&topic.name, found));
                    wanted.extend(all.filter(is_wanted));
                }
            }
        }
        wanted.sort();
        Ok(wanted)
    }

    /// Aborts a producer's transaction in one partition, without its coordinator. Only for a transaction that no coordinator will end.
    ///
    /// # Errors
    /// Kafka's error for the partition, or when its leader does not respond in time.
    pub async fn write_abort_marker(&self, producer: &ActiveProducer) -> Result<(), ClientError> {
        let ActiveProducer { topic, partition, .. } = producer;
        let marker = WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic { name: topic.as_str().into(), partition_indexes: vec![*partition] }],
            coordinator_epoch: producer.coordinator_epoch.max(0),
            transaction_version: 0,
            decided_at_ms: 0,
        };
        let request = &WriteTxnMarkersRequest { markers: vec![marker] };
        let write = |leader| async move {
            let response = self.call(Target::Leader(leader), request).await?;
            let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
            let result = topics.flat_map(|topic| topic.partitions).next().unwrap_or_default();
            ClientError::check(format!("partition {topic}-{partition}"), result.error_code, None)
        };
        self.on_leader(topic, *partition, write).await
    }
}

fn describe_request(partitions: &[(&str, i32)]) -> DescribeProducersRequest {
    let topic = |named: &[(&str, i32)]| TopicRequest {
        name: named.first().map_or("", |(name, _)| name).into(),
        partition_indexes: named.iter().map(|(_, partition)| *partition).collect(),
    };
    DescribeProducersRequest { topics: partitions.chunk_by(|left, right| left.0 == right.0).map(topic).collect() }
}

fn producers(topic: &str, found: &PartitionResponse) -> Vec<ActiveProducer> {
    let producer = |state: &ProducerState| ActiveProducer {
        topic: topic.to_owned(),
        partition: found.partition_index,
        producer_id: state.producer_id,
        producer_epoch: i16::try_from(state.producer_epoch).unwrap_or(i16::MAX),
        coordinator_epoch: state.coordinator_epoch,
        last_sequence: state.last_sequence,
        last_timestamp: state.last_timestamp,
        transaction_start_offset: Some(state.current_txn_start_offset).filter(|offset| *offset >= 0),
    };
    let mut producers: Vec<ActiveProducer> = found.active_producers.iter().map(producer).collect();
    producers.sort();
    producers
}
