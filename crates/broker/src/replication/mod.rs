//! Following the partitions that other brokers lead: one or a few tasks for each of those brokers fetch all that it leads.
//!
//! `stream_partition` interprets the responses. Each partition applies its part on its log's own thread.

mod fetch_session;
mod fetcher;
pub(crate) mod has_room;
pub(crate) mod leader_logs;
pub(crate) mod log_ranges;
mod log_starts;
pub(crate) mod position;
mod remote_starts;
mod sync_reporter;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::Security;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{MetadataImage, TopicChanges};
use stream_replication::{FetchPosition, FetchWatch};
use stream_rpc::address_of;
use stream_types::{Monotonic, NodeId, PartitionIndex, Uuid, limits};
use stream_wire::fetch::ReplicaState;
use tokio::sync::{Notify, mpsc};

use crate::clock::Clock;
use crate::storage::disk_watch::DiskWatch;
use crate::storage::partitions::{DiskSpace, LogDirs, Partition, PartitionTable};
use crate::tasks;
use fetcher::Fetcher;
pub(crate) use remote_starts::{RemoteStarts, StartRequest};
pub(crate) use throttle::Throttle;

/// The most partitions that may wait for a review of their ISR.
const REVIEWS_MAX: usize = 1024;

/// When a partition is looked at again that is offline or being recovered, or for which there is no room on its disk.
const STORAGE_BACKOFF: Duration = Duration::from_millis(500);

/// A partition by topic id, so that a recreated topic is a different one.
type Key = (Uuid, PartitionIndex);

/// A leader, and what follows it.
type Following = (NodeId, Arc<Partition>);

/// A leader, and the number of one of its fetchers.
type FetcherId = (NodeId, usize);

