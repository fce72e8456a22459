//! Reads the tail of a continuous backup, and applies it to its checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_remote::backup::{Blob, Heartbeat, Key, Manifest, SEAL, TailObject, TailRange, Writer};
use stream_types::WallMillis;

use super::find::{manifest_keys, read_blob};
use crate::{Concurrent, Created, Store, StoreError};

/// Objects of the tail that stay in memory. Each has pieces of many partitions, which would otherwise cost a request each.
const CACHE_BYTES_MAX: usize = 128 << 20;
/// A chain ends at a missing object only if so many after it are missing too.
const PROBES: usize = 8;
/// A round this much older than the one before it is from a clock that was corrected (milliseconds).
const CLOCK_STEP_MS: i64 = 2_000;
/// A broker that writes faster than a restore can seal its chain learns of the restore from its next check of the claim.
const SEALS_MAX: usize = 64;

/// The objects of the tail that were read and verified. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct TailCache(Arc<Mutex<Cached>>);

#[derive(Debug, Default)]
struct Cached {
    objects: BTreeMap<Key, Option<Bytes>>,
    bytes: usize,
}

/// How far a replay has come.
#[derive(Debug, Default)]
pub(super) struct Replayed {
    /// The broker had committed nothing more at this time.
    pub(super) complete_at: Option<WallMillis>,
    /// The object that has ended the replay early.
    pub(super) damage: Option<StoreError>,
}

enum Read {
    Object(TailObject),
    Seal,
    Damage(StoreError),
}

impl TailCache {
    /// Whether the object was verified as a whole.
    pub(super) fn is_verified(&self, key: Key) -> bool {
        self.0.lock().objects.contains_key(&key)
    }

    /// As [`read_blob`].
    pub(super) async fn read_blob(&self, store: &Store, writer: Writer, blob: &Blob) -> Result<Bytes, StoreError> {
        let object = self.0.lock().objects.get(&blob.key(writer)).cloned().flatten();
        match object.filter(|bytes| blob.range().end <= bytes.len() as u64) {
            Some(bytes) => Ok(bytes.slice(blob.range().start as usize..blob.range().end as usize)),
            None => read_blob(store, writer, blob).await,
        }
    }

    /// Applies the rounds up to `at`.
    pub(super) async fn replay(
        &self,
        store: &Store,
        manifest: &mut Manifest,
        at: Option<WallMillis>,
    ) -> Result<Replayed, StoreError> {
        let mut replayed = Replayed::default();
        let earlier: BTreeSet<TailRange> = manifest.partitions.iter().filter_map(|entry| entry.tail).collect();
        for range in earlier {
            self.replay_earlier(store, manifest, range).await?;
        }
        let Some(start) = manifest.tail else { return Ok(replayed) };
        // First: the objects that it vouches for are stored before they are read.
        let heartbeat =
            read_heartbeat(store, manifest.writer).await?.filter(|heartbeat| heartbeat.chain == start.chain);
        let mut reads = self.read_all(store, manifest.writer, start.range());
        let mut round = Vec::new();
        for number in start.next.. {
            match reads.take().await? {
                Read::Object(object) => {
                    // Not for the first round, which may have begun long before the checkpoint.
                    let is_corrected =
                        replayed.complete_at.is_some_and(|last| object.time.0 < last.0.saturating_sub(CLOCK_STEP_MS));
                    if at.is_some_and(|at| object.time > at || is_corrected) {
                        return Ok(replayed);
                    }
                    let is_last = object.is_last;
                    round.push(object);
                    if is_last {
                        manifest.replay(&std::mem::take(&mut round));
                        replayed.complete_at = Some(manifest.time);
                    }
                }
                Read::Seal => break,
                Read::Damage(error) => {
                    let is_vouched = heartbeat.is_some_and(|heartbeat| number < heartbeat.next);
                    let is_end = matches!(error, StoreError::NotFound { .. })
                        && !is_vouched
                        && !has_gap(store, Key::Data(manifest.writer, start.chain, number), &mut reads).await?;
                    if !is_end {
                        return Ok(Replayed { damage: Some(error), ..replayed });
                    }
                    break;
                }
            }
        }
        let idle_until = heartbeat.and_then(|heartbeat| heartbeat.complete_at).map(|time| time.min(at.unwrap_or(time)));
        Ok(Replayed { complete_at: replayed.complete_at.max(idle_until), damage: None })
    }

