//! Classic groups: members rebalance together through JoinGroup and SyncGroup, and their leader assigns.
//!
//! Between commands, of every group:
//! - `Empty` ⇔ no members (ids that were given out may be pending); no protocol and no leader then.
//! - Every member has exactly one session deadline, unless it waits for its JoinGroup or SyncGroup answer.
//! - Members wait for JoinGroup only in `PreparingRebalance`, for SyncGroup only in `CompletingRebalance`.
//! - A rebalance deadline ⇔ `PreparingRebalance`; a sync deadline ⇔ members of the generation have not synced.
//! - The leader is a member. All members share the protocol type and at least one protocol.
//! - `Stable`: the newest GroupMetadata record names exactly these members, with these assignments.
//! - The generation never goes back.

pub(super) mod eviction;
mod heartbeat;
mod join;
mod leave;
mod members;
mod protocols;
mod rebalance;
mod session;
mod static_member;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use stream_codec::Str;
use stream_types::WallMillis;

use crate::JoinProtocol;

pub(super) use protocols::ProtocolCounts;

/// States of a classic group, in Kafka's words. A dead group is one that is not there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum GroupState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

#[derive(Debug)]
pub(super) struct ClassicGroup<Token> {
    pub(super) id: Str,
    pub(super) state: GroupState,
    /// When it came into `state`; `None` if an old record does not say.
    pub(super) state_since: Option<WallMillis>,
    pub(super) generation: i32,
    /// `None` of a group that never had members.
    pub(super) protocol_type: Option<Str>,
    pub(super) protocol_name: Option<Str>,
    pub(super) leader: Option<Str>,
    pub(super) members: BTreeMap<Str, Member<Token>>,
    /// Of the members.
    pub(super) protocols: ProtocolCounts,
    /// Member ids by instance id.
    pub(super) static_members: BTreeMap<Str, Str>,
    /// Ids that were given out with MEMBER_ID_REQUIRED and did not come back yet.
    pub(super) pending_members: BTreeSet<Str>,
    /// Members of the generation that did not sync yet.
    pub(super) pending_sync: BTreeSet<Str>,
    /// While the first rebalance of an empty group waits for more members.
    pub(super) initial: Option<InitialRebalance>,
    /// What a group of consumers subscribes to; `None` if it cannot be told.
    pub(super) subscribed_topics: Option<BTreeSet<Str>>,
    /// From a restore until the next generation.
    pub(super) eviction: Option<eviction::Eviction>,
}

#[derive(Debug)]
pub(super) struct Member<Token> {
    pub(super) id: Str,
    pub(super) group_instance_id: Option<Str>,
    pub(super) client_id: Str,
    pub(super) client_host: Str,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// The best first, each once.
    pub(super) protocols: Vec<JoinProtocol>,
    pub(super) assignment: Bytes,
    /// Waits for its JoinGroup answer.
    pub(super) joining: Option<Token>,
    /// Waits for its SyncGroup answer.
    pub(super) syncing: Option<Token>,
    /// Has not been in a generation yet: does not live for ever by waiting.
    pub(super) is_new: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct InitialRebalance {
    pub(super) delay: Duration,
    pub(super) remaining: Duration,
    pub(super) member_added: bool,
}

impl GroupState {
    pub(super) const ALL: [GroupState; 4] =
        [GroupState::Empty, GroupState::PreparingRebalance, GroupState::CompletingRebalance, GroupState::Stable];

    pub(super) fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
        }
    }
}
