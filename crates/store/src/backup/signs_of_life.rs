//! Whether brokers still write backups, and how a restore ends their chains.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_remote::backup::{BackupId, Heartbeat, Key, Latest, SEAL, Writer};

use super::find::{manifest_keys, read_latest, read_manifest};
use super::replay::read_heartbeat;
use crate::{Created, Store, StoreError};

/// A broker that writes faster than a restore can seal its chain learns of the restore from its next check of the claim.
const SEALS_MAX: usize = 64;

/// Of every broker. They change in every period while one takes backups.
pub type SignsOfLife = BTreeMap<Writer, SignOfLife>;

/// What a broker writes while it takes backups. A store may refuse to replace an object and still take new ones, so both kinds count.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SignOfLife {
    /// Its last round.
    pub latest: Option<Latest>,
    /// With a continuous backup.
    pub heartbeat: Option<Heartbeat>,
    newest: Option<BackupId>,
    /// The number of the next object of the chains that its newest manifest and its heartbeat name.
    tail_ends: BTreeMap<BackupId, u32>,
}

/// Writes nothing.
pub async fn signs_of_life(store: &Store) -> Result<SignsOfLife, StoreError> {
    let (keys, mut signs) = (manifest_keys(store).await?, SignsOfLife::new());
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
        for (chain, next) in known {
            let from = sign.tail_ends.get(&chain).map_or(next, |end| next.max(*end));
            sign.tail_ends.insert(chain, first_missing(store, *writer, chain, from).await?);
        }
    }
    Ok(signs)
}

/// A chain has no gaps, so the steps can grow.
async fn first_missing(store: &Store, writer: Writer, chain: BackupId, from: u32) -> Result<u32, StoreError> {
    let (mut end, mut step) = (from, 1u32);
    while let Some(next) = end.checked_add(step) {
        match store.size(&Key::Data(writer, chain, next - 1).to_string()).await {
            Ok(_) => (end, step) = (next, step.saturating_mul(2)),
            Err(StoreError::NotFound { .. }) if step == 1 => break,
            Err(StoreError::NotFound { .. }) => step = 1,
            Err(error) => return Err(error),
        }
    }
    Ok(end)
}

/// Ends the chains of the generations from `generation` on, so that a broker that still runs stops with its next upload. Returns whether
/// anything was written since `seen`.
pub async fn seal_tails(store: &Store, generation: u64, seen: &SignsOfLife) -> Result<bool, StoreError> {
    let signs = signs_of_life(store).await?;
    let mut has_changed = signs != *seen;
    for (writer, sign) in signs.iter().filter(|(writer, _)| writer.generation >= generation) {
        for (chain, end) in &sign.tail_ends {
            for number in (*end..u32::MAX).take(SEALS_MAX) {
                let key = Key::Data(*writer, *chain, number).to_string();
                if store.create(&key, Bytes::from_static(SEAL)).await? == Created::Stored {
                    break;
                }
                has_changed = true;
            }
        }
    }
    Ok(has_changed)
}
