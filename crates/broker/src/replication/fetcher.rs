//! Fetching from one leader everything that this broker follows there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::{ClientError, Connection};
use stream_log::{LogError, SampleAge};
use stream_partition::{Answered, FollowError, Pace};
use stream_replica::{EpochEnd, FetchAnswer, FetchPosition};
use stream_rpc::{ClientId, NodeIdentity};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, planted};
use stream_wire::fetch::{FetchRequest, FetchResponse, PartitionData};
use tokio::sync::{Notify, oneshot};

use super::request::Asked;
use super::{FetchSettings, Key};
use crate::clock::Clock;
use crate::storage::partitions::{LogDirs, Partition, WorkerEvent};

/// Fetch with topic ids, and with the follower's id beside the others' fields.
const VERSION: i16 = 17;
/// How long a leader may take to accept a connection.
const DIAL_MAX: Duration = Duration::from_secs(2);
/// One failed connection that the next attempt replaces needs no operator.
const FAILURES_BEFORE_WARNING: u32 = 2;
/// How much longer than it was asked to wait a leader may take (`replica.socket.timeout.ms`).
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Before a leader is asked again that does not answer.
const PAUSE: Duration = Duration::from_millis(50);
/// Before a partition is asked for again whose answer was of no use.
const REST: Duration = Duration::from_millis(100);

type Partitions = Arc<BTreeMap<Key, Arc<Partition>>>;

#[derive(Debug, Default)]
struct Work {
    partitions: Partitions,
    /// Grows with every change.
    version: u64,
    /// Partitions have come since somebody asked.
    has_new: bool,
    address: Option<String>,
    is_over: bool,
}

/// The follower of one broker.
#[derive(Debug)]
pub(super) struct Fetcher {
    leader: NodeId,
    clock: Clock,
    settings: Arc<FetchSettings>,
    log_dirs: Arc<LogDirs>,
    work: Mutex<Work>,
    /// There are new partitions, another address, or it is over.
    told: Notify,
}

impl Fetcher {
    pub(super) fn new(leader: NodeId, clock: Clock, settings: Arc<FetchSettings>, log_dirs: Arc<LogDirs>) -> Fetcher {
        Fetcher { leader, clock, settings, log_dirs, work: Mutex::default(), told: Notify::new() }
    }

    /// Follows the leader in this partition too, or goes on in a newer epoch.
    pub(super) fn take(&self, key: Key, partition: Arc<Partition>) {
        let mut work = self.work.lock();
        work.version += 1;
        work.has_new |= Arc::make_mut(&mut work.partitions).insert(key, partition).is_none();
    }

    /// The leader leads this partition no more.
    pub(super) fn leave(&self, key: Key) {
        let mut work = self.work.lock();
        work.version += 1;
        Arc::make_mut(&mut work.partitions).remove(&key);
    }

    pub(super) fn set_address(&self, address: Option<String>) {
        let mut work = self.work.lock();
        if work.address != address {
            work.address = address;
            work.has_new = true;
        }
    }

    /// Has changes looked at that cannot wait for the leader's next answer.
    pub(super) fn tell(&self) {
        if self.work.lock().has_new {
            self.told.notify_one();
        }
    }

    pub(super) fn begin_anew(&self) {
        self.work.lock().has_new = true;
        self.told.notify_one();
    }

    pub(super) fn stop(&self) {
        self.work.lock().is_over = true;
        self.told.notify_one();
    }

    /// Fetches until the broker stops.
    pub(super) async fn run(self: Arc<Fetcher>) {
        let mut failures = 0_u32;
        loop {
            let address = {
                let mut work = self.work.lock();
                if work.is_over {
                    return;
                }
                work.has_new = false;
                let is_registered = self.settings.broker_epoch.load(Ordering::Acquire) >= 0;
                work.address.clone().filter(|_| is_registered && !work.partitions.is_empty())
            };
            let Some(address) = address else {
                self.told.notified().await;
                continue;
            };
            match self.fetch_from(&address).await {
                Ok(()) => {
                    if std::mem::take(&mut failures) >= FAILURES_BEFORE_WARNING {
                        tracing::info!("replication from broker {} has resumed", self.leader);
                    }
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == FAILURES_BEFORE_WARNING {
                        tracing::warn!("cannot replicate from broker {}: {error}", self.leader);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Fetches on one connection, until it ends or there are partitions that cannot wait for its next answer.
    async fn fetch_from(&self, address: &str) -> Result<(), ClientError> {
        let leader = NodeIdentity { cluster_id: Arc::clone(&self.settings.cluster_id), node_id: self.leader };
        let connection =
            stream_rpc::connect(address, &leader, ClientId::Follower, &self.settings.security, DIAL_MAX).await?;
        let (mut partitions, mut version) = self.partitions();
        let mut asked = Asked::begin(&partitions);
        let mut was_full = false;
        loop {
            let is_full = self.settings.disk_space.is_any_full();
            if is_full != was_full {
                was_full = is_full;
                asked.look_at_all(&partitions);
            }
            let (newest, newest_version) = self.partitions();
            if newest_version != version {
                (partitions, version) = (newest, newest_version);
                asked.look_at_all(&partitions);
            }
            if partitions.is_empty() {
                return Ok(());
            }
            let request = asked.next(self.clock.monotonic(), self.leader, &self.settings, &partitions);
            if asked.is_empty() {
                // Everything rests, or is about to follow.
                asked.not_sent(&request, &partitions);
                tokio::time::sleep(Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0).clamp(1, 50)))
                    .await;
                if self.must_begin_anew() {
                    return Ok(());
                }
                continue;
            }
            let mut answer = std::pin::pin!(call(&connection, &request));
            let response = loop {
                tokio::select! {
                    response = &mut answer => break response?,
                    () = self.told.notified() => {
                        if self.must_begin_anew() {
                            return Ok(());
                        }
                    }
                }
            };
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::None) => {}
                Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                    asked = Asked::begin(&partitions);
                    continue;
                }
                _ => {
                    return Err(ClientError::check("following", response.error_code, None).err().unwrap_or_else(
                        || ClientError::Disconnected {
                            address: address.to_owned(),
                            reason: "an unknown error".to_owned(),
                        },
                    ));
                }
            }
            planted::panic_at("panic-in-a-fetcher");
            let session_id = response.session_id;
            self.take_in(&mut asked, &partitions, response).await;
            asked.answered(session_id, &partitions);
        }
    }

