//! Reads the committed records of `_schemas` from its leader.
//!
//! The request is a NodeMessage, which needs only ClusterAction and counts for no quota.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};
use stream_log::ReadBound;
use stream_rpc::{Content, NodeRequest, json_content};
use stream_types::panics::isolated_fn;
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{Schemas, SchemasPartition};
use crate::storage::partitions::error_map;

const READ_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long the leader waits for new records.
const WAIT: Duration = Duration::from_millis(500);

/// A long poll for the records from `offset` on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadRequest {
    pub(super) topic_id: Uuid,
    pub(super) offset: Offset,
}

/// On the wire: the high watermark (int64), then the batches.
#[derive(Debug)]
pub(crate) struct ReadResponse {
    pub(super) high_watermark: Offset,
    pub(super) batches: Bytes,
}

json_content!(ReadRequest);

impl Content for ReadResponse {
    fn encode(&self) -> Bytes {
        [&self.high_watermark.get().to_be_bytes()[..], &self.batches].concat().into()
    }

    fn decode(mut content: Bytes) -> Option<ReadResponse> {
        Some(ReadResponse { high_watermark: Offset(content.try_get_i64().ok()?), batches: content })
    }
}

impl NodeRequest for ReadRequest {
    const KIND: MessageKind = MessageKind::ReadSchemas;
    type Response = ReadResponse;
}

impl Schemas {
    /// Serves another broker's request.
    ///
    /// # Errors
    /// As Fetch, except that a read below the log start begins there.
    pub(crate) async fn serve_read(&self, request: ReadRequest) -> Result<ReadResponse, ErrorCode> {
        let found = SchemasPartition::find(&self.context).filter(|found| found.topic == request.topic_id);
        let topic = found.ok_or(ErrorCode::UnknownTopicId)?.topic;
        let partition = self.context.partitions.get(topic, PartitionIndex(0)).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partition.check_leader_epoch(LeaderEpoch::NONE)?;
        let reader = Arc::clone(partition.online_reader()?);
        if request.offset > reader.log_end() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        // This broker's own replay follows the high watermark.
        if request.offset >= reader.high_watermark() {
            let mut replayed = self.subscribe();
            let _ = timeout(WAIT, replayed.wait_for(|replayed| replayed.end > request.offset)).await;
        }
        let (offset, high_watermark) = (request.offset.max(reader.log_start()), reader.high_watermark());
        if offset >= high_watermark {
            return Ok(ReadResponse { high_watermark, batches: Bytes::new() });
        }
        let read = move || reader.read_intact(offset, READ_BYTES_MAX, ReadBound::HighWatermark);
        let batches = spawn_blocking(isolated_fn(read)).await.map_err(error_map::task_error)?;
        let batches = batches.map_err(|error| {
            partition.read_failed(&error);
            error_map::read_error(&partition.id, &error)
        })?;
        let batches: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes()[..]).collect();
        Ok(ReadResponse { high_watermark, batches: batches.concat().into() })
    }
}
