//! The replica fetcher: replicates partitions that one broker leads, with one Fetch in flight. The ends of its syncs are
//! reported beside that (`sync_reporter`).
//!
//! A leader that gets no Fetch steps aside (`node/unserved`). So a follower that cannot replicate for reasons of its own sends empty ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::{ClientError, Connection};
use stream_log::SampleAge;
use stream_partition::{FetchedPartition, FollowError, NextFetch};
use stream_replication::{EpochEnd, FetchPosition, FetchResult};
use stream_rpc::{ClientId, NodeIdentity};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, planted};
use stream_wire::fetch::{FetchRequest, FetchResponse, PartitionData};
use tokio::sync::{Notify, oneshot};

use super::fetch_session::FetchSession;
use super::log_starts::{LogStartSaver, Saved};
use super::{FetchSettings, Key};
use crate::clock::Clock;
use crate::storage::partitions::{Arriving, LogDirs, Partition, SyncedFollowers, WorkerEvent};

/// A version of Fetch with topic ids and the follower's broker epoch.
pub(super) const VERSION: i16 = 17;
/// How long a leader may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// One failed connection that the next attempt replaces needs no operator.
const FAILURES_BEFORE_WARNING: u32 = 2;
/// How much longer than `max_wait_ms` a leader may take (`replica.socket.timeout.ms`).
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The backoff after a leader has not responded.
pub(super) const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
/// The backoff of a partition whose response could not be applied.
const PARTITION_BACKOFF: Duration = Duration::from_millis(100);
/// The range of the backoff while no partition can be fetched.
const IDLE_BACKOFF_MIN: Duration = Duration::from_millis(1);
const IDLE_BACKOFF_MAX: Duration = Duration::from_millis(50);
/// The time between two empty Fetch requests.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Their `max_wait_ms`. The leader responds at once, and expects the next within this time.
const KEEP_ALIVE_WAIT_MS: i32 = 1_000;
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The leader responds at once while a log start is not saved here. After a response without records the fetcher waits so long for
/// the write, instead of fetching in a busy loop.
const LOG_START_WAIT_MAX: Duration = Duration::from_millis(2);

type Partitions = Arc<BTreeMap<Key, Arc<Partition>>>;

#[derive(Debug, Default)]
struct FetcherState {
    partitions: Partitions,
    /// Incremented with every change of `partitions`.
    version: u64,
    /// A change, such as a new partition or address, cannot wait for the Fetch in flight.
    must_reconnect: bool,
    address: Option<String>,
    /// The broker is to get a Fetch even if it leads none of this broker's partitions.
    is_probing: bool,
    is_stopped: bool,
}

/// One replica fetcher of a leader.
#[derive(Debug)]
pub(super) struct Fetcher {
    pub(super) leader: NodeId,
    pub(super) clock: Clock,
    pub(super) settings: Arc<FetchSettings>,
    log_dirs: Arc<LogDirs>,
    pub(super) synced: Arc<SyncedFollowers>,
    state: Mutex<FetcherState>,
    /// Wakes the fetcher after a change of `state`.
    changed: Notify,
}

