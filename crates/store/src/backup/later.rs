//! Everything that the backups have stored of a topic since some time, also what its retention has deleted again.

use std::collections::BTreeSet;

use stream_store_logic::backup::{Entry, Writer};
use stream_types::{Uuid, WallMillis};

use super::catalog::{Catalog, Summary};
use super::find::read_manifest;
use super::replay::TailCache;
use crate::{Concurrent, Store, StoreError};

/// The entries of every checkpoint of `generation` from that time on, and one for each change in their tails. They overlap.
pub async fn stored_since(
    store: &Store,
    catalog: &Catalog,
    generation: u64,
    topic_id: Uuid,
    since: WallMillis,
) -> Result<Vec<(Writer, Entry)>, StoreError> {
    let (mut found, mut chains) = (Vec::new(), BTreeSet::new());
    for backups in catalog.by_writer().filter(|backups| backups[0].writer.generation == generation) {
        let first = backups.iter().rposition(|backup| backup.time <= since).unwrap_or(0);
        let mut reads = Vec::new();
        for &Summary { writer, id, .. } in &backups[first..] {
            let store = store.clone();
            reads.push(async move { read_manifest(&store, writer, id).await });
        }

        let mut manifests = Concurrent::new(reads.into_iter());
        for backup in &backups[first..] {
            let manifest = match manifests.take().await {
                Err(error) if error.is_damage() => continue,
                manifest => manifest?,
            };
            let mut add =
                |entry: Entry| found.extend((entry.id.topic_id == topic_id).then_some((backup.writer, entry)));
            manifest.partitions.into_iter().for_each(&mut add);
            if let Some(start) = manifest.tail.filter(|start| chains.insert((backup.writer, start.chain))) {
                let mut objects = TailCache::headers(store, backup.writer, start);
                while let Some(object) = objects.next_intact().await? {
                    object.changes().for_each(&mut add);
                }
            }
        }
    }
    Ok(found)
}
