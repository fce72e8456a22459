//! `hanzo-stream recover-metadata`: gives a sole voter whose metadata log is damaged or lost a new one, beside its partitions.
//!
//! Whatever the source, the new metadata may lack changes that clients have seen. So epochs and producer ids skip ahead, partitions that it
//! does not know are kept, and nothing is deleted by its configuration until the operator has checked it. No partition's file is changed.

mod partitions;
mod source;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_broker::offline::data_dir::{self, METADATA_DIR};
use stream_client::clock;
use stream_config::ServerConfig;
use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_log::log_dir;
use stream_metadata::restore::{SKIPPED_EPOCHS, skip_ahead};
use stream_metadata::{MetadataImage, encode_entry, suspended_deletion};
use stream_quorum::{NodeConfig, Replica, Salvage};
use stream_store::Store;
use stream_types::{Uuid, WallMillis};

use super::error::OfflineError;
use super::from_store::follow_tiering;
use super::migrate::migrate;
use super::stopped_node::{list, lock_all, print_fact, print_line, restore_owner, short_list};
use partitions::Reconciled;
pub use source::MetadataSource;

const ACCESS_WARNING: &str = "warning: ACLs, users, passwords and delegation tokens that were revoked in lost changes are valid again, and \
    those that were added are gone; check them before clients connect";

/// The formatted log directories of a stopped node.
#[derive(Debug)]
struct Directories {
    cluster_id: String,
    /// With their ids.
    all: Vec<(PathBuf, Uuid)>,
    /// The one that has the metadata log, or gets it.
    holder: PathBuf,
    replica: Replica,
}

/// Replaces the metadata log by what `source` has. Without a source, it only reports what each would give.
///
/// # Errors
/// When the directories are not those of a stopped sole voter, the source does not fit, or the storage fails.
pub fn recover_metadata(
    config: &ServerConfig,
    source: Option<MetadataSource>,
    dry_run: bool,
) -> Result<(), OfflineError> {
    let disk = WatchedDisk::over(FileDisk);
    let _locks = lock_all(&*disk, &config.log_dirs)?;
    let dirs = Directories::find(&*disk, config)?;
    let Some(mut salvage) = read_damaged(&disk, config, &dirs)? else {
        print_line("the metadata log is intact; nothing was changed");
        return Ok(());
    };
    let store = config.store.clone().map(Store::open);
    let Some(source) = source else { return source::offer(&salvage, store.as_ref(), &dirs.cluster_id, dry_run) };
    let mut image = source.read(&disk, &mut salvage, store.as_ref(), &dirs.cluster_id)?;
    migrate(config, &mut image)?;
    let mut reconciled = partitions::reconcile(&*disk, &dirs, &mut image)?;
    if let Some(store) = store {
        // Local retention may have deleted segments whose upload only the lost changes recorded.
        reconciled.tiered = store.block_on(follow_tiering(&store, &mut image, &reconciled.kept_ids))?;
    }
    let old_producer_id = image.next_producer_id();
    let mut image = skip_ahead(&image, WallMillis(clock::wall_millis()), clock::random_u64())?;
    image.replay(&suspended_deletion::record())?;
    report(&image, &reconciled, old_producer_id);
    if dry_run {
        print_line("this was a dry run; nothing was changed");
        return Ok(());
    }
    let metadata_dir = dirs.holder.join(METADATA_DIR);
    let created = disk.create_dir(&metadata_dir).and_then(|()| disk.sync_dir(&dirs.holder));
    created.map_err(|error| OfflineError::write(format!("cannot create {}: {error}", metadata_dir.display())))?;
    data_dir::close_to_others(&dirs.holder);
    let kept = salvage.replace(dirs.replica, &dirs.cluster_id, encode_entry(image.records())?, clock::random_u64())?;
    restore_owner(&dirs.holder)?;
    print_fact("damaged files", &kept.display().to_string());
    if config.store.is_some() {
        print_line("if `cluster status` reports store-owner, run `hanzo-stream backup takeover`");
    }
    print_line(&format!(
        "recovered; start the broker, check its topics' configurations and its access, and acknowledge with `{}`",
        suspended_deletion::RESUME_COMMAND
    ));
    Ok(())
}

