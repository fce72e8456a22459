//! `hanzo-stream restore`: fills empty directories for one node from the backups in the object store.
//!
//! 1. Every object is read and verified. A checkpoint that lacks records is replaced by the previous one, and a damaged
//!    tail ends early. The store is watched for the backups of a running cluster. Nothing has changed so far.
//!    Backups that end at different times are rolled back to one consistent state, in the plan.
//! 2. The directories are marked as incomplete, and the store gets a new generation, which stops the old nodes'
//!    uploads. If they wrote anything meanwhile, the backup is read again. A clone leaves the store alone.
//! 3. The logs and the metadata are written, and prepared for running clients as by `restore --in-place`.
//! 4. The new generation gets its first backup, and the mark is removed.

mod downloads;
mod if_empty;
mod inconsistent;
mod later;
mod logs;
mod plan;
mod report;
mod rollback;
mod rollback_report;
mod segments;
mod space;
mod target;
mod verifier;
mod watch;

use std::collections::BTreeMap;

use stream_broker::offline::{LastRestore, data_dir};
use stream_client::clock;
use stream_config::ServerConfig;
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::restore::{advance_archive, as_clone, as_single_node, skip_ahead};
use stream_metadata::{MetadataImage, encode_entry};
use stream_quorum::NodeConfig;
use stream_store::archive::archived_ends;
use stream_store::backup::{Spool, period, seal_tails, signs_of_life};
use stream_store::{Owner, Store, StoreError};
use stream_store_logic::backup::{Metadata, Restored, Writer};
use stream_types::WallMillis;

use super::error::OfflineError;
use super::migrate::migrate;
use super::restore::restore_logs;
use super::stopped_node::{StoppedNode, print_line};
use crate::adopt;
pub(super) use later::follow_tiering;
use logs::Ended;
use plan::Plan;
pub use rollback::RollbackPolicy;
use space::SpaceCheck;
use target::{Marked, Target};
use watch::Watch;

/// The flags of `restore`.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// Verify and report, and change nothing.
    pub dry_run: bool,
    /// Leave out what is damaged, instead of using the previous backup or failing.
    pub skip_damaged: bool,
    /// Ignore everything after this time.
    pub at: Option<WallMillis>,
    /// Neither the restore nor its cluster changes the store.
    pub clone: bool,
    /// Do not watch for a running cluster.
    pub force: bool,
    /// Succeed without a restore if the node has data or the store is empty, and accept no loss.
    pub if_empty: bool,
    /// What may be rolled back.
    pub rollback: RollbackPolicy,
}

/// The backups in the store, for `backup list`.
///
/// # Errors
/// When there is no store, or it fails.
pub fn list_backups(config: &ServerConfig) -> Result<serde_json::Value, OfflineError> {
    let settings =
        config.store.clone().ok_or_else(|| OfflineError::Refused("hanzo.store.url is not set".to_owned()))?;
    let store = Store::open(settings);
    let static_config = StaticConfig::new(config.node_id, config.static_config());
    Ok(store.block_on(stream_broker::offline::list_backups(&store, &static_config))?)
}

/// Restores a backup as a cluster of one node.
///
/// # Errors
/// When a directory has data, the store has no intact backup, or the storage fails. A dry run also fails for damage that a
/// restore would only warn of, and if a backup is far behind.
pub fn restore_from_store(config: &ServerConfig, options: RestoreOptions) -> Result<(), OfflineError> {
    if options.if_empty && !if_empty::is_needed(config)? {
        return Ok(());
    }

    let store = open_store(config)?;
    let target = Target::inspect(config)?;
    let space = SpaceCheck::new(config, target.available_bytes());
    let spool = if options.dry_run { Spool::default() } else { target.spool() };

    // The watch begins before the backup is read, so that the time of the download counts towards it.
    let seen = store.block_on(signs_of_life(&store))?;
    let watch = if options.clone || options.force { None } else { Some(Watch::begin(seen.clone())) };
    let mut plan = read_plan(config, &store, options, &spool, &space)?;
    if options.dry_run {
        return report_dry_run(config, &store, plan);
    }

    if let Some(watch) = watch {
        store.block_on(watch.finish(&store, watch::two_intervals(config)))?;
    }

    // The first change. From here on, an interruption leaves directories on which no broker starts.
    let marked = target.begin(options.if_empty)?;
    if options.clone {
        plan.image = as_clone(&plan.image);
    } else {
        // The owner is written before the seals, so that a broker that meets a seal finds the store taken.
        let cluster_id = plan.image.cluster_id().to_owned();
        let generation = plan.generation;
        store.block_on(store.write_owner(&Owner { cluster_id, generation }))?;
        let sealed = store.block_on(seal_tails(&store, plan.image.store_generation(), &seen));

        // The old brokers may have uploaded more since the plan was made. If sealing fails, that is assumed.
        let has_changed = sealed.inspect_err(warn_of_failed_seal).unwrap_or(true);
        if has_changed && options.at.is_none() {
            let read = read_plan(config, &store, options, &spool, &space).map_err(OfflineError::after_takeover)?;
            plan = Plan { generation, ..read };
        }
        store.block_on(later::keep_unused(&store, &mut plan));
    }

    // Again, because an old node may have been archiving until now.
    follow_archive(config, &store, &mut plan, options)?;

    // The spool is only a cache, so it gives way if the logs need its space.
    let bytes: u64 = plan.partitions.iter().map(|partition| partition.local_bytes()).sum();
    if target.free_bytes().is_some_and(|free| free < bytes + bytes / 8 + config.disk.reserve_bytes) {
        spool.close();
    }
    let ended = write_node(config, &store, &plan)?;
    finish_restore(config, &store, &plan, options, marked, ended)
}

