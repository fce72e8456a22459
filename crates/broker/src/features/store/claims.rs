//! Gives the store's client this cluster's claim and its controller, and checks the claim periodically.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stream_metadata::commands::ClaimStore;
use stream_metadata::{Command, MetadataImage};
use stream_replication::Phase;
use stream_store::backup::Backups;
use stream_store::{Claim, Cluster, ClusterState, Inspection, Owner, PeerViews, Store, StoreError, Task};
use stream_store_logic::backup::select;
use stream_types::{ErrorCode, StoreClaim};

use super::StoreState;
use super::backup::{is_only_backed_up, read_image};
use super::inspection::inspect_others;
use crate::clock;
use crate::context::Context;
use crate::storage::partitions::Partition;

/// How often the claim is checked, so that a broken or lost store is reported before a task needs it.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// An idle broker renews the claim this often, so that a snapshot of it does not stay an identical copy.
const IDLE_RENEWAL: Duration = Duration::from_secs(300);
/// Short enough for the last backup of a broker that stops without a quorum.
const CONTROLLER_WAIT: Duration = Duration::from_secs(3);

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

#[derive(Debug)]
struct OwnCluster {
    context: Arc<Context>,
    /// Without claims, the backups are compared only until they have matched once.
    follows_backups: AtomicBool,
    /// A sole replica has crashed, and only its backup can show whether it has lost records.
    has_crashed: bool,
}

pub(super) fn start(context: &Arc<Context>, store: &Store) {
    let has_crashed = context.partitions.all().iter().any(|partition| partition.phase() == Phase::AwaitsBackup);
    store.set_cluster(OwnCluster {
        context: Arc::clone(context),
        follows_backups: AtomicBool::new(false),
        has_crashed,
    });
    super::spawn(context, store, check(store.clone(), named_archive(context, store)));
}

/// The archive, if `hanzo.archive.url` is set. A copy of this configuration with another store would still write there.
pub(super) fn named_archive(context: &Context, store: &Store) -> Option<Store> {
    let is_set = context.config.static_config().get("hanzo.archive.url").is_some_and(|url| !url.trim().is_empty());
    context.config.archive_url.as_ref().filter(|_| is_set).map(|url| store.at(url))
}

pub(super) fn owner(image: &MetadataImage) -> Owner {
    Owner { cluster_id: image.cluster_id().to_owned(), generation: image.store_generation() }
}

impl StoreState {
    /// Has the cluster write nothing more, and report `store-owner`, until a restore or a takeover.
    pub(crate) async fn give_up_claim(&self) {
        let image = self.context.image();
        let (generation, claim, random) = (image.store_generation(), image.store_claim(), clock::random_u64());
        let give_up = |store: Store, _| async move {
            store.retry(Task::Check, "", || store.give_up_claim(generation, claim, random)).await;
            Ok(())
        };
        // It fails only with the runtime.
        let _ = self.request(give_up).await;
    }
}

async fn check(store: Store, archive: Option<Store>) {
    let attempt = || async {
        match store.claim_age() {
            Some(age) if age >= IDLE_RENEWAL => store.renew_claim().await?,
            _ => store.check_owner().await?,
        }
        match &archive {
            Some(archive) => archive.check_archive_owner().await,
            None => Ok(()),
        }
    };
    store.retry(Task::Check, "", attempt).await;
    tracing::info!("using the object store {}", store.url());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        store.retry(Task::Check, "", attempt).await;
    }
}

impl OwnCluster {
    /// A broker that stops applies no more metadata.
    async fn bounded<T>(&self, request: impl Future<Output = Result<T, ErrorCode>>) -> Result<(), StoreError> {
        tokio::select! {
            biased;
            () = self.context.stopping.requested() => Err(StoreError::NoController),
            response = request => response.map(drop).map_err(|_| StoreError::NoController),
            () = tokio::time::sleep(CONTROLLER_WAIT) => Err(StoreError::NoController),
        }
    }

