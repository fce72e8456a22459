//! The metadata quorum's transport: Raft messages, and requests to controllers.
//!
//! Responses keep the order of their requests, and a request may take a while. So there are two connections to each node: one for
//! Raft messages, whose responses are ignored, and one for requests.

mod addresses;
mod link;
mod mailbox;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_client::Security;
use stream_metadata::{Endpoint, MetadataImage, SecurityProtocol};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::MessageKind;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::{CallError, join_address, split_address};
pub use addresses::AddressMap;
use addresses::Addresses;
use link::Link;
use mailbox::Mailbox;
pub use mailbox::{pack, unpack};

/// Broker-only nodes whose messages are kept.
const MAILBOXES_MAX: usize = 1_000;

/// Receives the events of the connections to other nodes.
pub trait PeerListener: Send + Sync {
    /// The node's address refuses connections.
    fn peer_is_gone(&self, node: NodeId);

    /// A Raft message was polled from a node.
    fn receive(&self, from: NodeId, message: Bytes);
}

/// How this node reaches the others.
#[derive(Debug, Clone)]
pub struct PeerSettings {
    /// This node.
    pub node_id: NodeId,
    /// Its cluster.
    pub cluster_id: Arc<str>,
    /// The address of its controller listener; empty if it has none.
    pub own_address: String,
    /// `controller.quorum.voters`
    pub addresses: BTreeMap<NodeId, String>,
    /// Name and protocol of the controllers' listeners.
    pub listener: (String, SecurityProtocol),
    /// TLS and SASL of the controllers' listeners.
    pub security: Security,
}

/// The other nodes of the cluster.
pub struct Peers {
    settings: PeerSettings,
    addresses: Mutex<Addresses>,
    /// Set when an address changes, until the controller has taken the endpoints.
    has_changed: AtomicBool,
    /// On a node without a controller listener: the task that polls each controller.
    pollers: Mutex<BTreeMap<NodeId, JoinHandle<()>>>,
    links: Mutex<BTreeMap<NodeId, Arc<Link>>>,
    /// Of broker-only nodes, which poll for their messages.
    mailboxes: Mutex<BTreeMap<NodeId, Arc<Mailbox>>>,
    listener: Arc<dyn PeerListener>,
    runtime: Handle,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Peers {
    /// Opens no connection yet. Must be called on a runtime.
    pub fn new(settings: PeerSettings, listener: Arc<dyn PeerListener>) -> Peers {
        Peers {
            addresses: Mutex::new(Addresses { configured: settings.addresses.clone(), ..Addresses::default() }),
            has_changed: AtomicBool::new(true),
            pollers: Mutex::default(),
            links: Mutex::default(),
            mailboxes: Mutex::default(),
            settings,
            listener,
            runtime: Handle::current(),
        }
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.settings.node_id
    }

    /// Whether this node knows no other.
    pub fn is_empty(&self) -> bool {
        let is_other = |node: &NodeId| *node != self.settings.node_id;
        !self.settings.addresses.keys().any(is_other)
            && self.addresses.lock().learned.is_empty()
            && self.mailboxes.lock().is_empty()
    }

    /// Records the address that a node sent, unless the configuration has one.
    pub fn learn(&self, node: NodeId, address: &str) {
        if address.is_empty() || self.settings.addresses.contains_key(&node) || node == self.settings.node_id {
            return;
        }
        self.mailboxes.lock().remove(&node);
        if self.addresses.lock().learned.get(&node).is_some_and(|known| known == address) {
            return;
        }
        tracing::info!("node {node}, which controller.quorum.voters does not list, is at {address}");
        self.change_addresses(|addresses| drop(addresses.learned.insert(node, address.to_owned())));
    }

    /// Records the voters' addresses that another node sent.
    pub fn discover(&self, mut voters: AddressMap) {
        voters.retain(|node, _| !self.settings.addresses.contains_key(node) && *node != self.settings.node_id);
        self.change_addresses(|addresses| addresses.discovered.extend(voters));
    }

    /// Takes over the addresses that the metadata log records.
    pub fn follow(&self, image: &MetadataImage) {
        let endpoints = image.controllers().filter_map(|known| Some((known.id, known.endpoints.first()?)));
        let registered: AddressMap = endpoints.map(|(id, at)| (id, join_address(&at.host, at.port))).collect();
        if self.addresses.lock().registered == registered {
            return;
        }
        self.change_addresses(|addresses| {
            addresses.discovered.retain(|node, _| registered.get(node) == addresses.registered.get(node));
            addresses.registered = registered;
        });
    }

    /// Where a node's controller listener is.
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.lock().get(node).cloned()
    }

    /// All known controller listeners.
    pub fn addresses(&self) -> AddressMap {
        self.addresses.lock().all()
    }

    /// The voters that only other nodes have named.
    pub fn discovered(&self) -> Vec<NodeId> {
        self.addresses.lock().discovered.keys().copied().collect()
    }

    /// All known controller listeners, if they may have changed since the last call.
    pub fn take_endpoints(&self) -> Option<BTreeMap<NodeId, Endpoint>> {
        let endpoint = |(node, address): (NodeId, String)| {
            let ((name, security_protocol), (host, port)) = (self.settings.listener.clone(), split_address(&address)?);
            Some((node, Endpoint { name, host, port, security_protocol }))
        };
        self.has_changed
            .swap(false, Ordering::AcqRel)
            .then(|| self.addresses().into_iter().filter_map(endpoint).collect())
    }

