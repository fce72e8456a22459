//! NodeMessage (key 10,000): requests between nodes, outside Kafka's protocol, and the table of their kinds. It is not advertised.

use bytes::Bytes;
use stream_codec::{Str, messages};

use crate::api::request;

request!(NodeMessage: NodeMessageRequest => NodeMessageResponse);

messages! {
    /// Request of NodeMessage.
    NodeMessageRequest, versions 0..=0, flexible 0 {
        sender_id: i32;
        sender_address: Str;
        kind: i8;
        content: Bytes;
    }

    /// Response of NodeMessage.
    NodeMessageResponse, versions 0..=0, flexible 0 {
        error_code: i16;
        content: Bytes;
    }
}

/// The listeners that serve a kind. Others reject it as an unknown one, with INVALID_REQUEST.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedOn {
    /// Controller listeners.
    Controller,
    /// Broker listeners.
    Broker,
    /// Both.
    Any,
}

/// The ACL that the sender needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// ClusterAction on the cluster: the sender is a node.
    ClusterAction,
    /// Describe on the cluster.
    DescribeCluster,
    /// Alter on the cluster.
    AlterCluster,
    /// Describe on the group that the content names.
    DescribeGroup,
    /// Describe on the topic that the content names.
    DescribeTopic,
    /// Read on the topics that the request covers, which its handler checks.
    ReadTopics,
    /// It depends on the request, and its handler checks it.
    ByHandler,
}

/// Whether client quotas count a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quotas {
    /// It is a client's request.
    Apply,
    /// It is traffic between nodes.
    Exempt,
}

