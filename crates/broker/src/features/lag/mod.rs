//! How far the groups of this coordinator are behind.
//!
//! - Only its coordinator reports a group, so every committed partition has one series in the cluster.
//! - The numbers come from the partition's leader. A follower may be behind, and would report too little.
//! - All offsets are measured a page at a time, so that memory does not grow with their number.
//! - Without a response from the leader the lag is unknown, and so is every total that would include it.

mod backlog;
mod counters;
mod losses;
mod missed;
mod remote;
mod share;
mod stuck;
mod tiered;
mod unread;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_metadata::MetadataImage;
use stream_types::lag::{Standstill, StuckRecord};
use stream_types::share::StoredState;
use stream_types::{Monotonic, NodeId};

use crate::context::Context;
use crate::coordinators::shards::Committed;
use crate::coordinators::share_state::ShareState;
use crate::features::store::StoreState;
use counters::GroupCounters;
use losses::TrackedOffsets;
use missed::MissedOffsets;
use remote::Requests;
use unread::UnreadRecords;

pub(crate) use backlog::{Backlog, Position, Retention};
pub(crate) use counters::GroupCount;
pub(crate) use remote::BacklogsRequest;

/// With `WAITED_MAX`, these stay within Prometheus' default scrape timeout of 10 seconds.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(3);
const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(2);
/// One measurement calls no other broker once it has waited this long for them.
const WAITED_MAX: Duration = Duration::from_secs(5);

/// Measures backlogs, on this broker and on the others.
#[derive(Debug)]
pub(crate) struct Lag {
    context: Arc<Context>,
    store: Arc<StoreState>,
    share_state: Arc<ShareState>,
    unread: Arc<UnreadRecords>,
    tracked: Mutex<TrackedOffsets>,
    pub(crate) missed: MissedOffsets,
    /// Records that were deleted before a group had read them.
    pub(crate) lost: GroupCounters,
    /// Records that were unread when a group's offsets expired.
    pub(crate) expired_unread: GroupCounters,
}

/// How far a group is behind in one partition.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct GroupLag {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    /// `None` where a topic's partitions are taken together.
    pub(crate) partition: Option<i32>,
    /// The first offset that the group has not committed as read.
    pub(crate) committed: i64,
    /// `None` if unknown.
    pub(crate) backlog: Option<Backlog>,
    /// Of the committed offset; `None` unless a record is unread.
    pub(crate) standstill: Option<Standstill>,
    /// The oldest unread record, if the group is stuck there.
    pub(crate) stuck: Option<Box<StuckRecord>>,
}

/// One scrape or page. What it learns from some offsets, such as an unreachable broker, holds for the next.
#[derive(Debug)]
pub(crate) struct Measurement<'a> {
    lag: &'a Lag,
    started: Monotonic,
    unreachable: Vec<NodeId>,
    /// Time spent waiting for other brokers.
    pub(crate) waited: Duration,
}

impl Lag {
    pub(crate) fn new(context: Arc<Context>, store: Arc<StoreState>, share_state: Arc<ShareState>) -> Lag {
        Lag {
            context,
            store,
            share_state,
            unread: Arc::default(),
            tracked: Mutex::default(),
            missed: MissedOffsets::default(),
            lost: GroupCounters::default(),
            expired_unread: GroupCounters::default(),
        }
    }

    /// Begins a measurement that does not wait for the `unreachable` brokers.
    pub(crate) fn begin(&self, unreachable: Vec<NodeId>) -> Measurement<'_> {
        Measurement { lag: self, started: self.context.clock.monotonic(), unreachable, waited: Duration::ZERO }
    }
}