    /// Applies a change, and drops the connections to addresses that are no longer valid.
    fn change_addresses(&self, change: impl FnOnce(&mut Addresses)) {
        let mut addresses = self.addresses.lock();
        let mut outdated = addresses.all();
        change(&mut addresses);
        outdated.retain(|node, address| addresses.get(*node) != Some(address));
        drop(addresses);
        for node in outdated.keys() {
            if let Some(link) = self.links.lock().remove(node) {
                link.close();
            }
            if let Some(poller) = self.pollers.lock().remove(node) {
                poller.abort();
            }
        }
        self.has_changed.store(true, Ordering::Release);
        self.start_polling();
    }

    /// Sends a Raft message, which may be lost.
    pub fn send(&self, to: NodeId, message: Bytes) {
        // A former controller that polls for its messages now may still be registered.
        let mailbox = self.mailboxes.lock().get(&to).cloned().filter(|_| !self.settings.addresses.contains_key(&to));
        if let Some(mailbox) = mailbox {
            mailbox.put(message);
        } else if let Some(link) = self.link(to) {
            link.send(message);
        }
    }

    /// The messages for a broker-only node. Waits briefly if there are none.
    pub async fn poll(&self, node: NodeId) -> Bytes {
        let mailbox = {
            let mut mailboxes = self.mailboxes.lock();
            if mailboxes.len() >= MAILBOXES_MAX && !mailboxes.contains_key(&node) {
                return Bytes::new();
            }
            Arc::clone(mailboxes.entry(node).or_default())
        };
        mailbox.take().await
    }

    /// The broker-only nodes that have stopped requesting their messages.
    pub fn overdue(&self) -> Vec<NodeId> {
        self.mailboxes.lock().iter().filter(|(_, mailbox)| mailbox.is_overdue()).map(|(node, _)| *node).collect()
    }

    /// Polls every known controller for Raft messages, if this node has no controller listener.
    pub fn start_polling(&self) {
        if !self.settings.own_address.is_empty() {
            return;
        }
        let mut pollers = self.pollers.lock();
        for (node, address) in self.addresses().into_iter().filter(|(node, _)| *node != self.settings.node_id) {
            pollers.entry(node).or_insert_with(|| {
                // A long poll needs its own connection.
                let (link, listener) = (Link::new(&self.settings, node, address), Arc::clone(&self.listener));
                self.runtime.spawn(mailbox::poll(link, node, move |from, message| listener.receive(from, message)))
            });
        }
    }

    /// Sends a request to a node, and waits up to `wait` for the response.
    ///
    /// # Errors
    /// NETWORK_EXCEPTION when it cannot be reached, REQUEST_TIMED_OUT when it does not respond in time, else its error code.
    pub async fn call(
        &self,
        node: NodeId,
        kind: MessageKind,
        content: Bytes,
        wait: Duration,
    ) -> Result<Bytes, ErrorCode> {
        let link = self.link(node).ok_or(ErrorCode::NetworkException)?;
        // The caller may be on a thread that polls no sockets, and the connection outlives the request.
        let response = self.runtime.spawn(async move { link.call(kind, content, wait).await });
        response.await.unwrap_or(Err(ErrorCode::NetworkException))
    }

    /// Sends an empty request on a new connection, because an open one hides a closed port, an expired certificate and a
    /// changed password. It starts at once, and takes at most `wait`.
    pub fn probe(
        &self,
        node: NodeId,
        kind: MessageKind,
        wait: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<> {
        let link = self.address_of(node).map(|address| Link::new(&self.settings, node, address));

        // The caller may be on a thread that polls no sockets.
        let task = self.runtime.spawn(async move {
            let Some(link) = link else {
                return Err(CallError::unreachable(node, "its address is not known".to_owned()));
            };
            tokio::time::timeout(wait, Box::pin(link.probe(kind, wait))).await.unwrap_or(Err(CallError::TimedOut))
        });
        async move { task.await.unwrap_or(Err(CallError::TimedOut)) }
    }

    /// Which of these nodes respond within `wait`, even with an error. All are called at once.
    pub async fn responding(&self, nodes: impl Iterator<Item = NodeId>, wait: Duration) -> Vec<NodeId> {
        let start = |node: NodeId| {
            let link = self.link(node)?;
            let call = async move { link.call(MessageKind::QuorumStatus, Bytes::new(), wait).await };
            Some((node, self.runtime.spawn(async move { tokio::time::timeout(wait, call).await })))
        };
        let calls: Vec<_> = nodes.filter_map(start).collect();
        let mut responding = Vec::with_capacity(calls.len());
        for (node, call) in calls {
            let is_silent = |error| matches!(error, ErrorCode::NetworkException | ErrorCode::RequestTimedOut);
            if matches!(call.await, Ok(Ok(result)) if !result.as_ref().is_err_and(|error| is_silent(*error))) {
                responding.push(node);
            }
        }
        responding
    }

    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&node) {
            return Some(Arc::clone(link));
        }
        let address = self.address_of(node)?;
        let link = Arc::new(Link::new(&self.settings, node, address));
        self.runtime.spawn(Arc::clone(&link).run(Arc::clone(&self.listener)));
        links.insert(node, Arc::clone(&link));
        Some(link)
    }
}
