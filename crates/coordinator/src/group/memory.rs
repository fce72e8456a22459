//! What groups take in memory, and what a command would add. Streams groups are counted apart (`streams/memory.rs`),
//! except for their offsets.

use stream_codec::Str;
use stream_codec::stored::classic_group::GroupMetadataValue;
use stream_types::ErrorCode;

use super::epoch::JOIN_EPOCH;
use super::share::command::{ShareChange, ShareCommand};
use super::streams::StreamsCommand;
use super::{ClassicGroup, Group, Groups, Member};
use crate::memory::map_bytes;
use crate::{CommitOffsets, GroupCommand, Growth, JoinGroup, JoinProtocol};

/// A group with its first offsets, beside the copies of its id (bytes).
const NEW_GROUP_BYTES: usize = 3 * 1024;
/// A member's timers and index entries, and the headers of its allocations (bytes).
pub(super) const MEMBER_BYTES: usize = 1024;
/// A committed offset, beside its metadata (bytes).
const OFFSET_BYTES: usize = 256;

impl<Token> Groups<Token> {
    pub(super) fn measure(&self) -> usize {
        let mut bytes = self.offsets.memory_bytes() + map_bytes(&self.stored) + map_bytes(&self.groups);
        for (group_id, value) in &self.stored {
            bytes += group_id.len() + stored_bytes(value);
        }

        for (group_id, group) in &self.groups {
            bytes += group_id.len() + group.memory_bytes();
        }
        bytes
    }

    /// About what the deletion of a group frees.
    pub(super) fn group_bytes(&self, group_id: &str) -> usize {
        let stored = self.stored.get(group_id).map_or(0, |value| group_id.len() + stored_bytes(value));
        let group = self.groups.get(group_id).map_or(0, |group| group_id.len() + group.memory_bytes());
        stored + group + self.offsets.group_bytes(group_id)
    }

    pub(super) fn growth_of(&self, command: &GroupCommand) -> Option<Growth> {
        let (group_id, bytes) = match command {
            GroupCommand::CommitOffsets(commit) => {
                return self.growth(&commit.group_id, self.commit_bytes(commit), ErrorCode::InvalidCommitOffsetSize);
            }
            GroupCommand::Join(join) => (&join.group_id, self.join_bytes(join)),
            GroupCommand::Sync(sync) => {
                // An ordinary assignment must not fail a rebalance that all members were admitted to.
                let excess = sync.assignments.iter().map(|given| given.assignment.len().saturating_sub(MEMBER_BYTES));
                (&sync.group_id, 2 * excess.sum::<usize>())
            }
            GroupCommand::ConsumerHeartbeat(heartbeat) => {
                let bytes = heartbeat_bytes(heartbeat.member_epoch, heartbeat.topics.as_deref());
                (&heartbeat.group_id, bytes)
            }
            GroupCommand::Share(group_id, command) => match &**command {
                ShareCommand::Heartbeat(heartbeat) => {
                    (group_id, heartbeat_bytes(heartbeat.member_epoch, heartbeat.topics.as_deref()))
                }
                ShareCommand::Change(ShareChange::Subscribe(_) | ShareChange::Reset(_))
                    if !self.groups.contains_key(group_id) =>
                {
                    (group_id, MEMBER_BYTES)
                }
                _ => return None,
            },
            // Its members and topology have a limit of their own, but its id counts here.
            GroupCommand::Streams(StreamsCommand::Heartbeat(heartbeat))
                if heartbeat.member_epoch == JOIN_EPOCH && !self.groups.contains_key(&heartbeat.group_id) =>
            {
                (&heartbeat.group_id, MEMBER_BYTES)
            }
            _ => return None,
        };
        self.growth(group_id, bytes, ErrorCode::GroupMaxSizeReached)
    }

    fn growth(&self, group_id: &str, bytes: usize, error: ErrorCode) -> Option<Growth> {
        if bytes == 0 {
            return None;
        }

        let is_new_id = !self.groups.contains_key(group_id);
        let group_bytes = if is_new_id { NEW_GROUP_BYTES + 4 * group_id.len() } else { 0 };
        Some(Growth { bytes: bytes + group_bytes, is_new_id, error })
    }

