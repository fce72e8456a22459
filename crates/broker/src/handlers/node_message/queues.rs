//! Requests for the leader of share partitions.

use std::sync::Arc;

use bytes::Bytes;
use stream_rpc::to_json;
use stream_security::acl::{Operation, ResourceType};
use stream_types::panics::isolated;

use super::{Request, command_line, respond_blocking, serve};
use crate::broker::Broker;
use crate::features::share::Handover;
use crate::features::share::http::{AcknowledgeRequest, AcquireRequest, WatchRequest};
use crate::net::Pending;
use crate::storage::partitions::error_map;

pub(super) fn acquire(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |acquire: AcquireRequest| {
        // Spawned, because the requests of a connection are polled one at a time.
        let response = tokio::spawn(isolated(Arc::clone(&broker.queues).serve_acquire(acquire)));
        async { response.await.map_err(error_map::task_error)? }
    })
}

pub(super) fn watch(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |watch: WatchRequest| Arc::clone(&broker.queues).serve_watch(watch))
}

pub(super) fn acknowledge(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |receipts: AcknowledgeRequest| {
        // Spawned for the same reason.
        let response = tokio::spawn(isolated(Arc::clone(&broker.queues).serve_acknowledge(receipts)));
        async { response.await.map_err(error_map::task_error)? }
    })
}

pub(super) fn hand_over(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |handover: Handover| {
        broker.queues.serve_handover(handover);
        async { Ok(()) }
    })
}

/// For the topics that the client may describe.
pub(super) fn activity(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let session = request.session.clone();
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        let sees_topic = |topic: &str| broker.would_let(&session, Operation::Describe, ResourceType::Topic, topic);
        Ok(to_json(&broker.queues.activity(command_line::resource_name(&content)?, &sees_topic)))
    })
}

/// For the topics that the client may describe.
pub(super) fn in_flight(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let session = request.session.clone();
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        let sees_topic = |topic: &str| broker.would_let(&session, Operation::Describe, ResourceType::Topic, topic);
        Ok(to_json(&broker.queues.in_flight(command_line::resource_name(&content)?, &sees_topic)))
    })
}
