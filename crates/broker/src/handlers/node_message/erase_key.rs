//! The steps of `topics erase`, on this broker's replicas of a topic, whether it leads or follows them.
//!
//! - Only a search has the key, and nothing logs or stores it.
//! - A search reads the log as a Fetch would, so it shows what the replica would serve as the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_client::{EraseObstacle, EraseRequest, EraseResponse, EraseStep, ReplicaErasure};
use stream_codec::batch::{Batch, BatchError};
use stream_log::{LogReader, ReadBound};
use stream_metadata::MetadataImage;
use stream_metadata::config_def::effective_topic_config;
use stream_rpc::to_json;
use stream_security::acl::{Operation, ResourceType};
use stream_store_logic::backup::Contents;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid};
use tokio::time::Instant;

use super::{Request, respond_blocking, response};
use crate::broker::Broker;
use crate::net::{Pending, Session};
use crate::security::audit::AccessKind;
use crate::storage::partitions::Partition;

/// A search responds after this time, and the client continues it.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 1 << 20;

pub(super) fn handle(broker: Arc<Broker>, request: &Request, content: &[u8]) -> Pending {
    let Ok(erase) = serde_json::from_slice::<EraseRequest>(content) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };

    let session = request.session.clone();
    respond_blocking(request, broker.permits.erasures.clone(), move || Ok(to_json(&serve(&broker, &session, &erase)?)))
}

fn serve(broker: &Broker, session: &Session, request: &EraseRequest) -> Result<EraseResponse, ErrorCode> {
    let EraseRequest { topic, topic_id, step } = request;
    let needed: &[Operation] = match step {
        EraseStep::Find { .. } => &[Operation::Read],
        EraseStep::Begin { .. } | EraseStep::Compact { .. } => &[Operation::Write, Operation::Delete],
    };
    if !needed.iter().all(|operation| broker.may(session, *operation, ResourceType::Topic, topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }

    // The ACLs are for the name, and the replicas are found by the id.
    let image = broker.image();
    if image.topic(topic).is_none_or(|found| found.id != *topic_id) {
        return Err(ErrorCode::UnknownTopicId);
    }

    let replicas = match step {
        EraseStep::Find { keys, from } => {
            broker.audit.accessed(session, AccessKind::Read, topic);
            find(broker, *topic_id, keys, from)
        }
        EraseStep::Begin { tombstones } => {
            broker.audit.changed_at_once(session, "EraseKey", format_args!("topic {topic} tombstones={tombstones}"));
            BTreeMap::new()
        }
        EraseStep::Compact { ends } => {
            let report = |(index, end): (&i32, &i64)| {
                let compacted = replica(broker, *topic_id, *index)
                    .and_then(|(partition, reader)| compact(broker, &image, &partition, &reader, Offset(*end)));
                (*index, ReplicaErasure { obstacle: compacted.err(), ..ReplicaErasure::default() })
            };
            ends.iter().map(report).collect()
        }
    };

    let config = &broker.config;
    let is_backed_up = config.store.is_some()
        && config.backup_interval.is_some()
        && matches!(broker.store.contents(&image, topic), Contents::Records(_));
    let backup_retention_ms = i64::try_from(config.backup_retention.as_millis()).unwrap_or(i64::MAX);
    Ok(EraseResponse {
        replicas,
        backup_retention_ms: is_backed_up.then_some(backup_retention_ms),
        is_read_only: image.is_read_only(topic),
    })
}

/// A replica whose log is open and intact. Any other may get old values back.
fn replica(broker: &Broker, topic_id: Uuid, index: i32) -> Result<(Arc<Partition>, Arc<LogReader>), EraseObstacle> {
    let offline = || other("its log is offline");
    let partition = broker.partitions.get(topic_id, PartitionIndex(index)).ok_or_else(offline)?;
    let reader = Arc::clone(partition.online_reader().map_err(|_| offline())?);
    if partition.is_damaged() {
        return Err(other("its log is damaged, and has to be repaired first"));
    }
    Ok((partition, reader))
}

fn find(broker: &Broker, topic_id: Uuid, keys: &[Vec<u8>], from: &BTreeMap<i32, i64>) -> BTreeMap<i32, ReplicaErasure> {
    let deadline = broker.clock.deadline(SEARCH_TIME_MAX);
    let positions: BTreeMap<&[u8], usize> = keys.iter().map(Vec::as_slice).zip(0..).collect();
    let mut replicas = BTreeMap::new();
    for (index, offset) in from {
        let found = replica(broker, topic_id, *index)
            .and_then(|(_, reader)| search(broker, &reader, &positions, Offset(*offset), deadline))
            .unwrap_or_else(|obstacle| ReplicaErasure { obstacle: Some(obstacle), ..ReplicaErasure::default() });
        replicas.insert(*index, found);
        if broker.clock.has_passed(deadline) {
            break;
        }
    }
    replicas
}

/// Compaction moves no record to another offset, so one that runs between two reads hides no value that stays.
fn search(
    broker: &Broker,
    reader: &LogReader,
    keys: &BTreeMap<&[u8], usize>,
    mut offset: Offset,
    deadline: Instant,
) -> Result<ReplicaErasure, EraseObstacle> {
    let mut found = ReplicaErasure::default();
    let end = reader.log_end();
    loop {
        offset = offset.max(reader.log_start());
        if offset >= end {
            return Ok(found);
        }

        // The error's text has paths, which a reader of the topic need not know.
        let batches = reader.read_intact(offset, READ_BYTES, ReadBound::LogEnd);
        let batches = batches.map_err(|_| other(format!("its log cannot be read at offset {offset}")))?;
        let Some(last) = batches.last() else { return Ok(found) };
        for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
            let unreadable = |_| other(format!("the batch at offset {} is malformed", batch.header().base_offset));
            add_values(&mut found, batch, keys, offset).map_err(unreadable)?;
        }

        offset = last.header().next_offset();
        if offset < end && broker.clock.has_passed(deadline) {
            return Ok(ReplicaErasure { next_offset: Some(offset.get()), ..found });
        }
    }
}

