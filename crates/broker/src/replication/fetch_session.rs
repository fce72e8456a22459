//! The follower's side of an incremental fetch session (KIP-227). The leader keeps the same state, so each request names only what has
//! changed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use stream_replication::FetchPosition;
use stream_types::{Monotonic, NodeId, Uuid};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

use super::{FetchSettings, Key, position};
use crate::storage::partitions::Partition;

/// The backoff of a partition that does not know its leader yet or, below `hanzo.version` 7, has to sync first.
const NOT_READY_BACKOFF: Duration = Duration::from_millis(2);
/// The backoff of a partition whose log is not open.
const UNOPENED_BACKOFF: Duration = Duration::from_millis(500);

/// What is known on both sides of one connection.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    session_id: i32,
    epoch: i32,
    positions: HashMap<Key, FetchPosition>,
    /// To be checked before the next request.
    due: BTreeSet<Key>,
    /// Not to be fetched before this time.
    backoffs: BTreeMap<Key, Monotonic>,
}

impl FetchSession {
    /// A new session, whose first request is a full Fetch.
    pub(super) fn begin(partitions: &BTreeMap<Key, Arc<Partition>>) -> FetchSession {
        FetchSession { due: partitions.keys().copied().collect(), ..FetchSession::default() }
    }

    /// The set of partitions, or what they know of their leader, has changed.
    pub(super) fn mark_all_due(&mut self, partitions: &BTreeMap<Key, Arc<Partition>>) {
        self.due.extend(partitions.keys().copied().chain(self.positions.keys().copied()));
    }

    /// Where the last request stood with a partition.
    pub(super) fn position(&self, key: Key) -> Option<FetchPosition> {
        self.positions.get(&key).copied()
    }

    /// Schedules the partition's next fetch: at once, or after a backoff.
    pub(super) fn schedule(&mut self, key: Key, after: Option<Monotonic>) {
        match after {
            None => drop(self.due.insert(key)),
            Some(moment) => {
                self.backoffs.insert(key, moment);
                self.due.insert(key);
            }
        }
    }

    /// Records a response, with the session id for the next request.
    pub(super) fn record_response(&mut self, session_id: i32, partitions: &BTreeMap<Key, Arc<Partition>>) {
        if session_id == 0 {
            // The leader has no session, so the next request is a full Fetch.
            let backoffs = std::mem::take(&mut self.backoffs);
            *self = FetchSession { backoffs, ..FetchSession::begin(partitions) };
            return;
        }
        self.session_id = session_id;
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
    }

    /// A request was not sent. If the session was to forget partitions, the next request replaces it.
    pub(super) fn not_sent(&mut self, request: &FetchRequest, partitions: &BTreeMap<Key, Arc<Partition>>) {
        if !request.forgotten_topics_data.is_empty() {
            *self = FetchSession {
                session_id: self.session_id,
                backoffs: std::mem::take(&mut self.backoffs),
                ..FetchSession::begin(partitions)
            };
        }
    }

    /// The next request.
    pub(super) fn next(
        &mut self,
        now: Monotonic,
        leader: NodeId,
        settings: &FetchSettings,
        partitions: &BTreeMap<Key, Arc<Partition>>,
    ) -> FetchRequest {
        let mut wait = settings.wait;
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        let mut forgotten: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for key in std::mem::take(&mut self.due) {
            let (topic_id, index) = key;
            let partition = partitions.get(&key);
            let backoff = match partition.and_then(|partition| settings.must_wait(partition, now)) {
                Some(pause) => Some(now.plus(pause)),
                // The session must forget a partition whose response was dropped, or the leader would not repeat its high watermark.
                None => {
                    self.backoffs.get(&key).copied().filter(|moment| *moment > now || self.positions.contains_key(&key))
                }
            };
            let ready = partition.filter(|_| backoff.is_none());
            let position = ready.and_then(|partition| settings.next_fetch(leader, partition));
            if position.is_some() && self.positions.get(&key) == position.as_ref() {
                continue;
            }
            match position {
                Some(position) => {
                    self.backoffs.remove(&key);
                    self.positions.insert(key, position);
                    let named = position::to_wire(index, position, settings.partition_bytes_max);
                    topics.entry(topic_id).or_default().push(named);
                }
                None => {
                    if self.positions.remove(&key).is_some() && self.session_id != 0 {
                        forgotten.entry(topic_id).or_default().push(index.get());
                    }
                    let Some(partition) = partition else {
                        self.backoffs.remove(&key);
                        continue;
                    };
                    // Its log may open late, or its thread be about to learn whom it follows.
                    let pause = if partition.reader().is_some() { NOT_READY_BACKOFF } else { UNOPENED_BACKOFF };
                    wait = wait.min(backoff.map_or(pause, |moment| moment.since(now)));
                    self.due.insert(key);
                }
            }
        }
        let topic = |(topic_id, partitions)| FetchTopic { topic_id, partitions, ..FetchTopic::default() };
        let forget = |(topic_id, partitions)| ForgottenTopic { topic_id, partitions, ..ForgottenTopic::default() };
        FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: settings.response_bytes_max,
            session_id: self.session_id,
            session_epoch: self.epoch,
            topics: topics.into_iter().map(topic).collect(),
            forgotten_topics_data: forgotten.into_iter().map(forget).collect(),
            replica_state: settings.replica_state(),
            ..FetchRequest::default()
        }
    }

    /// Whether the session has no partitions.
    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_that_was_not_told_to_forget_is_replaced() {
        let mut session = FetchSession::default();
        session.record_response(7, &BTreeMap::new());
        session.not_sent(&FetchRequest::default(), &BTreeMap::new());
        assert_eq!((session.session_id, session.epoch), (7, 1));
        let forgetting =
            FetchRequest { forgotten_topics_data: vec![ForgottenTopic::default()], ..FetchRequest::default() };
        session.not_sent(&forgetting, &BTreeMap::new());
        assert_eq!((session.session_id, session.epoch), (7, 0));
    }
}
