//! The controller of the metadata: commands become records, records become entries of the metadata log, and committed
//! entries become the next image.
//!
//! [`QuorumController`] runs unchanged in the broker and in the simulator. Its caller tells it the time, gives it commands and
//! what peers sent, calls [`QuorumController::advance`] until a [`Turn`] is idle, and does what each turn says.
//!
//! - A command is decided on the *speculative* image, which holds every record that was proposed. Its reply is parked until the
//!   newest entry that the speculative image holds is committed.
//! - When the leadership changes, the speculative image is dropped whole and nothing is undone in place. Replies that were
//!   parked are refused: their senders retry at the next controller.

mod addresses;
mod advance;
mod audit;
mod candidates;
mod decide;
mod error;
mod feature_gate;
mod identity;
mod migration;
mod sessions;
mod snapshot;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{Command, Endpoint, MetadataImage, Reply, features};
use stream_quorum::{
    CommittedEntry, InstalledSnapshot, Leadership, MemberChange, Node, ProposeError, QuorumStatus, StepError,
};
use stream_types::{LeaderEpoch, Monotonic, NodeId, Now};

use candidates::Reports;
use sessions::Sessions;
use snapshot::Snapshots;

pub use audit::DescribeChange;
pub use error::ControllerError;
pub use identity::is_expected_node;
pub use sessions::{FenceCause, Fenced};
pub use snapshot::SnapshotLimits;

/// One node's part in the metadata quorum. `Token` is whatever the caller wants back with a reply.
#[derive(Debug)]
pub struct QuorumController<Token> {
    node: Node,
    /// This broker's own configuration.
    static_config: Arc<StaticConfig>,
    /// Holds committed records only.
    committed: Arc<MetadataImage>,
    committed_index: u64,
    /// What commands are decided on.
    speculative: Arc<MetadataImage>,
    last_proposed: u64,
    snapshots: Snapshots,
    leading: Option<LeaderEpoch>,
    /// Whether the record that begins this leader's term is proposed.
    has_begun_term: bool,
    /// Commands that arrived while no leader was known.
    waiting_for_leader: Vec<(Command, Token)>,
    parked: VecDeque<Parked<Token>>,
    refused: Vec<Refused<Token>>,
    sessions: Sessions,
    reports: Reports,
    /// The controller listeners that this node knows.
    endpoints: BTreeMap<NodeId, Endpoint>,
    describe_change: DescribeChange,
}

/// A reply that waits for its entry.
#[derive(Debug)]
pub struct Parked<Token> {
    /// Raft index of the newest entry that the reply depends on.
    pub index: u64,
    /// The result of the command.
    pub reply: Reply,
    /// Identifies the command's sender.
    pub token: Token,
}

/// A command that this node cannot complete. Its sender gets NOT_CONTROLLER.
#[derive(Debug)]
pub struct Refused<Token> {
    /// Identifies the command's sender.
    pub token: Token,
    /// The failure to log, if there was one.
    pub reason: Option<String>,
}

/// The effects of one `advance`. The caller sends the messages, applies the committed image, and only then sends the replies.
#[derive(Debug)]
pub struct Turn<Token> {
    /// The committed image was replaced by this snapshot.
    pub installed: Option<InstalledSnapshot>,
    /// Entries that are part of the committed image now.
    pub committed: Vec<CommittedEntry>,
    /// The new leadership, if it has changed.
    pub leadership: Option<Leadership>,
    /// What to send to other nodes.
    pub messages: Vec<(NodeId, Bytes)>,
    /// Replies whose entries are committed.
    pub replies: Vec<Parked<Token>>,
    /// Commands that fail with NOT_CONTROLLER.
    pub refused: Vec<Refused<Token>>,
    /// Whether a snapshot was written, if one was due.
    pub snapshot: Option<Result<(), String>>,
    /// There was nothing to do: the caller waits for the next event or deadline.
    pub is_idle: bool,
}

impl<Token> Turn<Token> {
    /// Whether there is a committed image that the caller does not know.
    pub fn has_image(&self) -> bool {
        self.installed.is_some()
            || self.leadership.is_some()
            || self.committed.iter().any(|entry| !entry.data.is_empty())
    }
}