macro_rules! kinds {
    ($($(#[$doc:meta])+ $code:literal $name:ident: $served_on:ident, $permission:ident, $quotas:ident;)+) => {
        /// What a NodeMessage contains. Codes are never reused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum MessageKind {
            $($(#[$doc])+ $name,)+
        }

        impl MessageKind {
            /// `None` for a kind of a newer release.
            pub fn from_code(code: i8) -> Option<MessageKind> {
                match code {
                    $($code => Some(MessageKind::$name),)+
                    _ => None,
                }
            }

            /// Its number on the wire.
            pub fn code(self) -> i8 {
                match self { $(MessageKind::$name => $code,)+ }
            }

            /// The listeners that serve it.
            pub fn served_on(self) -> ServedOn {
                match self { $(MessageKind::$name => ServedOn::$served_on,)+ }
            }

            /// What its sender needs.
            pub fn permission(self) -> Permission {
                match self { $(MessageKind::$name => Permission::$permission,)+ }
            }

            /// Whether client quotas count it.
            pub fn quotas(self) -> Quotas {
                match self { $(MessageKind::$name => Quotas::$quotas,)+ }
            }
        }
    };
}

kinds! {
    /// A Raft message of the metadata quorum.
    0 Quorum: Controller, ClusterAction, Exempt;
    /// A metadata change, for the active controller.
    1 Command: Controller, ClusterAction, Exempt;
    /// The quorum as the active controller sees it.
    2 QuorumStatus: Controller, ClusterAction, Exempt;
    /// A change of the voters, for the active controller.
    3 ChangeVoters: Controller, ClusterAction, Exempt;
    /// The Raft messages for a node without a controller listener.
    4 PollQuorum: Controller, ClusterAction, Exempt;
    /// A schema registry request, for the leader of `_schemas`.
    5 Registry: Any, ClusterAction, Exempt;
    /// The addresses of the voters, from any controller.
    6 Voters: Controller, ClusterAction, Exempt;
    /// A voter's wall clock, in milliseconds since 1970.
    7 Clock: Controller, ClusterAction, Exempt;
    /// The voters that a dedicated controller cannot connect to, for `cluster check`.
    8 UnreachableVoters: Controller, ClusterAction, Exempt;
    /// Operations on the state of share partitions, for their share coordinator.
    40 ShareState: Broker, ClusterAction, Exempt;
    /// A topic whose state a share group lacks, for the group's coordinator.
    41 ShareSubscribe: Broker, ClusterAction, Exempt;
    /// Share partitions whose state was reset or deleted, for their leaders.
    42 ShareStateReset: Broker, ClusterAction, Exempt;
    /// Share partitions with unwritten dead letters, for their leaders.
    43 ShareArchiving: Broker, ClusterAction, Exempt;
    /// An HTTP worker's acquisition, for a leader.
    45 QueueAcquire: Broker, ClusterAction, Exempt;
    /// A long poll until a leader has records for a share group.
    46 QueueWatch: Broker, ClusterAction, Exempt;
    /// An HTTP worker's receipts, for their leader.
    47 QueueAcknowledge: Broker, ClusterAction, Exempt;
    /// The locked and waiting records of a share group, from a leader. The request has the group's id.
    48 InFlight: Broker, DescribeGroup, Apply;
    /// What became of a share group's records on one broker, and why it is stalled.
    49 QueueActivity: Broker, DescribeGroup, Apply;
    /// The locks and backoffs of a share partition, for its next leader.
    50 QueueHandover: Broker, ClusterAction, Exempt;
    /// A group's lag and the age of its oldest unread record, by partition.
    51 GroupBacklogs: Any, DescribeGroup, Apply;
    /// A broker's findings for `cluster status`. The request has the time for its probes, in decimal milliseconds.
    64 Findings: Broker, DescribeCluster, Apply;
    /// Whether the sender has a vote or a replica.
    65 KnownNode: Controller, ClusterAction, Exempt;
    /// Audit events, for the leader of the audit topic.
    66 AuditEvents: Any, ClusterAction, Exempt;
    /// A batch of a broker's own records, for the partition's leader.
    67 AppendRecords: Broker, ClusterAction, Exempt;
    /// A long poll for the committed records of `_schemas`, for its leader.
    68 ReadSchemas: Broker, ClusterAction, Exempt;
    /// The whole cluster's facts for the warnings of `cluster status`.
    69 Symptoms: Broker, DescribeCluster, Apply;
    /// The backlogs at committed offsets, for a replica.
    70 Backlogs: Any, ClusterAction, Exempt;
    /// The records that were deleted before a group had read them. The request has the group's id.
    71 LostRecords: Any, DescribeGroup, Apply;
    /// A Kafka request in the name of a console's user.
    72 ForwardedRequest: Any, ClusterAction, Exempt;
    /// A query for a report, in the name of a console's user.
    73 ForwardedQuery: Any, ClusterAction, Exempt;
    /// A leader's log start, and whether it holds a batch.
    74 LeaderLogs: Any, ClusterAction, Exempt;
    /// Whether the receiver has the sender's node id.
    75 DuplicateBroker: Any, ClusterAction, Exempt;
    /// The committed batches that a damaged log lacks, for any replica.
    76 LogRange: Any, ClusterAction, Exempt;
    /// Gives up the records that a partition has lost, for each of its replicas.
    77 AcceptLoss: Broker, AlterCluster, Apply;
    /// Spends the token of a console's preview, for the broker that made it.
    78 TakePlan: Broker, ClusterAction, Exempt;
    /// A request for the coordinator of an archive's group.
    80 ArchiveGroup: Any, ClusterAction, Exempt;
    /// Begins to restore a topic from the backups.
    81 RestoreTopic: Broker, AlterCluster, Apply;
    /// How far that has come. The request has the new topic's name.
    82 RestoreProgress: Broker, AlterCluster, Apply;
    /// For how long a deletion could be undone. The request has the topic's name.
    83 UndoWindow: Broker, DescribeTopic, Apply;
    /// The kept backups. This request and the next three have their timeout, in decimal milliseconds.
    84 ListBackups: Broker, DescribeCluster, Apply;
    /// A backup of the receiver, at once.
    85 BackUpNow: Broker, AlterCluster, Apply;
    /// Makes the receiver's cluster the writer of its object store.
    86 TakeOverStore: Broker, AlterCluster, Apply;
    /// Makes it the writer of its archive.
    87 TakeOverArchive: Broker, AlterCluster, Apply;
    /// A request of a topic's restore, for leaders and group coordinators.
    88 RestorePeer: Broker, ClusterAction, Exempt;
    /// What the receiver finds in its object store, for a broker that may have another.
    89 InspectStore: Broker, ClusterAction, Exempt;
    /// A transactional batch that a leader has rejected, for the transaction's coordinator.
    90 RejectedBatch: Broker, ClusterAction, Exempt;
    /// The open transactions that hold offsets of a group. The request has the group's id.
    91 PendingOffsets: Broker, DescribeGroup, Apply;
    /// The last transactions of some producers, for a log that was restored from its backup.
    92 LastTransactions: Broker, ClusterAction, Exempt;
    /// The positions of a group that holds retention, for its coordinator.
    94 GroupPositions: Broker, ClusterAction, Exempt;
    /// A replica's disk has no room for held segments, for the partition's leader.
    95 ReleaseHold: Broker, ClusterAction, Exempt;
    /// What the groups that a topic names hold of it. The request has the topic's name.
    96 TopicHolds: Broker, DescribeTopic, Apply;
    /// What a group holds of the topics that name it. The request has the group's id.
    97 GroupHolds: Broker, DescribeGroup, Apply;
    /// A step of `topics erase`, on the receiver's replicas of a topic.
    98 EraseKey: Broker, ByHandler, Apply;
    /// Whether the sender may describe every transactional id, and so can tell that a transaction is hanging.
    99 SeesAllTransactions: Broker, ByHandler, Apply;
    /// The names of the users whose passwords are in a broker's configuration.
    100 DeclaredUsers: Broker, DescribeCluster, Apply;
    /// Which stored SCRAM credentials equal the passwords in a broker's configuration.
    101 RedundantCredentials: Any, ClusterAction, Exempt;
    /// The ACLs that a broker's catalog declares, and so adds at each start.
    102 DeclaredAcls: Broker, DescribeCluster, Apply;
    /// The names of the PLAIN users in a broker's JAAS configuration.
    103 JaasUsers: Broker, DescribeCluster, Apply;
    /// The salts of a user's stored SCRAM credentials, for a command that sets its password. The request has the user's name.
    106 ScramSalts: Any, AlterCluster, Apply;
    /// Whether stored SCRAM credentials are of the sender's passwords. It tests guesses, so it needs the right to replace them.
    107 ComparePasswords: Broker, AlterCluster, Apply;
    /// What another retention would delete of some partitions, and when, for their leader.
    108 ForecastRetention: Any, ByHandler, Apply;
    /// Whether subjects have a schema to validate with.
    109 HaveSchemas: Broker, ByHandler, Apply;
    /// Starts, promotes or demotes mirror topics, for the mirror coordinator.
    110 MirrorChange: Broker, AlterCluster, Apply;
    /// The state of all mirrors, for the mirror coordinator.
    111 MirrorStatus: Broker, DescribeCluster, Apply;
    /// The promotion offsets, for a former primary that rejoins.
    112 MirrorPromotions: Broker, DescribeCluster, Apply;
    /// Offsets and records of the source, for `mirror verify`.
    113 MirrorVerify: Broker, ReadTopics, Apply;
    /// A request of the mirror coordinator for leaders and group coordinators.
    114 MirrorPeer: Broker, ClusterAction, Exempt;
    /// This cluster's role and epoch, and the demoted partitions that the receiver leads, for the other cluster of a pair.
    115 MirrorRole: Broker, DescribeCluster, Apply;
    /// AppendRecords for the dead letters of a priority topic, which may use the disk's headroom.
    120 AppendPriorityRecords: Broker, ClusterAction, Exempt;
    /// Whether the receiver's replica of a partition has room for producers.
    121 ReplicaHasRoom: Broker, ClusterAction, Exempt;
    /// Whether partitions would take a producer's records now, for their leader.
    122 CheckPartitions: Broker, ByHandler, Apply;
    /// Whether records match their topics' schemas, for the preview of a replay.
    123 ValidateRecords: Broker, ByHandler, Apply;
    /// Which stamps of a dead-letter topic count. The request has the topic's name.
    124 StampRules: Broker, DescribeTopic, Apply;
    /// Whether the writers of dead letters may write their targets.
    125 AuthorizeWriters: Broker, ReadTopics, Apply;
    /// The records that a broker has set aside.
    126 ListSetAside: Broker, DescribeCluster, Apply;
    /// Deletes some of them. The request has their paths.
    127 DeleteSetAside: Broker, AlterCluster, Apply;
}