impl Measurement<'_> {
    /// The lag at each committed offset, in their order. Waits for other brokers and for no disk. Blocks: not for tasks.
    pub(crate) fn measure(&mut self, committed: Vec<Committed>) -> Vec<GroupLag> {
        let states = self.share_states(&committed);
        self.measure_with(committed, &states)
    }

    /// The lag of a share partition that comes without its state is unknown.
    fn measure_positions<'s>(
        &mut self,
        committed: impl Iterator<Item = (Committed, Option<&'s StoredState>)>,
    ) -> Vec<GroupLag> {
        let image = self.lag.context.image();
        let (mut requests, mut rows) = (Requests::new(), Vec::new());
        for (committed, state) in committed {
            let Committed { topic_id, partition, offset, .. } = committed;
            // The offset may belong to a deleted topic of the same name.
            let Some(known) = image.topic(&committed.topic).filter(|known| topic_id.is_zero() || known.id == topic_id)
            else {
                continue;
            };
            let Some(assigned) = known.partition(partition) else { continue };
            let position = Position { topic_id: known.id, partition, offset };
            if let Some(leader) = assigned.leader {
                requests.entry(leader).or_default().insert(position);
            }
            rows.push((committed, position, state));
        }

        let found = self.collect(requests, LEADER_WAIT_MAX);
        let mut backlogs: HashMap<Position, Backlog> =
            found.into_iter().filter(|(_, backlog)| backlog.is_leader).collect();
        self.confirm_losses(&image, &mut backlogs);

        let lags = rows.into_iter().map(|(committed, position, state)| {
            let mut backlog = backlogs.get(&position).copied();
            if committed.is_share {
                backlog = backlog.zip(state).map(|(backlog, state)| backlog.without_finished(state));
            }
            self.group_lag(&image, committed, backlog)
        });
        lags.collect()
    }

    fn group_lag(&self, image: &MetadataImage, committed: Committed, backlog: Option<Backlog>) -> GroupLag {
        let stuck_after = self.lag.context.config.groups.stuck_after;
        let is_lagging = backlog.is_some_and(Backlog::has_unread_records);
        GroupLag {
            standstill: if is_lagging { committed.activity.standstill } else { None },
            stuck: backlog.and_then(|backlog| stuck::record(image, stuck_after, &committed, backlog)).map(Box::new),
            backlog: backlog.map(|backlog| backlog.under_hold(image, &committed.topic, &committed.group)),
            group: committed.group,
            topic: committed.topic,
            partition: Some(committed.partition.get()),
            committed: committed.offset.get(),
        }
    }

    /// A leader that got its replica after a deletion does not know which deleted offsets had no record. An older replica does.
    fn confirm_losses(&mut self, image: &MetadataImage, backlogs: &mut HashMap<Position, Backlog>) {
        let mut requests = Requests::new();
        for (position, _) in backlogs.iter().filter(|(_, backlog)| backlog.lost > Some(0)) {
            let topic = image.topics().by_id(position.topic_id);
            let Some(partition) = topic.and_then(|topic| topic.partition(position.partition)) else { continue };
            for follower in partition.isr.iter().filter(|replica| Some(**replica) != partition.leader) {
                requests.entry(*follower).or_default().insert(*position);
            }
        }
        for (position, follower) in self.collect(requests, FOLLOWER_WAIT_MAX) {
            if let Some(leader) = backlogs.get_mut(&position)
                && follower.log_start >= leader.log_start
                && follower.lost.is_some()
            {
                leader.lost = leader.lost.min(follower.lost);
            }
        }
    }
}

/// The total of each group.
pub(crate) fn by_group(lags: &[GroupLag]) -> BTreeMap<Arc<str>, Option<Backlog>> {
    totals(lags, |lag| Arc::clone(&lag.group))
}

/// The total of each group in each topic.
pub(crate) fn by_topic(lags: &[GroupLag]) -> Vec<GroupLag> {
    let mut topics = BTreeMap::new();
    for (key @ (group, topic), backlog) in totals(lags, |lag| (&lag.group, &lag.topic)) {
        let total = GroupLag { group: Arc::clone(group), topic: Arc::clone(topic), backlog, ..GroupLag::default() };
        topics.insert(key, total);
    }

    for lag in lags {
        let Some(total) = topics.get_mut(&(&lag.group, &lag.topic)) else { continue };
        total.committed = total.committed.saturating_add(lag.committed);
        total.standstill = total.standstill.max(lag.standstill);
        if total.stuck.is_none() {
            total.stuck.clone_from(&lag.stuck);
        }
    }
    topics.into_values().collect()
}

fn totals<'a, K: Ord>(lags: &'a [GroupLag], key: impl Fn(&'a GroupLag) -> K) -> BTreeMap<K, Option<Backlog>> {
    let mut totals = BTreeMap::new();
    for lag in lags {
        let add =
            |total: &mut Option<Backlog>| *total = total.zip(lag.backlog).map(|(total, part)| total.combine(part));
        totals.entry(key(lag)).and_modify(add).or_insert(lag.backlog);
    }
    totals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_with_an_unknown_part_is_unknown() {
        let row = |topic: &str, backlog| GroupLag {
            group: "g".into(),
            topic: topic.into(),
            partition: Some(0),
            backlog,
            ..GroupLag::default()
        };
        let known = |lag, age_seconds| Some(Backlog { lag, age_seconds, ..Backlog::default() });
        let lags =
            [row("a", known(0, Some(0.0))), row("a", known(5, None)), row("b", known(0, Some(0.0))), row("b", None)];
        let topics: Vec<_> = by_topic(&lags).into_iter().map(|topic| topic.backlog).collect();
        assert_eq!(topics, [known(5, None), None]);
        assert_eq!(by_group(&lags)["g"], None);
    }
}
