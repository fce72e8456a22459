//! The other nodes of the cluster: what the metadata quorum has to say to them, and questions to the active controller.
//!
//! Answers keep the order of their requests, and a question may take a while. So there are two connections to each node: one for
//! messages, whose answers nobody waits for, and one for questions.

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
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use addresses::Addresses;
pub(crate) use addresses::{AddressMap, join_address, split_address};
use link::Link;
use mailbox::Mailbox;
#[cfg(test)]
pub(crate) use mailbox::{pack, unpack};

/// Nodes that nobody can connect to and whose messages are kept.
const MAILBOXES_MAX: usize = 1_000;

/// What one node says to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub(crate) enum MessageKind {
    /// A message of the metadata quorum.
    Quorum = 0,
    /// A change of the metadata, for the active controller.
    Command = 1,
    /// What the active controller knows of the quorum.
    Status = 2,
    /// A change of who decides, for the active controller.
    Members = 3,
    /// What the quorum has to say to a node that nobody can connect to.
    Collect = 4,
    /// A request to the schema registry, for the leader of its topic.
    Schemas = 5,
    /// The addresses of the voters, from any controller.
    Voters = 6,
    /// The wall clock of a voter, in milliseconds since 1970.
    Clock = 7,
}

impl MessageKind {
    pub(crate) fn from_code(code: i8) -> Option<MessageKind> {
        use MessageKind::{Clock, Collect, Command, Members, Quorum, Schemas, Status, Voters};
        [Quorum, Command, Status, Members, Collect, Schemas, Voters, Clock].into_iter().find(|kind| *kind as i8 == code)
    }
}

/// Receives what the connections to other nodes find out.
pub(crate) trait Witness: Send + Sync {
    /// Its machine has answered that nobody listens at its address.
    fn is_gone(&self, node: NodeId);

    /// A message of the quorum was fetched from a node.
    fn receive(&self, from: NodeId, message: Bytes);
}

/// How this node reaches the others.
#[derive(Debug, Clone)]
pub(crate) struct PeerSettings {
    /// This node.
    pub(crate) node_id: NodeId,
    /// Where the others reach its controller listener; empty where nobody does.
    pub(crate) own_address: String,
    /// Where the voters are to be reached.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// Name and protocol of the controllers' listeners.
    pub(crate) listener: (String, SecurityProtocol),
    /// TLS and SASL of the controllers' listeners.
    pub(crate) security: Security,
}

/// The other nodes of the cluster.
pub(crate) struct Peers {
    settings: PeerSettings,
    addresses: Mutex<Addresses>,
    /// Set when an address changes, until the controller has taken the endpoints.
    has_changed: AtomicBool,
    /// On a node without a controller listener: the task that fetches messages from each controller.
    fetchers: Mutex<BTreeMap<NodeId, JoinHandle<()>>>,
    links: Mutex<BTreeMap<NodeId, Arc<Link>>>,
    /// Of nodes that nobody can connect to: they ask for their messages.
    mailboxes: Mutex<BTreeMap<NodeId, Arc<Mailbox>>>,
    witness: Arc<dyn Witness>,
    runtime: Handle,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Peers {
    /// Connects to nobody yet. To be called where tasks can be started.
    pub(crate) fn new(settings: PeerSettings, witness: Arc<dyn Witness>) -> Peers {
        Peers {
            addresses: Mutex::new(Addresses { configured: settings.addresses.clone(), ..Addresses::default() }),
            has_changed: AtomicBool::new(true),
            fetchers: Mutex::default(),
            links: Mutex::default(),
            mailboxes: Mutex::default(),
            settings,
            witness,
            runtime: Handle::current(),
        }
    }

    /// This node.
    pub(crate) fn node_id(&self) -> NodeId {
        self.settings.node_id
    }

    /// Whether this node knows no other.
    pub(crate) fn are_none(&self) -> bool {
        let is_other = |node: &NodeId| *node != self.settings.node_id;
        !self.settings.addresses.keys().any(is_other)
            && self.addresses.lock().learned.is_empty()
            && self.mailboxes.lock().is_empty()
    }

    /// Notes where a node says that it is, if this node's configuration does not say it.
    pub(crate) fn learn(&self, node: NodeId, address: &str) {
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

    /// Notes where another node says that the voters are.
    pub(crate) fn discover(&self, mut voters: AddressMap) {
        voters.retain(|node, _| !self.settings.addresses.contains_key(node) && *node != self.settings.node_id);
        self.change_addresses(|addresses| addresses.discovered.extend(voters));
    }

    /// Takes over the addresses that the metadata log records.
    pub(crate) fn follow(&self, image: &MetadataImage) {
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
    pub(crate) fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.lock().get(node).cloned()
    }

    /// All known controller listeners.
    pub(crate) fn addresses(&self) -> AddressMap {
        self.addresses.lock().all()
    }

    /// The voters that only other nodes have named.
    pub(crate) fn discovered(&self) -> Vec<NodeId> {
        self.addresses.lock().discovered.keys().copied().collect()
    }

    /// All known controller listeners, if they may have changed since the last call.
    pub(crate) fn take_endpoints(&self) -> Option<BTreeMap<NodeId, Endpoint>> {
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
                link.end();
            }
            if let Some(fetcher) = self.fetchers.lock().remove(node) {
                fetcher.abort();
            }
        }
        self.has_changed.store(true, Ordering::Release);
        self.ask_for_messages();
    }