/// What is left of the node's log; `None` if the node can start with it.
fn read_damaged(
    disk: &Arc<dyn Disk>,
    config: &ServerConfig,
    dirs: &Directories,
) -> Result<Option<Salvage>, OfflineError> {
    let Replica { node, directory } = dirs.replica;
    let node_config = NodeConfig {
        node_id: node,
        directory_id: directory,
        voters: vec![node],
        cluster_id: Some(dirs.cluster_id.clone()),
        new_cluster_id: dirs.cluster_id.clone(),
    };
    let salvage = Salvage::read(Arc::clone(disk), &dirs.holder.join(METADATA_DIR), Some(node_config))?;
    let Some(damage) = &salvage.damage else { return Ok(None) };
    // A second history beside that of other voters would split the cluster.
    let listed = config.quorum_voters.iter().map(|voter| voter.node_id).filter(|_| !config.is_sole_voter());
    let mut others: Vec<_> = listed.chain(salvage.voters()).filter(|voter| *voter != node).collect();
    others.sort_unstable();
    others.dedup();
    if !others.is_empty() {
        return Err(OfflineError::Refused(format!(
            "node {node} is not the only voter: start it with controller.quorum.voters that lists the others ({}), and it copies the \
             metadata log from them",
            list(&others)
        )));
    }
    print_fact("cluster", &dirs.cluster_id);
    print_fact("node", &node.to_string());
    print_fact("damage", damage);
    Ok(Some(salvage))
}

fn report(image: &MetadataImage, reconciled: &Reconciled, old_producer_id: i64) {
    let partitions: usize = image.topics().iter().map(|topic| topic.partition_count()).sum();
    print_fact("partitions", &format!("{partitions}: leader epochs raised by {SKIPPED_EPOCHS} or more"));
    print_fact("next producer id", &format!("{} (was {old_producer_id})", image.next_producer_id()));
    let lists = [
        ("unknown, kept", &reconciled.kept, "new topics have no retention limit, and none of their other settings"),
        ("unknown, stray", &reconciled.strays, "their directories become *-stray"),
        ("without a log", &reconciled.missing, "they start empty, and their topics may have been deleted"),
        ("tiered since", &reconciled.tiered, "their newest manifests in the store are used"),
    ];
    for (name, partitions, meaning) in lists.into_iter().filter(|(_, partitions, _)| !partitions.is_empty()) {
        print_fact(name, &format!("{}; {meaning}", short_list(partitions)));
    }
    print_fact("suspended", "retention, compaction and deletion in the object store, until you acknowledge");
    print_line(ACCESS_WARNING);
}

impl Directories {
    /// The node's identity is that of the directories.
    fn find(disk: &dyn Disk, config: &ServerConfig) -> Result<Directories, OfflineError> {
        let refused = |dir: &Path, why: &str| OfflineError::Refused(format!("data directory {} {why}", dir.display()));
        let (mut all, mut identity) = (Vec::new(), None);
        for dir in config.log_dirs.iter().filter(|dir| dir.exists()) {
            if dir.join(data_dir::RESTORING).exists() || dir.join(data_dir::KAFKA_METADATA_DIR).exists() {
                return Err(refused(dir, "is that of an unfinished restore, or of Apache Kafka"));
            }
            let Some(meta) = log_dir::read_meta_properties(disk, dir)? else { continue };
            let found = (meta.cluster_id, meta.node_id);
            if *identity.get_or_insert_with(|| found.clone()) != found {
                return Err(refused(dir, "belongs to another node or cluster than the other directories"));
            }
            all.push((dir.clone(), meta.directory_id.ok_or_else(|| refused(dir, "has no directory.id"))?));
        }
        let Some((cluster_id, node)) = identity else {
            let dirs: Vec<_> = config.log_dirs.iter().map(|dir| dir.display()).collect();
            let reason =
                format!("there is no node in {}: name its directories with --config or --data-dir", list(&dirs));
            return Err(OfflineError::Refused(reason));
        };
        let mut holders = config.log_dirs.iter().filter(|dir| dir.join(METADATA_DIR).is_dir());
        let holder = holders.next().unwrap_or(&all[0].0).clone();
        if let Some(other) = holders.next() {
            return Err(refused(other, &format!("has a second {METADATA_DIR}")));
        }
        let directory =
            all.iter().find(|(dir, _)| *dir == holder).ok_or_else(|| refused(&holder, "has no meta.properties"))?.1;
        Ok(Directories { cluster_id, all, holder, replica: Replica { node, directory } })
    }
}