/// What every fetch goes by.
#[derive(Debug, Clone)]
pub(crate) struct FetchSettings {
    /// This broker.
    pub(crate) node_id: NodeId,
    /// Its cluster.
    pub(crate) cluster_id: Arc<str>,
    /// `inter.broker.listener.name`
    pub(crate) listener: String,
    /// The epoch of this broker's registration; -1 before.
    pub(crate) broker_epoch: Arc<AtomicI64>,
    /// How to log in there.
    pub(crate) security: Security,
    /// The fetchers for each leader that suit this machine.
    pub(crate) fetchers_min: usize,
    /// `replica.fetch.wait.max.ms`
    pub(crate) wait: Duration,
    /// `replica.fetch.max.bytes`
    pub(crate) partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`
    pub(crate) response_bytes_max: i32,
    /// Replicas that have no room do not fetch.
    pub(crate) disk_space: Arc<DiskSpace>,
    /// Leaders learn which replicas have a slow disk.
    pub(crate) disk_watch: Arc<DiskWatch>,
    /// `follower.replication.throttled.rate`
    pub(crate) throttle: Arc<Throttle>,
    /// For partitions that are below their leader's local start; `None` on a broker without an object store.
    pub(crate) remote_starts: Option<Arc<RemoteStarts>>,
}

impl FetchSettings {
    fn fetchers_per_leader(&self, config: &StaticConfig, image: &MetadataImage) -> usize {
        let configured = config.effective_number(image, "num.replica.fetchers").and_then(|count| count.try_into().ok());
        self.fetchers_min.max(configured.unwrap_or(1)).min(limits::REPLICA_FETCHERS_MAX)
    }

    /// This broker, as a Fetch names it.
    fn replica_state(&self) -> ReplicaState {
        ReplicaState { replica_id: self.node_id.get(), replica_epoch: self.broker_epoch.load(Ordering::Acquire) }
    }

    /// The partition's position, if it follows this leader and may fetch.
    fn next_fetch(&self, leader: NodeId, partition: &Partition) -> Option<FetchPosition> {
        let mut position = partition.next_fetch().filter(|position| position.leader == leader)?;
        if let Some(report) = &mut position.sync {
            report.speed = self.disk_watch.sync_speed(partition);
        }
        Some(position)
    }

    /// How long nothing is to be copied to this partition, if so.
    fn must_wait(&self, partition: &Partition, now: Monotonic) -> Option<Duration> {
        if partition.is_offline() || partition.pauses_fetch() || self.disk_space.is_full_for(partition) {
            return Some(STORAGE_BACKOFF);
        }
        let is_held_back = self.is_throttled(partition) && !self.throttle.has_room(now);
        // At least a millisecond, the unit of a Fetch's wait.
        is_held_back.then(|| self.throttle.room_after(now).max(Duration::from_millis(1)))
    }

    /// Whether what is copied to this partition counts for the rate.
    fn is_throttled(&self, partition: &Partition) -> bool {
        partition.is_follower_throttled() && !partition.is_in_sync(self.node_id)
    }
}

/// The fetchers of this broker, and the queue of partitions whose ISR needs a review.
#[derive(Debug)]
pub(crate) struct Replication {
    settings: Arc<FetchSettings>,
    clock: Clock,
    log_dirs: Arc<LogDirs>,
    state: Mutex<State>,
    reviews: mpsc::Sender<Arc<Partition>>,
    /// Which brokers fetch from this one.
    pub(crate) fetch_watch: Mutex<FetchWatch>,
    /// Every ISR is to be reviewed, as when a broker serves again.
    pub(crate) review_all: Notify,
    /// `leader.replication.throttled.rate`
    pub(crate) leader_throttle: Throttle,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub(crate) relocation_throttle: Throttle,
}

#[derive(Debug, Default)]
struct State {
    fetchers: BTreeMap<FetcherId, Arc<Fetcher>>,
    fetchers_per_leader: usize,
    /// Which fetcher replicates each partition.
    assigned: BTreeMap<Key, FetcherId>,
}

impl State {
    fn partition_count(&self, id: FetcherId) -> usize {
        self.fetchers.get(&id).map_or(0, |fetcher| fetcher.partition_count())
    }

    /// A hash would not do: a leader often has every third partition, and one of three fetchers would get them all.
    fn least_used_fetcher(&self, leader: NodeId) -> FetcherId {
        let ids = (0..self.fetchers_per_leader).map(|number| (leader, number));
        ids.min_by_key(|id| self.partition_count(*id)).unwrap_or((leader, 0))
    }

    /// One that has two partitions more than another, or has any although it is beyond the number of fetchers.
    fn overloaded_fetcher(&self, leader: NodeId) -> Option<FetcherId> {
        let even_share_max = self.partition_count(self.least_used_fetcher(leader)) + 1;
        let mut ids = self.fetchers.range((leader, 0)..=(leader, usize::MAX)).map(|(id, _)| *id);
        ids.find(|id| self.partition_count(*id) > if id.1 < self.fetchers_per_leader { even_share_max } else { 0 })
    }
}

impl Replication {
    /// Without fetchers. Also returns the queue of partitions whose ISR needs a review.
    pub(crate) fn new(
        clock: Clock,
        settings: FetchSettings,
        log_dirs: Arc<LogDirs>,
        session_timeout: Duration,
    ) -> (Replication, mpsc::Receiver<Arc<Partition>>) {
        let (reviews, to_review) = mpsc::channel(REVIEWS_MAX);
        let replication = Replication {
            settings: Arc::new(settings),
            clock,
            log_dirs,
            state: Mutex::default(),
            reviews,
            fetch_watch: Mutex::new(FetchWatch::new(session_timeout)),
            review_all: Notify::new(),
            leader_throttle: Throttle::default(),
            relocation_throttle: Throttle::default(),
        };
        (replication, to_review)
    }

    /// The followers that need their state from the object store.
    pub(crate) fn remote_starts(&self) -> Option<&RemoteStarts> {
        self.settings.remote_starts.as_deref()
    }

    /// Requests a review of the ISR. If the queue is full, all partitions are reviewed, so that a follower that returns
    /// joins their ISRs with one change of the metadata. Each change costs every broker a pass over the changed topics.
    pub(crate) fn review(&self, partition: &Arc<Partition>) {
        if self.reviews.try_send(Arc::clone(partition)).is_err() {
            self.review_all.notify_one();
        }
    }

    /// Takes over what has changed with this image. Its partitions are in the table, and know their leaders. Called by the metadata
    /// publisher only.
    pub(crate) fn follow(
        &self,
        config: &StaticConfig,
        partitions: &PartitionTable,
        image: &MetadataImage,
        changes: &TopicChanges<'_>,
    ) {
        let state = &mut *self.state.lock();
        state.fetchers_per_leader = self.settings.fetchers_per_leader(config, image);

        for topic in &changes.gone {
            for index in topic.partitions.keys() {
                self.assign(state, (topic.id, *index), None);
            }
        }
        for topic in &changes.changed {
            for (index, assigned) in &topic.partitions {
                let leader = assigned.leader.filter(|leader| *leader != self.settings.node_id);
                let follows = leader.and_then(|leader| Some((leader, partitions.get(topic.id, *index)?)));
                self.assign(state, (topic.id, *index), follows);

                // A reassignment may wait only for this leader, and an idle partition gets no Fetch that would lead to a review.
                if assigned.leader == Some(self.settings.node_id)
                    && assigned.is_reassigning()
                    && let Some(partition) = partitions.get(topic.id, *index)
                {
                    self.review(&partition);
                }

                if let Some((preferred, others)) = assigned.replicas.split_first()
                    && assigned.leader != Some(*preferred)
                    && assigned.isr.contains(preferred)
                    && others.contains(&self.settings.node_id)
                {
                    // It may have stepped aside, and then waits for a Fetch before it leads again.
                    self.fetcher(state, (*preferred, 0)).set_probing(true);
                }
            }
        }

        let leaders: BTreeSet<NodeId> = state.fetchers.keys().map(|(leader, _)| *leader).collect();
        for leader in leaders {
            self.balance(state, leader);
        }

        for ((leader, _), fetcher) in &state.fetchers {
            fetcher.set_address(address_of(image, *leader, &self.settings.listener).ok());
            if !image.broker(*leader).is_some_and(|broker| broker.is_active()) {
                fetcher.set_probing(false);
            }
            fetcher.wake();
        }
    }

    /// Evens out the partitions of one leader's fetchers, after their number has changed or partitions have left. A
    /// fetcher that is left without any disconnects.
    fn balance(&self, state: &mut State, leader: NodeId) {
        // A partition ignores a response that its former fetcher still gets: it is for an outdated offset.
        while let Some(from) = state.overloaded_fetcher(leader)
            && let Some((key, partition)) = self.fetcher(state, from).one_partition()
        {
            let to = state.least_used_fetcher(leader);
            self.fetcher(state, from).remove_partition(key);
            self.fetcher(state, to).add_partition(key, partition);
            state.assigned.insert(key, to);
        }
    }

    /// Lets the partition follow this leader, or none. With the same leader, it keeps its fetcher.
    fn assign(&self, state: &mut State, key: Key, follows: Option<Following>) {
        let leader = follows.as_ref().map(|(leader, _)| *leader);
        if let Some(before) = state.assigned.get(&key).copied()
            && leader != Some(before.0)
        {
            state.assigned.remove(&key);
            self.fetcher(state, before).remove_partition(key);
        }

        let Some((leader, partition)) = follows else { return };
        let id = state.assigned.get(&key).copied().unwrap_or_else(|| state.least_used_fetcher(leader));
        state.assigned.insert(key, id);
        self.fetcher(state, id).add_partition(key, partition);
    }

    /// Takes over how fast replicas are copied that are throttled.
    pub(crate) fn throttle(&self, config: &StaticConfig, image: &MetadataImage) {
        let rate = |key| config.effective_number(image, key).unwrap_or(i64::MAX);
        self.leader_throttle.set_rate(rate("leader.replication.throttled.rate"));
        self.relocation_throttle.set_rate(rate("replica.alter.log.dirs.io.max.bytes.per.second"));
        self.settings.throttle.set_rate(rate("follower.replication.throttled.rate"));
    }

    /// Starts a full Fetch from every leader, after logs were reset or have gone offline.
    pub(crate) fn reconnect(&self) {
        self.state.lock().fetchers.values().for_each(|fetcher| fetcher.reconnect());
    }

    /// Sets this broker's epoch, without which leaders ignore its fetch offsets.
    pub(crate) fn set_registered(&self, epoch: i64) {
        self.settings.broker_epoch.store(epoch, Ordering::Release);
        self.reconnect();
    }

    /// Starts it at its first use.
    fn fetcher<'a>(&self, state: &'a mut State, id: FetcherId) -> &'a Fetcher {
        state.fetchers.entry(id).or_insert_with(|| {
            let (settings, log_dirs) = (Arc::clone(&self.settings), Arc::clone(&self.log_dirs));
            let fetcher = Arc::new(Fetcher::new(id.0, self.clock, settings, log_dirs));
            tasks::spawn_draining("replica fetcher", Arc::clone(&fetcher).run());
            fetcher
        })
    }

    /// Ends all fetching: the broker stops.
    pub(crate) fn stop(&self) {
        self.state.lock().fetchers.values().for_each(|fetcher| fetcher.stop());
    }
}
