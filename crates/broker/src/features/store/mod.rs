//! Connects the broker to the object store: starts the tasks of `stream_store`, and gives them what they need.
//!
//! All of them run on the store's runtime. A start does not wait for the store, and a stop only briefly, for its last
//! backup.

mod archive;
mod archive_group;
mod archive_offsets;
mod archive_status;
pub(crate) mod backup;
pub(crate) mod backup_commands;
mod claims;
mod followers;
mod inspection;
pub(crate) mod last_restore;
mod oldest_backup;
pub(crate) mod read_partition;
mod remote_reads;
pub mod restore_log;
mod scrub;
mod stored;
mod tier;
pub(crate) mod undo;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_store::Store;
use stream_store::backup::{BackupStatus, SharedBackups};
use stream_store::scrub::Scrub;
use stream_store::tier::TierStatus;

use crate::context::Context;
use crate::coordinators::shards::GroupCoordinator;
use crate::features::retention_groups::RetentionGroups;
use crate::net::Memory;
use crate::replication::RemoteStarts;
use crate::stopping::Stopping;
use crate::tasks;
use archive_status::ArchiveStatus;
use last_restore::LastRestore;
use oldest_backup::OldestImage;
use remote_reads::RemoteReads;

pub(crate) use archive_group::ArchiveGroupRequest;
pub(crate) use archive_status::ArchiveCounts;
pub(crate) use inspection::InspectStoreRequest;
pub(crate) use remote_reads::TieredSize;

/// A buffer of the uploads is freed when it was not needed for so long.
const BUFFER_IDLE_MAX: Duration = Duration::from_secs(10);

/// This broker's use of the object store.
#[derive(Debug)]
pub(crate) struct StoreState {
    context: Arc<Context>,
    /// It keeps the offsets that report an archive's progress.
    groups: Arc<GroupCoordinator>,
    retention_groups: Arc<RetentionGroups>,
    /// `None` without `hanzo.store.url`.
    pub(crate) client: Option<Store>,
    pub(crate) remote_reads: RemoteReads,
    pub(crate) tiering: TierStatus,
    pub(crate) scrub: Scrub,
    pub(crate) archive: ArchiveStatus,
    pub(crate) backups: BackupStatus,
    /// Ends the backups, which outlast the other tasks.
    pub(crate) backups_end: Stopping,
    oldest_backup: OldestImage,
    pub(crate) last_restore: OnceLock<LastRestore>,
    catalog: backup_commands::CachedCatalog,
    /// Alive while a repair runs.
    shared_backups: Mutex<Weak<SharedBackups>>,
    undos: undo::PendingUndos,
    disk: Arc<dyn Disk>,
}

impl StoreState {
    pub(crate) fn new(
        context: Arc<Context>,
        groups: Arc<GroupCoordinator>,
        retention_groups: Arc<RetentionGroups>,
        memory: &Arc<Memory>,
        disk: Arc<dyn Disk>,
    ) -> StoreState {
        let client = context.config.store.clone().map(Store::for_broker);
        let scrub = Scrub::default();
        let remote_reads = RemoteReads::new(client.as_ref(), &scrub, memory, &context.static_config);

        StoreState {
            context,
            groups,
            retention_groups,
            client,
            remote_reads,
            tiering: TierStatus::default(),
            scrub,
            archive: ArchiveStatus::default(),
            backups: BackupStatus::default(),
            backups_end: Stopping::default(),
            oldest_backup: OldestImage::default(),
            last_restore: OnceLock::new(),
            catalog: Default::default(),
            shared_backups: Mutex::default(),
            undos: undo::PendingUndos::default(),
            disk,
        }
    }

    /// Starts the work on the store, if there is one. The broker is registered, so its metadata is current.
    pub(crate) async fn start(self: &Arc<Self>, remote_starts: Option<&RemoteStarts>) {
        let context = &self.context;
        let state = Arc::clone(self);

        // Before clients can delete anything, and before the first backup. It ends early only with the runtime.
        let load = move || {
            state.load_undos();
            if let Some(last_restore) = LastRestore::read(&*state.disk, &state.context.config.log_dirs) {
                let _ = state.last_restore.set(last_restore);
            }
        };
        let _ = tokio::task::spawn_blocking(load).await;

        let Some(store) = &self.client else { return };
        if !context.config.roles.broker {
            return;
        }

        // These two start before the check below, because a clone reads tiered records too.
        if let Some(remote_starts) = remote_starts {
            followers::start(context, store, remote_starts);
        }
        scrub::start(self, store);

        if context.image().is_clone() {
            tracing::info!("this cluster is a clone: it reads the object store {}, and never changes it", store.url());
            return;
        }

        claims::start(context, store);
        tier::start(self, store);
        archive::start(self, store);
        context.spawn("archive offsets", archive_offsets::report(Arc::clone(self)));
        context.spawn("undo space", Arc::clone(self).free_space_of_undos());
        backup::start(self, store);
        spawn(context, store, release_buffers(store.clone()));
    }
}

async fn release_buffers(store: Store) {
    loop {
        tokio::time::sleep(BUFFER_IDLE_MAX).await;
        store.buffers().release_unused();
    }
}

/// Runs a task on the store's runtime until the broker stops.
fn spawn(context: &Context, store: &Store, task: impl Future<Output = ()> + Send + 'static) {
    store.spawn(tasks::until_stopped(&context.stopping, task));
}
