//! The `cluster` object names the one cluster that may write to a store, and the generation of its latest restore or takeover.
//!
//! A broker writes or deletes only after [`Store::check_owner`]. It changes nothing in a store that another cluster owns. A copy of a cluster
//! has its id and generation, so the check includes the claim (`stream_store_logic::claim`).

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use object_store::PutMode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stream_store_logic::claim::publishes;
use stream_types::ProblemKind;
use tokio::time::Instant;

use crate::claim::{Cluster, ClusterState};
use crate::error::{Cause, StoreError};
use crate::store::{Created, Store};

pub(crate) const OWNER_KEY: &str = "cluster";
/// Cannot collide with a topic's directory in an archive: topic names have no `=`.
const CREATE_CHECK_KEY: &str = "check=create-if-absent";
/// How long a successful check is reused.
const CHECK_VALID: Duration = Duration::from_secs(1);
/// How long it is reused for a write that publishes nothing by itself. Longer than the period of the broker's own checks.
const CHECK_RECENT: Duration = Duration::from_secs(15);
const CLUSTER_ID_BYTES_MAX: usize = 1024;

/// The content of the `cluster` object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The cluster's id.
    pub cluster_id: String,
    /// 0 for a new cluster; each restore or takeover raises it.
    pub generation: u64,
}

/// Whether a cluster may become the owner of a store that has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// It has nothing in a store yet.
    IfUnowned,
    /// It depends on objects that an empty store does not have.
    Never,
}

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    cluster: OnceLock<Box<dyn Cluster>>,
    last: Mutex<Option<Check>>,
    /// The generation in which this process has renewed the claim, and when it last did.
    renewed: Mutex<Option<(u64, Instant)>>,
    /// One check at a time. The callers that have waited share the next one.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Check {
    began: Instant,
    is_renewal: bool,
    result: Result<(), StoreError>,
}

impl Store {
    /// Says which cluster this process belongs to. Until then every check fails.
    pub fn set_cluster(&self, cluster: impl Cluster) {
        assert!(self.shared.ownership.cluster.set(Box::new(cluster)).is_ok(), "a process has one cluster");
    }

    /// Succeeds if this cluster may write: it owns the store, its claim is the newest, and the store honours create-if-absent.
    pub async fn check_owner(&self) -> Result<(), StoreError> {
        Box::pin(self.check(false)).await
    }

    /// The time since the last check began, if it succeeded: evidence that the store worked then.
    pub fn last_success_age(&self) -> Option<Duration> {
        let last = self.shared.ownership.last.lock();
        last.as_ref().filter(|last| last.result.is_ok()).map(|last| last.began.elapsed())
    }

    /// As [`Store::check_owner`], but usually without a request.
    pub(crate) async fn check_owner_recently(&self) -> Result<(), StoreError> {
        let is_recent = |last: &Check| last.result.is_ok() && last.began.elapsed() < CHECK_RECENT;
        if self.shared.ownership.last.lock().as_ref().is_some_and(is_recent) {
            Ok(())
        } else {
            self.check_owner().await
        }
    }

    /// As [`Store::check_owner`], with a new claim. No copy of the metadata from before this call can write any more.
    pub async fn renew_claim(&self) -> Result<(), StoreError> {
        Box::pin(self.check(true)).await
    }

    /// Comes before the write of an object.
    pub(crate) async fn check_write(&self, key: &str) -> Result<(), StoreError> {
        Box::pin(self.check(publishes(key))).await
    }

    /// Whether the last check has found that another cluster, or another copy of this one, has the store.
    pub fn has_other_owner(&self) -> bool {
        let last = self.shared.ownership.last.lock();
        last.as_ref()
            .is_some_and(|last| last.result.as_ref().is_err_and(|error| error.kind() == ProblemKind::StoreOwner))
    }

    /// The time since this process last renewed the claim.
    pub fn claim_age(&self) -> Option<Duration> {
        self.shared.ownership.renewed.lock().map(|(_, at)| at.elapsed())
    }

    async fn check(&self, is_renewal: bool) -> Result<(), StoreError> {
        self.main().check_main(is_renewal).await?;
        if !Arc::ptr_eq(&self.root, &self.shared.main) {
            self.check_archive_owner().await?;
            self.check_create().await?;
            self.root.marker.get_or_init(|| CREATE_CHECK_KEY);
        }

        self.start_crc_probe().await;
        Ok(())
    }

    async fn check_main(&self, is_renewal: bool) -> Result<(), StoreError> {
        let (ownership, called) = (&self.shared.ownership, Instant::now());
        let reused = || {
            let last = ownership.last.lock();
            let last = last.as_ref()?;
            let applies = match last.result {
                Ok(()) if !is_renewal => called.duration_since(last.began) < CHECK_VALID,
                _ => last.began > called && last.is_renewal == is_renewal,
            };
            applies.then(|| last.result.clone())
        };
        if let Some(result) = reused() {
            return result;
        }
        let _turn = ownership.turn.lock().await;
        if let Some(result) = reused() {
            return result;
        }
        let (began, result) = (Instant::now(), self.verify(is_renewal).await);
        *ownership.last.lock() = Some(Check { began, is_renewal, result: result.clone() });
        result
    }

    pub(crate) fn cluster(&self) -> Result<&dyn Cluster, StoreError> {
        let cluster = self.shared.ownership.cluster.get().map(|cluster| &**cluster);
        cluster.ok_or_else(|| StoreError::Other("this process only reads the store".to_owned()))
    }

