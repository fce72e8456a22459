//! What the groups had committed in a topic at one time, replayed from the backups of the coordinators' logs.
//!
//! The backup before that time is continued with the one after it, up to the moment when its broker saw the change. So the last commits
//! count, and the tombstones that the topic's deletion has written do not.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter, Marker};
use stream_codec::stored::GroupRecord;
use stream_coordinator::Machine;
use stream_coordinator::share_state::ShareStates;
use stream_metadata::MetadataImage;
use stream_store::{Concurrent, StoreError};
use stream_store_logic::backup::{PartitionId, Piece, Writer};
use stream_types::mirror::{GroupOffset, OffsetChange, OffsetCopy};
use stream_types::{Offset, PartitionIndex, ProducerId, TopicPartition, WallMillis, limits};

use super::source::{Around, Source};
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};

/// By group, whether it is a share group, and partition.
type Commits = BTreeMap<(String, bool), BTreeMap<PartitionIndex, GroupOffset>>;
type Record = (Bytes, Option<Bytes>);

/// A piece of one coordinator's log.
#[derive(Clone, Copy)]
struct Read {
    log: PartitionId,
    writer: Writer,
    piece: Piece,
    /// Batches from here on count.
    from: Offset,
    /// Later ones do not.
    until: WallMillis,
    /// When the backup was taken. A batch with a later timestamp is from a clock that was ahead.
    backup_time: WallMillis,
}

/// The commits, for a topic called `name`. None is ahead of its partition's records.
pub(super) async fn read(image: &MetadataImage, source: &Source, name: &str) -> Result<Vec<OffsetCopy>, StoreError> {
    let mut commits = Commits::new();
    replay(image, &source.around, OFFSETS_TOPIC, |_, (key, value)| note_commit(&mut commits, source, key, value))
        .await?;
    let mut shards = BTreeMap::<PartitionIndex, ShareStates<()>>::new();
    // As the coordinator's own load, it skips what it cannot read.
    let note_state = |shard, (key, value): Record| {
        let _ = shards.entry(shard).or_insert_with(|| ShareStates::new(0)).replay(Offset::ZERO, &key, value.as_ref());
    };
    replay(image, &source.around, SHARE_STATE_TOPIC, note_state).await?;
    for (key, state) in shards.values().flat_map(ShareStates::states) {
        if key.topic_id == source.topic.id && state.start_offset >= Offset::ZERO {
            let offset = GroupOffset { offset: state.start_offset, metadata: String::new() };
            commits.entry((key.group_id.clone(), true)).or_default().insert(key.partition, offset);
        }
    }
    let change = |(index, commit): (PartitionIndex, GroupOffset)| {
        let end = source.partitions.get(usize::try_from(index.get()).ok()?)?.end;
        let new = Some(GroupOffset { offset: commit.offset.min(end), ..commit });
        Some(OffsetChange { partition: TopicPartition::new(name, index), expected: None, new })
    };
    let copies = commits.into_iter().map(|((group, is_share), offsets)| OffsetCopy {
        group,
        is_share,
        is_rejoin: false,
        changes: offsets.into_iter().filter_map(change).collect(),
    });
    Ok(copies.filter(|copy| !copy.changes.is_empty()).collect())
}

fn note_commit(commits: &mut Commits, source: &Source, key: Bytes, value: Option<Bytes>) {
    let (group, topic, partition, value) = match GroupRecord::decode(key, value) {
        Ok(GroupRecord::OffsetCommit(key, value)) => {
            (key.group, key.topic, key.partition, value.map(|it| (it.offset, it.metadata, it.topic_id)))
        }
        Ok(GroupRecord::LegacyOffsetCommit(key, value)) => {
            (key.group, key.topic, key.partition, value.map(|it| (it.offset, it.metadata, source.topic.id)))
        }
        _ => return,
    };
    if topic.as_str() != source.topic.name {
        return;
    }
    let offsets = commits.entry((group.to_string(), false)).or_default();
    match value.filter(|(.., topic_id)| topic_id.is_zero() || *topic_id == source.topic.id) {
        Some((offset, metadata, _)) => offsets
            .insert(PartitionIndex(partition), GroupOffset { offset: Offset(offset), metadata: metadata.to_string() }),
        None => offsets.remove(&PartitionIndex(partition)),
    };
}

