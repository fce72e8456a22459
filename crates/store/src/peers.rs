//! Keeps a broker with a wrong `hanzo.store.url` from taking the cluster's claim with it.
//!
//! The claim is in the metadata that all brokers share. One that renews it in another store leaves the real store
//! behind, and the other brokers would then take that for the store of another copy of the cluster. So a broker asks
//! the others before its first write to an empty store, or to one that was last used under another URL.
//!
//! A URL proves nothing: two paths may lead to one directory, and a volume may be missing on one node. What counts
//! is whether a store has the cluster's claims.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_store_logic::claim::{CLAIMS, sequence_of};
use stream_types::NodeId;

use crate::claim::{Cluster, ClusterState};
use crate::credentials::Credentials;
use crate::error::{StoreError, unless_damaged};
use crate::owner::{Claim, Owner};
use crate::store::Store;

/// Has the [`Location`] under which the store was last used. A copy of the store therefore names its original.
const LOCATION_KEY: &str = "cluster=url";

/// What one broker asks another about its store. The fields are part of the protocol between nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inspection {
    owner: Owner,
    /// Of the newest claim in the sender's metadata.
    sequence: u64,
    /// Names an object that the sender has just written.
    probe: Option<u64>,
}

/// What that broker finds in its own store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoreView {
    location: Location,
    contents: Contents,
    has_probe: bool,
    /// Its last check of the claim has succeeded.
    is_writer: bool,
}

