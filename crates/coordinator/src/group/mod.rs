//! The groups of one `__consumer_offsets` partition.
//!
//! Durable, changed by [`Machine::replay`](crate::Machine::replay) only: consumer groups, each classic group's newest GroupMetadata record, and the committed offsets.
//! Soft, changed by commands and lost with the shard: who waits for which answer, deadlines, rebalances under way, and
//! the members as of the newest record that was *proposed*. When an append fails the shard is dropped and rebuilt.
//!
//! Each type of `any_group::Group` has a folder. All share one `namespace`, and all but share groups have committed offsets.

pub mod command;
pub mod consumer;
pub mod list;
pub mod logs_truncated;
pub mod namespace;
pub mod producers;
pub mod reply;
pub mod share;
pub mod streams;

mod any_group;
mod classic;
mod commit;
mod delete;
mod delete_offsets;
mod describe;
mod epoch;
mod evict;
mod expire;
mod fetch;
mod handle;
mod last_member;
mod memory;
mod mirror;
mod offsets;
mod rebalances;
mod replay;
mod restore_offsets;
mod rewind;
mod timers;
mod topics_deleted;
mod write_marker;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::classic_group::GroupMetadataValue;
use stream_types::{Monotonic, Now};

use crate::group::any_group::Group;
pub use crate::group::classic::eviction::EVICTED_BY_RESTORE;
use crate::group::classic::{ClassicGroup, GroupState, Member};
use crate::group::consumer::ConsumerProtocol;
use crate::group::offsets::Offsets;
use crate::group::producers::Producers;
use crate::group::reply::GroupReply;
use crate::group::timers::{TimerKey, Timers};
use crate::random::Random;
use crate::{GroupConfig, Step};

/// The groups of one `__consumer_offsets` partition.
#[derive(Debug)]
pub struct Groups<Token> {
    config: Arc<GroupConfig>,
    random: Random,
    /// Durable: the newest GroupMetadata record of each group.
    stored: BTreeMap<Str, GroupMetadataValue>,
    /// Durable, with what is proposed on top.
    offsets: Offsets,
    /// Durable: the producers of transactional offsets.
    producers: Producers,
    /// Durable: the ids of share and streams groups, also while their feature is off, and of groups that cannot be read.
    foreign: BTreeSet<Str>,
    /// Until activation: those of them whose newest record is a classic group's.
    superseded: BTreeSet<Str>,
    /// The groups that requests see.
    groups: BTreeMap<Str, Group<Token>>,
    consumer: ConsumerProtocol,
    share: share::ShareProtocol,
    streams: streams::StreamsProtocol,
    timers: Timers,
    retention: Retention,
    /// Oldest first.
    rebalances: VecDeque<rebalances::PastRebalance>,
    /// When groups lost their last member.
    emptied_at: BTreeMap<Str, Monotonic>,
    /// What key and value of a record may take together; more does not fit into the log.
    record_bytes_max: usize,
    loaded: bool,
}

/// Where the search for old offsets stands.
#[derive(Debug, Default)]
struct Retention {
    /// When the last search began, on both clocks: if they disagree since, the wall clock jumped.
    checked: Now,
    /// The group to go on with, if the last search stopped half-way.
    resume_at: Option<Str>,
}

/// What a transition of one group needs and causes.
struct Context<'a, Token> {
    now: Now,
    config: &'a GroupConfig,
    random: &'a mut Random,
    timers: &'a mut Timers,
    record_bytes_max: usize,
    step: &'a mut Step<Token>,
}

impl<Token> Context<'_, Token> {
    fn reply(&mut self, token: Token, reply: GroupReply) {
        self.step.replies.push((token, reply));
    }

    fn set_timer(&mut self, key: TimerKey, after: Duration) {
        self.timers.set(key, self.now.monotonic.plus(after));
    }
}

/// What Kafka calls the state of a group that is not there.
const DEAD: &str = "Dead";

/// The type of protocol of Java's consumers, whose subscriptions the coordinator can read.
const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

fn milliseconds(value: i32) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}
