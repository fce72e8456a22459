//! The only place where a streams group's durable state changes. Records may come in any order.

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::{GroupRecord, record_type};

use super::tasks::target_from_stored;
use super::validate::member_bytes;
use super::{Assignment, Durable, Member, StreamsProtocol};

impl StreamsProtocol {
    /// After activation, transitions have replayed their own records already.
    pub(in crate::group) fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) {
        if self.is_active {
            return;
        }
        let Some((group_id, record)) = decode(key, value) else { return };
        let group = self.hidden.entry(group_id.clone()).or_default();
        group.replay(record);
        if *group == Durable::default() {
            self.hidden.remove(&group_id);
        }
    }
}

/// A record of a streams group with its group id. It is read from a copy, so that its texts do not keep a batch in memory.
pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Option<(Str, GroupRecord)> {
    if !matches!(record_type(key), Ok(17 | 19..=23)) {
        return None;
    }
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let record = GroupRecord::decode(copy(key), value.map(copy)).ok()?;
    let group_id = match &record {
        GroupRecord::StreamsGroupMetadata(key, _) => &key.group_id,
        GroupRecord::StreamsGroupTopology(key, _) => &key.group_id,
        GroupRecord::StreamsGroupMemberMetadata(key, _) => &key.group_id,
        GroupRecord::StreamsGroupTargetAssignmentMetadata(key, _) => &key.group_id,
        GroupRecord::StreamsGroupTargetAssignmentMember(key, _) => &key.group_id,
        GroupRecord::StreamsGroupCurrentMemberAssignment(key, _) => &key.group_id,
        _ => return None,
    };
    Some((group_id.clone(), record))
}

impl Durable {
    pub(super) fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, value) => self.epoch = value.map(|value| *value),
            GroupRecord::StreamsGroupTopology(_, value) => self.topology = value.map(|value| *value),
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, value) => {
                self.target_epoch = value.map(|value| *value)
            }
            GroupRecord::StreamsGroupMemberMetadata(key, value) => {
                self.set_member(key.member_id, value.map(|value| *value))
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, None) => _ = self.targets.remove(&key.member_id),
            GroupRecord::StreamsGroupTargetAssignmentMember(key, Some(value)) => {
                self.targets.insert(key.member_id, target_from_stored(&value));
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, value) => {
                self.set_assignment(&key.member_id, value.map(|value| Assignment::from_stored(*value)));
            }
            _ => unreachable!("decode returns only the records of streams groups"),
        }
    }

    fn set_member(&mut self, member_id: Str, member: Option<Member>) {
        if let Some(old) = self.members.remove(&member_id) {
            self.member_bytes -= member_bytes(&member_id, &old);
            if let Some(instance_id) = old.instance_id {
                self.instances.remove(&(instance_id, member_id.clone()));
            }
        }
        if let Some(member) = member {
            self.member_bytes += member_bytes(&member_id, &member);
            self.instances.extend(member.instance_id.clone().map(|instance_id| (instance_id, member_id.clone())));
            self.members.insert(member_id, member);
        }
    }

    fn set_assignment(&mut self, member_id: &Str, assignment: Option<Assignment>) {
        if let Some(old) = self.assignments.remove(member_id) {
            for (role, task) in old.assigned.into_keys().chain(old.revoking.into_keys()) {
                self.holders.remove(&(task, role, member_id.clone()));
            }
        }
        if let Some(new) = assignment {
            let held = new.assigned.keys().chain(new.revoking.keys());
            self.holders.extend(held.map(|(role, task)| (task.clone(), *role, member_id.clone())));
            self.assignments.insert(member_id.clone(), new);
        }
    }
}