    /// Overwriting an offset adds nothing, so a running consumer can always commit.
    fn commit_bytes(&self, commit: &CommitOffsets) -> usize {
        let mut bytes = 0;
        for topic in &commit.topics {
            for partition in &topic.partitions {
                let metadata_bytes = partition.metadata.as_ref().map_or(0, |metadata| metadata.len());

                // Each open transaction keeps an offset of its own. A running consumer has only one at a time.
                let is_additional = commit.transaction.is_some()
                    && self.offsets.is_pending(&commit.group_id, &topic.name, partition.partition);
                bytes += match self.offsets.get(&commit.group_id, &topic.name, partition.partition) {
                    Some(stored) if !is_additional => {
                        metadata_bytes.saturating_sub(stored.metadata.len().max(OFFSET_BYTES))
                    }
                    _ => OFFSET_BYTES + metadata_bytes,
                };
            }
        }
        bytes
    }

    /// The same holds for a member that joins the next generation.
    fn join_bytes(&self, join: &JoinGroup) -> usize {
        let bytes = protocol_bytes(&join.protocols);
        match self.classic_group(&join.group_id).and_then(|group| group.members.get(&join.member_id)) {
            Some(member) => bytes.saturating_sub(protocol_bytes(&member.protocols).max(MEMBER_BYTES)),
            None => 2 * MEMBER_BYTES + bytes + 4 * join.client_id.len() + join.protocol_type.len(),
        }
    }
}

impl<Token> Group<Token> {
    fn memory_bytes(&self) -> usize {
        match self {
            Group::Classic(group) => group.memory_bytes(),
            Group::Consumer(group) => group.memory_bytes(),
            Group::Share(group) => group.memory_bytes(),
            Group::Streams(_) => 0,
        }
    }
}

impl<Token> ClassicGroup<Token> {
    fn memory_bytes(&self) -> usize {
        let member_bytes = |member: &Member<Token>| {
            let texts = 4 * member.id.len() + member.client_id.len();
            MEMBER_BYTES + texts + protocol_bytes(&member.protocols) + member.assignment.len()
        };
        let members: usize = self.members.values().map(member_bytes).sum();
        let pending: usize = self.pending_members.iter().map(|id| MEMBER_BYTES / 2 + id.len()).sum();
        let topics = text_bytes(self.subscribed_topics.iter().flatten());
        let texts = self.id.len() + optional_bytes([&self.protocol_type, &self.protocol_name]);
        size_of::<Self>() + texts + map_bytes(&self.members) + members + pending + topics
    }

    /// A map keeps its last node when it is emptied, which would double the size of a group for as long as it is kept.
    pub(super) fn release_empty_maps(&mut self) {
        if self.members.is_empty() {
            self.members = Default::default();
            self.protocols = Default::default();
        }
        for set in [&mut self.pending_members, &mut self.pending_sync] {
            if set.is_empty() {
                *set = Default::default();
            }
        }
    }
}

fn stored_bytes(value: &GroupMetadataValue) -> usize {
    let mut bytes = 64 + value.protocol_type.len() + size_of_val(value.members.as_slice());
    for member in &value.members {
        bytes += member.member_id.len() + member.client_id.len() + member.subscription.len() + member.assignment.len();
    }
    bytes
}

/// A member of a consumer group or a share group adds something only when it joins, or subscribes to many topics.
fn heartbeat_bytes(member_epoch: i32, topics: Option<&[Str]>) -> usize {
    let subscription = text_bytes(topics.unwrap_or_default());
    match member_epoch {
        JOIN_EPOCH => 2 * MEMBER_BYTES + subscription,
        epoch if epoch > JOIN_EPOCH => subscription.saturating_sub(MEMBER_BYTES),
        _ => 0,
    }
}

pub(super) fn protocol_bytes(protocols: &[JoinProtocol]) -> usize {
    let bytes = |protocol: &JoinProtocol| size_of::<JoinProtocol>() + protocol.name.len() + protocol.metadata.len();
    protocols.iter().map(bytes).sum()
}

pub(super) fn text_bytes<'a>(texts: impl IntoIterator<Item = &'a Str>) -> usize {
    texts.into_iter().map(|text| 2 * size_of::<Str>() + text.len()).sum()
}

/// Texts that a client may leave out, or fill with 32 KB each.
pub(super) fn optional_bytes<'a>(texts: impl IntoIterator<Item = &'a Option<Str>>) -> usize {
    texts.into_iter().flatten().map(|text| text.len()).sum()
}
