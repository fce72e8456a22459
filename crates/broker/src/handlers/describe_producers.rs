//! DescribeProducers (key 61), version 0.
//!
//! - Needs Read on each topic.
//! - The producers whose sequence numbers a partition's leader keeps (KIP-664), to find transactions that hang.
//! - A mirror's transactions have their coordinators in the source. They are not shown as open, or tools would call them hanging.
//! - A partition that is named twice is answered once: it may have many.
//! - Beyond [`limits::DESCRIBED_PRODUCERS_MAX`], a response lists only the producers with an open transaction.

use std::collections::HashSet;
use std::sync::Arc;

use stream_log::ActiveProducer;
use stream_metadata::MetadataImage;
use stream_metadata::commands::check_topic_name;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex, limits, planted};
use stream_wire::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

const INCOMPLETE: &str = "The response is full. It lacks older producers that have no open transaction.";

/// Describes the producers of partitions.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    planted::panic_at("panic-in-a-request");
    let body: DescribeProducersRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let image = broker.image();
    let mut answered = HashSet::new();
    let mut room = limits::DESCRIBED_PRODUCERS_MAX;
    let mut topics = Vec::with_capacity(body.topics.len());
    for topic in body.topics {
        let may = broker.may(&request.session, Operation::Read, ResourceType::Topic, &topic.name);
        let mut partitions = Vec::new();
        for index in topic.partition_indexes {
            if !answered.insert((topic.name.clone(), index)) {
                continue;
            }

            let found = if may {
                describe(broker, &image, &topic.name, index, room)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let mut response = PartitionResponse { partition_index: index, ..Default::default() };
            match found {
                Ok(active_producers) => {
                    room = room.saturating_sub(active_producers.len());
                    response.error_message = (room == 0).then(|| INCOMPLETE.into());
                    response.active_producers = active_producers;
                }
                Err(error) => response.error_code = error.code(),
            }
            partitions.push(response);
        }
        topics.push(TopicResponse { name: topic.name, partitions });
    }
    request.ready(&DescribeProducersResponse { throttle_time_ms: 0, topics })
}

fn describe(
    broker: &Broker,
    image: &MetadataImage,
    topic: &str,
    index: i32,
    count_max: usize,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let Some(known) = image.topic(topic) else {
        check_topic_name(topic).map_err(|error| error.code)?;
        return Err(ErrorCode::UnknownTopicOrPartition);
    };
    let index = PartitionIndex(index);
    if known.partition(index).is_none() {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let partition = broker.partitions.get(known.id, index).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let reader = partition.online_reader()?;
    let mut producers = reader.active_producers_up_to(count_max);
    if partition.is_mirror() {
        producers.iter_mut().for_each(|producer| producer.current_transaction_first_offset = None);
    }
    Ok(producers.into_iter().map(state).collect())
}

fn state(producer: ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id.get(),
        producer_epoch: i32::from(producer.producer_epoch.get()),
        last_sequence: producer.last_sequence.get(),
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_transaction_first_offset.map_or(-1, |offset| offset.get()),
    }
}