    /// Whether a log may lack records that earlier backups may have. An empty store is then more likely a volume that is not mounted.
    fn needs_backups(&self, image: &MetadataImage) -> bool {
        let needs = |partition: &Arc<Partition>| {
            let assigned = image.topics().by_id(partition.topic_id).and_then(|it| it.partition(partition.id.partition));
            let is_lost = assigned.is_some_and(|assigned| assigned.awaits_sole_replica(self.context.node_id()));
            (is_lost || self.has_crashed || partition.has_proven_damage())
                && is_only_backed_up(&self.context, image, partition)
        };
        image.store_claim().sequence > 0 && self.context.partitions.all().iter().any(needs)
    }

    async fn compare_backups(&self, store: &Store) -> Result<bool, StoreError> {
        let generation = self.context.image().store_generation();
        let Some(newest) = newest_image(store, generation).await? else { return Ok(true) };
        if newest.store_generation() > generation {
            return Ok(false);
        }
        if !self.context.image().may_follow(&newest) {
            self.catch_up().await?;
        }
        Ok(self.context.image().may_follow(&newest))
    }
}

/// The newest intact metadata in the backups, unless it is from before `generation`.
async fn newest_image(store: &Store, generation: u64) -> Result<Option<MetadataImage>, StoreError> {
    let mut backups = Backups::checkpoints(store).await?;
    backups.forget_abandoned(generation);
    loop {
        let manifests: Vec<_> = backups.found().map(|found| &found.manifest).collect();
        let newest = select(&manifests).map(|selection| selection.metadata);
        let Some(newest) = newest.filter(|newest| newest.writer.generation >= generation) else { return Ok(None) };
        match read_image(store, newest).await {
            Err(error) if error.is_damage() => backups.reject(newest.writer, error).await?,
            read => return read.map(Some),
        }
    }
}

/// Whether the store's backups are provably those of a cluster that was founded separately, and only has the same cluster id.
///
/// A restored cluster draws a new founding id. It is still a copy of the original, and either may take the store from the other. So
/// the backups of every generation count, and so does a topic id, which two foundings never share.
pub(super) async fn has_other_founding(store: &Store, own: &MetadataImage) -> Result<bool, StoreError> {
    let Some(founding_id) = own.founding_id() else { return Ok(false) };
    let mut backups = Backups::checkpoints(store).await?;
    let mut compared = BTreeSet::new();
    let mut differs = false;

    loop {
        let next = backups.found().find(|found| !compared.contains(&found.manifest.writer));
        let Some(found) = next else { return Ok(differs) };
        let writer = found.manifest.writer;
        let stored = match read_image(store, &found.manifest).await {
            Err(error) if error.is_damage() => {
                backups.reject(writer, error).await?;
                continue;
            }
            read => read?,
        };

        let shares_topic = stored.topics().iter().any(|topic| own.topics().by_id(topic.id).is_some());
        if shares_topic || stored.founding_id() == Some(founding_id) {
            return Ok(false);
        }
        differs |= stored.founding_id().is_some();
        compared.insert(writer);
    }
}

impl Cluster for OwnCluster {
    fn state(&self) -> ClusterState {
        let image = self.context.image();
        let has_remote_data = image.tiered_partitions().any(|(_, _, range)| range.segments > 0);
        ClusterState {
            owner: owner(&image),
            if_unowned: if has_remote_data || self.needs_backups(&image) { Claim::Never } else { Claim::IfUnowned },
            claim: image.store_claim(),
        }
    }

    fn random(&self) -> u64 {
        clock::random_u64()
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        Box::pin(self.bounded(self.context.metadata.catch_up()))
    }

    fn commit(&self, generation: u64, claim: StoreClaim) -> Pending<'_, ()> {
        let command = Command::ClaimStore(ClaimStore::Renew { generation, claim });
        Box::pin(self.bounded(self.context.controller.submit(command)))
    }

    fn follows_backups<'a>(&'a self, store: &'a Store) -> Pending<'a, bool> {
        Box::pin(async move {
            let follows = self.follows_backups.load(Ordering::Relaxed) || self.compare_backups(store).await?;
            self.follows_backups.store(follows, Ordering::Relaxed);
            Ok(follows)
        })
    }

    fn inspect_others(&self, inspection: Inspection) -> Pending<'_, PeerViews> {
        Box::pin(async move { Ok(inspect_others(&self.context, inspection).await) })
    }
}
