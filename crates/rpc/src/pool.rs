//! Connections to the inter-broker listeners of other brokers, opened on demand.
//!
//! A broker responds in request order, so each [`Lane`] has its own connection. Connecting one delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::{ClientError, Connection, NodeIdentity, Security};
use stream_types::NodeId;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use crate::CallError;

/// For each step of opening a shared connection.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Idle connections to one broker that are kept for leases. Capture uses one for each partition that it writes.
const IDLE_CONNECTIONS_MAX: usize = 32;

/// Requests that share a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Requests for the backlogs of groups.
    Lag,
    /// Requests of brokers that do not fetch a partition.
    LeaderLogs,
    /// Requests for the batches that a damaged log lacks.
    Repair,
    /// Requests to verify a whole log, which take long.
    Survey,
    /// Requests for the coordinator of an archive's group.
    ArchiveGroup,
    /// Requests about another broker's object store, which wait for that.
    Store,
    /// Requests about the groups that hold retention.
    RetentionGroups,
    /// Audit events, which wait for their commit.
    Audit,
    /// Dead letters, which wait for their commit.
    DeadLetters,
    /// Acquisitions of HTTP workers.
    QueueAcquire,
    /// Their acknowledgements, which wait for their commit.
    QueueAcknowledge,
    /// Transaction markers, which wait for their commit.
    Markers,
    /// Requests for a transaction coordinator, which can wait for markers.
    Verification,
    /// Reads and writes of share state, which wait for their commit.
    ShareState,
    /// Those of them that were slow or have failed.
    ShareStateRetry,
    /// Requests for the start offsets of share groups.
    ShareLag,
    /// Requests for a share group's coordinator, which wait for share state.
    ShareGroups,
    /// Long polls of `_schemas`.
    SchemaFetch,
    /// Registry requests for the leader of `_schemas`.
    SchemaChange,
    /// Requests for the end of `_schemas`, which must not wait behind a change.
    SchemaCatchUp,
    /// Requests for the progress of a topic's restore.
    RestoreProgress,
    /// Its other requests, which wait for a backup or a commit.
    TopicRestore,
    /// Requests for the progress of mirror partitions.
    MirrorProgress,
    /// The mirror coordinator's other requests, which wait for a disk or a commit.
    Mirror,
}

/// The client ids of connections between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientId {
    /// To an inter-broker listener.
    Broker,
    /// The same, for replication.
    Follower,
    /// To a controller listener.
    Node,
}

impl ClientId {
    /// Whether nodes use this client id. Any client can claim it.
    pub fn is_known(name: &str) -> bool {
        [ClientId::Broker, ClientId::Follower, ClientId::Node].iter().any(|id| id.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            ClientId::Broker => "hanzo-stream-broker",
            ClientId::Follower => "hanzo-stream-follower",
            ClientId::Node => "hanzo-stream-node",
        }
    }
}

/// Opens a connection outside the pool: for a fetcher, and for probes that an open connection would deceive.
///
/// Every connection between nodes is opened here. Each attempt resolves the name again and verifies the node that it reached.
///
/// # Errors
/// If connecting, the TLS handshake or authentication fails, or takes longer than `timeout`, or if another node responds.
pub async fn connect(
    address: &str,
    expected: &NodeIdentity,
    client_id: ClientId,
    security: &Security,
    timeout: Duration,
) -> Result<Connection, ClientError> {
    Connection::open(address, Some(expected), client_id.name(), security, timeout).await
}

#[derive(Debug)]
pub(crate) struct Pool {
    /// Polls the connections. Callers may run on the threads for long requests, which poll no sockets.
    runtime: Handle,
    cluster_id: Arc<str>,
    security: Security,
    shared: Mutex<BTreeMap<(NodeId, Lane), Arc<Attempt>>>,
    /// By node and address.
    idle: Mutex<BTreeMap<(NodeId, String), Vec<Connection>>>,
}

/// One attempt to connect. All callers that arrive during it share its result, also a failure.
#[derive(Debug)]
struct Attempt {
    address: String,
    result: OnceCell<Result<Arc<Connection>, CallError>>,
}

impl Pool {
    /// Its connections will live on the current runtime.
    pub(crate) fn new(cluster_id: Arc<str>, security: Security) -> Pool {
        Pool { runtime: Handle::current(), cluster_id, security, shared: Mutex::default(), idle: Mutex::default() }
    }

    /// The lane's connection to `node`. It is replaced if it has ended, or if the node has another address.
    pub(crate) async fn shared(&self, node: NodeId, lane: Lane, address: String) -> Result<Arc<Connection>, CallError> {
        let attempt = self.attempt(node, lane, address);
        let open = || async { self.open(node, attempt.address.clone(), CONNECT_TIMEOUT).await.map(Arc::new) };
        attempt.result.get_or_init(open).await.clone()
    }

    /// A connection for the caller alone.
    pub(crate) async fn lease(&self, node: NodeId, address: &str, timeout: Duration) -> Result<Connection, CallError> {
        let idle = self.idle.lock().get_mut(&(node, address.to_owned())).and_then(|idle| {
            idle.retain(Connection::is_usable);
            idle.pop()
        });
        match idle {
            Some(connection) => Ok(connection),
            None => self.open(node, address.to_owned(), timeout).await,
        }
    }

    /// Takes back a leased connection that has no request in flight.
    pub(crate) fn release(&self, node: NodeId, address: String, connection: Connection) {
        let mut idle = self.idle.lock();
        idle.retain(|_, connections| connections.iter().any(Connection::is_usable));
        let connections = idle.entry((node, address)).or_default();
        if connections.len() < IDLE_CONNECTIONS_MAX {
            connections.push(connection);
        }
    }

    pub(crate) async fn open(&self, node: NodeId, address: String, timeout: Duration) -> Result<Connection, CallError> {
        let security = self.security.clone();
        let expected = NodeIdentity { cluster_id: Arc::clone(&self.cluster_id), node_id: node };
        let opening =
            self.runtime.spawn(async move { connect(&address, &expected, ClientId::Broker, &security, timeout).await });
        Ok(opening.await.map_err(|error| CallError::unreachable(node, error.to_string()))??)
    }

    fn attempt(&self, node: NodeId, lane: Lane, address: String) -> Arc<Attempt> {
        let mut shared = self.shared.lock();
        if let Some(attempt) = shared.get(&(node, lane))
            && attempt.address == address
            && attempt.result.get().is_none_or(|result| result.as_ref().is_ok_and(|connection| connection.is_usable()))
        {
            return Arc::clone(attempt);
        }
        let attempt = Arc::new(Attempt { address, result: OnceCell::new() });
        shared.insert((node, lane), Arc::clone(&attempt));
        attempt
    }
}