    /// Sends a message of the quorum, which may be lost.
    pub(crate) fn send(&self, to: NodeId, message: Bytes) {
        // A former controller that fetches its messages now may still be registered.
        let mailbox = self.mailboxes.lock().get(&to).cloned().filter(|_| !self.settings.addresses.contains_key(&to));
        if let Some(mailbox) = mailbox {
            mailbox.put(message);
        } else if let Some(link) = self.link(to) {
            link.send(message);
        }
    }

    /// What there is to say to a node that nobody can connect to; waits a while for something.
    pub(crate) async fn collect(&self, node: NodeId) -> Bytes {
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
    pub(crate) fn overdue(&self) -> Vec<NodeId> {
        self.mailboxes.lock().iter().filter(|(_, mailbox)| mailbox.is_overdue()).map(|(node, _)| *node).collect()
    }

    /// Fetches the quorum's messages from every known controller, if this node has no controller listener.
    pub(crate) fn ask_for_messages(&self) {
        if !self.settings.own_address.is_empty() {
            return;
        }
        let mut fetchers = self.fetchers.lock();
        for (node, address) in self.addresses().into_iter().filter(|(node, _)| *node != self.settings.node_id) {
            fetchers.entry(node).or_insert_with(|| {
                // Requests wait for their turn on a connection, and this one takes its time.
                let (link, witness) = (Link::new(&self.settings, node, address), Arc::clone(&self.witness));
                self.runtime.spawn(mailbox::empty(link, node, move |from, message| witness.receive(from, message)))
            });
        }
    }

    /// Asks a node, and waits so long for its answer.
    ///
    /// # Errors
    /// NETWORK_EXCEPTION when it cannot be reached, REQUEST_TIMED_OUT when it does not answer in time, else what it says.
    pub(crate) async fn ask(
        &self,
        node: NodeId,
        kind: MessageKind,
        content: Bytes,
        wait: Duration,
    ) -> Result<Bytes, ErrorCode> {
        let link = self.link(node).ok_or(ErrorCode::NetworkException)?;
        // Who asks may be on a thread without sockets (`handlers/long.rs`), and the connection outlives the question.
        let answered = self.runtime.spawn(async move { link.ask(kind, content, wait).await });
        answered.await.unwrap_or(Err(ErrorCode::NetworkException))
    }

    /// Which of these nodes answer within `wait`, whatever they say. All are asked at the same time.
    pub(crate) async fn answering(&self, nodes: impl Iterator<Item = NodeId>, wait: Duration) -> Vec<NodeId> {
        let ask = |node: NodeId| {
            let link = self.link(node)?;
            let answer = async move { link.ask(MessageKind::Status, Bytes::new(), wait).await };
            Some((node, self.runtime.spawn(async move { tokio::time::timeout(wait, answer).await })))
        };
        let asked: Vec<_> = nodes.filter_map(ask).collect();
        let mut answering = Vec::with_capacity(asked.len());
        for (node, answer) in asked {
            let is_silent = |error| matches!(error, ErrorCode::NetworkException | ErrorCode::RequestTimedOut);
            if matches!(answer.await, Ok(Ok(said)) if !said.as_ref().is_err_and(|error| is_silent(*error))) {
                answering.push(node);
            }
        }
        answering
    }

    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&node) {
            return Some(Arc::clone(link));
        }
        let address = self.address_of(node)?;
        let link = Arc::new(Link::new(&self.settings, node, address));
        self.runtime.spawn(Arc::clone(&link).carry(Arc::clone(&self.witness)));
        links.insert(node, Arc::clone(&link));
        Some(link)
    }
}
