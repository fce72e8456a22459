//! The topics of the coordinators. Each is created when the first client asks for such a coordinator.

use stream_metadata::controller::{CreateTopics, NewTopic, undrained_brokers};
use stream_metadata::{Command, MetadataImage, Reply};
use stream_types::ErrorCode;

use crate::config::ServerConfig;
use crate::controller::{ControllerHandle, LEADERLESS_MAX};

/// The topic whose partitions hold the groups.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic whose partitions hold the transactional ids.
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// `__consumer_offsets` as Kafka creates it.
pub(crate) fn offsets_topic(config: &ServerConfig, image: &MetadataImage) -> NewTopic {
    let offsets = &config.offsets;
    let topic = NewTopic::new(OFFSETS_TOPIC, offsets.num_partitions, offsets.replication_factor);
    compacted(
        image,
        topic,
        [("segment.bytes", offsets.segment_bytes.to_string()), ("compression.type", "producer".to_owned())],
    )
}

/// `__transaction_state` as Kafka creates it. A leader never requires more in-sync replicas than its partition has.
pub(crate) fn transactions_topic(config: &ServerConfig, image: &MetadataImage) -> NewTopic {
    let transactions = &config.transactions;
    let configs = [
        ("segment.bytes", transactions.segment_bytes.to_string()),
        ("compression.type", "uncompressed".to_owned()),
        ("min.insync.replicas", transactions.min_isr.to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    compacted(
        image,
        NewTopic::new(TRANSACTIONS_TOPIC, transactions.num_partitions, transactions.replication_factor),
        configs,
    )
}

/// The topic has no more replicas than there are registered brokers. It grows when more of them join.
fn compacted(
    image: &MetadataImage,
    topic: NewTopic,
    configs: impl IntoIterator<Item = (&'static str, String)>,
) -> NewTopic {
    let brokers = i16::try_from(undrained_brokers(image).count()).unwrap_or(i16::MAX).max(1);
    let configs = [("cleanup.policy", "compact".to_owned())].into_iter().chain(configs);
    NewTopic {
        configs: configs.map(|(key, value)| (key.to_owned(), Some(value))).collect(),
        replication_factor: topic.replication_factor.min(brokers),
        ..topic
    }
}

/// Creates the topic unless it exists. The image tells whether that worked; the partitions are then open here.
pub(crate) async fn ensure_topic(controller: &ControllerHandle, topic: NewTopic) {
    let name = topic.name.clone();
    let command = Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false });
    match controller.submit_within(command, LEADERLESS_MAX).await {
        Ok(Reply::CreateTopics(reply)) => {
            for (_, outcome) in reply.topics {
                // Of several clients that come at once one creates it, and the others are told that it exists.
                if let Err(error) = outcome
                    && error.code != ErrorCode::TopicAlreadyExists
                {
                    tracing::warn!("{name} cannot be created: {error}");
                }
            }
        }
        Ok(_) => {}
        Err(error) => tracing::warn!("{name} cannot be created now: {error}"),
    }
}
