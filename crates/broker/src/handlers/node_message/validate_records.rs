//! Validates records without storing them, for the preview of a replay. Any broker can, because each has all schemas.

use std::sync::Arc;

use bytes::Bytes;
use stream_client::{TrialBatch, TrialResult};
use stream_codec::compression::Compression;
use stream_log::CheckedBatch;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::{Request, response};
use crate::broker::Broker;
use crate::features::registry::Freshness;
use crate::net::{Pending, Session};
use crate::storage::partitions::error_map;

pub(super) fn handle(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let session = request.session.clone();
    let responder = request.responder;
    Pending::beginning(async move {
        // A schema has usually just been fixed, perhaps through another broker.
        let freshness = Box::pin(broker.schemas.catch_up(false)).await;

        let permits = broker.permits.batch_validations.clone();
        let results = permits.run(move || validate(&broker, &session, &content, freshness)).await;
        Pending::Ready(responder.respond(&response(results.map_err(error_map::task_error).flatten())))
    })
}

fn validate(broker: &Broker, session: &Session, content: &[u8], freshness: Freshness) -> Result<Bytes, ErrorCode> {
    let batches: Vec<TrialBatch> = from_json(content).ok_or(ErrorCode::InvalidRequest)?;

    let mut records_left = TrialBatch::RECORDS_MAX;
    let mut results = Vec::new();
    for trial in batches {
        // Without compression, and with a limit on the records, the request's size bounds the work and the response.
        let batch = trial.bytes().and_then(|bytes| CheckedBatch::trusted(bytes).ok());
        let batch = batch.filter(|batch| matches!(batch.header().attributes.compression(), Ok(Compression::None)));
        let batch = batch.ok_or(ErrorCode::InvalidRequest)?;
        let records = usize::try_from(batch.header().record_count).unwrap_or(usize::MAX).max(1);
        records_left = records_left.checked_sub(records).ok_or(ErrorCode::InvalidRequest)?;

        // The errors reveal no more of a schema than a producer learns.
        let may_write = broker.would_let(session, Operation::Write, ResourceType::Topic, &trial.topic);
        let result =
            if may_write { broker.validation.try_out(&trial.topic, &batch, freshness) } else { TrialResult::Unknown };
        results.push(result);
    }
    Ok(to_json(&results))
}
