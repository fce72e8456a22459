//! DeleteRecords (key 21), versions 0–2.
//!
//! - Records below the offset are gone: -1 means all that are committed (KIP-107); above the high watermark is
//!   OFFSET_OUT_OF_RANGE. The answer has the partition's first offset.
//! - Needs Delete on each topic.
//! - POLICY_VIOLATION where `cleanup.policy` has no `delete`, INVALID_TOPIC_EXCEPTION for Kafka's own topics.
//! - POLICY_VIOLATION also for records of an archived topic that are not archived yet, with `hanzo.deletion.protection`, and for
//!   mirrored and demoted topics.
//! - The new start is noted durably, then readers see it, then the answer leaves. Where it cannot be noted, the answer is
//!   KAFKA_STORAGE_ERROR and the records stay. Segments wholly below the start go with the next look at retention.
//! - The response waits until every replica that can be elected has stored the new start; REQUEST_TIMED_OUT after `timeout_ms`, though
//!   the deletion goes on.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{Log, LogError};
use stream_metadata::MetadataImage;
use stream_security::acl::{Operation, ResourceType};
use stream_types::panics::isolated_fn;
use stream_types::{ErrorCode, Offset, PartitionIndex, TopicPartition, planted};
use stream_wire::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout_at;

use super::request::Request;
use crate::broker::Broker;
use crate::maintenance;
use crate::net::{Pending, ResponseAction};
use crate::security::audit::{Attempt, AuditedChange, ChangeError};
use crate::storage::partitions::{Partition, error_map};

/// Where a partition's log starts.
type Start = Result<Offset, ErrorCode>;

/// A partition whose log is asked for something.
type Asked = (Arc<Partition>, oneshot::Receiver<Start>);

/// Moves the start of logs forward.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteRecordsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let image = broker.image();
    let mut asked = Vec::new();
    let mut outcomes = BTreeMap::new();
    for topic in body.topics {
        let may_delete = broker.may(&request.session, Operation::Delete, ResourceType::Topic, &topic.name);
        for wanted in topic.partitions {
            let found = match may_delete {
                true => find(broker, &image, &topic.name, wanted.partition_index),
                false => Err(ErrorCode::TopicAuthorizationFailed),
            };
            match found {
                Ok(partition) => asked.push((partition, wanted.offset)),
                Err(error) => {
                    let id = TopicPartition::new(&*topic.name, PartitionIndex(wanted.partition_index));
                    outcomes.insert(id, Err(error));
                }
            }
        }
    }
    let deadline = broker.clock.deadline(Duration::from_millis(u64::try_from(body.timeout_ms).unwrap_or(0)));

    let deleting = broker
        .audit
        .run(&request.session, request.body.len(), |change| delete(Arc::clone(broker), change, asked.clone()));
    let (broker, responder) = (Arc::clone(broker), request.responder);
    Pending::later(async move {
        match deleting.await {
            Ok(Ok(deleted)) => outcomes.extend(deleted),
            Ok(Err(error)) => return ResponseAction::Close(format!("records were not deleted: {error}")),
            Err(error) => {
                let code = if error == ChangeError::Stopping { ErrorCode::NotLeaderOrFollower } else { error.code() };
                outcomes.extend(asked.iter().map(|(partition, _)| (partition.id.clone(), Err(code))));
            }
        }

        for (partition, wanted) in asked {
            let Some(Ok(start)) = outcomes.get(&partition.id).copied() else { continue };
            let replicate = async {
                let recorded =
                    broker.delete_from_lost_beginning(&partition, if wanted < 0 { start } else { Offset(wanted) });
                timeout_at(deadline, recorded).await.ok().and_then(Result::ok).ok_or(ErrorCode::RequestTimedOut)?;
                partition.deletion_replicated(start, deadline).await
            };
            let replicated = tokio::select! {
                biased;
                replicated = replicate => replicated,
                () = broker.stopping.requested() => Err(ErrorCode::NotLeaderOrFollower),
            };
            if let Err(error) = replicated {
                outcomes.insert(partition.id.clone(), Err(error));
            }
        }
        responder.respond(&DeleteRecordsResponse { throttle_time_ms: 0, topics: results(outcomes) })
    })
}

fn find(broker: &Broker, image: &MetadataImage, name: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
    let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if topic.is_internal() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = broker.partition(topic, index)?;
    if image.is_deletion_protected(name) || image.is_read_only(name) {
        return Err(ErrorCode::PolicyViolation);
    }
    if partition.reader().is_some() && !partition.is_leading() {
        Err(ErrorCode::NotLeaderOrFollower)
    } else {
        Ok(partition)
    }
}

/// Asks a log on its own thread.
fn ask(partition: Arc<Partition>, question: impl FnOnce(&Partition, &mut Log) -> Start + Send + 'static) -> Asked {
    let (reply, answer) = oneshot::channel();
    partition.with_log(move |partition, log| {
        let start = log.map_or_else(|| Err(partition.not_open()), |log| question(partition, log));
        // Nobody may wait for it.
        let _ = reply.send(start);
    });
    (partition, answer)
}

fn start_without(partition: &Partition, log: &mut Log, wanted: i64) -> Start {
    let start = partition.deletion_offset(log, wanted)?;
    if planted::is("records-go-before-it-is-noted") { advance(partition, log, start) } else { Ok(start) }
}