impl Fetcher {
    pub(super) fn new(leader: NodeId, clock: Clock, settings: Arc<FetchSettings>, log_dirs: Arc<LogDirs>) -> Fetcher {
        Fetcher {
            leader,
            clock,
            settings,
            log_dirs,
            synced: Arc::default(),
            state: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Adds a partition, or updates its leader epoch.
    pub(super) fn add_partition(&self, key: Key, partition: Arc<Partition>) {
        // First: the Fetch that this leads to has every sync that ended earlier.
        partition.sync_listener.store(Some(Arc::clone(&self.synced)));

        let mut state = self.state.lock();
        state.version += 1;
        state.must_reconnect |= Arc::make_mut(&mut state.partitions).insert(key, partition).is_none();
    }

    /// Stops replicating a partition from this leader.
    pub(super) fn remove_partition(&self, key: Key) {
        let mut state = self.state.lock();
        state.version += 1;
        Arc::make_mut(&mut state.partitions).remove(&key);
    }

    /// Any of its partitions.
    pub(super) fn one_partition(&self) -> Option<(Key, Arc<Partition>)> {
        self.state.lock().partitions.last_key_value().map(|(key, partition)| (*key, Arc::clone(partition)))
    }

    pub(super) fn partition_count(&self) -> usize {
        self.state.lock().partitions.len()
    }

    pub(super) fn set_address(&self, address: Option<String>) {
        let mut state = self.state.lock();
        if state.address != address {
            state.address = address;
            state.must_reconnect = true;
        }
    }

    pub(super) fn set_probing(&self, is_probing: bool) {
        self.state.lock().is_probing = is_probing;
    }

    /// Wakes the fetcher for changes that cannot wait for the leader's next response.
    pub(super) fn wake(&self) {
        let state = self.state.lock();
        if state.must_reconnect || (state.is_probing && state.partitions.is_empty()) {
            self.changed.notify_one();
        }
    }

    pub(super) fn reconnect(&self) {
        self.state.lock().must_reconnect = true;
        self.changed.notify_one();
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_one();
    }

    /// Fetches until the broker stops.
    pub(super) async fn run(self: Arc<Fetcher>) {
        let mut log_starts = LogStartSaver::new(Arc::clone(&self.log_dirs));
        self.follow_leader(&mut log_starts).await;
        log_starts.finish().await;
    }

    async fn follow_leader(&self, log_starts: &mut LogStartSaver) {
        let mut failures = 0_u32;

        loop {
            let (address, has_work) = {
                let mut state = self.state.lock();
                if state.is_stopped {
                    return;
                }
                // Cleared before the partitions and the broker epoch are read, so that a later change sets it again.
                state.must_reconnect = false;
                (state.address.clone(), state.is_probing || !state.partitions.is_empty())
            };

            // The leader rejects a Fetch without this broker's current epoch (KIP-903).
            let is_registered = self.settings.broker_epoch.load(Ordering::Acquire) >= 0;
            let address = match address {
                Some(address) if has_work && is_registered => address,
                _ => {
                    self.changed.notified().await;
                    continue;
                }
            };

            if self.state.lock().partitions.is_empty() {
                self.probe(&address).await;
                continue;
            }

            let fetched = tokio::select! {
                biased;
                fetched = self.fetch_from(&address, log_starts) => fetched,
                never = self.report_syncs(&address) => match never {},
            };
            match fetched {
                Ok(()) => {
                    if failures >= FAILURES_BEFORE_WARNING {
                        tracing::info!("replication from broker {} has resumed", self.leader);
                    }
                    failures = 0;
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == FAILURES_BEFORE_WARNING {
                        tracing::warn!("cannot replicate from broker {}: {error}", self.leader);
                    }
                    tokio::time::sleep(RECONNECT_BACKOFF).await;
                }
            }
        }
    }

    /// One attempt to show the broker that it can be reached. New partitions end it.
    async fn probe(&self, address: &str) {
        let mut attempt = std::pin::pin!(async {
            tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
            if self.state.lock().is_probing
                && let Ok(connection) = self.connect(address).await
                && self.keep_alive(&connection).await.is_ok()
            {
                self.set_probing(false);
            }
        });

        while !self.must_reconnect() {
            tokio::select! {
                () = &mut attempt => return,
                () = self.changed.notified() => {}
            }
        }
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Connection, ClientError> {
        let leader = NodeIdentity { cluster_id: Arc::clone(&self.settings.cluster_id), node_id: self.leader };
        stream_rpc::connect(address, &leader, ClientId::Follower, &self.settings.security, CONNECT_TIMEOUT).await
    }

    /// Sends a Fetch without partitions, outside the fetch session.
    pub(super) async fn keep_alive(&self, connection: &Connection) -> Result<(), ClientError> {
        let request = FetchRequest {
            max_wait_ms: KEEP_ALIVE_WAIT_MS,
            min_bytes: 0,
            replica_state: self.settings.replica_state(),
            ..FetchRequest::default()
        };

        let response = connection.call(&request, VERSION, KEEP_ALIVE_TIMEOUT).await?;
        ClientError::check("following", response.error_code, None)
    }

    /// Awaits `work` and sends empty Fetch requests meanwhile, so that a slow disk here does not make the leader step aside.
    async fn with_keep_alives(&self, connection: &Connection, work: impl Future<Output = ()>) {
        let mut work = std::pin::pin!(work);
        while tokio::time::timeout(KEEP_ALIVE_INTERVAL, &mut work).await.is_err() {
            // The appends must end before the next real Fetch, which also finds a broken connection.
            let _ = self.keep_alive(connection).await;
        }
    }

    /// Fetches on one connection, until it closes or some partitions cannot wait for its next response.
    async fn fetch_from(&self, address: &str, log_starts: &mut LogStartSaver) -> Result<(), ClientError> {
        let connection = self.connect(address).await?;
        let mut last_keep_alive = self.clock.monotonic();
        let (mut partitions, mut version) = self.partitions();
        let mut session = FetchSession::begin(&partitions);
        let mut speed_changes = self.settings.disk_watch.speed_changes();

        loop {
            // On a full disk, an idle replica can run out of room at any time. It then stays due until it has room again.
            if self.settings.disk_space.is_any_full() {
                session.mark_all_due(&partitions);
            }

            // An idle replica that has left the ISR for its slow disk can only return if the leader learns of the recovery.
            let known_changes = std::mem::replace(&mut speed_changes, self.settings.disk_watch.speed_changes());
            if speed_changes != known_changes {
                session.mark_all_due(&partitions);
            }
            for key in self.synced.take_to_fetch() {
                session.schedule(key, None);
            }

            let (newest, newest_version) = self.partitions();
            if newest_version != version {
                partitions = newest;
                version = newest_version;
                session.mark_all_due(&partitions);
            }
            if partitions.is_empty() {
                return Ok(());
            }

            let request = session.next(self.clock.monotonic(), self.leader, &self.settings, &partitions);
            if session.is_empty() {
                // Every partition is in a backoff, or not ready to follow.
                session.not_sent(&request, &partitions);
                if self.clock.monotonic().since(last_keep_alive) >= KEEP_ALIVE_INTERVAL {
                    self.keep_alive(&connection).await?;
                    last_keep_alive = self.clock.monotonic();
                }

                tokio::time::sleep(max_wait(&request).clamp(IDLE_BACKOFF_MIN, IDLE_BACKOFF_MAX)).await;
                if self.must_reconnect() {
                    return Ok(());
                }
                continue;
            }

            let Some(response) = self.send(&connection, &request).await? else { return Ok(()) };
            let error = ErrorCode::from_code(response.error_code);
            if matches!(error, Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch)) {
                session = FetchSession::begin(&partitions);
                continue;
            }
            ClientError::check("following", response.error_code, None)?;
            planted::panic_at("panic-in-a-fetcher");

            // The next Fetch acknowledges these records, so it is built only after they are appended.
            let session_id = response.session_id;
            let processed = self.process_response(&mut session, &partitions, log_starts, response);
            self.with_keep_alives(&connection, processed).await;
            session.record_response(session_id, &partitions);
        }
    }

    /// Sends a Fetch. Returns `None` if the fetcher has to reconnect before the response arrives.
    async fn send(
        &self,
        connection: &Connection,
        request: &FetchRequest,
    ) -> Result<Option<FetchResponse>, ClientError> {
        let timeout = max_wait(request) + RESPONSE_TIMEOUT;
        let mut in_flight = std::pin::pin!(connection.call(request, VERSION, timeout));

        loop {
            tokio::select! {
                response = &mut in_flight => return response.map(Some),
                () = self.changed.notified() => {}
            }

            // Abandoning the response loses nothing: the next session starts at each log's end.
            if self.must_reconnect() {
                return Ok(None);
            }
        }
    }

    pub(super) fn partitions(&self) -> (Partitions, u64) {
        let state = self.state.lock();
        (Arc::clone(&state.partitions), state.version)
    }

    fn must_reconnect(&self) -> bool {
        let state = self.state.lock();
        state.must_reconnect || state.is_stopped
    }

    /// Applies each partition's part of the response, concurrently.
    async fn process_response(
        &self,
        session: &mut FetchSession,
        partitions: &Partitions,
        log_starts: &mut LogStartSaver,
        response: FetchResponse,
    ) {
        let mut pending = Vec::new();
        let mut has_records = false;
        // Held until all partitions are with their workers, so that one round of the journal syncs them.
        let mut arriving: Option<Arriving> = None;

        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, PartitionIndex(data.partition_index));
                let (Some(partition), Some(position)) = (partitions.get(&key), session.position(key)) else { continue };
                if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
                    self.request_remote_start(partition, position, &data);
                    self.back_off(session, key);
                    continue;
                }

                has_records |= data.records.as_ref().is_some_and(|records| !records.is_empty());
                arriving.get_or_insert_with(|| partition.worker.arriving());
                pending.push((key, partition, self.send_to_worker(partition, position, data)));
            }
        }
        drop(arriving);

        for (key, partition, done) in pending {
            match done.await {
                Ok(NextFetch::Now) => session.schedule(key, None),
                Ok(NextFetch::AfterBackoff) | Err(_) => self.back_off(session, key),
            }
            if partition.has_unsaved_log_start() {
                log_starts.add(key, partition);
            }
        }

        for (key, saved) in log_starts.poll(if has_records { Duration::ZERO } else { LOG_START_WAIT_MAX }).await {
            match saved {
                Saved::Done => session.schedule(key, None),
                // After a backoff the leader's response names the partition again.
                Saved::Failed => self.back_off(session, key),
            }
        }
    }

    /// Passes one partition's response to the thread that writes its log.
    fn send_to_worker(
        &self,
        partition: &Arc<Partition>,
        position: FetchPosition,
        data: PartitionData,
    ) -> oneshot::Receiver<NextFetch> {
        let result = fetch_result(&data);
        let samples = samples(&data);
        let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();

        if self.settings.is_throttled(partition) {
            self.settings.throttle.copied(self.clock.monotonic(), records.len());
        }
        self.settings.disk_space.record_replicated(partition, records.len());

        // A stopping worker drops the reply, which the caller treats as a backoff.
        let (reply, done) = oneshot::channel();
        let _ = partition.worker.send(WorkerEvent::Follow {
            partition: Arc::clone(partition),
            fetched: Box::new(FetchedPartition { position, result, records, samples }),
            log_dirs: Arc::clone(&self.log_dirs),
            reply,
        });
        done
    }

    fn back_off(&self, session: &mut FetchSession, key: Key) {
        session.schedule(key, Some(self.clock.monotonic().plus(PARTITION_BACKOFF)));
    }

    /// Has the log restarted behind the records that the leader has moved to tiered storage (KIP-405).
    fn request_remote_start(&self, partition: &Arc<Partition>, position: FetchPosition, data: &PartitionData) {
        let window_start = data.append_times.first().map(|first| Offset(first.offset));
        match &self.settings.remote_starts {
            Some(starts) => starts.request(partition, position, Offset(data.log_start_offset), window_start),
            None => partition.report_replication_error(self.clock.monotonic(), &FollowError::NoStore),
        }
    }
}

fn max_wait(request: &FetchRequest) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
}

fn samples(data: &PartitionData) -> Vec<SampleAge> {
    data.append_times.iter().map(|time| SampleAge { offset: Offset(time.offset), age_ms: time.age_ms }).collect()
}

fn fetch_result(data: &PartitionData) -> FetchResult {
    let high_watermark = Offset(data.high_watermark);
    let log_start = Offset(data.log_start_offset);
    let diverging = &data.diverging_epoch;

    match ErrorCode::from_code(data.error_code) {
        Some(ErrorCode::None) if diverging.end_offset >= 0 => FetchResult::Diverging {
            log_start,
            end: EpochEnd { epoch: LeaderEpoch(diverging.epoch), end_offset: Offset(diverging.end_offset) },
        },
        Some(ErrorCode::None) => FetchResult::Records {
            high_watermark,
            log_start,
            tombstone_horizon: Offset(data.tombstone_horizon),
            requires_sync: data.requires_sync,
        },
        Some(ErrorCode::OffsetOutOfRange) => FetchResult::OutOfRange { log_start, log_end: high_watermark },
        _ => FetchResult::NotLeader,
    }
}
