//! Where the recovered metadata comes from.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_admin::time::format_moment;
use stream_broker::offline::data_dir::METADATA_DIR;
use stream_broker::offline::read_image;
use stream_disk::Disk;
use stream_metadata::{MetadataImage, decode_entry, features};
use stream_quorum::Salvage;
use stream_store::backup::Backups;
use stream_store::{Store, StoreError};
use stream_store_logic::backup::{Manifest, select};

use crate::offline::error::OfflineError;
use crate::offline::stopped_node::{print_fact, print_line};

/// The flags of `recover-metadata`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataSource {
    /// `--from-backup`: the newest intact metadata in the object store.
    Backup,
    /// `--from`: a copy of `hanzo-metadata`, or a log directory that has one.
    Copy(PathBuf),
    /// `--accept-loss`: what is intact of the node's own log.
    Salvage,
}

impl MetadataSource {
    /// Reads the metadata, and says how old it is. `own` continues after the source's offsets.
    pub(super) fn read(
        &self,
        disk: &Arc<dyn Disk>,
        own: &mut Salvage,
        store: Option<&Store>,
        cluster_id: &str,
    ) -> Result<MetadataImage, OfflineError> {
        let (image, end_offset) = match self {
            MetadataSource::Salvage => {
                let (image, skipped) = replay(own, cluster_id)?;
                print_fact("source", &format!("the log's intact entries; {}", describe_loss(own, skipped)));
                return Ok(image);
            }
            MetadataSource::Backup => {
                let store = store.ok_or_else(|| {
                    refused(
                        "hanzo.store.url is not set, so there is no backup: check --config, or choose another source",
                    )
                })?;
                let newest = store.block_on(newest_backup(store))?;
                let (manifest, image) =
                    newest.ok_or_else(|| refused(&format!("the object store {} has no intact backup", store.url())))?;
                check_cluster(&format!("the backup in {}", store.url()), image.cluster_id(), cluster_id)?;
                print_fact("source", &describe_backup(&manifest));
                (image, u64::try_from(manifest.metadata_offset).unwrap_or(0))
            }
            MetadataSource::Copy(dir) => {
                let copy = read_copy(disk, dir, cluster_id)?;
                own.continue_after(&copy);
                print_fact("source", &format!("{}, up to offset {}", dir.display(), copy.end_offset));
                (replay(&copy, cluster_id)?.0, copy.end_offset)
            }
        };
        let newer = own.entries.range(end_offset + 1..).count();
        if newer > 0 {
            print_line(&format!(
                "warning: the damaged log has {newer} intact later entries, which only --accept-loss keeps"
            ));
        }
        // Backups are ordered by their offsets.
        own.end_offset = own.end_offset.max(end_offset);
        Ok(image)
    }
}

/// Prints what each source would give. Only a dry run may name none.
pub(super) fn offer(own: &Salvage, store: Option<&Store>, cluster_id: &str, dry_run: bool) -> Result<(), OfflineError> {
    let backup = match store.map(|store| store.block_on(newest_backup(store))) {
        None => "not possible: hanzo.store.url is not set".to_owned(),
        Some(Ok(None)) => "not possible: the object store has no intact backup".to_owned(),
        Some(Ok(Some((manifest, _)))) => describe_backup(&manifest),
        Some(Err(error)) => format!("not possible: {error}"),
    };
    print_fact("--from-backup", &backup);
    print_fact(
        "--from DIR",
        &format!("a copy of {METADATA_DIR}, from a volume snapshot or a stopped broker-only node"),
    );
    print_fact("--accept-loss", &describe_loss(own, replay(own, cluster_id)?.1));
    if !dry_run {
        return Err(refused("choose --from-backup, --from DIR or --accept-loss"));
    }
    print_line("this was a dry run; nothing was changed");
    Ok(())
}

fn refused(reason: &str) -> OfflineError {
    OfflineError::Refused(reason.to_owned())
}

fn check_cluster(source: &str, found: &str, own: &str) -> Result<(), OfflineError> {
    if found == own { Ok(()) } else { Err(refused(&format!("{source} belongs to cluster {found}, not to {own}"))) }
}

fn describe_backup(manifest: &Manifest) -> String {
    format!("the backup of {}, up to offset {}", format_moment(manifest.time.0), manifest.metadata_offset)
}

fn describe_loss(salvage: &Salvage, skipped: usize) -> String {
    let Salvage { end_offset, lost_entries, .. } = salvage;
    if *end_offset == 0 {
        return "loses all metadata, and rebuilds only the topics, from their directories".to_owned();
    }
    let dependent =
        if skipped > 0 { format!(", and {skipped} later records that depend on them") } else { String::new() };
    format!("loses at least {lost_entries} of {end_offset} entries{dependent}")
}

fn read_copy(disk: &Arc<dyn Disk>, dir: &Path, cluster_id: &str) -> Result<Salvage, OfflineError> {
    let inner = dir.join(METADATA_DIR);
    let copy = Salvage::read(Arc::clone(disk), if inner.is_dir() { &inner } else { dir }, None)?;
    if let Some(damage) = &copy.damage {
        return Err(refused(&format!("the copy cannot be used: {damage}")));
    }
    check_cluster(&dir.display().to_string(), copy.cluster_id.as_deref().unwrap_or_default(), cluster_id)?;
    Ok(copy)
}

/// Replays all that is intact, also behind the damage: a later entry may revoke access or raise a retention. Also returns how many records
/// were skipped, because they refer to something that a lost entry had created.
fn replay(salvage: &Salvage, cluster_id: &str) -> Result<(MetadataImage, usize), OfflineError> {
    let (mut image, mut skipped) = (MetadataImage::empty(cluster_id), 0);
    for content in salvage.snapshot.iter().chain(salvage.entries.values()) {
        // An error leaves the image as it was.
        skipped += decode_entry(content.clone())?.iter().filter(|record| image.replay(record).is_err()).count();
    }
    if !image.features().contains_key(features::METADATA_VERSION) {
        // Levels that later entries have set stay.
        let levels = image.to_records();
        image = MetadataImage::empty(cluster_id);
        image.replay_all(&[features::bootstrap_records(), levels].concat())?;
    }
    Ok((image, skipped))
}

async fn newest_backup(store: &Store) -> Result<Option<(Manifest, MetadataImage)>, StoreError> {
    let mut backups = Backups::find(store, None).await?;
    if let Some(owner) = store.read_owner().await? {
        backups.forget_abandoned(owner.generation);
    }
    loop {
        let manifests: Vec<&Manifest> = backups.found().map(|found| &found.manifest).collect();
        let Some(newest) = select(&manifests).map(|selection| selection.metadata.clone()) else { return Ok(None) };
        match read_image(store, &newest).await {
            Err(error) if error.is_damage() => backups.reject(newest.writer, error).await?,
            read => return read.map(|image| Some((newest, image))),
        }
    }
}
