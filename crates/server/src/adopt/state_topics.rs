//! What Kafka's coordinators keep in topics: groups and their offsets, transactional ids, share groups; and transactions
//! that are open.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_codec::stored::producer_snapshot::ProducerSnapshot;
use stream_codec::stored::transaction::{TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{GroupRecord, decode_key, decode_versioned};
use stream_codec::{Decoder, Message};
use stream_coordinator::Machine;
use stream_coordinator::share_state::ShareStates;
use stream_disk::Disk;
use stream_metadata::adoption::{Adoption, WayBack};
use stream_metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION};
use stream_types::{Offset, PartitionIndex, ProducerId, TopicPartition, limits};

use super::error::{AdoptError, io_error};
use super::survey::KafkaDir;

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The share version that has the archiving state (KIP-1191).
const DEAD_LETTER_VERSION: i16 = 2;
/// Largest segment that is read (bytes).
const SEGMENT_BYTES_MAX: usize = 2 * 1024 * 1024 * 1024;
/// The control record that commits a transaction.
const COMMIT_MARKER: i16 = 1;
/// The transaction version whose markers and epochs older releases of Kafka do not know (KIP-890).
const EPOCH_BUMP_VERSION: i16 = 2;
/// Names listed in one line.
const NAMES_MAX: usize = 5;

/// Which protocol a group was last seen with.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Protocol {
    Consumer,
    Share,
    Streams,
}

/// What the coordinators' topics hold.
#[derive(Debug, Default)]
pub(crate) struct StateTopics {
    /// Group, topic, partition.
    offsets: BTreeSet<(String, String, i32)>,
    classic: BTreeSet<String>,
    others: BTreeMap<String, Protocol>,
    /// The members of consumer groups (KIP-848), by group.
    members: BTreeMap<String, BTreeSet<String>>,
    /// The share groups with a record whose dead letter may not be written yet.
    archiving: BTreeSet<String>,
    transactional_ids: BTreeSet<String>,
    /// Transactions that are open, or not ended everywhere, by transactional id.
    open: BTreeMap<String, TransactionLogValue>,
    /// Producer ids with an open transaction in a partition. Known only after a clean stop.
    open_in: BTreeSet<(i64, TopicPartition)>,
    unreadable: u64,
}

impl StateTopics {
    pub(super) fn read(disk: &dyn Disk, dirs: &[KafkaDir]) -> Result<StateTopics, AdoptError> {
        let mut state = StateTopics::default();
        for (dir, (place, path)) in dirs.iter().flat_map(|dir| dir.partitions.iter().map(move |one| (dir, one))) {
            match place.topic.as_str() {
                OFFSETS_TOPIC => each_record(disk, path, |key, value| state.group_record(key, value))?,
                TRANSACTIONS_TOPIC => each_record(disk, path, |key, value| state.transaction(key, value))?,
                SHARE_STATE_TOPIC => state.share_states(disk, path)?,
                _ => {}
            }
            if dir.clean {
                state.open_in.extend(open_producers(disk, path)?.into_iter().map(|id| (id, place.clone())));
            }
        }
        Ok(state)
    }

    /// Groups that there is anything of.
    pub(crate) fn groups(&self) -> usize {
        let with_offsets = self.offsets.iter().map(|(group, _, _)| group);
        let all: BTreeSet<&String> = with_offsets.chain(&self.classic).chain(self.others.keys()).collect();
        all.len()
    }

    /// Committed offsets.
    pub(crate) fn offsets(&self) -> usize {
        self.offsets.len()
    }

    /// Transactional ids.
    pub(crate) fn transactional_ids(&self) -> usize {
        self.transactional_ids.len()
    }

    pub(super) fn judge(&self, adoption: &mut Adoption) {
        if !self.open.is_empty() {
            adoption.changed.push(format!(
                "transactions are open; they continue or time out: {}",
                list(&self.open.keys().cloned().collect()),
            ));
        }
        let hanging = self.hanging();
        if !hanging.is_empty() {
            adoption.changed.push(format!(
                "transactions hang in {}; after the start, 'hanzo-stream cluster transactions list' shows how to abort them",
                list(&hanging),
            ));
        }
        if self.unreadable > 0 {
            adoption.not_carried.push(format!("{} records of coordinators that cannot be read", self.unreadable));
        }
    }

