//! Connects the broker to the object store: starts the tasks of `stream_store`, and gives them what they need.
//!
//! All of them run on the store's runtime. Neither a start nor a stop waits for the store.

mod archive;
mod archive_offsets;
pub(crate) mod backup;
mod followers;
mod tier;

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::MetadataImage;
use stream_store::{Claim, Owner, Store, Task};

use crate::broker::Broker;

/// How often the `cluster` object is read, so that a broken store is reported before a task needs it.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the work on the store, if there is one. The broker is registered, so its metadata is current.
pub(crate) fn start(broker: &Arc<Broker>) {
    let Some(store) = broker.store.as_ref().filter(|_| broker.config.roles.broker) else { return };
    set_owner(broker, store);
    start_tasks(broker, store);
}

fn start_tasks(broker: &Arc<Broker>, store: &Store) {
    spawn(broker, store, check(Arc::clone(broker), store.clone()));
    tier::start(broker, store);
    archive::start(broker, store);
    followers::start(broker, store);
    tokio::spawn(archive_offsets::report(Arc::clone(broker)));
    backup::start(broker, store);
}

/// Runs a task on the store's runtime until the broker stops.
pub(crate) fn spawn(broker: &Broker, store: &Store, task: impl Future<Output = ()> + Send + 'static) {
    let (stopping, task) = (broker.stopping.clone(), Box::pin(task));
    store.spawn(async move {
        tokio::select! {
            biased;
            () = stopping.asked() => {}
            () = task => {}
        }
    });
}

async fn check(broker: Arc<Broker>, store: Store) {
    let attempt = || {
        set_owner(&broker, &store);
        store.check_owner()
    };
    store.retry(Task::Check, "", attempt).await;
    tracing::info!("using the object store {}", store.url());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        store.retry(Task::Check, "", attempt).await;
    }
}

fn set_owner(broker: &Broker, store: &Store) {
    let image = broker.image();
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
