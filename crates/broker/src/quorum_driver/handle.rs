//! How the rest of the broker reaches the controller's thread: events go through its mailbox, and its status is read without waiting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use stream_metadata::Command;
use stream_quorum::{MemberChange, QuorumStatus};
use stream_rpc::quorum::{PeerListener, Peers};
use stream_types::{ErrorCode, Monotonic, NodeId};
use tokio::sync::{oneshot, watch};

use super::keep_alive::KeepAlive;
use super::mailbox::{Decided, Event, Mailbox};
use crate::clock::Clock;

/// The latest status of the quorum.
pub(crate) type QuorumView = Arc<ArcSwap<QuorumStatus>>;

/// How to reach the controller; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ControllerHandle {
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) status: QuorumView,
    pub(super) leaderless_since: Arc<Mutex<Option<Monotonic>>>,
    pub(super) clock: Clock,
    pub(super) peers: Arc<Peers>,
    pub(super) keep_alive: Arc<KeepAlive>,
    /// The newest entry of the metadata log that this broker has applied.
    pub(super) applied: Arc<watch::Sender<i64>>,
    /// The newest entry that was handed to the publisher; `applied` follows it.
    pub(super) published_index: Arc<AtomicI64>,
    /// Whether the committed image is migrated. Unlike `applied`, this does not wait for logs to open.
    pub(super) is_migrated: watch::Receiver<bool>,
    pub(super) is_stopped: Arc<AtomicBool>,
    pub(super) thread: Arc<Mutex<Option<JoinHandle<()>>>>,
    /// Neither the configuration nor the metadata log named another node when the log was opened.
    pub(super) started_alone: bool,
    /// The log end offset when the log was opened.
    pub(super) opened_end: i64,
}

impl ControllerHandle {
    /// Passes `command` to this node's controller, and waits until it is committed and applied here.
    ///
    /// # Errors
    /// NOT_CONTROLLER when another node leads; REQUEST_TIMED_OUT when the mailbox is full.
    pub(crate) async fn decide(&self, command: Command) -> Result<Decided, ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.mailbox.try_send(Event::Command { command: Box::new(command), reply })?;
        // A stopping thread drops the commands that it has not completed.
        response.await.unwrap_or(Err(ErrorCode::NotController))
    }

    /// Begins a change of the voters, as the leader of the quorum.
    ///
    /// # Errors
    /// NOT_CONTROLLER if the change can be retried, here or at another node.
    pub(crate) async fn propose_members(&self, change: MemberChange) -> Result<(), ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.mailbox.try_send(Event::ChangeVoters { change, reply })?;
        response.await.unwrap_or(Err(ErrorCode::NotController))
    }

    /// The latest status of the quorum.
    pub(crate) fn status(&self) -> Arc<QuorumStatus> {
        self.status.load_full()
    }

    /// Whether this node is the active controller.
    pub(crate) fn is_active(&self) -> bool {
        self.status().leader == Some(self.peers.node_id())
    }

    /// The voters, and the addresses of their controller listeners.
    pub(crate) fn voters(&self) -> BTreeMap<NodeId, Option<String>> {
        let status = self.status();
        status.voters.iter().map(|voter| (voter.replica.node, self.peers.address_of(voter.replica.node))).collect()
    }

    /// How long the quorum has had no leader.
    pub(crate) fn leaderless_for(&self) -> Duration {
        let since = *self.leaderless_since.lock();
        since.map(|since| self.clock.monotonic().since(since)).unwrap_or_default()
    }

    /// Whether this node was the whole cluster when it started. Its own list of voters may be older than the metadata log.
    pub(crate) fn started_alone(&self) -> bool {
        self.started_alone
    }

    /// An upper bound on the metadata entries that earlier processes of this node saw, unless the cluster has lost entries.
    /// It is valid once this broker has registered.
    pub(crate) fn newest_entry_before_start(&self) -> i64 {
        if self.started_alone { self.opened_end } else { self.published_index.load(Ordering::Acquire) }
    }

    /// Whether this node is the whole cluster.
    pub(crate) fn is_alone(&self) -> bool {
        self.started_alone && self.peers.is_empty()
    }

    /// Whether the thread was told to stop.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Polls the voters for Raft messages, on a node without a controller listener.
    pub(crate) fn start_polling(&self) {
        self.peers.start_polling();
    }

    /// The Raft messages for a node without a controller listener.
    pub(crate) async fn poll_messages(&self, node: NodeId) -> Bytes {
        self.peers.poll(node).await
    }

    /// The broker-only nodes that have stopped requesting their messages.
    pub(crate) fn overdue_brokers(&self) -> Vec<NodeId> {
        self.peers.overdue()
    }

    /// Reports that another node's process has ended.
    pub(crate) fn lost(&self, node: NodeId) {
        self.mailbox.peer_is_gone(node);
    }

    /// Passes on a Raft message, and records its sender's address.
    pub(crate) fn receive(&self, from: NodeId, address: &str, message: Bytes) {
        self.peers.learn(from, address);
        // Raft retransmits what a full mailbox drops.
        let _ = self.mailbox.try_send(Event::Message { from, message });
    }

    /// Transfers the leadership of the quorum, if this node has it.
    pub(crate) fn resign(&self) {
        let _ = self.mailbox.try_send(Event::Resign);
    }

    /// Records that this broker has applied the metadata log up to `index`.
    pub(crate) fn set_applied(&self, index: i64) {
        // The reply to a command without effect comes with the same index. If that woke its sender, such as the log reporter of a
        // leaderless partition, it would repeat the command without a pause.
        self.applied.send_if_modified(|applied| std::mem::replace(applied, index) != index);
    }

    /// Subscribes to the index of the newest entry that this broker has applied.
    pub(crate) fn follow_applied(&self) -> watch::Receiver<i64> {
        self.applied.subscribe()
    }

    /// Whether this node's metadata log has the migration, or never needed it.
    pub(crate) fn is_migrated(&self) -> bool {
        *self.is_migrated.borrow()
    }

    /// Waits for [`ControllerHandle::is_migrated`].
    pub(crate) async fn migrated(&self) {
        // The controller's thread ends only when the node stops.
        if self.is_migrated.clone().wait_for(|is_migrated| *is_migrated).await.is_err() {
            std::future::pending().await
        }
    }

    /// Ends the thread after what is queued, and closes the metadata log.
    pub(crate) fn stop(&self) {
        self.end(true);
    }

    /// As [`ControllerHandle::stop`], without closing the log.
    pub(crate) fn abort(&self) {
        self.end(false);
    }

    fn end(&self, is_clean: bool) {
        self.is_stopped.store(true, Ordering::Release);
        self.mailbox.force_send(Event::Stop { is_clean });

        if let Some(thread) = self.thread.lock().take() {
            // A panic in the controller has aborted the process already.
            let _ = thread.join();
        }
    }
}