    async fn replay_earlier(&self, store: &Store, manifest: &mut Manifest, range: TailRange) -> Result<(), StoreError> {
        let mut reads = self.read_all(store, manifest.writer, range);
        for _ in range.from..range.until {
            // The entries then keep their older time, which the report names.
            let Read::Object(object) = reads.take().await? else { break };
            manifest.replay_earlier(range, &object);
        }
        Ok(())
    }

    fn read_all(&self, store: &Store, writer: Writer, range: TailRange) -> Reads {
        let (cache, store) = (self.clone(), store.clone());
        let read = move |number| -> Request {
            Box::pin(cache.clone().read(store.clone(), Key::Data(writer, range.chain, number)))
        };
        Concurrent::new(Box::new((range.from..range.until).map(read)))
    }

    async fn read(self, store: Store, key: Key) -> Result<Read, StoreError> {
        let bytes = match store.get(&key.to_string()).await {
            Err(error) if error.is_damage() => return Ok(Read::Damage(error)),
            bytes => bytes?,
        };
        if bytes == SEAL {
            return Ok(Read::Seal);
        }
        let object = match TailObject::decode(&bytes, key) {
            Ok(object) => object,
            Err(error) => return Ok(Read::Damage(StoreError::damaged(key, error))),
        };
        let mut cached = self.0.lock();
        if !cached.objects.contains_key(&key) {
            let kept = (cached.bytes + bytes.len() <= CACHE_BYTES_MAX).then_some(bytes);
            cached.bytes += kept.as_ref().map_or(0, Bytes::len);
            cached.objects.insert(key, kept);
        }
        Ok(Read::Object(object))
    }
}

type Request = std::pin::Pin<Box<dyn Future<Output = Result<Read, StoreError>> + Send>>;
type Reads = Concurrent<Box<dyn Iterator<Item = Request> + Send + Sync>, Read>;

/// Whether objects follow one that is missing. A running broker may have written both since the first was read.
async fn has_gap(store: &Store, missing: Key, later: &mut Reads) -> Result<bool, StoreError> {
    for _ in 0..PROBES {
        if matches!(later.take().await?, Read::Object(_)) {
            return match store.size(&missing.to_string()).await {
                Err(StoreError::NotFound { .. }) => Ok(true),
                size => size.map(|_| false),
            };
        }
    }
    Ok(false)
}

pub(super) async fn read_heartbeat(store: &Store, writer: Writer) -> Result<Option<Heartbeat>, StoreError> {
    match store.get(&Key::Heartbeat(writer).to_string()).await {
        Err(error) if error.is_damage() => Ok(None),
        bytes => Ok(Heartbeat::decode(&bytes?).ok()),
    }
}

/// Ends the chains of the generations from `generation` on, so that a broker that still runs stops with its next upload.
pub async fn seal_tails(store: &Store, generation: u64) -> Result<(), StoreError> {
    for key in manifest_keys(store).await? {
        let Key::Heartbeat(writer) = key else { continue };
        let Some(heartbeat) = read_heartbeat(store, writer).await?.filter(|_| writer.generation >= generation) else {
            continue;
        };
        for number in (heartbeat.next..).take(SEALS_MAX) {
            let key = Key::Data(writer, heartbeat.chain, number).to_string();
            if store.create(&key, Bytes::from_static(SEAL)).await? == Created::Stored {
                break;
            }
        }
    }
    Ok(())
}
