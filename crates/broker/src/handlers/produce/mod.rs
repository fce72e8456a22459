//! Produce (key 0), versions 3–13.
//!
//! - Stage 1, in request order: batches are checked and handed to their partitions' workers; then the connection may begin its
//!   next Produce. Every record is validated, on the connection's thread. From the first batch that decompresses to too much, or needs
//!   another codec, the request is validated on one of a few other threads, while earlier requests are written and synced.
//! - Stage 2: the response is sent when every partition is appended (acks=1) or committed (acks=all), or when other in-sync replicas took longer
//!   than `timeout_ms`.
//! - Needs Write on each topic, and on the transactional id of transactional records.
//! - The first batch of a transaction in a partition waits for its coordinator, which verifies the partition, or from v12 adds it
//!   (KIP-890). Transactional batches are acknowledged once committed, also with acks=1.
//! - Where the topic asks for it, records have to fit their schema (`validation`). A transaction with a rejected batch cannot commit.
//! - Dead letters are stamped with the client's login, in any topic (`features/dead_letter_stamps`).
//! - Every rejection is reported to the partition, so that no later batch of the producer overtakes one that will be retried.
//! - acks=0: no response; an error closes the connection.
//! - A client above `producer_byte_rate` gets a throttle time, during which its connection is not read (KIP-219).
//! - v3+: exactly one batch of magic 2 a partition. v7: zstd. v8: record errors (KIP-467).
//!   v10: leader hints (KIP-951). v13: topics by id.
//! - Versions 0–2 are advertised for old librdkafka (KAFKA-18659) and refused.

mod deferred;
mod inline;
mod peek;
mod rejected;
mod response;
mod submission;
mod verify;

use std::sync::Arc;

use stream_client::{LetterWriter, WriterLogin};
use stream_security::acl::{Operation, ResourceType};
use stream_security::quota::QuotaType;
use stream_types::panics::isolated;
use stream_types::{ErrorCode, planted};
use stream_wire::produce::ProduceRequest;

use self::peek::is_transactional;
use self::response::reject_all;
use self::submission::Submission;
use super::request::Request;
use crate::broker::Broker;
use crate::features::validation::Sender;
use crate::net::{Pending, ResponseAction};
use crate::storage::partitions::Acks;

/// Appends batches to partitions.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ProduceRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };

    if !may_be_transactional(broker, request, &body) {
        return reject_all(broker, request, &body, ErrorCode::TransactionalIdAuthorizationFailed);
    }

    let acks = match body.acks {
        0 => Acks::None(request.session.closer.clone()),
        1 => Acks::Leader,
        -1 if planted::is("acks-all-waits-for-the-leader-alone") => Acks::Leader,
        -1 => Acks::All,
        _ => return reject_all(broker, request, &body, ErrorCode::InvalidRequiredAcks),
    };

    let mut submission = Submission::new(broker, request, &body, acks);
    submission.fill(request, body);

    if submission.large.is_empty() && submission.unverified.is_empty() {
        submission.append()
    } else {
        defer(request, submission)
    }
}

/// Appends after the checks that have to wait. The connection begins no other request meanwhile, which keeps a producer's batches in order.
fn defer(request: &Request, submission: Submission) -> Pending {
    let broker = Arc::clone(&submission.broker);
    let api = (request.responder.api, request.version());
    let session = request.session.clone();
    let client_id = request.client_id.clone();

    // Spawned, so that a client disconnect does not cancel the append.
    let checking = tokio::spawn(isolated(submission.complete(sender(request), writer(request))));

    Pending::beginning(async move {
        let Ok(Ok((pending, spent))) = checking.await else {
            return Pending::Ready(ResponseAction::Close("the check of a batch ended early".to_owned()));
        };

        if !broker.quotas.limits_any(QuotaType::Request) {
            return pending;
        }
        broker.quotas.charge_time(api, &session, client_id.as_deref(), spent, pending)
    })
}

/// The client, as dead letters and the console name it.
fn sender(request: &Request) -> Sender {
    Sender {
        user: request.session.principal.to_string(),
        client_id: request.client_id.as_deref().unwrap_or_default().to_owned(),
        from: request.session.peer.ip().to_string(),
    }
}

/// The client, as the stamps on its own dead letters name it.
fn writer(request: &Request) -> LetterWriter {
    let principal = &request.session.principal;
    LetterWriter::Client(WriterLogin {
        user: principal.to_string(),
        groups: principal.groups().map(<[String]>::to_vec),
        host: request.session.peer.ip(),
    })
}

/// Whether the client is authorized for its transactional id. Only a request with a transactional batch needs that.
fn may_be_transactional(broker: &Broker, request: &Request, body: &ProduceRequest) -> bool {
    if !broker.authorization.is_on() || !has_transactional_batch(body) {
        return true;
    }

    let Some(transactional_id) = body.transactional_id.as_deref() else { return false };
    broker.may(&request.session, Operation::Write, ResourceType::TransactionalId, transactional_id)
}

fn has_transactional_batch(body: &ProduceRequest) -> bool {
    let mut partitions = body.topic_data.iter().flat_map(|topic| &topic.partition_data);
    partitions.any(|data| data.records.as_ref().is_some_and(is_transactional))
}