impl<Token> QuorumController<Token> {
    /// A controller over an open metadata log. `image` is the state before the first record.
    pub fn new(
        mut node: Node,
        image: MetadataImage,
        static_config: Arc<StaticConfig>,
        snapshot_entries: u64,
    ) -> QuorumController<Token> {
        node.set_supported_level(features::HANZO_VERSION_LATEST);
        let image = Arc::new(image);
        QuorumController {
            node,
            static_config,
            committed: Arc::clone(&image),
            committed_index: 0,
            speculative: image,
            last_proposed: 0,
            snapshots: Snapshots::new(snapshot_entries),
            leading: None,
            has_begun_term: false,
            waiting_for_leader: Vec::new(),
            parked: VecDeque::new(),
            refused: Vec::new(),
            sessions: Sessions::default(),
            reports: Reports::new(),
            endpoints: BTreeMap::new(),
            describe_change: |_, _| Vec::new(),
        }
    }

    /// Sets this node's `hanzo.metadata.max.bytes`. The active controller enforces the lowest one that a member has reported.
    #[must_use]
    pub fn with_metadata_bytes_max(mut self, bytes: u64) -> QuorumController<Token> {
        self.node.set_state_bytes_max(bytes);
        self
    }

    /// The committed image.
    pub fn committed(&self) -> &Arc<MetadataImage> {
        &self.committed
    }

    /// Raft index of the newest entry that the committed image holds.
    pub fn committed_index(&self) -> u64 {
        self.committed_index
    }

    /// The image that commands are decided on.
    pub fn speculative(&self) -> &Arc<MetadataImage> {
        &self.speculative
    }

    /// Raft index of the newest entry that the speculative image holds.
    pub fn last_proposed(&self) -> u64 {
        self.last_proposed
    }

    /// The epoch in which this node leads.
    pub fn leading(&self) -> Option<LeaderEpoch> {
        self.leading
    }

    /// Whether the metadata log is being copied again. The broker must not apply the committed image meanwhile.
    pub fn is_rejoining(&self) -> bool {
        self.node.is_rejoining()
    }

    /// The quorum's status, as this node sees it.
    pub fn status(&self) -> QuorumStatus {
        self.node.status()
    }

    /// When the next `tick` is due. `None` if no timer runs: a single node has no heartbeats to send.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.node.next_deadline().into_iter().chain(self.snapshots.deadline()).min()
    }

    /// Runs the timers of Raft and of the brokers' sessions.
    pub fn tick(&mut self, now: Now) {
        self.node.tick(now);
        self.track_contacts(now.monotonic);
        self.fence_silent(now.monotonic);
        self.record_endpoints();
    }

    /// Processes a Raft message from another node.
    ///
    /// # Errors
    /// When it is no message of this quorum; nothing has changed then.
    pub fn step(&mut self, from: NodeId, message: Bytes) -> Result<(), StepError> {
        self.node.step(from, message)?;
        if self.node.leader() == Some(from) {
            self.sessions.heard_leader(from);
        }
        Ok(())
    }

    /// What another thread may send, repeatedly, while [`QuorumController::advance`] waits for the disk.
    pub fn keep_alives(&self) -> Vec<(NodeId, Bytes)> {
        self.node.keep_alives()
    }

    /// Starts a change of the quorum's voters; [`QuorumController::status`] shows when it is done.
    ///
    /// # Errors
    /// When this node does not lead, another change is under way, or there is no such replica.
    pub fn change_members(&mut self, change: MemberChange) -> Result<(), ProposeError> {
        self.node.change_members(change).map(drop)
    }

    /// The last call before a clean stop, after an idle turn.
    ///
    /// # Errors
    /// On an I/O error. The next start is then like one after a crash.
    pub fn close(&mut self) -> Result<(), ControllerError> {
        Ok(self.node.close()?)
    }

    /// Starts a leadership transfer. Returns false if this node does not lead, or no other voter can take over.
    pub fn resign(&mut self) -> bool {
        self.node.resign()
    }
}
