//! Reads the tail of a continuous backup, and applies it to its checkpoint.
//!
//! A `restore` ends at the first damaged object, so that all partitions are from one moment. A caller that wants every
//! intact record reads only the headers, and goes on behind damage.
//!
//! A crash can leave holes among the objects that were in flight. Their round never counted, so that is no damage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_store_logic::backup::{
    Blob, ChainWindow, Heartbeat, Key, Manifest, PartitionId, Piece, SEAL, TailObject, TailRange, TailStart, Writer,
};
use stream_types::WallMillis;

use super::find::read_blob;
use super::signs_of_life::exists;
use super::spool::Spool;
use crate::{Concurrent, Store, StoreError};

/// Objects of the tail that stay in memory. Each has pieces of many partitions, which would otherwise cost a request
/// each.
const CACHE_BYTES_MAX: usize = 128 << 20;
/// Has the header of an object with several hundred partitions.
const SUFFIX_BYTES: usize = 64 << 10;
/// So many objects beyond the window of a missing one are read to decide whether the chain ends there.
const PROBES_BEYOND_WINDOW: u32 = 4;
/// A round this much older than the one before it is from a clock that was corrected (milliseconds).
const CLOCK_STEP_MS: i64 = 2_000;

/// The objects of the tail that were read. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct TailCache {
    cached: Arc<Mutex<Cached>>,
    spool: Spool,
    skips_damaged: bool,
}

#[derive(Debug, Default)]
struct Cached {
    objects: BTreeMap<Key, Option<Bytes>>,
    bytes: usize,
    /// Those with a piece that is not uniform. Only a read of that piece shows whether its batches fit together.
    mixed: BTreeSet<Key>,
}

/// How far a replay has come.
#[derive(Debug, Default)]
pub(super) struct Replayed {
    /// The broker had committed nothing more at this time.
    pub(super) complete_at: Option<WallMillis>,
    /// The first object that could not be read.
    pub(super) damage: Option<StoreError>,
    /// The time of the first round that was too late.
    pub(super) next: Option<WallMillis>,
    /// The broker had committed nothing more at this time either, by that round.
    pub(super) idle_until: Option<WallMillis>,
    /// The partitions that the broker has led without a current entry, each with the time when it last had no such gap.
    pub(super) uncovered_since: BTreeMap<PartitionId, WallMillis>,
}

impl Replayed {
    fn apply(&mut self, manifest: &mut Manifest, round: &[TailObject], unreadable: Option<Key>) {
        let Some(last) = round.last() else { return };
        let complete_at = manifest.time.max(last.follows_at.unwrap_or(manifest.time));
        manifest.replay_across(round, unreadable);
        self.complete_at = Some(manifest.time);

        // A new leader's sections have no effect until its checkpoint is stored.
        let is_current = |id: &PartitionId| manifest.entry(*id).is_some_and(|entry| entry.as_of.is_none());
        self.uncovered_since.retain(|id, _| !is_current(id));
        let changed = round.iter().flat_map(TailObject::changes).map(|change| change.id);
        for id in changed.chain(last.omitted.iter().copied()).filter(|id| !is_current(id)) {
            self.uncovered_since.entry(id).or_insert(complete_at);
        }
    }
}

/// The headers of a chain's objects.
pub(super) struct Headers(Reads, ChainWindow);

impl Headers {
    /// `None` at the chain's end.
    pub(super) async fn next_intact(&mut self) -> Result<Option<TailObject>, StoreError> {
        for _ in 0..probes(self.1) {
            match self.0.take().await? {
                Read::Object(object) => return Ok(Some(object)),
                Read::Seal => break,
                Read::Damage(_) => {}
            }
        }
        Ok(None)
    }
}

enum Read {
    Object(TailObject),
    Seal,
    Damage(StoreError),
}

impl TailCache {
    /// One that reads only headers, and goes on behind a damaged object.
    pub(super) fn skipping_damaged() -> TailCache {
        TailCache { skips_damaged: true, ..TailCache::default() }
    }

    /// For a restore, which reads each object once.
    pub(super) fn with_spool(skips_damaged: bool, spool: &Spool) -> TailCache {
        TailCache { skips_damaged, spool: spool.clone(), ..TailCache::default() }
    }

    pub(super) fn headers(store: &Store, writer: Writer, start: TailStart) -> Headers {
        Headers(TailCache::skipping_damaged().read_all(store, writer, start.range()), start.window)
    }

