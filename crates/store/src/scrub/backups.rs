//! Verifies this broker's newest backup.
//!
//! A backup's objects never change, so a repair is a new backup that does not reuse the damaged one.

use std::collections::BTreeMap;

use stream_store_logic::backup::{Blob, Key, Manifest};

use super::Scrubber;
use super::passes::Budget;
use crate::StoreError;

/// About how much content one pass reads.
const SAMPLE_BYTES: u64 = 64 << 20;

impl Scrubber {
    /// Checks the manifest, the size of each object, and the content of those whose turn it is in this round.
    pub(super) async fn scrub_backup(&self, budget: &Budget, round: u64) -> Result<(), StoreError> {
        let Some(manifest) = self.backups.newest() else { return Ok(()) };
        let key = Key::Manifest(manifest.writer, manifest.id);
        budget.spend(1, 0).await;
        let stored = self.store.get(&key.to_string()).await.and_then(|bytes| {
            Manifest::decode(&bytes, manifest.writer, manifest.id).map_err(|error| StoreError::damaged(key, error))
        });
        self.replace_if_damaged(key, stored.map(drop)).await?;
        let mut objects = BTreeMap::<Key, Vec<Blob>>::new();
        manifest.blobs().for_each(|blob| objects.entry(blob.key(manifest.writer)).or_default().push(blob));
        let rounds = manifest.blobs().map(|blob| u64::from(blob.size)).sum::<u64>().div_ceil(SAMPLE_BYTES).max(1);
        // New objects sort last, so an old one keeps its turn.
        for (number, (key, blobs)) in (0..).zip(objects) {
            let size = blobs.iter().map(|blob| blob.range().end).max().unwrap_or(0);
            let is_sampled = number % rounds == round % rounds;
            budget.spend(1, if is_sampled { size } else { 0 }).await;
            let verified =
                if is_sampled { self.verify_blobs(key, size, &blobs).await } else { self.verify_size(key, size).await };
            self.replace_if_damaged(key, verified).await?;
        }
        Ok(())
    }

    /// A shared object may end with pieces that the backup no longer needs.
    async fn verify_size(&self, key: Key, needed: u64) -> Result<(), StoreError> {
        let key = key.to_string();
        if self.store.size(&key).await? < needed { Err(StoreError::too_short(&key)) } else { Ok(()) }
    }

    async fn verify_blobs(&self, key: Key, size: u64, blobs: &[Blob]) -> Result<(), StoreError> {
        let bytes = self.store.get_range(&key.to_string(), 0..size).await?;
        self.scrub.backup().add_bytes(size);
        let verify = |blob: &Blob| blob.verify(&bytes[blob.range().start as usize..blob.range().end as usize]);
        blobs.iter().try_for_each(verify).map_err(|error| StoreError::damaged(key, error))
    }

    async fn replace_if_damaged(&self, key: Key, verified: Result<(), StoreError>) -> Result<(), StoreError> {
        let damage = match verified {
            Err(error) if error.is_damage() => error,
            other => return other,
        };
        // The next owner of the store deletes the backups of its predecessor.
        self.store.check_owner().await?;
        // A later backup is published before the objects that it no longer needs are deleted.
        if self.backups.newest().is_some_and(|newest| newest.keys().contains(&key)) {
            self.backups.replace_damaged(key, damage);
            self.backups.report_damage(&self.store);
        }
        Ok(())
    }
}
