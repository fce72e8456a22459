//! The `cluster` object names the one cluster that may write to a store, and the generation of its latest restore.
//!
//! A broker writes or deletes only after [`Store::check_owner`]. It changes nothing in a store that another cluster owns.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use object_store::PutMode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::error::StoreError;
use crate::store::{Created, Store};

pub(crate) const OWNER_KEY: &str = "cluster";
/// Cannot collide with a topic's directory in an archive: topic names have no `=`.
const CREATE_CHECK_KEY: &str = "check=create-if-absent";
/// How long a successful check is reused.
const CHECK_VALID: Duration = Duration::from_secs(1);
const CLUSTER_ID_BYTES_MAX: usize = 1024;

/// The content of the `cluster` object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The cluster's id.
    pub cluster_id: String,
    /// 0 for a new cluster; each restore raises it.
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
    own: Mutex<Option<(Owner, Claim)>>,
    checked_at: Mutex<Option<Instant>>,
}

impl Store {
    /// Says which cluster this process belongs to.
    pub fn set_owner(&self, owner: Owner, claim: Claim) {
        let ownership = &self.shared.ownership;
        let before = ownership.own.lock().replace((owner.clone(), claim));
        if before.is_some_and(|(before, _)| before != owner) {
            *ownership.checked_at.lock() = None;
        }
    }

    /// Succeeds if this cluster may write: it owns the store, and the store honours create-if-absent.
    pub async fn check_owner(&self) -> Result<(), StoreError> {
        let (ownership, started) = (&self.shared.ownership, Instant::now());
        let checked_at = *ownership.checked_at.lock();
        if checked_at.is_none_or(|checked_at| started.duration_since(checked_at) >= CHECK_VALID) {
            Box::pin(self.main().verify_owner()).await?;
            *ownership.checked_at.lock() = Some(started);
        }
        if !Arc::ptr_eq(&self.root, &self.shared.main) {
            Box::pin(self.check_create()).await?;
            self.root.marker.get_or_init(|| CREATE_CHECK_KEY);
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

    async fn verify_owner(&self) -> Result<(), StoreError> {
        let own = self.shared.ownership.own.lock().clone();
        let (own, claim) = own.ok_or_else(|| StoreError::Other("the cluster id is not known yet".to_owned()))?;
        let url = self.root.url();
        let found = match self.read_owner().await? {
            Some(found) => found,
            None if claim == Claim::Never || self.root.marker.get().is_some() => {
                // A concurrent check may have claimed the store since the read.
                self.read_owner().await?.ok_or_else(|| StoreError::OwnerMissing { url: url.clone() })?
            }
            None => {
                self.check_create().await?;
                match self.create(OWNER_KEY, encode(&own)).await? {
                    Created::Stored => own.clone(),
                    Created::Exists(bytes) => decode(&bytes)?,
                }
            }
        };
        if found.cluster_id != own.cluster_id {
            return Err(StoreError::OtherCluster { url, owner: found.cluster_id, cluster_id: own.cluster_id });
        }
        if found.generation > own.generation {
            return Err(StoreError::Superseded { url, restored: found.generation, generation: own.generation });
        }
        if found.generation < own.generation {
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
                Err(StoreError::Unavailable { reason, .. }) if reason.starts_with("HTTP 501") => break,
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