    /// Notes that the object belongs to a tail, and keeps it if it was read whole.
    fn insert(&self, key: Key, whole: Option<Bytes>) {
        let cached = &mut *self.cached.lock();
        let slot = cached.objects.entry(key).or_default();
        let Some(whole) = whole else { return };
        if slot.is_some() {
            return;
        }

        if cached.bytes + whole.len() <= CACHE_BYTES_MAX {
            cached.bytes += whole.len();
            *slot = Some(whole);
        } else {
            self.spool.add(key, &whole);
        }
    }

    /// Whether the object was verified as a whole.
    pub(super) fn is_verified(&self, key: Key) -> bool {
        let cached = self.cached.lock();
        !self.skips_damaged && cached.objects.contains_key(&key) && !cached.mixed.contains(&key)
    }

    /// As [`read_blob`].
    pub(super) async fn read_blob(&self, store: &Store, writer: Writer, blob: &Blob) -> Result<Bytes, StoreError> {
        let key = blob.key(writer);
        if let Some(bytes) = self.spool.read(key, blob).filter(|bytes| blob.verify(bytes).is_ok()) {
            return Ok(bytes);
        }

        let (object, has_room) = {
            let cached = self.cached.lock();
            (cached.objects.get(&key).cloned(), cached.bytes < CACHE_BYTES_MAX / 8 * 7)
        };
        let object = match object {
            Some(None) if has_room || self.spool.wants(key) => {
                let whole = store.get_large(&key.to_string()).await?;
                self.insert(key, Some(whole.clone()));
                Some(whole)
            }
            object => object.flatten(),
        };

        // The cache is never trusted: a blob that fails its checksum is read from the store again.
        let bytes = object.filter(|bytes| blob.byte_range().end <= bytes.len()).map(|it| it.slice(blob.byte_range()));
        match bytes.filter(|bytes| blob.verify(bytes).is_ok()) {
            Some(bytes) => Ok(bytes),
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
        let mut unreadable = None;
        let mut window = start.window;
        for number in start.next.. {
            match reads.take().await? {
                Read::Object(object) => {
                    window = window.max(object.window);

                    // Not for the first round, which may have begun long before the checkpoint.
                    let is_corrected =
                        replayed.complete_at.is_some_and(|last| object.time.0 < last.0.saturating_sub(CLOCK_STEP_MS));
                    if at.is_some_and(|at| object.time > at || is_corrected) {
                        let next = if is_corrected { None } else { Some(object.time) };
                        let idle_until = next.and(object.follows_at).min(at);
                        return Ok(Replayed { next, idle_until, ..replayed });
                    }

                    // A round is applied only with its last object, so that all partitions are from one cut.
                    let is_last = object.is_last;
                    round.push(object);
                    if is_last {
                        replayed.apply(manifest, &std::mem::take(&mut round), unreadable);
                    }
                }
                Read::Seal => break,
                Read::Damage(error) => {
                    // A missing object is the chain's end, unless the heartbeat or a later object proves that it was
                    // stored.
                    let key = Key::Data(manifest.writer, start.chain, number);
                    let is_vouched = heartbeat.is_some_and(|heartbeat| number < heartbeat.next);
                    let is_missing = matches!(error, StoreError::NotFound { .. }) && !is_vouched;
                    if is_missing && !was_stored(store, key, window, &mut reads).await? {
                        break;
                    }

                    replayed.damage.get_or_insert(error);
                    if !self.skips_damaged {
                        return Ok(replayed);
                    }
                    unreadable = Some(key);
                    if is_missing {
                        // The probes have taken the next ones.
                        reads = self.read_all(store, manifest.writer, TailRange { from: number + 1, ..start.range() });
                    }
                }
            }
        }

        // An idle broker writes no objects, so only its heartbeat shows how long the chain stayed complete.
        if replayed.damage.is_none()
            && let Some(time) = heartbeat.and_then(|heartbeat| heartbeat.complete_at)
        {
            let idle_until = time.min(at.unwrap_or(time));
            replayed.complete_at = replayed.complete_at.max(Some(idle_until));
        }
        Ok(replayed)
    }

    async fn replay_earlier(&self, store: &Store, manifest: &mut Manifest, range: TailRange) -> Result<(), StoreError> {
        let mut reads = self.read_all(store, manifest.writer, range);
        let mut unreadable = None;
        let mut window = ChainWindow::NARROW;
        for number in range.from..range.until {
            let key = Key::Data(manifest.writer, range.chain, number);
            match reads.take().await? {
                Read::Object(object) => {
                    window = window.max(object.window);
                    manifest.replay_earlier(range, &object, unreadable);
                }
                Read::Damage(StoreError::Damaged { .. }) if self.skips_damaged => unreadable = Some(key),
                Read::Damage(_) if self.skips_damaged && is_lost(store, key, window).await? => unreadable = Some(key),
                // The entries then keep their older time, which the report names.
                Read::Damage(_) | Read::Seal => break,
            }
        }
        Ok(())
    }

    fn read_all(&self, store: &Store, writer: Writer, range: TailRange) -> Reads {
        let cache = self.clone();
        let store = store.clone();
        let read = move |number| -> Request {
            Box::pin(cache.clone().read(store.clone(), Key::Data(writer, range.chain, number)))
        };
        Concurrent::new(Box::new((range.from..range.until).map(read)))
    }

    async fn read(self, store: Store, key: Key) -> Result<Read, StoreError> {
        match Box::pin(self.read_object(&store, key)).await {
            Err(error) if error.is_damage() => Ok(Read::Damage(error)),
            object => Ok(object?.map_or(Read::Seal, Read::Object)),
        }
    }

    /// `None` for a seal.
    async fn read_object(&self, store: &Store, key: Key) -> Result<Option<TailObject>, StoreError> {
        let name = key.to_string();
        let mut bytes = if self.skips_damaged {
            store.get_suffix(&name, SUFFIX_BYTES).await?
        } else {
            store.get_large(&name).await?
        };
        if bytes == SEAL {
            return Ok(None);
        }

        let mut is_whole = !self.skips_damaged || bytes.len() < SUFFIX_BYTES;
        if !is_whole && TailObject::header_bytes(&bytes) > bytes.len() {
            bytes = store.get_large(&name).await?;
            is_whole = true;
        }

        let decode = if self.skips_damaged { TailObject::decode_header } else { TailObject::decode };
        let mut object = decode(&bytes, key).map_err(|error| StoreError::damaged(key, error))?;
        let is_uniform = |piece: Piece| piece.is_uniform(&bytes.slice(piece.blob.byte_range()));
        if !self.skips_damaged && !object.changes().flat_map(|change| change.pieces).all(is_uniform) {
            self.cached.lock().mixed.insert(key);
        }
        self.insert(key, is_whole.then_some(bytes));

        if self.skips_damaged
            && let Some(image) = object.image
        {
            match self.read_blob(store, key.writer(), &image).await {
                // The metadata before it then counts.
                Err(error) if error.is_damage() => object.image = None,
                read => drop(read?),
            }
        }
        Ok(Some(object))
    }
}

type Request = std::pin::Pin<Box<dyn Future<Output = Result<Read, StoreError>> + Send>>;
type Reads = Concurrent<Box<dyn Iterator<Item = Request> + Send + Sync>, Read>;

/// Whether an object that is missing from a chain has been there.
pub(super) async fn is_lost(store: &Store, missing: Key, window: ChainWindow) -> Result<bool, StoreError> {
    let Key::Data(writer, chain, number) = missing else { unreachable!("a chain consists of data objects") };
    let later = TailRange { chain, from: number.saturating_add(1), until: u32::MAX };
    was_stored(store, missing, window, &mut TailCache::skipping_damaged().read_all(store, writer, later)).await
}

/// The same, with reads of the `later` objects. The proof is one that is sent only when `missing` is stored.
///
/// Each object says how far back its own window reached. `window` only says how far to look, until one has a larger.
async fn was_stored(
    store: &Store,
    missing: Key,
    mut window: ChainWindow,
    later: &mut Reads,
) -> Result<bool, StoreError> {
    let Key::Data(.., number) = missing else { unreachable!("a chain consists of data objects") };

    let mut distance = 1;
    while distance <= probes(window) && number.saturating_add(distance) < u32::MAX {
        if let Read::Object(object) = later.take().await? {
            if object.is_last || distance >= object.window.objects() {
                // A running broker may have written both since the first was read.
                return Ok(!exists(store, missing).await?);
            }
            window = window.max(object.window);
        }
        distance += 1;
    }
    Ok(false)
}

fn probes(window: ChainWindow) -> u32 {
    window.objects() + PROBES_BEYOND_WINDOW
}

pub(super) async fn read_heartbeat(store: &Store, writer: Writer) -> Result<Option<Heartbeat>, StoreError> {
    match store.get(&Key::Heartbeat(writer).to_string()).await {
        Err(error) if error.is_damage() => Ok(None),
        bytes => Ok(Heartbeat::decode(&bytes?).ok()),
    }
}
