//! Connections from this broker to the listener that brokers have for each other.
//!
//! A broker responds in request order, so each kind of traffic has its own connection. Dialling one delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::{ClientError, Connection, Security};
use stream_metadata::MetadataImage;
use stream_types::{Monotonic, NodeId};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use crate::peers::join_address;

const DIAL_MAX: Duration = Duration::from_secs(2);
const CLIENT_ID: &str = "hanzo-stream-broker";
/// Connections to one broker that are kept for later forwarded requests. Capture uses one for each partition that it writes.
const IDLE_CONNECTIONS_MAX: usize = 32;

/// Requests that share a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Traffic {
    /// Requests for the backlogs of groups.
    Lag,
    /// Requests of brokers that do not fetch a partition.
    LeaderLogs,
    /// Requests for the coordinator of an archive's group.
    ArchiveGroup,
    /// The broker's own records, such as dead letters, which wait for their commit.
    Produce,
    /// Transaction markers, which wait for their commit.
    Markers,
    /// Requests for a transaction coordinator, which can wait for markers.
    Verification,
    /// Long polls of `_schemas`.
    SchemaFetch,
    /// Registry requests for the leader of `_schemas`.
    SchemaChange,
    /// Requests for the end of `_schemas`, which must not wait behind a change.
    SchemaCatchUp,
}

/// Connections to other brokers, opened on demand.
#[derive(Debug)]
pub(crate) struct BrokerLinks {
    /// Polls the shared connections. The threads for long requests poll no sockets.
    runtime: Handle,
    links: Mutex<BTreeMap<(NodeId, Traffic), Arc<Link>>>,
    /// By address.
    idle: Mutex<BTreeMap<String, Vec<Connection>>>,
    /// When a console's request to each broker timed out, unless one has ended otherwise since.
    pub(crate) timed_out: Mutex<BTreeMap<NodeId, Monotonic>>,
}

/// One attempt to connect. All callers that arrive during the attempt share its result, also a failure.
#[derive(Debug)]
struct Link {
    address: String,
    dialled: OnceCell<Result<Arc<Connection>, String>>,
}

impl BrokerLinks {
    /// No connections yet; they will live on the current runtime.
    pub(crate) fn new() -> BrokerLinks {
        let (links, idle, timed_out) = Default::default();
        BrokerLinks { runtime: Handle::current(), links, idle, timed_out }
    }

    /// A connection to a broker, at its `listener`.
    ///
    /// # Errors
    /// Why there is none, in words.
    pub(crate) async fn to(
        &self,
        image: &MetadataImage,
        node: NodeId,
        traffic: Traffic,
        listener: &str,
        security: &Security,
    ) -> Result<Arc<Connection>, String> {
        let address = address_of(image, node, listener)?;
        let link = self.link(node, traffic, address);
        let dial = || async {
            let (address, security) = (link.address.clone(), security.clone());
            let open = async move { Connection::open(&address, CLIENT_ID, &security, DIAL_MAX).await };
            let connected = self.runtime.spawn(open).await.map_err(|error| error.to_string())?;
            connected.map(Arc::new).map_err(|error| error.to_string())
        };
        link.dialled.get_or_init(dial).await.clone()
    }

    /// A connection for the caller alone, so that a slow request delays no other.
    ///
    /// # Errors
    /// When none is idle and a new one cannot be opened.
    pub(crate) async fn lease(
        &self,
        address: &str,
        security: &Security,
        wait: Duration,
    ) -> Result<Connection, ClientError> {
        let idle = self.idle.lock().get_mut(address).and_then(|idle| {
            idle.retain(Connection::is_usable);
            idle.pop()
        });
        match idle {
            Some(connection) => Ok(connection),
            None => Connection::open(address, CLIENT_ID, security, wait).await,
        }
    }

    /// Takes back a leased connection that has no request in flight.
    pub(crate) fn release(&self, address: String, connection: Connection) {
        let mut idle = self.idle.lock();
        idle.retain(|_, connections| connections.iter().any(Connection::is_usable));
        let connections = idle.entry(address).or_default();
        if connections.len() < IDLE_CONNECTIONS_MAX {
            connections.push(connection);
        }
    }

    fn link(&self, node: NodeId, traffic: Traffic, address: String) -> Arc<Link> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&(node, traffic))
            && link.address == address
            && link.dialled.get().is_none_or(|dialled| dialled.as_ref().is_ok_and(|connection| connection.is_usable()))
        {
            return Arc::clone(link);
        }
        let link = Arc::new(Link { address, dialled: OnceCell::new() });
        links.insert((node, traffic), Arc::clone(&link));
        link
    }
}

/// `HOST:PORT` of a broker's listener.
///
/// # Errors
/// If the broker is not registered with that listener.
pub(crate) fn address_of(image: &MetadataImage, node: NodeId, listener: &str) -> Result<String, String> {
    let endpoint = image.broker(node).and_then(|registered| registered.endpoint(listener));
    let endpoint = endpoint.ok_or_else(|| format!("broker {node} has no listener {listener}"))?;
    Ok(join_address(&endpoint.host, endpoint.port))
}
