//! Performs the steps of `stream_store_logic::claim`, and takeovers.

use std::fmt::Debug;
use std::pin::Pin;

use stream_store_logic::backup::{Key, MANIFESTS};
use stream_store_logic::claim::{CLAIMS, Outcome, Proof, Step, foreign_claim, generation_of};
use stream_types::StoreClaim;

use crate::error::StoreError;
use crate::owner::{Claim, Owner};
use crate::peers::{Inspection, PeerViews};
use crate::store::{Created, Store};

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// What the cluster's metadata says about its store.
#[derive(Clone, Debug)]
pub struct ClusterState {
    /// The cluster and its generation.
    pub owner: Owner,
    /// Whether it may begin with an empty store.
    pub if_unowned: Claim,
    /// Its newest claim.
    pub claim: StoreClaim,
}

impl ClusterState {
    /// Whether the cluster has claimed a store, or comes from one.
    pub(crate) fn has_had_store(&self) -> bool {
        self.claim.sequence > 0 || self.owner.generation > 0
    }
}

/// The cluster that this process belongs to.
pub trait Cluster: Debug + Send + Sync + 'static {
    /// From the current metadata.
    fn state(&self) -> ClusterState;

    /// A number that no other process draws.
    fn random(&self) -> u64;

    /// Waits for all committed metadata.
    fn catch_up(&self) -> Pending<'_, ()>;

    /// Sends a claim to the controller, and waits for the metadata with its decision.
    fn commit(&self, generation: u64, claim: StoreClaim) -> Pending<'_, ()>;

    /// Whether the metadata can be a later state of the newest backup in the store, if there is one.
    fn follows_backups<'a>(&'a self, store: &'a Store) -> Pending<'a, bool>;

    /// What [`Store::inspect`] returns on every other registered broker.
    fn inspect_others(&self, inspection: Inspection) -> Pending<'_, PeerViews>;
}

impl Store {
    /// Succeeds if the newest claim in the store is the cluster's.
    pub(crate) async fn prove(
        &self,
        cluster: &dyn Cluster,
        state: &ClusterState,
        renews: bool,
    ) -> Result<(), StoreError> {
        let generation = state.owner.generation;
        let (mut proof, mut step) = Proof::begin(generation, state.claim, renews.then(|| cluster.random()));
        loop {
            let outcome = match step {
                Step::List(directory) => Outcome::Keys(self.keys(&directory).await?),
                Step::Get(key) => match self.get(&key).await {
                    Err(StoreError::NotFound { .. }) => Outcome::Object(None),
                    read => Outcome::Object(Some(read?)),
                },
                Step::Create(key, content) => match self.create(&key, content.clone()).await? {
                    Created::Stored => Outcome::Object(Some(content)),
                    Created::Exists(other) => Outcome::Object(Some(other)),
                },
                Step::CheckBackups => self.check_backups(cluster).await.map(|()| Outcome::Accepted)?,
                Step::CatchUp => cluster.catch_up().await.map(|()| Outcome::CaughtUp)?,
                Step::Commit(claim) => cluster.commit(generation, claim).await.map(|()| Outcome::Decided)?,
                Step::Proved(old) => {
                    // A store that denies deletions must not prevent uploads. The next renewal retries.
                    // Nor must one that does not respond. A deletion that arrives late is harmless, because only the newest claim counts.
                    futures_util::future::join_all(old.iter().map(|key| self.small_request(|| self.delete_once(key))))
                        .await;
                    return Ok(());
                }
                Step::Lost => return Err(self.written_by_another()),
                Step::Undecided => return Err(StoreError::NoController),
            };
            let state = cluster.state();
            if state.owner.generation != generation {
                return Err(StoreError::NoController);
            }
            step = proof.advance(state.claim, outcome);
        }
    }

    pub(crate) async fn check_backups(&self, cluster: &dyn Cluster) -> Result<(), StoreError> {
        if cluster.follows_backups(self).await? { Ok(()) } else { Err(self.written_by_another()) }
    }

    /// The highest generation that has made a claim or a backup.
    pub async fn used_generation(&self) -> Result<Option<u64>, StoreError> {
        let (claims, manifests) = (self.keys(CLAIMS).await?, self.keys(MANIFESTS).await?);
        let of_backups = manifests.iter().filter_map(|key| Some(Key::parse(key)?.writer().generation));
        Ok(claims.iter().filter_map(|key| generation_of(key)).chain(of_backups).max())
    }

    /// Gives the store a new generation, which stops every writer. The cluster `own` continues once it has committed that generation.
    pub async fn begin_takeover(&self, own: Owner) -> Result<u64, StoreError> {
        let url = self.root.url();
        let found = match self.read_owner().await? {
            Some(found) => found,
            None => {
                let cluster = self.cluster()?;
                self.begin_empty(cluster, &cluster.state()).await?
            }
        };

        let Owner { cluster_id, generation } = own;
        if found.cluster_id != cluster_id {
            return Err(StoreError::OtherCluster { url, owner: found.cluster_id, cluster_id });
        }
        let used = self.used_generation().await?.unwrap_or(0);
        let generation = generation.max(found.generation).max(used).saturating_add(1);
        self.write_owner(&Owner { cluster_id, generation }).await?;
        Ok(generation)
    }

    /// Stops this cluster's writes until a takeover, also after a restart: the store has what the cluster has lost.
    pub async fn give_up_claim(&self, generation: u64, own: StoreClaim, random: u64) -> Result<(), StoreError> {
        let (key, content) = foreign_claim(generation, own, random);
        self.create(&key, content).await?;
        // It fails now, and so replaces the last check, on which uploads rely for some seconds.
        let _ = self.renew_claim().await;
        Ok(())
    }

    pub(crate) fn written_by_another(&self) -> StoreError {
        let reason = "it has writes that this cluster's metadata does not know, by another copy of this cluster, by this one before \
                      its volume lost them (a broker's log then names them), or the backups of an earlier cluster with the same id. \
                      Stop this copy, or use `hanzo-stream restore` on an empty directory; if this \
                      one is to go on, stop the other and run `hanzo-stream backup takeover`";
        StoreError::NotWriter { url: self.root.url(), reason: reason.to_owned() }
    }

    /// The keys of a listing.
    pub async fn keys(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        Ok(self.list(directory).await?.into_iter().map(|object| object.key).collect())
    }
}