/// Of each other broker: `None` if it has no store, and an error if it cannot say.
pub type PeerViews = Vec<(NodeId, Result<Option<StoreView>, String>)>;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Location {
    url: String,
    /// The endpoint, or Azure's account.
    server: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Contents {
    /// It has no owner.
    Empty,
    /// It has the cluster's newest claim, or the one before that.
    Current,
    /// An outdated copy, or the store of another cluster.
    Other,
}

impl Inspection {
    fn of(state: &ClusterState) -> Inspection {
        Inspection { owner: state.owner.clone(), sequence: state.claim.sequence, probe: None }
    }
}

impl Store {
    /// Responds to another broker. Writes nothing.
    pub async fn inspect(&self, inspection: &Inspection) -> Result<StoreView, StoreError> {
        let contents = self.contents(inspection).await?;
        let has_probe = match inspection.probe {
            Some(probe) => unless_damaged(self.size(&probe_key(probe)).await)?.is_some(),
            None => false,
        };
        Ok(StoreView { location: self.location(), contents, has_probe, is_writer: self.last_success_age().is_some() })
    }

    /// Succeeds if the cluster may begin with this store, which has no owner.
    pub(crate) async fn check_empty(&self, cluster: &dyn Cluster, state: &ClusterState) -> Result<(), StoreError> {
        let may_begin = state.if_unowned == Claim::IfUnowned;
        if may_begin && !state.has_had_store() {
            return Ok(());
        }

        let views = cluster.inspect_others(Inspection::of(state)).await?;
        let unclaimed = |reason| Err(StoreError::Unclaimed { url: self.root.url(), reason });

        // A broker that has the cluster's store explains more than one that is wrong too.
        let used = found(&views).filter(|(_, view)| view.contents != Contents::Empty);
        if let Some((node, view)) = used.min_by_key(|(_, view)| view.contents != Contents::Current) {
            return unclaimed(format!(
                "broker {node} uses {}, which is not empty. Give every broker the same store, and restart the one that \
                 was wrong",
                self.name_of(&view.location)
            ));
        }
        if !may_begin {
            return Err(StoreError::OwnerMissing { url: self.root.url() });
        }

        match views.iter().find_map(|(node, view)| Some((node, view.as_ref().err()?))) {
            Some((node, error)) => unclaimed(format!(
                "this cluster has had a store, which broker {node} may still have ({error}). Check hanzo.store.url; \
                 to begin with this store anyway, run `hanzo-stream backup takeover`"
            )),
            None => Ok(()),
        }
    }

    /// Whether the store was last used under another URL, or does not say.
    pub(crate) async fn has_moved(&self) -> Result<bool, StoreError> {
        Ok(unless_damaged(self.get(LOCATION_KEY).await)? != Some(self.encoded_location()))
    }

    /// Spares the next start its requests to the other brokers, so a failure does no harm.
    pub(crate) async fn record_location(&self) {
        let _ = self.put(LOCATION_KEY, self.encoded_location()).await;
    }

    /// Fails if another broker has the cluster's claims in another store. One that is down does not hold up a move.
    pub(crate) async fn check_moved(&self, cluster: &dyn Cluster, state: &ClusterState) -> Result<(), StoreError> {
        let inspection = Inspection::of(state);
        let views = cluster.inspect_others(inspection.clone()).await?;
        let Some((node, view)) = self.current_elsewhere(&views).next() else { return Ok(()) };
        if self.contents(&inspection).await? != Contents::Current {
            return Err(self.not_the_store_of(node, view));
        }

        // Either both URLs lead to one store, or this is an exact copy. Only a new object tells those apart.
        let probe = cluster.random();
        self.put(&probe_key(probe), Bytes::new()).await?;
        let views = cluster.inspect_others(Inspection { probe: Some(probe), ..inspection }).await;
        let _ = self.delete(&probe_key(probe)).await;

        // A broker that had such a store a moment ago, and is silent now, may still have it.
        let views = views?;
        if !found(&views).any(|(other, _)| other == node) {
            return Err(self.not_the_store_of(node, view));
        }
        let elsewhere = self.current_elsewhere(&views).find(|(_, view)| !view.has_probe);
        elsewhere.map_or(Ok(()), |(node, view)| Err(self.not_the_store_of(node, view)))
    }

    /// Replaces an `error` that blames another copy of the cluster, if this broker only has the wrong store.
    pub(crate) async fn explain(&self, error: StoreError, cluster: &dyn Cluster) -> StoreError {
        if error != self.written_by_another() {
            return error;
        }

        let views = cluster.inspect_others(Inspection::of(&cluster.state())).await.unwrap_or_default();
        let writer = self.current_elsewhere(&views).find(|(_, view)| view.is_writer);
        writer.map_or(error, |(node, view)| self.not_the_store_of(node, view))
    }

    async fn contents(&self, inspection: &Inspection) -> Result<Contents, StoreError> {
        match self.read_owner().await {
            Ok(None) | Err(StoreError::OwnerMissing { .. }) => return Ok(Contents::Empty),
            Ok(Some(owner)) if owner == inspection.owner => {}
            Ok(Some(_)) => return Ok(Contents::Other),
            Err(error) => return Err(error),
        }

        let claims = self.keys(&format!("{CLAIMS}/{}", inspection.owner.generation)).await?;
        let newest = claims.iter().filter_map(|key| sequence_of(key)).max().unwrap_or(0);
        Ok(if newest.saturating_add(1) >= inspection.sequence { Contents::Current } else { Contents::Other })
    }

    /// The brokers that find the cluster's claims under another URL.
    fn current_elsewhere<'a>(&self, views: &'a PeerViews) -> impl Iterator<Item = (NodeId, &'a StoreView)> + use<'a> {
        let own = self.location();
        found(views).filter(move |(_, view)| view.contents == Contents::Current && view.location != own)
    }

    fn not_the_store_of(&self, node: NodeId, view: &StoreView) -> StoreError {
        let reason = format!(
            "broker {node} has this cluster's store at {}, and this is another one, such as a copy. Give every broker \
             the same store, and restart the one that was wrong",
            self.name_of(&view.location)
        );
        StoreError::NotWriter { url: self.root.url(), reason }
    }

    /// With what differs from this broker's store.
    fn name_of(&self, other: &Location) -> String {
        let own = self.location();
        if other.url != own.url {
            other.url.clone()
        } else if other.server != own.server {
            format!("{} on {}", other.url, other.server.as_deref().unwrap_or("the default endpoint"))
        } else {
            format!("its own {}", other.url)
        }
    }

    fn location(&self) -> Location {
        let config = &self.root.config;
        let account = if let Credentials::Account { name, .. } = &config.credentials { Some(name) } else { None };
        Location { url: self.root.url(), server: config.endpoint.as_ref().or(account).cloned() }
    }

    fn encoded_location(&self) -> Bytes {
        format!("{}\n", serde_json::json!(self.location())).into()
    }
}

/// The brokers that have inspected a store.
fn found(views: &PeerViews) -> impl Iterator<Item = (NodeId, &StoreView)> {
    views.iter().filter_map(|(node, view)| Some((*node, view.as_ref().ok()?.as_ref()?)))
}

/// Like the directory of a `store check`, it cannot collide with a topic's in an archive.
fn probe_key(probe: u64) -> String {
    format!("check={probe:016x}")
}