/// Prepares the written node for running clients, lets a broker start on it, and prints the report.
fn finish_restore(
    config: &ServerConfig,
    store: &Store,
    plan: &Plan,
    options: RestoreOptions,
    marked: Marked,
    Ended { committed, aborted }: Ended,
) -> Result<(), OfflineError> {
    let node = StoppedNode::open(config)?;
    let now = WallMillis(clock::wall_millis());
    let image = skip_ahead(&node.image, now, clock::random_u64())?;
    let (lowered, fenced) = restore_logs(&node, now)?;
    let last_restore = LastRestore { time: now, backup_time: plan.backup_time() };
    last_restore.write(&FileDisk, &config.log_dirs[0]).map_err(OfflineError::write)?;
    node.replace_metadata(&image)?;

    if !options.clone {
        write_first_backup(config, store, plan, &image)?;
    }

    // After every write, because a broker may start as soon as the mark is gone.
    marked.finish()?;

    let facts = [
        ("next producer id", format!("{} (was {})", image.next_producer_id(), plan.image.next_producer_id())),
        ("committed offsets", format!("{lowered} lowered to the log end")),
        ("transactions", format!("{committed} completed, {aborted} aborted, {} ids fenced", fenced.ids)),
    ];
    report::print(config, plan, &facts);
    if options.clone {
        print_line("restored as a clone, which never changes the object store; start the broker");
    } else {
        print_line("restored; start the broker");
    }
    Ok(())
}

/// No reason to fail: without the seals an old node stops at its next check of the store, within seconds.
fn warn_of_failed_seal(error: &StoreError) {
    print_line(&format!(
        "warning: cannot seal the old cluster's backup: {error}; make sure that its brokers are stopped, because what \
         they still upload is not restored"
    ));
}

/// Reads and verifies the backup. Changes nothing.
fn read_plan(
    config: &ServerConfig,
    store: &Store,
    options: RestoreOptions,
    spool: &Spool,
    space: &SpaceCheck,
) -> Result<Plan, OfflineError> {
    let began = WallMillis(clock::wall_millis());
    let static_config = StaticConfig::new(config.node_id, config.static_config());
    let mut plan =
        store.block_on(Plan::make(store, &static_config, options, spool, space)).map_err(|error| match error {
            OfflineError::NoIntactBackup { damage, .. } if options.if_empty => {
                OfflineError::Incomplete(damage.to_string())
            }
            error => error,
        })?;

    let cluster_id = plan.image.cluster_id();
    if let Some(configured) = config.cluster_id.as_ref().filter(|id| *id != cluster_id) {
        return Err(OfflineError::Refused(format!(
            "the object store {} has the backup of cluster {cluster_id}, but hanzo.cluster.id is {configured}",
            store.url()
        )));
    }

    migrate(config, &mut plan.image)?;
    if options.if_empty {
        if_empty::check(&plan)?;
    }

    if options.at.is_none() {
        store.block_on(later::add(store, &mut plan, began, watch::two_intervals(config)))?;
    }
    let unread = follow_archive(config, store, &mut plan, options)?;
    plan.warnings.extend(unread);

    if let Some(reason) = rollback_report::unconfirmed(config, &plan).filter(|_| !options.dry_run) {
        report::print(config, &plan, &[]);
        return Err(if options.if_empty { OfflineError::Incomplete(reason) } else { OfflineError::Refused(reason) });
    }
    Ok(plan)
}

fn report_dry_run(config: &ServerConfig, store: &Store, mut plan: Plan) -> Result<(), OfflineError> {
    let unreadable = store.block_on(segments::check(store, &plan))?;
    plan.warnings.extend(unreadable);
    report::print(config, &plan, &[]);

    let is_damaged = !plan.warnings.is_empty();
    let lacks_partitions = plan.partitions.iter().any(|partition| !partition.has_backup);
    let uneven = rollback_report::unconfirmed(config, &plan).or_else(|| rollback_report::far_behind(config, &plan));
    let is_uneven = uneven.inspect(|warning| print_line(&format!("warning: {warning}"))).is_some();

    let state = if is_damaged {
        "is damaged (see the warnings)"
    } else if lacks_partitions {
        "lacks partitions (see the warnings)"
    } else if is_uneven {
        "is far behind in some partitions (see the warnings)"
    } else if plan.shortfall.is_some() {
        "is intact, but older than asked for (see the warnings)"
    } else {
        "is intact"
    };

    print_line(&format!(
        "this was a dry run, and nothing was changed: the backup {state}; tiered segments were listed, not read"
    ));

    // Nobody reads the warnings of a scheduled rehearsal. A shortfall is no fault of the backup: the broker may have been idle.
    if is_damaged || lacks_partitions || is_uneven { Err(OfflineError::FailedDryRun) } else { Ok(()) }
}

