//! Client telemetry (KIP-714): which metrics each client instance is to push, and the values that it has pushed.
//!
//! - Nothing is stored or shared between brokers. A subscription id is a hash, so any broker accepts a push.
//! - An instance id counts only with its principal: no user can overwrite or terminate another's instance.
//! - Instances, series and their memory are bounded.

mod instance;
mod otlp;
mod series;
mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use stream_codec::compression::Compression;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_types::{ErrorCode, Monotonic, Now, Uuid, WallMillis};
use stream_wire::push_telemetry::PushTelemetryRequest;

use crate::net::{Memory, MemoryPool, Session};
use instance::Instance;
use subscription::Subscriptions;

pub(crate) use series::SeriesMap;
pub(crate) use subscription::{Requested, check_selectors};

/// Above this, the instance that would expire first is evicted.
const INSTANCES_MAX: usize = 4096;
/// Pushed values may take `hanzo.memory.bytes` divided by this.
const MEMORY_DIVISOR: usize = 32;
/// Longer client ids are truncated in labels.
const CLIENT_ID_BYTES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct ClientMetrics {
    /// `telemetry.max.bytes`: of a payload, before and after decompression.
    pub(crate) payload_bytes_max: usize,
    subscriptions: ArcSwap<Subscriptions>,
    /// By instance id and principal.
    instances: Mutex<BTreeMap<(Uuid, String), Instance>>,
    pool: Arc<MemoryPool>,
    dropped_points: AtomicU64,
}

/// The sender of a telemetry request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender<'a> {
    pub(crate) instance_id: Uuid,
    pub(crate) client_id: &'a str,
    pub(crate) session: &'a Session,
}

/// The current values of one instance.
#[derive(PartialEq, Debug)]
pub(crate) struct Pushed {
    pub(crate) instance_id: String,
    pub(crate) client_id: String,
    pub(crate) user: String,
    pub(crate) at: WallMillis,
    pub(crate) series: SeriesMap,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ClientMetricsSnapshot {
    pub(crate) instances: Vec<Arc<Pushed>>,
    pub(crate) dropped_points: u64,
}

impl ClientMetrics {
    pub(crate) fn new(config: &StaticConfig, memory: &Arc<Memory>) -> ClientMetrics {
        let bytes_max = config.effective_number(&MetadataImage::empty(""), "telemetry.max.bytes");
        ClientMetrics {
            payload_bytes_max: bytes_max.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(0),
            subscriptions: ArcSwap::default(),
            instances: Mutex::default(),
            pool: MemoryPool::new(memory, MEMORY_DIVISOR),
            dropped_points: AtomicU64::new(0),
        }
    }

    /// Called by the metadata publisher when configurations have changed.
    pub(crate) fn follow(&self, image: &MetadataImage) {
        self.subscriptions.store(Arc::new(self.subscriptions.load().updated(image)));
        if !self.has_subscriptions() {
            self.instances.lock().clear();
        }
    }

    pub(crate) fn has_subscriptions(&self) -> bool {
        !self.subscriptions.load().is_empty()
    }

    pub(crate) fn subscribe(&self, now: Monotonic, sender: Sender<'_>) -> Result<Requested, ErrorCode> {
        let requested = self.subscriptions.load().requested_of(sender);
        self.with_instance(now, sender, &requested, |instance| instance.check_subscribe(now, &requested))?;
        Ok(requested)
    }

    pub(crate) fn push(&self, now: Now, sender: Sender<'_>, push: &PushTelemetryRequest) -> Result<(), ErrorCode> {
        let requested = self.subscriptions.load().requested_of(sender);
        let check = |instance: &mut Instance| instance.check_push(now.monotonic, &requested, push);
        let compression = self.with_instance(now.monotonic, sender, &requested, check)?;
        if requested.prefixes.is_empty() {
            return Ok(());
        }
        let payload = self.decompress(compression, &push.metrics)?;
        let mut update = series::Update::default();
        otlp::read(&payload, &mut |point| update.add(&requested, point)).ok_or(ErrorCode::InvalidRecord)?;
        self.with_instance(now.monotonic, sender, &requested, |instance| {
            let before = instance.pushed.take().map(|(pushed, _charge)| pushed);
            let applied = update.apply(before.as_ref().map(|pushed| &pushed.series), self.pool.available());
            self.dropped_points.fetch_add(applied.dropped_points, Ordering::Relaxed);
            let pushed = Pushed {
                instance_id: sender.instance_id.to_string(),
                client_id: sender.client_id[..sender.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned(),
                user: sender.session.principal.to_string(),
                at: now.wall,
                series: applied.series,
            };
            instance.pushed = (!pushed.series.is_empty()).then(|| (Arc::new(pushed), self.pool.charge(applied.bytes)));
        });
        Ok(())
    }

    /// The instances that have values. Principals take turns, so that one cannot fill a scrape alone.
    pub(crate) fn snapshot(&self, now: Monotonic) -> ClientMetricsSnapshot {
        let mut instances = self.instances.lock();
        instances.retain(|_, instance| now < instance.expires);
        let (mut turns, mut ordered) = (BTreeMap::new(), BTreeMap::new());
        for (pushed, _) in instances.values().filter_map(|instance| instance.pushed.as_ref()) {
            let turn = turns.entry(&pushed.user).and_modify(|turn| *turn += 1).or_insert(0);
            ordered.insert((*turn, &pushed.user), Arc::clone(pushed));
        }
        ClientMetricsSnapshot {
            instances: ordered.into_values().collect(),
            dropped_points: self.dropped_points.load(Ordering::Relaxed),
        }
    }

    fn decompress(&self, compression: Compression, payload: &[u8]) -> Result<Vec<u8>, ErrorCode> {
        if payload.len() > self.payload_bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        if payload.is_empty() {
            return Ok(Vec::new());
        }
        compression.decompress(payload, self.payload_bytes_max).map_err(|_| ErrorCode::InvalidRecord)
    }

    fn with_instance<R>(
        &self,
        now: Monotonic,
        sender: Sender<'_>,
        requested: &Requested,
        change: impl FnOnce(&mut Instance) -> R,
    ) -> R {
        let key = (sender.instance_id, sender.session.principal.to_string());
        let mut instances = self.instances.lock();
        if instances.len() >= INSTANCES_MAX && !instances.contains_key(&key) {
            evict(&mut instances, now);
        }
        if self.pool.available() < series::INSTANCE_BYTES_MAX {
            instances.retain(|_, instance| now < instance.expires);
        }
        let instance = instances.entry(key).or_default();
        let result = change(instance);
        instance.renew(now, requested);
        result
    }
}

/// Instances without current values go first, so that a flood of new ids does not displace the clients that push.
fn evict(instances: &mut BTreeMap<(Uuid, String), Instance>, now: Monotonic) {
    let first = instances.iter().min_by_key(|(_, one)| (one.pushed.is_some() && now < one.expires, one.expires));
    if let Some(key) = first.map(|(key, _)| key.clone()) {
        instances.remove(&key);
    }
}