    fn partitions(&self) -> (Partitions, u64) {
        let work = self.work.lock();
        (Arc::clone(&work.partitions), work.version)
    }

    fn must_begin_anew(&self) -> bool {
        let work = self.work.lock();
        work.has_new || work.is_over
    }

    /// Has each partition take in what was answered for it, all at the same time.
    async fn take_in(&self, asked: &mut Asked, partitions: &Partitions, response: FetchResponse) {
        let mut under_way = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, PartitionIndex(data.partition_index));
                let (Some(partition), Some(position)) = (partitions.get(&key), asked.position(key)) else { continue };
                if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
                    self.request_remote_start(partition, position, &data);
                    asked.again(key, Some(self.clock.monotonic().plus(REST)));
                    continue;
                }
                let (answer, samples) = (answer(&data), samples(&data));
                let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
                if self.settings.is_slowed(partition) {
                    self.settings.throttle.copied(self.clock.monotonic(), records.len());
                }
                let answered = Box::new(Answered { position, answer, records, samples });
                let (reply, done) = oneshot::channel();
                let (partition, log_dirs) = (Arc::clone(partition), Arc::clone(&self.log_dirs));
                let worker = partition.worker.clone();
                // A stopping worker drops the reply.
                let _ = worker.send(WorkerEvent::Follow { partition, answered, log_dirs, reply });
                under_way.push((key, done));
            }
        }
        let mut unsaved = Vec::new();
        for (key, done) in under_way {
            let rest = match done.await {
                Ok(Pace::On) => None,
                Ok(Pace::Wait) | Err(_) => Some(self.clock.monotonic().plus(REST)),
            };
            asked.again(key, rest);
            unsaved.extend(partitions.get(&key).filter(|partition| partition.has_unsaved_log_start()).cloned());
        }
        if !unsaved.is_empty() {
            self.save_log_starts(asked, unsaved).await;
        }
    }

    fn request_remote_start(&self, partition: &Arc<Partition>, position: FetchPosition, data: &PartitionData) {
        let window_start = data.append_times.first().map(|first| Offset(first.offset));
        match &self.settings.remote_starts {
            Some(starts) => starts.request(partition, position, Offset(data.log_start_offset), window_start),
            None => partition.could_not_follow(self.clock.monotonic(), &FollowError::NoStore),
        }
    }

    /// Checkpoints the log starts that one response has moved, all with one write.
    async fn save_log_starts(&self, asked: &mut Asked, partitions: Vec<Arc<Partition>>) {
        let (log_dirs, saving) = (Arc::clone(&self.log_dirs), partitions.clone());
        let save = move || log_dirs.save_log_starts(saving.iter().map(|partition| &***partition));
        let Ok(Err(error)) = tokio::task::spawn_blocking(save).await else { return };
        // A directory that is full or offline is reported elsewhere.
        if !error.is_no_space() && !matches!(error, LogError::Offline { .. }) {
            tracing::error!("cannot checkpoint the log start offsets of followers: {error}");
        }
        for partition in partitions.iter().filter(|partition| partition.has_unsaved_log_start()) {
            // After a backoff the leader's response names the partition again.
            asked.again((partition.topic_id, partition.id.partition), Some(self.clock.monotonic().plus(REST)));
        }
    }
}

async fn call(connection: &Connection, request: &FetchRequest) -> Result<FetchResponse, ClientError> {
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    connection.call(request, VERSION, wait + ANSWER_MAX).await
}

fn samples(data: &PartitionData) -> Vec<SampleAge> {
    data.append_times.iter().map(|time| SampleAge { offset: Offset(time.offset), age_ms: time.age_ms }).collect()
}

fn answer(data: &PartitionData) -> FetchAnswer {
    let (high_watermark, log_start) = (Offset(data.high_watermark), Offset(data.log_start_offset));
    let diverging = &data.diverging_epoch;
    match ErrorCode::from_code(data.error_code) {
        Some(ErrorCode::None) if diverging.end_offset >= 0 => FetchAnswer::Diverging {
            log_start,
            end: EpochEnd { epoch: LeaderEpoch(diverging.epoch), end_offset: Offset(diverging.end_offset) },
        },
        Some(ErrorCode::None) => {
            FetchAnswer::Records { high_watermark, log_start, tombstone_horizon: Offset(data.tombstone_horizon) }
        }
        Some(ErrorCode::OffsetOutOfRange) => FetchAnswer::OutOfRange { log_start, log_end: high_watermark },
        _ => FetchAnswer::NotLeader,
    }
}