/// Without it, as after damage or a rollback, the broker's first checkpoint copies every object.
fn write_first_backup(
    config: &ServerConfig,
    store: &Store,
    plan: &Plan,
    image: &MetadataImage,
) -> Result<(), OfflineError> {
    if !plan.is_as_stored() {
        return Ok(());
    }

    let partitions = plan.partitions.iter().filter(|one| one.has_backup);
    let restored = Restored {
        writer: Writer { generation: plan.generation, node: config.node_id },
        time: WallMillis(clock::wall_millis()),
        metadata: Metadata {
            cluster_id: image.cluster_id().to_owned(),
            offset: 0,
            image: encode_entry(image.records())?,
        },
        partitions: partitions.map(|one| (one.id, &one.records)).collect(),
        is_consistent: plan.horizon.is_none(),
        is_continuous: plan.is_continuous,
        period_ms: period(watch::two_intervals(config) / 2, plan.is_continuous).as_millis() as u64,
    };

    // One at a time, because each object names the one before it.
    for (key, content) in restored.objects(clock::random_u64()) {
        store.block_on(store.put(&key.to_string(), content))?;
    }
    Ok(())
}

fn open_store(config: &ServerConfig) -> Result<Store, OfflineError> {
    let Some(settings) = config.store.clone() else {
        let reason = "hanzo.store.url is not set: give the broker's configuration with --config or --set; for a backup \
                      that was copied into the data directories, use --in-place";
        return Err(OfflineError::Refused(reason.to_owned()));
    };
    if !config.roles.broker || !config.roles.controller {
        let reason = "the restored node is the whole cluster, and needs process.roles=broker,controller: \
                      docs/backup.md has the procedure for dedicated controllers";
        return Err(OfflineError::Refused(reason.to_owned()));
    }
    Ok(Store::open(settings))
}

/// Lets every partition continue after its last archived record, so that no offset in the archive gets a second record.
/// Returns warnings about archives that were skipped.
fn follow_archive(
    config: &ServerConfig,
    store: &Store,
    plan: &mut Plan,
    options: RestoreOptions,
) -> Result<Vec<String>, OfflineError> {
    let Some(url) = &config.archive_url else { return Ok(Vec::new()) };
    if options.clone {
        return Ok(Vec::new());
    }

    let archive = store.at(url);
    let mut ends = BTreeMap::new();
    let mut warnings = Vec::new();
    for topic in plan.image.topics().iter().filter(|topic| !topic.is_internal()) {
        // Any topic, because its archive may have been turned on after the backup.
        let committed = |index| plan.image.archive_progress(topic.id, index).offset;
        match store.block_on(archived_ends(&archive, &topic.name, topic.id, committed)) {
            Ok(found) => drop(ends.insert(topic.id, found)),
            Err(error) if options.skip_damaged => {
                warnings.push(format!("{error}; {} may reuse offsets that are in its archive", topic.name));
            }
            Err(error) => return Err(error.into()),
        }
    }

    for partition in &mut plan.partitions {
        let topic_id = partition.id.topic_id;
        let index = partition.id.index;
        partition.archived_end = partition.archived_end.max(plan.image.archive_progress(topic_id, index).offset);
        let Some(end) = ends.get(&topic_id).and_then(|ends| ends.get(&index)) else { continue };
        advance_archive(&mut plan.image, topic_id, index, end.archived)?;
        partition.archived_end = partition.archived_end.max(end.unused);

        if let Some(error) = &end.unreadable {
            let name = &partition.name;
            let next = partition.log_end();
            warnings.push(format!(
                "{error}; {name} continues at offset {next}, and may archive that object's records again"
            ));
        }
    }
    Ok(warnings)
}

/// Writes what a copy of a stopped single node would hold.
fn write_node(config: &ServerConfig, store: &Store, plan: &Plan) -> Result<Ended, OfflineError> {
    let disk = WatchedDisk::over(FileDisk);
    let cluster_id = plan.image.cluster_id().to_owned();
    let data_dir = data_dir::format(&*stream_broker::linux_host(), config, Some(cluster_id.clone()))
        .map_err(OfflineError::write)?;

    let (directories, ended) = logs::write_all(config, store, &disk, &data_dir, plan)?;
    let directory = |topic_id, index| directories.get(&(topic_id, index)).copied().unwrap_or_default();
    let image = as_single_node(&plan.image, config.node_id, plan.generation, directory)?;

    let node = NodeConfig {
        node_id: config.node_id,
        directory_id: data_dir.directory_id,
        cluster_id: Some(cluster_id.clone()),
        new_cluster_id: cluster_id,
        voters: vec![config.node_id],
    };
    adopt::found_quorum(&disk, &data_dir.metadata_dir(), node, &image.to_records(), clock::random_u64())
        .map_err(OfflineError::write)?;
    Ok(ended)
}
