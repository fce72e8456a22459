//! What requests are served from: the context, and one field for each feature. `node` builds, starts and stops it.

mod authorization;
mod change;
mod give_up;
mod names;
mod producer_ids;
mod revocation;
mod step_aside;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use stream_admin::dead_letters::PendingCounter;
use stream_client::Finding;
use stream_types::{Monotonic, NodeId, PartitionIndex, Uuid};

use crate::context::Context;
use crate::coordinators::shards::{GroupCoordinator, GroupMetadata};
use crate::coordinators::share_state::ShareState;
use crate::coordinators::transactions::Transactions;
use crate::features::client_metrics::ClientMetrics;
use crate::features::lag::Lag;
use crate::features::mirror::Mirrors;
use crate::features::registry::Schemas;
use crate::features::retention_groups::RetentionGroups;
use crate::features::share::Queues;
use crate::features::store::StoreState;
use crate::features::topic_restore::TopicRestores;
use crate::features::validation::Validation;
use crate::fetch_sessions::FetchSessions;
use crate::net::{ConnectionQuotas, ListenerTls, Memory};
use crate::replication::Replication;
use crate::security::audit::AuditTrail;
use crate::security::authorization::Authorization;
use crate::security::credentials::Credentials;
use crate::security::delegation_tokens::DelegationTokens;
use crate::security::forwarding::Forwarding;
use crate::security::quotas::ClientQuotas;
use crate::storage::disk_watch::DiskWatch;
use crate::storage::partitions::{Partition, Workers};
use crate::storage::requested_compactions::RequestedCompactions;
use crate::tasks::LazyRuntime;
use crate::telemetry::clients::Clients;
use crate::telemetry::history::History;
use crate::telemetry::metrics::Metrics;

pub(crate) use producer_ids::ProducerIds;

/// What every connection and handler of this node shares. It dereferences to its [`Context`].
#[derive(Debug)]
pub(crate) struct Broker {
    pub(crate) context: Arc<Context>,
    /// Identifies this process in its registration.
    pub(crate) incarnation_id: Uuid,
    /// Of this broker's registration; -1 before it.
    pub(crate) current_epoch: AtomicI64,
    /// See `node/isolation`.
    pub(crate) is_isolated: AtomicBool,

    pub(crate) workers: Workers,
    pub(crate) replication: Replication,
    pub(crate) disk_watch: Arc<DiskWatch>,
    pub(crate) requested_compactions: RequestedCompactions,
    pub(crate) fetch_sessions: FetchSessions,
    /// See `handlers/long`.
    pub(crate) long_requests: LazyRuntime,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) group_metadata: Arc<GroupMetadata>,
    pub(crate) share_state: Arc<ShareState>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) lag: Lag,
    pub(crate) retention_groups: Arc<RetentionGroups>,
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) validation: Arc<Validation>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) store: Arc<StoreState>,
    pub(crate) topic_restores: Arc<TopicRestores>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) forwarding: Forwarding,
    /// Set when capture starts.
    pub(crate) capture: OnceLock<stream_capture::Capture>,
    /// Set when REST produce starts.
    pub(crate) rest: OnceLock<stream_capture::Rest>,

    /// Of the listeners that speak TLS.
    pub(crate) certificates: Vec<Arc<ListenerTls>>,
    pub(crate) refused_reloads: crate::net::RefusedReloads,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) tokens: Arc<DelegationTokens>,
    pub(crate) authorization: Arc<Authorization>,
    pub(crate) audit: Arc<AuditTrail>,
    pub(crate) connection_quotas: Arc<ConnectionQuotas>,
    pub(crate) quotas: ClientQuotas,
    pub(crate) memory: Arc<Memory>,

    pub(crate) metrics: Metrics,
    /// When the last round of `health/inter_broker` ended, and its findings. Concurrent requests share a round, so clients cannot multiply
    /// connections.
    pub(crate) inter_broker_checks: tokio::sync::Mutex<Option<(Monotonic, Vec<Finding>)>>,
    /// See `health/joining`.
    pub(crate) joining_nodes: parking_lot::Mutex<BTreeSet<NodeId>>,
    pub(crate) history: History,
    pub(crate) pending_letters: PendingCounter,
    pub(crate) clients: Clients,
    pub(crate) client_metrics: ClientMetrics,
}

impl Broker {
    /// What to say to somebody who means another cluster; clients that do not know name none.
    pub(crate) fn is_another_cluster(&self, meant: Option<&str>) -> Option<String> {
        let image = self.image();
        let id = image.cluster_id();
        meant
            .filter(|meant| !meant.is_empty() && *meant != id)
            .map(|meant| format!("this is cluster {id}, not {meant}"))
    }

    /// For a resource that only its own node knows. The error is for the operator.
    pub(crate) fn check_own_id(&self, name: &str) -> Result<(), String> {
        match name.parse::<i32>() {
            Ok(id) if id == self.node_id().get() => Ok(()),
            Ok(id) => Err(format!("the request is for broker {id}, but this is broker {}", self.node_id())),
            Err(_) => Err(format!("'{name}' is not a broker id")),
        }
    }

    /// The active controller if it serves clients, and otherwise this broker, which forwards their changes. Metadata omits fenced
    /// brokers, and an admin client waits for a controller that is not listed.
    pub(crate) fn controller_id(&self) -> NodeId {
        let Some(leader) = self.controller.status().leader else { return NodeId(-1) };
        if self.image().broker(leader).is_some_and(|broker| !broker.fenced) { leader } else { self.node_id() }
    }

    /// The epoch of this broker's registration; -1 before it.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.current_epoch.load(Ordering::Relaxed)
    }

    /// Whether this broker is cut off from the controller, and the other nodes may have gone on without it.
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_isolated.load(Ordering::Relaxed)
    }

    /// Whether this broker is to lead the partition and cannot: its log is not open, or the cluster may have gone on without it.
    /// Clients see it without a leader, and this replica offline.
    pub(crate) fn cannot_lead(&self, topic_id: Uuid, index: PartitionIndex) -> bool {
        let leads = || {
            let image = self.image();
            let partition = image.topics().by_id(topic_id).and_then(|topic| topic.partition(index));
            partition.is_some_and(|partition| partition.leader == Some(self.node_id()))
        };
        let is_isolated = self.is_isolated();
        let is_unable = |partition: Arc<Partition>| {
            let silence = self.config.cluster.session_timeout;
            partition.unopened().is_some()
                || (is_isolated && partition.has_lost_followers(self.clock.monotonic(), silence))
        };
        (is_isolated || self.workers.unopened().count() > 0)
            && self.partitions.get(topic_id, index).is_some_and(is_unable)
            && leads()
    }
}

impl Deref for Broker {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.context
    }
}
