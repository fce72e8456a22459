//! The deadlines of groups.

use stream_codec::Str;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TimerKey {
    /// A member, or an id that was given out, was silent for too long.
    Session { group_id: Str, member_id: Str },
    /// A rebalance waits no longer for members to join.
    Rebalance { group_id: Str },
    /// A generation waits no longer for members to sync.
    Sync { group_id: Str },
    /// A member of a consumer group was silent for too long.
    ConsumerSession { group_id: Str, member_id: Str },
    /// A member of a consumer group has not revoked its partitions, joined or synced in time.
    ConsumerRebalance { group_id: Str, member_id: Str },
    /// A member of a share group was silent for too long.
    ShareSession { group_id: Str, member_id: Str },
    /// A share group's request to the share coordinator is retried.
    ShareState { group_id: Str },
    /// A member of a streams group was silent for too long.
    StreamsSession { group_id: Str, member_id: Str },
    /// A member of a streams group has not revoked its tasks in time.
    StreamsRebalance { group_id: Str, member_id: Str },
    /// Old offsets are looked for.
    Retention,
}

pub(crate) type Timers = crate::timers::Timers<TimerKey>;
