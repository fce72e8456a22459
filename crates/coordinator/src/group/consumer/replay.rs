//! The only place where a consumer group's durable state changes. Records may come in any order.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::{GroupRecord, record_type};

use super::record::Record;
use super::{Assignment, ConsumerGroup, ConsumerProtocol, Durable, Index, Member};

impl ConsumerProtocol {
    /// Replays the record if it is a readable record of a consumer group, and returns whether it is.
    pub(in crate::group) fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) -> bool {
        if !matches!(record_type(key), Ok(3..=8 | 16)) {
            return false;
        }
        if self.replayed_ahead > 0 {
            self.replayed_ahead -= 1;
            return true;
        }
        let Some((group_id, record)) =
            GroupRecord::decode(key.clone(), value.cloned()).ok().and_then(Record::from_stored)
        else {
            return false;
        };
        if value.is_some() {
            self.superseded.remove(&group_id);
        }
        assert!(!self.is_active, "after the load only transitions write the records of consumer groups");
        let group = self.hidden.entry(group_id.detached()).or_insert_with_key(ConsumerGroup::new);
        group.durable.replay(record);
        if group.durable.is_void() {
            self.hidden.remove(&group_id);
        }
        true
    }

    /// A classic group's record was replayed. Release 2ddb31d wrote those without deleting an adopted consumer group.
    pub(in crate::group) fn note_classic_group(&mut self, group_id: &Str) {
        if self.is_hidden(group_id) {
            self.superseded.insert(group_id.detached());
        }
    }
}

impl Durable {
    pub(super) fn replay(&mut self, record: Record) {
        let index = &mut self.index;
        match record {
            Record::Epoch(epoch) => self.epoch = epoch,
            Record::PartitionMetadata { exists } => self.has_partition_metadata = exists,
            Record::TargetEpoch(target_epoch) => self.target_epoch = target_epoch,
            Record::Target(member_id, target) => replace(&mut self.targets, member_id, target, |_, _, _| {}),
            Record::Member(member_id, member) => {
                replace(&mut self.members, member_id, member, |id, member, change| index.member(id, member, change));
            }
            Record::Assignment(member_id, assignment) => {
                replace(&mut self.assignments, member_id, assignment, |_, one, change| index.assignment(one, change));
            }
            Record::Regex(regex, topics) => replace(&mut self.regexes, regex, topics, |_, resolved, change| {
                resolved.topics.iter().for_each(|topic| count(&mut index.topics, topic.clone(), change));
            }),
        }
    }

    /// Whether the group has no record.
    pub(super) fn is_void(&self) -> bool {
        self.epoch.is_none()
            && self.target_epoch.is_none()
            && !self.has_partition_metadata
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.assignments.is_empty()
            && self.regexes.is_empty()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Change {
    Added,
    Removed,
}

impl Index {
    fn member(&mut self, member_id: &Str, member: &Member, change: Change) {
        member.topics.iter().for_each(|topic| count(&mut self.topics, topic.clone(), change));
        if let Some(regex) = &member.regex {
            count(&mut self.regexes, regex.clone(), change);
        }
        if let Some(instance_id) = &member.instance_id {
            let entry = (instance_id.clone(), member_id.clone());
            match change {
                Change::Added => self.instances.insert(entry),
                Change::Removed => self.instances.remove(&entry),
            };
        }
        match (&member.classic, change) {
            (Some(classic), Change::Added) => {
                self.classic_count += 1;
                self.classic_protocols.add(&classic.protocols);
            }
            (Some(classic), Change::Removed) => {
                self.classic_count -= 1;
                self.classic_protocols.remove(&classic.protocols);
            }
            (None, _) => {}
        }
    }

    fn assignment(&mut self, assignment: &Assignment, change: Change) {
        for partition in assignment.assigned.keys().chain(assignment.revoking.keys()) {
            count(&mut self.owners, *partition, change);
        }
    }
}

/// Sets or removes a value, and reports the old and the new one to `index`.
fn replace<V>(map: &mut BTreeMap<Str, V>, key: Str, value: Option<V>, mut index: impl FnMut(&Str, &V, Change)) {
    if let Some(old) = map.remove(&key) {
        index(&key, &old, Change::Removed);
    }
    if let Some(new) = value {
        index(&key, &new, Change::Added);
        map.insert(key, new);
    }
}

fn count<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, change: Change) {
    match (counts.entry(key), change) {
        (entry, Change::Added) => *entry.or_default() += 1,
        (Entry::Occupied(entry), Change::Removed) if *entry.get() == 1 => drop(entry.remove()),
        (Entry::Occupied(mut entry), Change::Removed) => *entry.get_mut() -= 1,
        (Entry::Vacant(_), Change::Removed) => unreachable!("what is removed was added"),
    }
}