    /// Refuses what Kafka cannot continue at the feature levels that it gets back.
    pub(super) fn check_way_back(&self, way: &mut WayBack) {
        self.check_share_and_streams_groups(way);
        let level = way.feature_level(TRANSACTION_VERSION);
        let too_new = self.open.iter().filter(|(_, open)| open.client_transaction_version >= EPOCH_BUMP_VERSION);
        let too_new: BTreeSet<String> = too_new.map(|(id, _)| id.clone()).collect();
        if level < EPOCH_BUMP_VERSION && !too_new.is_empty() {
            way.refused.push(format!(
                "Kafka has {TRANSACTION_VERSION} {level}, and transactions of version {EPOCH_BUMP_VERSION} are unfinished: {}; \
                 start hanzo-stream, let them end or abort them, and stop it again",
                list(&too_new),
            ));
        }
        if way.feature_level(GROUP_VERSION) > 0 {
            return;
        }
        let has_members = |group: &String| self.members.get(group).is_some_and(|members| !members.is_empty());
        let (active, empty): (BTreeSet<String>, _) =
            self.groups_of(Protocol::Consumer).into_iter().partition(has_members);
        if !active.is_empty() {
            way.refused.push(format!(
                "Kafka has {GROUP_VERSION} 0, and groups have members with group.protocol=consumer: {}; start hanzo-stream, stop \
                 these consumers, and stop it again",
                list(&active),
            ));
        }
        if !empty.is_empty() {
            way.changed
                .push(format!("groups keep their offsets and have to use group.protocol=classic: {}", list(&empty)));
        }
    }

    fn check_share_and_streams_groups(&self, way: &mut WayBack) {
        for (protocol, feature, name) in
            [(Protocol::Share, SHARE_VERSION, "share"), (Protocol::Streams, STREAMS_VERSION, "streams")]
        {
            let groups = self.groups_of(protocol);
            if way.feature_level(feature) == 0 && !groups.is_empty() {
                way.refused.push(format!(
                    "Kafka has {feature} 0, and there are {name} groups: {}; start hanzo-stream, delete them, and stop it again",
                    list(&groups),
                ));
            }
        }
        let level = way.feature_level(SHARE_VERSION);
        if (1..DEAD_LETTER_VERSION).contains(&level) && !self.archiving.is_empty() {
            way.refused.push(format!(
                "Kafka has {SHARE_VERSION} {level}, and share groups have unwritten dead letters: {}; start hanzo-stream, let \
                 a consumer of each run until they are written, and stop it again",
                list(&self.archiving),
            ));
        }
    }

    fn share_states(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), AdoptError> {
        let (states, unreadable) = read_share_states(disk, dir)?;
        self.archiving.extend(states.archiving().map(|key| key.group_id.clone()));
        self.unreadable += unreadable;
        Ok(())
    }

    fn groups_of(&self, protocol: Protocol) -> BTreeSet<String> {
        self.others.iter().filter(|(_, its)| **its == protocol).map(|(name, _)| name.clone()).collect()
    }

    /// Partitions with an open transaction that no coordinator will end.
    fn hanging(&self) -> BTreeSet<String> {
        let mut hanging = self.open_in.clone();
        for open in self.open.values() {
            for topic in open.transaction_partitions.iter().flatten() {
                for partition in &topic.partition_ids {
                    hanging.remove(&(open.producer_id, TopicPartition::new(&*topic.topic, PartitionIndex(*partition))));
                }
            }
        }
        hanging.into_iter().map(|(_, partition)| partition.to_string()).collect()
    }

    fn group_record(&mut self, key: Bytes, value: Option<Bytes>) {
        let Ok(record) = GroupRecord::decode(key, value) else {
            self.unreadable += 1;
            return;
        };
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                let place = (key.group.to_string(), key.topic.to_string(), key.partition);
                if value.is_some() {
                    self.offsets.insert(place)
                } else {
                    self.offsets.remove(&place)
                };
            }
            GroupRecord::LegacyOffsetCommit(key, value) => {
                let place = (key.group.to_string(), key.topic.to_string(), key.partition);
                if value.is_some() {
                    self.offsets.insert(place)
                } else {
                    self.offsets.remove(&place)
                };
            }
            GroupRecord::GroupMetadata(key, value) => {
                let group = key.group.to_string();
                if value.is_some() {
                    // The later type wins: releases without consumer groups wrote no tombstones for them.
                    self.others.remove(&group);
                    self.members.remove(&group);
                    self.classic.insert(group)
                } else {
                    self.classic.remove(&group)
                };
            }
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                self.other(key.group_id.to_string(), Protocol::Consumer, value.is_some());
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                let members = self.members.entry(key.group_id.to_string()).or_default();
                if value.is_some() {
                    members.insert(key.member_id.to_string())
                } else {
                    members.remove(key.member_id.as_str())
                };
            }
            GroupRecord::ShareGroupMetadata(key, value) => {
                self.other(key.group_id.to_string(), Protocol::Share, value.is_some());
            }
            GroupRecord::StreamsGroupMetadata(key, value) => {
                self.other(key.group_id.to_string(), Protocol::Streams, value.is_some());
            }
            _ => {}
        }
    }

    fn other(&mut self, group: String, protocol: Protocol, is_there: bool) {
        if is_there {
            self.others.insert(group, protocol);
        } else {
            self.others.remove(&group);
        }
    }

    fn transaction(&mut self, key: Bytes, value: Option<Bytes>) {
        let Ok(key) = decode_key::<TransactionLogKey>(key) else {
            self.unreadable += 1;
            return;
        };
        let id = key.transactional_id.to_string();
        self.open.remove(&id);
        let Some(value) = value else {
            self.transactional_ids.remove(&id);
            return;
        };
        match decode_versioned::<TransactionLogValue>(value) {
            // Ongoing, about to commit, about to abort, about to be fenced.
            Ok(value) if matches!(value.transaction_status, 1 | 2 | 3 | 7) => {
                self.open.insert(id.clone(), value);
                self.transactional_ids.insert(id);
            }
            Ok(_) => {
                self.transactional_ids.insert(id);
            }
            Err(_) => self.unreadable += 1,
        }
    }
}

