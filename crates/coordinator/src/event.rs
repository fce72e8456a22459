//! What a coordinator has decided, for the log and for a group's page.

use std::fmt;

use stream_codec::Str;
use stream_types::{Offset, PartitionIndex, Uuid};

use crate::TxnProducer;

/// Kafka's Java client cuts a reason to this length too. Other clients may send any.
const TEXT_CHARS_MAX: usize = 255;

/// A decision that clients feel, and that no response explains to the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CoordinatorEvent {
    /// A classic group has begun to rebalance, or another type has raised its group epoch.
    Rebalance { group_id: Str, cause: RebalanceCause },
    /// A member has missed a deadline, and was removed.
    MemberEvicted { group_id: Str, member_id: Str, timeout: MemberTimeout },
    /// Committed offsets are deleted because of their age.
    OffsetsExpired { group_id: Str, offsets: Vec<ExpiredOffset> },
    /// An idle group is deleted before its offsets' retention has passed, because memory is running out.
    IdleGroupEvicted { group_id: Str, idle_days: i64 },
    /// An open transaction is aborted, because it has outlasted `transaction.timeout.ms`.
    TransactionTimedOut { transactional_id: Str, producer: TxnProducer, timeout_ms: i32 },
    /// A new producer has taken over the transactional id of `producer`.
    ProducerFenced { transactional_id: Str, producer: TxnProducer, had_open_transaction: bool },
}

/// Where a group stood in a partition when its offset expired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpiredOffset {
    pub topic: Str,
    /// Zero if the commit did not record it.
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// Why a group rebalances. A `reason` is the client's own (KIP-800).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebalanceCause {
    /// A member that has no id yet is named by its instance id or its client id.
    Joined {
        member: Str,
        reason: Option<Str>,
    },
    Left {
        member: Str,
        reason: Option<Str>,
    },
    TimedOut {
        member: Str,
        timeout: MemberTimeout,
    },
    /// Some members did not send SyncGroup in time.
    SyncTimedOut,
    /// Noticed at this member's heartbeat.
    SubscriptionChanged {
        member: Str,
    },
    AssignmentTooLarge,
}

/// A deadline of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberTimeout {
    Session,
    Rebalance,
}

impl CoordinatorEvent {
    pub(crate) fn evicted(group_id: &str, member_id: &str, timeout: MemberTimeout) -> CoordinatorEvent {
        CoordinatorEvent::MemberEvicted { group_id: bounded(group_id), member_id: bounded(member_id), timeout }
    }
}

impl RebalanceCause {
    /// A small copy that does not keep a request's buffer in memory.
    pub(crate) fn detached(mut self) -> RebalanceCause {
        match &mut self {
            RebalanceCause::Joined { member, reason } | RebalanceCause::Left { member, reason } => {
                *member = bounded(member);
                *reason = reason.as_deref().filter(|reason| !reason.is_empty()).map(bounded);
            }
            RebalanceCause::TimedOut { member, .. } | RebalanceCause::SubscriptionChanged { member } => {
                *member = bounded(member)
            }
            RebalanceCause::SyncTimedOut | RebalanceCause::AssignmentTooLarge => {}
        }
        self
    }
}

impl fmt::Display for CoordinatorEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CoordinatorEvent::Rebalance { group_id, cause } => write!(f, "group {group_id} rebalances: {cause}"),
            CoordinatorEvent::MemberEvicted { group_id, member_id, timeout } => {
                write!(f, "group {group_id} evicted member {member_id}: it {timeout}")
            }
            CoordinatorEvent::OffsetsExpired { group_id, offsets } => {
                write!(f, "{} offsets of group {} expired", offsets.len(), bounded(group_id))
            }
            CoordinatorEvent::IdleGroupEvicted { group_id, idle_days } => write!(
                f,
                "group {group_id} and its offsets are deleted after {idle_days} idle days, because groups are at their memory limit: \
                 delete unused groups, or raise hanzo.memory.bytes"
            ),
            CoordinatorEvent::TransactionTimedOut { transactional_id, producer, timeout_ms } => write!(
                f,
                "transaction of {transactional_id} aborted: producer {} did not end it within {timeout_ms} ms (transaction.timeout.ms)",
                producer.id
            ),
            CoordinatorEvent::ProducerFenced { transactional_id, producer, had_open_transaction } => {
                let TxnProducer { id, epoch } = producer;
                let aborted = if *had_open_transaction { "; its open transaction is aborted" } else { "" };
                write!(
                    f,
                    "producer {id} with epoch {epoch} fenced: a new producer uses the transactional id {transactional_id}{aborted}"
                )
            }
        }
    }
}

impl fmt::Display for RebalanceCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let given = |reason: &Option<Str>| {
            reason.as_ref().map(|reason| format!(" (client's reason: {reason})")).unwrap_or_default()
        };
        match self {
            RebalanceCause::Joined { member, reason } => write!(f, "member {member} joined{}", given(reason)),
            RebalanceCause::Left { member, reason } => write!(f, "member {member} left{}", given(reason)),
            RebalanceCause::TimedOut { member, timeout } => write!(f, "member {member} {timeout}"),
            RebalanceCause::SyncTimedOut => f.write_str("members did not send SyncGroup within the rebalance timeout"),
            RebalanceCause::SubscriptionChanged { member } => {
                write!(f, "the subscription of member {member}, or a subscribed topic, has changed")
            }
            RebalanceCause::AssignmentTooLarge => f.write_str("the leader's assignment is too large to be stored"),
        }
    }
}

impl fmt::Display for MemberTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MemberTimeout::Session => "sent no heartbeat within its session timeout",
            MemberTimeout::Rebalance => {
                "did not complete the rebalance within its rebalance timeout (max.poll.interval.ms)"
            }
        })
    }
}

/// A copy of the beginning of a client's text.
pub(crate) fn bounded(text: &str) -> Str {
    text.chars().take(TEXT_CHARS_MAX).collect::<String>().into()
}
