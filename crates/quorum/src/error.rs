//! What can go wrong in the quorum.

use std::io;

use stream_types::NodeId;

/// An operating error: after any of these but `NoSpaceForSnapshot` the node does nothing any more until it is opened again.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// A file of the metadata directory could not be read.
    #[error("reading {file} of the metadata log failed: {error}")]
    Read {
        /// The file's path.
        file: String,
        /// What the disk answered.
        error: io::Error,
    },
    /// Any other operation on the metadata directory has failed.
    #[error("{action} {file} of the metadata log failed: {error}")]
    Io {
        /// What was tried, as a present participle.
        action: &'static str,
        /// The file's name within the metadata directory.
        file: String,
        /// What the disk answered.
        error: io::Error,
    },
    /// The node goes on without the snapshot.
    #[error("there is no space left in {dir}")]
    NoSpaceForSnapshot {
        /// The metadata directory.
        dir: String,
    },
    /// A file holds bytes that this broker never writes.
    #[error("{file} of the metadata log is corrupt: {reason}")]
    Corrupt {
        /// The file's name within the metadata directory.
        file: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The log ends before an entry that is known to be committed; it is never cut off silently.
    #[error("the metadata log ends at index {last_index}, but entries up to {commit} were committed")]
    CommittedLost {
        /// Last index that could be read.
        last_index: u64,
        /// Highest index that is known to be committed.
        commit: u64,
    },
    /// The log holds entries but the file with term and vote is missing.
    #[error("quorum-state is missing although the metadata log holds {entries} entries")]
    VoteLost {
        /// How many entries the log holds.
        entries: u64,
    },
    /// The directory belongs to another cluster, node or directory id.
    #[error("the metadata log belongs to {field} {stored}, not {configured}")]
    Foreign {
        /// Which id differs.
        field: &'static str,
        /// The id in `quorum-state`.
        stored: String,
        /// The id that was configured.
        configured: String,
    },
    /// The quorum counts this replica among its voters, but its metadata log is empty: the log was
    /// removed without giving the directory a new id.
    #[error(
        "node {witness} counts this directory as a voter, but its metadata log is empty: it needs a new directory.id"
    )]
    LogRemoved {
        /// The node that said so.
        witness: NodeId,
    },
    /// The leader lacks entries that are committed here. The next [`crate::Node::open`] moves this log aside.
    #[error(
        "the active controller, node {leader}, lacks metadata that is committed on this node: the quorum was restored to an older state"
    )]
    Diverged {
        /// The leader.
        leader: NodeId,
    },
    /// This replica was a voter before the quorum was recovered without it.
    #[error(
        "node {witness} reports that recover-quorum removed this voter: to rejoin with its partitions, move hanzo-metadata out of its log directory"
    )]
    Expelled {
        /// The node that reported it.
        witness: NodeId,
    },
    /// Another process is a member with this node's id.
    #[error(
        "DUPLICATE_BROKER_REGISTRATION: node {witness} reports that another node with this node.id is running: give this one its own"
    )]
    Duplicate {
        /// The node that reported it.
        witness: NodeId,
    },
    /// An earlier error stopped this node.
    #[error("the metadata log stopped after an earlier storage error")]
    Stopped,
    /// The Raft library refused something that is ours to get right.
    #[error("raft: {0}")]
    Raft(String),
}

impl QuorumError {
    /// Whether the log's files are damaged, so that only a copy from another node helps.
    pub fn is_damage(&self) -> bool {
        const EIO: i32 = 5;
        match self {
            QuorumError::Corrupt { .. } | QuorumError::CommittedLost { .. } | QuorumError::VoteLost { .. } => true,
            QuorumError::Read { error, .. } => error.raw_os_error() == Some(EIO),
            _ => false,
        }
    }
}