/// Hands out the committed records of each partition of a coordinator's topic, in order.
async fn replay(
    image: &MetadataImage,
    around: &Around,
    topic: &str,
    mut take: impl FnMut(PartitionIndex, Record),
) -> Result<(), StoreError> {
    let Some(topic) = image.topic(topic) else { return Ok(()) };
    let logs = topic.partitions.keys().map(|index| PartitionId { topic_id: topic.id, index: *index });
    let reads: Vec<Read> = logs.flat_map(|log| reads_of(around, log)).collect();
    let download = |read: &Read| {
        let (reader, Read { log, writer, piece, .. }) = (around.reader.clone(), *read);
        async move { Ok(reader.read(log, writer, &piece).await?.complete()?.bytes) }
    };
    let mut downloads = Concurrent::new(reads.iter().map(download).collect::<Vec<_>>().into_iter());
    let mut open = HashMap::<(PartitionIndex, ProducerId), Vec<Record>>::new();
    let mut is_after_change = HashMap::<PartitionIndex, bool>::new();
    for Read { log, piece, from, until, backup_time, .. } in reads {
        for batch in BatchIter::new(downloads.take().await?).map_while(Result::ok) {
            let header = *batch.header();
            if !(from..piece.end).contains(&header.base_offset) {
                continue;
            }

            // A wrong timestamp says nothing, so such a batch is on the same side of the change as the one before it.
            let is_after = is_after_change.entry(log.index).or_default();
            if header.max_timestamp <= backup_time.max(until).0 {
                *is_after = header.max_timestamp > until.0;
            }
            if *is_after {
                continue;
            }

            let transaction = (log.index, header.producer_id);
            if let Some(marker) = Marker::of(&batch) {
                let ended = open.remove(&transaction).filter(|_| marker.is_commit);
                ended.into_iter().flatten().for_each(|record| take(log.index, record));
                continue;
            }
            // Within the same millisecond, a commit was before the change and a tombstone after it.
            let records =
                records(&batch).into_iter().filter(|(_, value)| value.is_some() || header.max_timestamp < until.0);
            match header.attributes.is_transactional() {
                true => open.entry(transaction).or_default().extend(records),
                false => records.for_each(|record| take(log.index, record)),
            }
        }
    }
    Ok(())
}

fn records(batch: &Batch) -> Vec<Record> {
    let records = batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX).into_iter().flatten().map_while(Result::ok);
    records.filter_map(|record| Some((record.key?, record.value))).collect()
}

fn reads_of(around: &Around, log: PartitionId) -> Vec<Read> {
    let (mut reads, mut from) = (Vec::new(), Offset::ZERO);
    for backups in [&around.before, &around.after] {
        let entries = backups.iter().filter_map(|(manifest, time)| {
            // A tail reaches beyond its manifest's time.
            Some((manifest.writer, manifest.time.max(*time), manifest.entry(log)?))
        });
        let Some((writer, backup_time, entry)) =
            entries.max_by_key(|(writer, _, entry)| (writer.generation, entry.leader_epoch, entry.end))
        else {
            continue;
        };
        // Also for the backup before: this broker may have seen the change earlier than the one whose time counts.
        let saw_change = around.after.iter().find(|(manifest, _)| manifest.writer == writer);
        let until = saw_change.map_or(WallMillis(i64::MAX), |(_, time)| *time);
        reads.extend(entry.pieces.iter().filter(|piece| piece.end > from).map(|piece| Read {
            log,
            writer,
            piece: *piece,
            from,
            until,
            backup_time,
        }));
        from = entry.end;
    }
    reads
}
