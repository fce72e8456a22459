//! Whether brokers still write backups, and how a restore ends their chains.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use stream_store_logic::backup::{BackupId, ChainWindow, Heartbeat, Key, Latest, SEAL, Writer};

use super::find::{manifest_keys, read_latest, read_manifest};
use super::replay::{is_lost, read_heartbeat};
use crate::{Created, Store, StoreError};

/// Attempts beyond the end that was found. A broker that writes faster than a restore can seal its chain learns of the
/// restore from its next check of the claim.
const SEALS_MAX: u32 = 64;

/// Of every broker. They change in every period while one takes backups.
pub type SignsOfLife = BTreeMap<Writer, SignOfLife>;

/// What a broker writes while it takes backups. A store may refuse to replace an object and still take new ones, so
/// both kinds count.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SignOfLife {
    /// Its last round.
    pub latest: Option<Latest>,
    /// With a continuous backup.
    pub heartbeat: Option<Heartbeat>,
    newest: Option<BackupId>,
    /// For the chains that its newest manifest and its heartbeat name: the last objects, among which there may be
    /// holes, and the chain's window.
    tail_ends: BTreeMap<BackupId, (Range<u32>, ChainWindow)>,
}

/// Writes nothing.
pub async fn signs_of_life(store: &Store) -> Result<SignsOfLife, StoreError> {
    let keys = manifest_keys(store).await?;
    let mut signs = SignsOfLife::new();
    for (writer, latest) in read_latest(store, &keys).await? {
        signs.entry(writer).or_default().latest = Some(latest);
    }

    for key in keys {
        let sign = signs.entry(key.writer()).or_default();
        match key {
            Key::Heartbeat(writer) => sign.heartbeat = read_heartbeat(store, writer).await?,
            Key::Manifest(_, id) => sign.newest = sign.newest.max(Some(id)),
            Key::Latest(_) | Key::Data(..) => {}
        }
    }

    for (writer, sign) in &mut signs {
        let start = match sign.newest {
            Some(id) => match read_manifest(store, *writer, id).await {
                Err(error) if error.is_damage() => None,
                manifest => manifest?.tail,
            },
            None => None,
        };

        let known = start.map(|it| (it.chain, it.next)).into_iter().chain(sign.heartbeat.map(|it| (it.chain, it.next)));
        // Sorted, so that the higher number counts if both name the same chain.
        for (chain, from) in BTreeMap::from_iter(BTreeSet::from_iter(known)) {
            // A chain stays narrow until one of its manifests is stored.
            let window = start.filter(|start| start.chain == chain).map_or(ChainWindow::NARROW, |start| start.window);
            let end = find_end(store, *writer, chain, from).await?;
            sign.tail_ends.insert(chain, (from.max(end.saturating_sub(window.objects()))..end, window));
        }
    }
    Ok(signs)
}

/// A missing object that is `from`, or follows a stored one. The steps grow, so they may pass a hole.
async fn find_end(store: &Store, writer: Writer, chain: BackupId, from: u32) -> Result<u32, StoreError> {
    let mut end = from;
    let mut step = 1u32;
    while let Some(next) = end.checked_add(step) {
        if exists(store, Key::Data(writer, chain, next - 1)).await? {
            end = next;
            step = step.saturating_mul(2);
        } else if step == 1 {
            break;
        } else {
            step = 1;
        }
    }
    Ok(end)
}

pub(super) async fn exists(store: &Store, key: Key) -> Result<bool, StoreError> {
    match store.size(&key.to_string()).await {
        Err(StoreError::NotFound { .. }) => Ok(false),
        size => size.map(|_| true),
    }
}

/// Ends the chains of the generations from `generation` on, so that a broker that still runs stops with its next
/// upload. Returns whether anything was written since `seen`.
pub async fn seal_tails(store: &Store, generation: u64, seen: &SignsOfLife) -> Result<bool, StoreError> {
    let signs = signs_of_life(store).await?;
    let mut has_changed = signs != *seen;

    for (writer, sign) in signs.iter().filter(|(writer, _)| writer.generation >= generation) {
        for (chain, (last, window)) in &sign.tail_ends {
            for number in last.start..last.end.saturating_add(SEALS_MAX) {
                if seal(store, Key::Data(*writer, *chain, number), *window).await? {
                    break;
                }

                // This number was free when the end was found, so the broker has written since.
                has_changed |= number >= last.end;
            }
        }
    }
    Ok(has_changed)
}

/// Returns whether the chain now ends with a seal at `key`.
async fn seal(store: &Store, key: Key, window: ChainWindow) -> Result<bool, StoreError> {
    // A seal in the place of a lost object would hide that damage, and all records behind it.
    if exists(store, key).await? || is_lost(store, key, window).await? {
        return Ok(false);
    }

    Ok(store.create(&key.to_string(), Bytes::from_static(SEAL)).await? == Created::Stored)
}