/// Why an entry was not accepted. Nothing was written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead, or has not yet committed an entry of its own term.
    #[error("not the leader of the metadata log")]
    NotLeader {
        /// Who leads, if that is known.
        leader: Option<NodeId>,
    },
    /// The entry is larger than [`crate::Node::ENTRY_BYTES_MAX`].
    #[error("an entry of {bytes} bytes is too large")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// Too many bytes wait to be committed, or leadership is being handed over: try again.
    #[error("too many entries are waiting to be committed")]
    Busy,
    /// A change of the voters or learners is under way: try again.
    #[error("another change of the quorum's voters is in progress")]
    ChangeInProgress,
    /// The replica is not a member, so that it cannot be promoted or removed.
    #[error("no such replica in the quorum")]
    UnknownReplica,
    /// The replica already is what it was to become.
    #[error("the replica already is a member")]
    DuplicateReplica,
    /// The last voter cannot be removed.
    #[error("the last voter cannot be removed")]
    LastVoter,
}

/// Why a peer's message was dropped. The peer is at fault, except for [`StepError::EntriesLost`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StepError {
    /// The bytes are not a message of this protocol.
    #[error("malformed quorum message: {reason}")]
    Malformed {
        /// What is wrong with it.
        reason: String,
    },
    /// The peer belongs to another cluster.
    #[error("it belongs to cluster {theirs}, and this node to {ours}: see controller.quorum.voters of both")]
    ClusterIdMismatch {
        /// Our cluster id.
        ours: String,
        /// The peer's.
        theirs: String,
    },
    /// The message claims to come from another node than the connection.
    #[error("the message claims to come from node {claimed}")]
    WrongSender {
        /// The node that the message names.
        claimed: NodeId,
    },
    /// The peer takes this node for another one.
    #[error(
        "it expects node {meant} at this address, but node.id is {ours} here: see node.id and controller.quorum.voters"
    )]
    WrongReceiver {
        /// The node that the message is for.
        meant: NodeId,
        /// This node.
        ours: NodeId,
    },
    /// Somebody else with the peer's id is a member, and is alive.
    #[error("another node with this node.id is in the cluster: one of the two needs another node.id")]
    SecondOfItsId,
    /// Nodes that are to found a cluster do not agree on who votes in it.
    #[error(
        "it lists the voters {theirs}, and this node {ours}: they form a cluster once controller.quorum.voters is the same on all of them"
    )]
    OtherVoters {
        /// The nodes that this one lists.
        ours: String,
        /// The nodes that the peer lists.
        theirs: String,
    },
    /// Two quorums have the same cluster id.
    #[error(
        "it leads a cluster of its own with the same id: keep the one that has your topics, and start the nodes of the other with empty data directories"
    )]
    OtherQuorum,
    /// The peer was a voter before the quorum was recovered without it.
    #[error(
        "recover-quorum removed it from the voters: it can rejoin once hanzo-metadata is moved out of its log directory"
    )]
    Expelled,
    /// The peer has recovered the quorum, although a majority was running.
    #[error(
        "recover-quorum was run on it, but this quorum has a majority and goes on: stop that node, move its hanzo-metadata out of its log directory, and start it again"
    )]
    NeedlessRecovery,
    /// Two clusters were founded with the same cluster id.
    #[error(
        "it has the same cluster id, but its cluster was founded separately, as when nodes start without their volumes: stop the nodes of the wrong one, and give them their volumes back or empty them"
    )]
    OtherFounding,
    /// This node lacks entries that it had acknowledged. The leader replicates them again.
    #[error(
        "the metadata log ends at offset {last_index}, but this node had acknowledged {acknowledged}: it was restored from a backup or lost data, and copies the rest from the active controller"
    )]
    EntriesLost {
        /// The last index of this log.
        last_index: u64,
        /// The index that the leader remembers.
        acknowledged: u64,
    },
    /// A well-formed message that no correct peer sends.
    #[error("impossible quorum message: {reason}")]
    Impossible {
        /// What is impossible about it.
        reason: &'static str,
    },
    /// An earlier storage error stopped this node.
    #[error("the metadata log stopped after an earlier storage error")]
    Stopped,
}