/// Replays one partition of `__share_group_state`. Also returns how many of its records cannot be read.
pub(crate) fn read_share_states(disk: &dyn Disk, dir: &Path) -> Result<(ShareStates<()>, u64), AdoptError> {
    let (mut states, mut unreadable) = (ShareStates::new(0), 0);
    each_record(disk, dir, |key, value| {
        unreadable += u64::from(states.replay(Offset::ZERO, &key, value.as_ref()).is_err())
    })?;
    Ok((states, unreadable))
}

/// Hands out the records of a partition that count: those of transactions once they are committed.
pub(crate) fn each_record(
    disk: &dyn Disk,
    dir: &Path,
    mut take: impl FnMut(Bytes, Option<Bytes>),
) -> Result<(), AdoptError> {
    let mut pending: HashMap<ProducerId, Vec<(Bytes, Option<Bytes>)>> = HashMap::new();
    for name in files(disk, dir, ".log")? {
        let path = dir.join(name);
        let bytes: Bytes = disk.read(&path, SEGMENT_BYTES_MAX).map_err(io_error("read", &path))?.into();
        // What cannot be read is for the first start to cut off or to report.
        for batch in BatchIter::new(bytes).map_while(Result::ok) {
            let header = batch.header();
            if header.attributes.is_control() {
                let ended = pending.remove(&header.producer_id).unwrap_or_default();
                if is_commit(&batch) {
                    ended.into_iter().for_each(|(key, value)| take(key, value));
                }
                continue;
            }
            let Ok(records) = batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX) else { continue };
            for record in records.map_while(Result::ok) {
                let Some(key) = record.key else { continue };
                if header.attributes.is_transactional() {
                    pending.entry(header.producer_id).or_default().push((key, record.value));
                } else {
                    take(key, record.value);
                }
            }
        }
    }
    Ok(())
}

fn is_commit(batch: &Batch) -> bool {
    let records = batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX).ok();
    let first = records.and_then(|mut records| records.next()?.ok());
    let Some(mut key) = first.and_then(|record| record.key).map(Decoder::new) else { return false };
    key.i16().is_ok() && key.i16() == Ok(COMMIT_MARKER)
}

/// The producers with an open transaction in the newest snapshot, which is written at a clean stop.
fn open_producers(disk: &dyn Disk, dir: &Path) -> Result<Vec<i64>, AdoptError> {
    let Some(newest) = files(disk, dir, ".snapshot")?.pop() else { return Ok(Vec::new()) };
    let path = dir.join(newest);
    let bytes = disk.read(&path, SEGMENT_BYTES_MAX).map_err(io_error("read", &path))?;
    let mut decoder = Decoder::new(Bytes::from(bytes));
    let Ok(1) = decoder.i16() else { return Ok(Vec::new()) };
    let Ok(snapshot) = ProducerSnapshot::decode(&mut decoder, 1) else { return Ok(Vec::new()) };
    let open = snapshot.producer_entries.iter().filter(|entry| entry.current_txn_first_offset >= 0);
    Ok(open.map(|entry| entry.producer_id).collect())
}

/// The files whose names are 20 digits and `suffix`, in order.
fn files(disk: &dyn Disk, dir: &Path, suffix: &str) -> Result<Vec<String>, AdoptError> {
    let entries = disk.list(dir).map_err(io_error("list", dir))?;
    let is_one = |name: &String| {
        name.strip_suffix(suffix)
            .is_some_and(|digits| digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).filter(is_one).collect();
    names.sort();
    Ok(names)
}

/// The first few of the names, and how many more there are.
fn list(names: &BTreeSet<String>) -> String {
    let shown = names.iter().take(NAMES_MAX).cloned().collect::<Vec<_>>().join(", ");
    match names.len().checked_sub(NAMES_MAX) {
        Some(more) if more > 0 => format!("{shown} and {more} more"),
        _ => shown,
    }
}
