//! WriteTxnMarkers (key 27), versions 1–2.
//!
//! - Sent by transaction coordinators, which have ClusterAction, and by `kafka-transactions.sh abort`, for which Alter on the cluster
//!   is enough (KIP-664).
//! - The response leaves when every marker is committed or has failed; see `transactions/append_markers` for the errors.
//! - An operator's marker is audited, and a coordinator's is not.
//! - An abort in a mirror topic is POLICY_VIOLATION.
//! - v2: a marker of transaction version 2 needs a higher epoch than the transaction that it ends.

use std::sync::Arc;

use futures_util::future::OptionFuture;
use stream_coordinator::{TxnMarker, TxnProducer};
use stream_security::acl::Operation;
use stream_types::panics::isolated;
use stream_types::{ErrorCode, PartitionIndex, TopicPartition, limits};
use stream_wire::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction, Session};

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
    let operator = (!is_coordinator).then(|| session.clone());
    let broker = Arc::clone(broker);
    let responder = request.responder;
    let write = async move {
        let errors = write_all(&broker, &body).await;
        if let Some(session) = &operator {
            audit(&broker, session, &body, &errors);
        }
        responder.respond(&response(body, errors.into_iter()))
    };
    if is_coordinator {
        return Pending::later(write);
    }

    // Spawned, so that a client disconnect leaves no marker out of the audit log.
    Pending::later(async {
        tokio::spawn(isolated(write)).await.unwrap_or_else(|error| ResponseAction::Close(error.to_string()))
    })
}

fn audit(broker: &Broker, session: &Session, body: &WriteTxnMarkersRequest, errors: &[ErrorCode]) {
    let mut errors = errors.iter();
    for marker in &body.markers {
        let action = if marker.transaction_result { "CommitTransaction" } else { "AbortTransaction" };
        for topic in &marker.topics {
            for index in &topic.partition_indexes {
                if errors.next() == Some(&ErrorCode::None) {
                    let what = format!("partition {}-{index} producer={}", topic.name, marker.producer_id);
                    broker.audit.changed(session, action, what);
                }
            }
        }
    }
}

/// One code for each partition of each marker, in the request's order.
async fn write_all(broker: &Arc<Broker>, body: &WriteTxnMarkersRequest) -> Vec<ErrorCode> {
    let (mut errors, mut writes) = (Vec::new(), Vec::new());
    for marker in &body.markers {
        for topic in &marker.topics {
            // No topic has a longer name, and it is copied for each partition.
            let name = if topic.name.len() > limits::TOPIC_NAME_CHARS_MAX { "" } else { &topic.name };
            for index in &topic.partition_indexes {
                let partition = TopicPartition::new(name, PartitionIndex(*index));
                // Coordinators name the version, so this is an operator's abort. A mirror's transactions end in its source.
                let is_refused = marker.transaction_version == 0 && broker.image().is_mirror(name);
                let marker = match marker.transaction_version {
                    // Without it, a marker with the next epoch may be that of the open transaction.
                    0 => to_marker(marker),
                    _ => broker.transactions.excluding_hanging(&partition, to_marker(marker)),
                };
                let write = (!is_refused).then(|| broker.transactions.append_marker(&partition, marker));
                writes.push(async { OptionFuture::from(write).await.unwrap_or(ErrorCode::PolicyViolation) });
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

fn to_marker(marker: &WritableTxnMarker) -> TxnMarker {
    TxnMarker {
        producer: TxnProducer::new(marker.producer_id, marker.producer_epoch),
        is_commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        bumps_epoch: marker.transaction_version >= 2,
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
