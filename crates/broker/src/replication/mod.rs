//! Following the partitions that other brokers lead: one task for each of those brokers fetches from all that it leads.
//!
//! `stream_partition` interprets the responses. Each partition applies its part on its log's own thread.

mod fetch_session;
mod fetcher;
pub(crate) mod has_room;
pub(crate) mod leader_logs;
pub(crate) mod log_ranges;
mod remote_starts;
mod throttle;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::Security;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{MetadataImage, TopicChanges};
use stream_replica::FetchWatch;
use stream_rpc::address_of;
use stream_types::{Monotonic, NodeId, PartitionIndex, Uuid};
use tokio::sync::{Notify, mpsc};

use crate::clock::Clock;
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
    /// `replica.fetch.wait.max.ms`
    pub(crate) wait: Duration,
    /// `replica.fetch.max.bytes`
    pub(crate) partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`
    pub(crate) response_bytes_max: i32,
    /// Replicas that have no room do not fetch.
    pub(crate) disk_space: Arc<DiskSpace>,
    /// `follower.replication.throttled.rate`
    pub(crate) throttle: Arc<Throttle>,
    /// For partitions that are below their leader's local start; `None` on a broker without an object store.
    pub(crate) remote_starts: Option<Arc<RemoteStarts>>,
}

impl FetchSettings {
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
    fetchers: BTreeMap<NodeId, Arc<Fetcher>>,
    /// Whom each partition follows.
    leaders: HashMap<Key, NodeId>,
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
    pub(crate) fn follow(&self, partitions: &PartitionTable, image: &MetadataImage, changes: &TopicChanges<'_>) {
        let mut state = self.state.lock();
        let state = &mut *state;
        let mut moves: Vec<(Key, Option<Following>)> = Vec::new();
        for topic in &changes.gone {
            moves.extend(topic.partitions.keys().map(|index| ((topic.id, *index), None)));
        }
        for topic in &changes.changed {
            for (index, assigned) in &topic.partitions {
                let leader = assigned.leader.filter(|leader| *leader != self.settings.node_id);
                let follows = leader.and_then(|leader| Some((leader, partitions.get(topic.id, *index)?)));
                moves.push(((topic.id, *index), follows));
                if let Some((preferred, others)) = assigned.replicas.split_first()
                    && assigned.leader != Some(*preferred)
                    && assigned.isr.contains(preferred)
                    && others.contains(&self.settings.node_id)
                {
                    // It may have stepped aside, and then waits for a Fetch before it leads again.
                    state.fetchers.entry(*preferred).or_insert_with(|| self.start(*preferred)).set_probing(true);
                }
            }
        }
        for (key, follows) in moves {
            let before = state.leaders.get(&key).copied();
            if let Some(before) = before.filter(|before| follows.as_ref().is_none_or(|(leader, _)| leader != before)) {
                state.leaders.remove(&key);
                if let Some(fetcher) = state.fetchers.get(&before) {
                    fetcher.remove_partition(key);
                }
            }
            if let Some((leader, partition)) = follows {
                state.leaders.insert(key, leader);
                let fetcher = state.fetchers.entry(leader).or_insert_with(|| self.start(leader));
                fetcher.add_partition(key, partition);
            }
        }
        for (leader, fetcher) in &state.fetchers {
            fetcher.set_address(address_of(image, *leader, &self.settings.listener).ok());
            if !image.broker(*leader).is_some_and(|broker| broker.is_active()) {
                fetcher.set_probing(false);
            }
            fetcher.wake();
        }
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

    fn start(&self, leader: NodeId) -> Arc<Fetcher> {
        let (settings, log_dirs) = (Arc::clone(&self.settings), Arc::clone(&self.log_dirs));
        let fetcher = Arc::new(Fetcher::new(leader, self.clock, settings, log_dirs));
        tasks::spawn_draining("replica fetcher", Arc::clone(&fetcher).run());
        fetcher
    }

    /// Ends all fetching: the broker stops.
    pub(crate) fn stop(&self) {
        self.state.lock().fetchers.values().for_each(|fetcher| fetcher.stop());
    }
}
