//! The requests of `cluster status`, `groups describe`, `users` and `topics alter`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_admin::checklist;
use stream_client::GroupBacklog;
use stream_client::{Finding, PendingOffsets};
use stream_rpc::{from_json, to_json};
use stream_schema::Named;
use stream_schema::registry::Subject;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_types::panics::isolated_fn;
use stream_wire::node_message::MessageKind;

use super::{Request, respond_blocking, response};
use crate::broker::Broker;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::features::registry::Freshness;
use crate::monitoring::health;
use crate::monitoring::reports::{Viewer, symptoms};
use crate::net::{Pending, Session};
use crate::storage::partitions::error_map;

/// The group id or topic name that is the content of a request.
pub(super) fn resource_name(content: &[u8]) -> Result<&str, ErrorCode> {
    std::str::from_utf8(content).ok().filter(|name| i16::try_from(name.len()).is_ok()).ok_or(ErrorCode::InvalidRequest)
}

/// The values of `kafka_consumer_group_lost_records`, for the topics that the client may describe.
pub(super) fn backlogs(broker: &Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let group = Box::<str>::from(resource_name(content).unwrap_or_default());
    let (broker, session) = (Arc::clone(broker), request.session.clone());
    respond_blocking(request, broker.permits.lost_records.clone(), move || {
        let mut committed = broker.groups.offsets_of(&group);
        committed.retain(|offset| broker.would_let(&session, Operation::Describe, ResourceType::Topic, &offset.topic));
        let lags = broker.lag.begin(Vec::new()).measure(committed).into_iter();
        if kind == MessageKind::LostRecords {
            let rows = lags.filter_map(|lag| Some((lag.topic.to_string(), lag.partition?, lag.backlog?.lost?)));
            return Ok(to_json(&rows.collect::<Vec<_>>()));
        }
        let rows = lags.filter_map(|lag| {
            Some(GroupBacklog {
                topic: lag.topic.to_string(),
                partition: lag.partition?,
                lag: lag.backlog?.lag,
                age_seconds: lag.backlog?.age_seconds,
                waited_seconds: lag.backlog?.waited_seconds(),
                standstill: lag.standstill,
                stuck: lag.stuck.map(|record| *record),
            })
        });
        Ok(to_json(&rows.collect::<Vec<_>>()))
    })
}

pub(super) fn pending_offsets(broker: Arc<Broker>, request: &Request, content: &[u8]) -> Pending {
    let (group, session) = (Box::<str>::from(resource_name(content).unwrap_or_default()), request.session.clone());
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        Ok(to_json(&visible_pending(&broker, &session, &group).unwrap_or_default()))
    })
}

/// Of the topics that the client may describe; `None` if this broker does not hold the group.
fn visible_pending(broker: &Broker, session: &Session, group: &str) -> Option<Vec<PendingOffsets>> {
    let shard = broker.groups.partition_of(group)?;
    let log = broker.partitions.get(broker.image().topic(OFFSETS_TOPIC)?.id, shard)?;
    let mut by_producer = BTreeMap::<_, Vec<String>>::new();
    for (producer_id, partition) in broker.groups.pending_offsets_of(shard, group) {
        if broker.would_let(session, Operation::Describe, ResourceType::Topic, &partition.topic) {
            by_producer.entry(producer_id).or_default().push(partition.to_string());
        }
    }
    let transactions = by_producer.into_iter().filter_map(|(producer_id, partitions)| {
        let open = log.reader()?.open_transaction_of(producer_id)?;
        Some(PendingOffsets {
            producer_id: producer_id.get(),
            partitions,
            offsets_partition: shard.get(),
            start_offset: open.first_offset.get(),
            since_ms: open.started.0,
        })
    });
    Some(transactions.collect())
}

/// For each subject, whether validation finds a schema in it; null where the client may not know, or this broker does not.
pub(super) fn have_schemas(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let (session, responder) = (request.session.clone(), request.responder);
    Pending::beginning(async move {
        let is_current = Box::pin(broker.schemas.catch_up(false)).await == Freshness::Current;
        let permits = broker.permits.peer_reads.clone();
        let found = permits.run(move || {
            let names: Vec<String> = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
            let has_schema = |name: &String| {
                let subject = Subject::parse(name).ok()?;
                if !broker.would_let(&session, Operation::Describe, ResourceType::Topic, subject.topic()) {
                    return None;
                }
                let is_found = broker.schemas.registry().payload_schema(&subject, Named::No).is_some();
                (is_found || is_current).then_some(is_found)
            };
            Ok::<Bytes, ErrorCode>(to_json(&names.iter().map(has_schema).collect::<Vec<_>>()))
        });
        let content = found.await.map_err(error_map::task_error).flatten();
        Pending::Ready(responder.respond(&response(content)))
    })
}

pub(super) fn jaas_users(broker: &Broker) -> Bytes {
    let mechanisms = broker.config.sasl.listeners.values().flat_map(|listener| &listener.mechanisms);
    to_json(&mechanisms.flat_map(|mechanism| mechanism.users.keys()).collect::<BTreeSet<_>>())
}

/// A salt is no secret: SCRAM sends it to any client that names the user.
pub(super) fn scram_salts(broker: &Broker, content: &[u8]) -> Result<Bytes, ErrorCode> {
    let user = resource_name(content)?;
    Ok(to_json(&broker.credentials.reusable_salts(&broker.image(), user)))
}

pub(super) fn symptoms(broker: Arc<Broker>, request: &Request, content: &[u8]) -> Pending {
    let is_check = content == checklist::SECTION.as_bytes();
    let viewer = Viewer { broker: Arc::clone(&broker), session: request.session.clone() };
    respond_blocking(request, broker.permits.symptoms.clone(), move || {
        Ok(broker.large_work.shared(
            &viewer.session.principal.clone(),
            viewer.session.peer.ip(),
            if is_check { checklist::SECTION } else { "symptoms" },
            move || to_json(&if is_check { symptoms::collect_checklists(&viewer) } else { symptoms::collect(&viewer) }),
        ))
    })
}

pub(super) fn findings(broker: &Arc<Broker>, request: &Request, content: &[u8]) -> Pending {
    let Some(wait_ms) = std::str::from_utf8(content).ok().and_then(|text| text.parse::<u64>().ok()) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    // The connection begins no other request meanwhile, and every partition is visited off the threads that poll sockets.
    Pending::beginning(async move {
        let mut findings = health::inter_broker::findings(&broker, Duration::from_millis(wait_ms)).await;
        let content = tokio::task::spawn_blocking(isolated_fn(move || {
            findings.extend(health::findings(&broker));
            Finding::encode_all(&health::visible_findings(&broker, &session, findings))
        }));
        Pending::Ready(responder.respond(&response(content.await.map_err(error_map::task_error))))
    })
}