    async fn verify(&self, is_renewal: bool) -> Result<(), StoreError> {
        let cluster = self.cluster()?;
        match Box::pin(self.verify_claim(cluster, is_renewal)).await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.explain(error, cluster).await),
        }
    }

    async fn verify_claim(&self, cluster: &dyn Cluster, is_renewal: bool) -> Result<(), StoreError> {
        let ownership = &self.shared.ownership;
        let state = cluster.state();
        self.verify_owner(cluster, &state).await?;

        // Before the proof, which would store the cluster's newest claim in a copy, and then renew it there.
        let is_first = ownership.renewed.lock().is_none_or(|(generation, _)| generation != state.owner.generation);
        let has_moved = is_first && self.has_moved().await?;
        if has_moved && state.has_had_store() {
            Box::pin(self.check_moved(cluster, &state)).await?;
        }

        let renews = is_renewal || is_first;
        self.prove(cluster, &state, renews).await?;
        if renews {
            *ownership.renewed.lock() = Some((state.owner.generation, Instant::now()));
        }
        if has_moved {
            self.record_location().await;
        }
        Ok(())
    }

    /// The store's owner, if it has one. Writes nothing.
    pub async fn read_owner(&self) -> Result<Option<Owner>, StoreError> {
        match self.main().get(OWNER_KEY).await {
            Ok(bytes) => decode(&bytes).map(Some),
            Err(StoreError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the `cluster` object.
    pub async fn write_owner(&self, owner: &Owner) -> Result<(), StoreError> {
        self.main().put(OWNER_KEY, encode(owner)).await
    }

    fn main(&self) -> Store {
        Store::new(Arc::clone(&self.shared), Arc::clone(&self.shared.main), "")
    }

    /// The owner of a store in which none was found: this cluster, if it may claim it.
    async fn claim_empty(&self, cluster: &dyn Cluster, state: &ClusterState) -> Result<Owner, StoreError> {
        let allowed = if self.root.marker.get().is_some() {
            Err(StoreError::OwnerMissing { url: self.root.url() })
        } else {
            self.check_empty(cluster, state).await
        };

        match allowed {
            Ok(()) => self.begin_empty(cluster, state).await,
            // Another broker may have claimed the store since the read.
            Err(refusal) => self.read_owner().await?.ok_or(refusal),
        }
    }

    /// Creates the `cluster` object, and returns the owner that it names then.
    pub(crate) async fn begin_empty(&self, cluster: &dyn Cluster, state: &ClusterState) -> Result<Owner, StoreError> {
        if state.if_unowned == Claim::Never {
            return Err(StoreError::OwnerMissing { url: self.root.url() });
        }

        self.check_backups(cluster).await?;
        self.check_create().await?;
        match self.create(OWNER_KEY, encode(&state.owner)).await? {
            Created::Stored => Ok(state.owner.clone()),
            Created::Exists(bytes) => decode(&bytes),
        }
    }

    async fn verify_owner(&self, cluster: &dyn Cluster, state: &ClusterState) -> Result<(), StoreError> {
        let url = self.root.url();
        let own = state.owner.clone();
        let found = match self.read_owner().await? {
            Some(found) => found,
            None => Box::pin(self.claim_empty(cluster, state)).await?,
        };

        if found.cluster_id != own.cluster_id {
            return Err(StoreError::OtherCluster { url, owner: found.cluster_id, cluster_id: own.cluster_id });
        }
        if found.generation > own.generation {
            return Err(StoreError::Superseded { url, restored: found.generation, generation: own.generation });
        }
        if found.generation < own.generation {
            // A cluster that was restored from a copy of this store also has a higher generation.
            if self.used_generation().await?.is_some() {
                return Err(self.written_by_another());
            }
            self.write_owner(&own).await?;
        }
        self.root.marker.get_or_init(|| OWNER_KEY);
        self.check_create().await
    }

    /// Creates one object twice. It is never deleted, so the check also works in a bucket that forbids deletion.
    async fn check_create(&self) -> Result<(), StoreError> {
        if self.root.honours_create.load(Ordering::Relaxed) {
            return Ok(());
        }
        for _ in 0..2 {
            let content = "hanzo-stream checks with this object that the store honours create-if-absent.\n";
            match self.write(CREATE_CHECK_KEY, content.into(), PutMode::Create).await {
                Ok(true) => {}
                Ok(false) => {
                    self.root.honours_create.store(true, Ordering::Relaxed);
                    return Ok(());
                }
                Err(StoreError::Unavailable { cause: Cause::NotImplemented, .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Err(StoreError::NoCreateIfAbsent { url: self.root.url() })
    }
}

fn encode(owner: &Owner) -> Bytes {
    format!("{}\n", serde_json::json!({"cluster_id": owner.cluster_id, "generation": owner.generation})).into()
}

fn decode(bytes: &[u8]) -> Result<Owner, StoreError> {
    let is_printable = |id: &str| id.len() <= CLUSTER_ID_BYTES_MAX && !id.contains(char::is_control);
    serde_json::from_slice::<Owner>(bytes).ok().filter(|owner| is_printable(&owner.cluster_id)).ok_or_else(|| {
        let reason = "it is not JSON with a cluster_id and a generation".to_owned();
        StoreError::Damaged { key: OWNER_KEY.to_owned(), reason }
    })
}
