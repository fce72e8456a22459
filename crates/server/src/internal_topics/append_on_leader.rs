//! Appends the broker's own records to a partition, whichever broker leads it.

use std::time::Duration;

use bytes::Bytes;
use stream_codec::Records;
use stream_codec::batch::BatchBuilder;
use stream_rpc::{Backoff, Call, CallError, KafkaRequest, Peer, Route};
use stream_types::{ErrorCode, TopicPartition};
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

use super::append::{build, submit, trusted};
use crate::context::Context;

/// The newest version that names topics.
const PRODUCE_VERSION: i16 = 12;
/// The leader of a topic that was just created may learn of it later than this broker.
const NEW_TOPIC_RETRIES: u32 = 100;
const NEW_TOPIC_BACKOFF: Duration = Duration::from_millis(50);

/// One batch for one partition.
#[derive(Debug)]
struct Append {
    partition: TopicPartition,
    batch: Bytes,
}

/// Appends the records as one batch, and returns once it is committed.
///
/// # Errors
/// [`CallError::Rejected`] has the code of Produce.
pub(crate) async fn append_on_leader(
    context: &Context,
    partition: TopicPartition,
    route: Route,
    builder: BatchBuilder,
) -> Result<(), CallError> {
    let append = Append { partition, batch: build(builder).map_err(CallError::rejected)? };
    let local = || async {
        let image = context.image();
        let topic = image.topic(&append.partition.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let partition = context.partition(topic, append.partition.partition.get())?;
        submit(&partition, trusted(append.batch.clone())?).await.map(drop)
    };
    let backoff = Backoff::new(NEW_TOPIC_BACKOFF).retries(NEW_TOPIC_RETRIES).only_if(CallError::is_stale_metadata);
    context.router.call_leader(&append.partition, route, Some(backoff), &append, local).await
}

impl Call for Append {
    type Response = ();

    async fn send(&self, peer: Peer<'_>) -> Result<(), CallError> {
        let records = Some(Records::from(self.batch.clone()));
        let partition_data = vec![PartitionProduceData { index: self.partition.partition.get(), records }];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: i32::try_from(peer.timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: (&self.partition.topic).into(),
                partition_data,
                ..Default::default()
            }],
            ..ProduceRequest::default()
        };
        let response = KafkaRequest { request, version: PRODUCE_VERSION }.send(peer).await?;
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
        match result.and_then(|result| ErrorCode::from_code(result.error_code)) {
            Some(ErrorCode::None) => Ok(()),
            error => Err(CallError::rejected(error.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }
}
