//! WriteTxnMarkers (key 27), versions 1–2.
//!
//! - Sent by transaction coordinators, which have ClusterAction, and by `kafka-transactions.sh abort`, for which Alter on the cluster
//!   is enough (KIP-664).
//! - The response leaves when every marker is committed or has failed; see `transactions/append_markers` for the errors.
//! - An operator's marker is audited, and a coordinator's is not.
//! - An abort in a mirror topic is POLICY_VIOLATION.
//! - v2: a marker of transaction version 2 needs a higher epoch than the transaction that it ends.

use std::sync::Arc;

use stream_coordinator::{TxnMarker, TxnProducer};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, PartitionIndex, TopicPartition, WallMillis, limits};
use stream_wire::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;
use crate::security::audit::AuditedChange;

/// Ends transactions in partitions that this broker leads.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: WriteTxnMarkersRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let session = &request.session;
    if !broker.would_let_on_cluster(session, Operation::Alter)
        && !broker.may_on_cluster(session, Operation::ClusterAction)
    {
        return request.ready(&response(body, std::iter::repeat(ErrorCode::ClusterAuthorizationFailed)));
    }

    // Coordinators name the transaction version. A client can do that too, but lacks their ClusterAction.
    let is_coordinator = body.markers.iter().all(|marker| marker.transaction_version != 0)
        && broker.would_let_on_cluster(session, Operation::ClusterAction);
    let (audit, broker, responder) = (&broker.audit, Arc::clone(broker), request.responder);
    if is_coordinator {
        return Pending::later(async move {
            let errors = write_all(&broker, &body, None).await;
            responder.respond(&response(body, errors.into_iter()))
        });
    }

    let body = Arc::new(body);
    let markers = Arc::clone(&body);
    let written = audit
        .run(session, request.body.len(), |change| async move { write_all(&broker, &markers, Some(&change)).await });
    Pending::later(async move {
        let written = written.await;
        let body = Arc::unwrap_or_clone(body);
        responder.respond(&match written {
            Ok(errors) => response(body, errors.into_iter()),
            Err(error) => response(body, std::iter::repeat(error.code())),
        })
    })
}

/// One code for each partition of each marker, in the request's order. `change` audits an operator's markers.
async fn write_all(broker: &Broker, body: &WriteTxnMarkersRequest, change: Option<&AuditedChange>) -> Vec<ErrorCode> {
    let (mut errors, mut writes) = (Vec::new(), Vec::new());
    for marker in &body.markers {
        for topic in &marker.topics {
            // No topic has a longer name, and it is copied for each partition.
            let name = if topic.name.len() > limits::TOPIC_NAME_CHARS_MAX { "" } else { &topic.name };
            for index in &topic.partition_indexes {
                writes.push(write(broker, TopicPartition::new(name, PartitionIndex(*index)), marker, change));
                if writes.len() == limits::TXN_MARKERS_IN_FLIGHT_MAX {
                    for write in writes.drain(..) {
                        errors.push(write.await);
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
    }
    for write in writes {
        errors.push(write.await);
    }
    errors
}

/// Submits one marker at the call. The future waits for its commit.
fn write<'a>(
    broker: &Broker,
    partition: TopicPartition,
    marker: &WritableTxnMarker,
    change: Option<&'a AuditedChange>,
) -> impl Future<Output = ErrorCode> + use<'a> {
    let transactions = &broker.transactions;
    let submitted = match marker.transaction_version {
        // Coordinators name the version, so this is an operator's abort. A mirror's transactions end in its source.
        0 if broker.image().is_mirror(&partition.topic) => Err(ErrorCode::PolicyViolation),
        // Without the version, a marker with the next epoch may be that of the open transaction.
        0 => transactions.submit_marker(&partition, to_marker(marker)),
        _ => transactions.submit_marker(&partition, transactions.excluding_hanging(&partition, to_marker(marker))),
    };

    let mut attempt = None;
    if let (Ok(_), Some(change)) = (&submitted, change) {
        let action = if marker.transaction_result { "CommitTransaction" } else { "AbortTransaction" };
        attempt = Some(change.attempt(action, format_args!("partition {partition} producer={}", marker.producer_id)));
    }

    async move {
        let error = match submitted {
            Ok(committed) => committed.await,
            Err(error) => error,
        };
        if let Some(attempt) = attempt {
            attempt.end(error);
        }
        error
    }
}

fn to_marker(marker: &WritableTxnMarker) -> TxnMarker {
    TxnMarker {
        producer: TxnProducer::new(marker.producer_id, marker.producer_epoch),
        is_commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        bumps_epoch: marker.transaction_version >= 2,
        decided_at: (marker.decided_at_ms > 0).then_some(WallMillis(marker.decided_at_ms)),
    }
}

fn response(body: WriteTxnMarkersRequest, mut errors: impl Iterator<Item = ErrorCode>) -> WriteTxnMarkersResponse {
    let mut markers = Vec::with_capacity(body.markers.len());
    for marker in body.markers {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in marker.topics {
            let result = |(partition_index, error): (i32, ErrorCode)| WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: error.code(),
            };
            let partitions = topic.partition_indexes.into_iter().zip(errors.by_ref()).map(result).collect();
            topics.push(WritableTxnMarkerTopicResult { name: topic.name, partitions });
        }
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    WriteTxnMarkersResponse { markers }
}
