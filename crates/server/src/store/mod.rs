//! Connects the broker to the object store: starts the tasks of `stream_store`, and gives them what they need.
//!
//! All of them run on the store's runtime. Neither a start nor a stop waits for the store.

mod archive;
mod archive_group;
mod archive_offsets;
mod archive_status;
pub(crate) mod backup;
mod followers;
mod remote_reads;
mod tier;

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::MetadataImage;
use stream_store::backup::BackupStatus;
use stream_store::tier::TierStatus;
use stream_store::{Claim, Owner, Store, Task};

use crate::context::Context;
use crate::coordinator::GroupCoordinator;
use crate::net::Memory;
use crate::replication::RemoteStarts;
use crate::tasks;
use archive_status::ArchiveStatus;
use remote_reads::RemoteReads;

pub(crate) use archive_group::ArchiveGroupRequest;
pub(crate) use archive_status::ArchiveCounts;
pub(crate) use remote_reads::TieredSize;

/// How often the `cluster` object is read, so that a broken store is reported before a task needs it.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// This broker's use of the object store.
#[derive(Debug)]
pub(crate) struct StoreState {
    context: Arc<Context>,
    /// It keeps the offsets that report an archive's progress.
    groups: Arc<GroupCoordinator>,
    /// `None` without `hanzo.store.url`.
    pub(crate) client: Option<Store>,
    pub(crate) remote_reads: RemoteReads,
    pub(crate) tiering: TierStatus,
    pub(crate) archive: ArchiveStatus,
    pub(crate) backups: BackupStatus,
}

impl StoreState {
    pub(crate) fn new(context: Arc<Context>, groups: Arc<GroupCoordinator>, memory: &Arc<Memory>) -> StoreState {
        let client = context.config.store.clone().map(Store::without_retries);
        let remote_reads = RemoteReads::new(client.as_ref(), memory, &context.static_config);
        let (tiering, archive, backups) = Default::default();
        StoreState { context, groups, client, remote_reads, tiering, archive, backups }
    }

    /// Starts the work on the store, if there is one. The broker is registered, so its metadata is current.
    pub(crate) fn start(self: &Arc<Self>, remote_starts: Option<&RemoteStarts>) {
        let context = &self.context;
        let Some(store) = self.client.as_ref().filter(|_| context.config.roles.broker) else { return };
        set_owner(context, store);
        spawn(context, store, check(Arc::clone(context), store.clone()));
        tier::start(self, store);
        archive::start(self, store);
        if let Some(remote_starts) = remote_starts {
            followers::start(context, store, remote_starts);
        }
        context.spawn("archive offsets", archive_offsets::report(Arc::clone(self)));
        backup::start(self, store);
    }
}

/// Runs a task on the store's runtime until the broker stops.
fn spawn(context: &Context, store: &Store, task: impl Future<Output = ()> + Send + 'static) {
    store.spawn(tasks::until_stopped(&context.stopping, task));
}

async fn check(context: Arc<Context>, store: Store) {
    let attempt = || {
        set_owner(&context, &store);
        store.check_owner()
    };
    store.retry(Task::Check, "", attempt).await;
    tracing::info!("using the object store {}", store.url());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        store.retry(Task::Check, "", attempt).await;
    }
}

fn set_owner(context: &Context, store: &Store) {
    let image = context.image();
    let owner = Owner { cluster_id: image.cluster_id().to_owned(), generation: generation(&image) };
    store.set_owner(owner, if has_remote_data(&image) { Claim::Never } else { Claim::IfUnowned });
}

/// How often the cluster was restored from the store.
fn generation(image: &MetadataImage) -> u64 {
    image.store_generation()
}

/// Whether a partition depends on objects in the store.
fn has_remote_data(image: &MetadataImage) -> bool {
    image.tiered_partitions().any(|(_, _, range)| range.segments > 0)
}