fn add_values(
    found: &mut ReplicaErasure,
    batch: &Batch,
    keys: &BTreeMap<&[u8], usize>,
    from: Offset,
) -> Result<(), BatchError> {
    batch.opened(DECOMPRESSED_BATCH_BYTES_MAX)?.each(|record| {
        let offset = batch.offset_of(&record);
        if let Some(position) = record.key.as_deref().and_then(|key| keys.get(key))
            && record.value.is_some()
            && offset >= from
        {
            found.values += 1;
            found.last_offsets.insert(*position, offset.get());
        }
        Ok(true)
    })
}

/// Succeeds once the log is compacted below `end`. Until then, each call asks the cleaner for that.
fn compact(
    broker: &Broker,
    image: &MetadataImage,
    partition: &Arc<Partition>,
    reader: &LogReader,
    end: Offset,
) -> Result<(), EraseObstacle> {
    let id = &partition.id;
    if broker.log_dirs.first_dirty(partition).max(reader.log_start()) >= end {
        return Ok(());
    }
    if !effective_topic_config(image, &broker.static_config, &id.topic).cleanup_policy.compact {
        return Err(other("the topic is not compacted on this broker"));
    }
    if !broker.config.log.cleaner_enable {
        return Err(other("the broker has log.cleaner.enable=false"));
    }
    if broker.static_config.effective_number(image, "log.cleaner.threads") == Some(0) {
        return Err(other("the broker has log.cleaner.threads=0"));
    }
    if image.is_deletion_suspended() {
        return Err(other("deletion is suspended in the cluster, which stops compaction"));
    }

    let offsets = reader.offsets();
    if offsets.high_watermark < end {
        return Err(EraseObstacle::Behind);
    }
    let found_by_cleaner = broker.requested_compactions.add((partition.topic_id, id.partition), end);

    // Compaction takes whole segments, so what follows the tombstone in its segment can hold it up too.
    let segment_end = reader.closed_segment_end(end.plus(-1)).ok_or(EraseObstacle::Compacting)?;
    if offsets.last_stable < segment_end.min(offsets.high_watermark) {
        return Err(EraseObstacle::OpenTransaction { start_offset: offsets.last_stable.get() });
    }
    if offsets.high_watermark < segment_end {
        return Err(EraseObstacle::Behind);
    }
    if image.archive_limit(&id.topic, id.partition).is_some_and(|archived| archived < segment_end) {
        return Err(EraseObstacle::Archive);
    }
    Err(found_by_cleaner.unwrap_or(EraseObstacle::Compacting))
}

fn other(clause: impl Into<String>) -> EraseObstacle {
    EraseObstacle::Other(clause.into())
}