fn advance(partition: &Partition, log: &mut Log, start: Offset) -> Start {
    let start = log.advance_log_start(start).map_err(|error| error_map::log_error(&error))?;
    // Who waits below it has to be told.
    partition.fetch_waiters.wake_all();
    partition.follower_waiters.wake_all();
    Ok(start)
}

/// Moves the starts of those logs that can have the one that was asked for.
async fn delete(
    broker: Arc<Broker>,
    change: AuditedChange,
    wanted: Vec<(Arc<Partition>, i64)>,
) -> Result<BTreeMap<TopicPartition, Start>, JoinError> {
    let mut outcomes = BTreeMap::new();
    let mut asked = Vec::new();
    for (partition, offset) in wanted {
        // Records that were acknowledged before their sync can be deleted like others.
        match partition.catch_up(broker.clock).await {
            Ok(()) => asked.push(ask(partition, move |partition, log| start_without(partition, log, offset))),
            Err(error) => drop(outcomes.insert(partition.id.clone(), Err(error))),
        }
    }
    let mut starts = Vec::new();
    for (partition, start) in asked {
        // A stopping worker answers nothing.
        match start.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)) {
            Ok(start) if skips_archive(&broker, &partition, start) => {
                outcomes.insert(partition.id.clone(), Err(ErrorCode::PolicyViolation));
            }
            Ok(start) => starts.push((partition, start)),
            Err(error) => drop(outcomes.insert(partition.id.clone(), Err(error))),
        }
    }

    // Records can be gone even if a later step fails: the start may be saved, or a full disk may have lost segments.
    let mut attempts = attempt_all(&change, &starts);

    let noting = Arc::clone(&broker);
    let (noted, others) = spawn_blocking(isolated_fn(move || note(&noting, starts))).await?;
    outcomes.extend(others.into_iter().map(|(partition, _)| (partition.id.clone(), Err(ErrorCode::KafkaStorageError))));
    let advancing: Vec<Asked> = noted
        .into_iter()
        .map(|(partition, start)| ask(partition, move |partition, log| advance(partition, log, start)))
        .collect();
    for (partition, start) in advancing {
        let start = start.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower));
        if let Ok(start) = start {
            change.changed("DeleteRecords", audit_text(&partition.id, start));
            if let Entry::Occupied(open) = attempts.entry(partition.id.clone())
                && start >= open.get().0
            {
                open.remove().1.dismiss();
            }
        }
        outcomes.insert(partition.id.clone(), start);
    }
    Ok(outcomes)
}

/// One attempt for each partition, with its highest start: a request can repeat a partition any number of times.
fn attempt_all<'a>(change: &'a AuditedChange, starts: &Starts) -> BTreeMap<TopicPartition, (Offset, Attempt<'a>)> {
    let mut highest = BTreeMap::new();
    for (partition, start) in starts {
        let known = highest.entry(&partition.id).or_insert(*start);
        *known = (*known).max(*start);
    }

    let attempt = |id, start| change.attempt("DeleteRecords", audit_text(id, start));
    highest.into_iter().map(|(id, start)| (id.clone(), (start, attempt(id, start)))).collect()
}

fn audit_text(partition: &TopicPartition, start: Offset) -> String {
    format!("partition {partition} start={start}")
}

/// Whether the log would lose records that its archive still needs.
fn skips_archive(broker: &Broker, partition: &Partition, start: Offset) -> bool {
    let limit = broker.image().archive_limit(&partition.id.topic, partition.id.partition);
    limit.zip(partition.reader()).is_some_and(|(limit, reader)| start > limit.max(reader.log_start()))
}

type Starts = Vec<(Arc<Partition>, Offset)>;

/// Notes durably where logs are about to start: those of which it is noted, and the others. On a disk without a byte of space, the
/// segments that are to go make room first, and are gone whatever becomes of the rest.
fn note(broker: &Broker, starts: Starts) -> (Starts, Starts) {
    let is_noted = |(partition, start): &(Arc<Partition>, Offset)| broker.log_dirs.log_start(partition) >= *start;
    broker.store.keep(broker.store.purges(&starts));
    let mut written = broker.log_dirs.write_log_starts(&starts);
    if !starts.iter().all(is_noted) {
        for (partition, start) in starts.iter().filter(|start| !is_noted(start)) {
            let start = *start;
            // Done before retention has its turn on the same thread.
            drop(ask(Arc::clone(partition), move |partition, log| advance(partition, log, log.segment_start(start))));
        }
        let partitions: Vec<_> = starts.iter().map(|(partition, _)| Arc::clone(partition)).collect();
        maintenance::expire(broker, &partitions);
        written = broker.log_dirs.write_log_starts(&starts);
    }
    match written {
        // It was said when it happened.
        Ok(()) | Err(LogError::Offline { .. }) => {}
        Err(error) => tracing::error!("cannot save where logs start after DeleteRecords: {error}"),
    }
    starts.into_iter().partition(is_noted)
}

fn results(outcomes: BTreeMap<TopicPartition, Start>) -> Vec<DeleteRecordsTopicResult> {
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    for (id, start) in outcomes {
        let partition = DeleteRecordsPartitionResult {
            partition_index: id.partition.0,
            low_watermark: start.map_or(-1, Offset::get),
            error_code: start.err().unwrap_or(ErrorCode::None).code(),
        };
        match topics.last_mut() {
            Some(topic) if topic.name == id.topic => topic.partitions.push(partition),
            _ => topics.push(DeleteRecordsTopicResult { name: id.topic.into(), partitions: vec![partition] }),
        }
    }
    topics
}
