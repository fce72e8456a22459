//! The kinds of problems and notes that `cluster status` and the console report, in one table.
//!
//! Names are part of the interface: scripts and alerts match them, and brokers of different releases exchange them.
//! A test keeps docs/problems.md in step with the table.

use std::fmt;

/// What a kind means for the cluster's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// Clients fail, whatever the state of the partitions is.
    Outage,
    /// The cluster is unhealthy. It is an outage only if it stops a partition.
    Problem,
    /// The broker that reports it decides between a problem and a note.
    Varies,
    /// A forecast, or trouble of clients. The cluster stays healthy.
    Warning,
    /// Only shown.
    Note,
}

/// Whether a kind's messages may go into a support bundle.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    Public,
    /// It can quote a client, a record or the store's response to credentials. A rejected user name may be a password.
    Private,
}

struct Row<'a> {
    name: &'a str,
    severity: Severity,
    message: Message,
    manual: &'static str,
    next_step: &'static str,
}

macro_rules! kinds {
    ($($variant:ident = $name:literal, $severity:ident, $message:ident, $manual:literal, $next_step:literal;)*) => {
        /// The kind of a problem, a warning or a note.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum ProblemKind {
            $(#[doc = $name] $variant,)*
            /// From a broker of a later release.
            Unknown(String),
        }

        impl ProblemKind {
            /// Every kind of this release.
            pub const ALL: &[ProblemKind] = &[$(ProblemKind::$variant,)*];

            fn row(&self) -> Row<'_> {
                match self {
                    $(ProblemKind::$variant => Row {
                        name: $name,
                        severity: Severity::$severity,
                        message: Message::$message,
                        manual: $manual,
                        next_step: $next_step,
                    },)*
                    ProblemKind::Unknown(name) => Row {
                        name,
                        severity: Severity::Varies,
                        message: Message::Private,
                        manual: "problems.md",
                        next_step: "A newer broker reports this: see the manual of its release.",
                    },
                }
            }
        }
    };
}

impl ProblemKind {
    /// The kind with this name.
    pub fn from_name(name: &str) -> ProblemKind {
        let known = ProblemKind::ALL.iter().find(|kind| kind.name() == name);
        known.cloned().unwrap_or_else(|| ProblemKind::Unknown(name.to_owned()))
    }

    /// As in JSON and metrics, such as `broker-down`.
    pub fn name(&self) -> &str {
        self.row().name
    }

    /// What it means for the cluster's health.
    pub fn severity(&self) -> Severity {
        self.row().severity
    }

    /// What the operator should do, in whole sentences.
    pub fn next_step(&self) -> &'static str {
        self.row().next_step
    }

    /// The section of the manual, such as `docs/storage.md#disk-full`.
    pub fn manual(&self) -> String {
        format!("docs/{}", self.row().manual)
    }

    /// Whether a support bundle must leave its messages out.
    pub fn has_private_message(&self) -> bool {
        self.row().message == Message::Private
    }

    /// Whether a broker that reports it cannot use the object store at all, although other brokers might.
    pub fn is_store_access(&self) -> bool {
        matches!(self, ProblemKind::StoreUnavailable | ProblemKind::StoreDenied | ProblemKind::StoreMissing)
    }
}

impl fmt::Display for ProblemKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

kinds! {
    // Brokers and the quorum.
    BrokerDown = "broker-down", Problem, Public, "problems.md#brokers-and-the-quorum",
        "Start the broker, or check its network. Restart no other broker until it is back.";
    NoBroker = "no-broker", Outage, Public, "problems.md#brokers-and-the-quorum",
        "Start a broker, and read its last log lines.";
    BrokerNotReached = "broker-not-reached", Outage, Public, "problems.md#brokers-and-the-quorum",
        "Start the broker, or check its network and its advertised address.";
    InterBrokerConnection = "inter-broker-connection", Problem, Public, "problems.md#brokers-and-the-quorum",
        "Check the network, and the address, certificate and login of the inter-broker listener.";
    NoQuorumLeader = "no-quorum-leader", Outage, Public, "recovery.md#most-voters-are-lost",
        "Start the voters that are down. Recover the quorum only if their disks are gone.";
    StaleMetadata = "stale-metadata", Varies, Public, "reference/cluster.md#a-leader-that-cannot-serve",
        "Request the status from another broker, and check this one's network.";
    MemoryNearLimit = "memory-near-limit", Warning, Public, "reference/memory.md#the-containers-limit",
        "Raise the container's memory limit, or find what has grown.";
    MetadataLimit = "metadata-limit", Warning, Public, "reference/memory.md#the-metadata",
        "Delete unused topics, configurations, ACLs, quotas or users, or give the node more memory.";
    CoordinatorMemory = "coordinator-memory", Warning, Public, "reference/memory.md#groups-and-transactional-ids",
        "Find the application that makes up new ids, or raise hanzo.memory.bytes.";
    SilentVoter = "silent-voter", Problem, Public, "problems.md#brokers-and-the-quorum",
        "Start the node, or check its controller listener.";
    VoterWithoutVote = "voter-without-vote", Problem, Public, "recovery.md#replace-a-node",
        "Finish replacing the node.";
    StuckCoordinator = "stuck-coordinator", Outage, Public, "problems.md#brokers-and-the-quorum",
        "Check the replicas and the disk of the partition that the broker's log names.";
    DeletionSuspended = "deletion-suspended", Problem, Public, "problems.md#brokers-and-the-quorum",
        "Check retention and ACLs, then resume deletion.";
    NotReady = "not-ready", Outage, Public, "problems.md#brokers-and-the-quorum",
        "The broker's log shows its progress.";
    JoiningNode = "joining-node", Note, Public, "reference/cluster.md#new-nodes",
        "Wait, or read that node's log.";
    UpgradePending = "upgrade-pending", Note, Public, "upgrade.md#enable-the-new-features",
        "Enable the new features when no rollback is needed.";
    UnknownKey = "unknown-key", Note, Public, "configuration.md",
        "Correct the key.";
    ClockAhead = "clock-ahead", Note, Public, "problems.md#notes",
        "Check the broker's clock.";
    MissingWarnings = "missing-warnings", Note, Public, "problems.md#warnings",
        "Request the status again.";

    // Partitions and disks.
    OfflinePartition = "offline-partition", Problem, Public, "problems.md#partitions-and-disks",
        "Read the logs of the brokers that have its replicas.";
    UnderMinIsr = "under-min-isr", Problem, Public, "problems.md#partitions-and-disks",
        "Find the replicas that are out of the ISR.";
    UnderReplicatedPartition = "under-replicated-partition", Problem, Public, "problems.md#partitions-and-disks",
        "Find the replicas that are out of the ISR.";
    OfflineReplica = "offline-replica", Problem, Public, "storage.md#disk-failure",
        "Check the broker's log directories.";
    SingleReplica = "single-replica", Note, Public, "cluster.md#reassign-partitions",
        "Raise the replication factor.";
    UnderusedBroker = "underused-broker", Note, Public, "cluster.md#add-a-broker",
        "Balance the replicas across the brokers.";
    ReplicaLimit = "replica-limit", Warning, Public, "reference/cluster.md#the-replica-limit",
        "Delete topics, add brokers, or give the broker more memory.";
    AwaitedReplica = "awaited-replica", Problem, Public, "recovery.md#a-partition-waits-for-a-replica",
        "Start that broker, or give up its records.";
    AwaitedBackup = "awaited-backup", Problem, Public, "storage.md#accept-a-loss",
        "Fix the object store, or accept the loss.";
    ReplicaDiverged = "replica-diverged", Problem, Public, "storage.md#a-replica-has-records-that-its-leader-lacks",
        "If it lasts, choose the leader's log.";
    FullLogDirectory = "full-log-directory", Outage, Public, "storage.md#disk-full",
        "Free disk space, or shorten the retention of the largest topics.";
    FailedLogDirectory = "failed-log-directory", Outage, Public, "storage.md#disk-failure",
        "Repair the disk, then restart the broker.";
    HungLogDirectory = "hung-log-directory", Outage, Public, "storage.md#hung-disk",
        "Repair the disk, then restart the broker.";
    SlowLogDirectory = "slow-log-directory", Varies, Public, "storage.md#slow-disk",
        "Check the volume, or stop the broker.";
    FillingLogDirectory = "filling-log-directory", Warning, Public, "storage.md#disk-full",
        "A full disk rejects records. Free disk space, or shorten the retention of the largest topics.";
    NearlyFullLogDirectory = "nearly-full-log-directory", Warning, Public, "storage.md#disk-full",
        "A full disk rejects records. Free disk space, or shorten the retention of the largest topics.";
    RetentionExceedsDisk = "retention-exceeds-disk", Warning, Public, "problems.md#warnings",
        "Lower the topic's size limit, or grow the disk.";
    SegmentsDoNotRoll = "segments-do-not-roll", Warning, Public, "problems.md#warnings",
        "Lower segment.ms or segment.bytes.";
    RetentionOverdue = "retention-overdue", Note, Public, "reference/storage.md#how-long-an-expired-record-remains",
        "Remove what keeps the records from expiring.";
    DataOnNoVolume = "data-on-no-volume", Note, Public, "containers.md#where-the-data-goes",
        "Mount a volume.";
    UnreadableLog = "unreadable-log", Problem, Public, "storage.md#unreadable-files",
        "Correct the file's owner or mode.";
    DamagedLog = "damaged-log", Problem, Public, "storage.md#damaged-files",
        "Wait for the repair. If no copy has the records, accept the loss.";
    CheckpointDamaged = "checkpoint-damaged", Note, Public, "reference/storage.md#checkpoints",
        "Check the disk.";
    JournalDamaged = "journal-damaged", Note, Public, "reference/storage.md#the-journal",
        "Check the disk.";
    RecordsLost = "records-lost", Problem, Public, "storage.md#accept-a-loss",
        "Tell the topic's owners, and accept the loss.";
    LostRecords = "lost-records", Note, Public, "problems.md#notes",
        "Tell the topic's owners.";
    RecordsSetAside = "records-set-aside", Varies, Public, "storage.md#records-that-were-set-aside",
        "Read the records, then delete the copy.";
    ReplicaKept = "replica-kept", Note, Public, "reference/storage.md#logs-of-reassigned-partitions",
        "Check the partition's new replicas.";
    StrayPartitions = "stray-partitions", Note, Public, "problems.md#notes",
        "Read the directories before you delete them.";
    CordonWithoutEffect = "cordon-without-effect", Problem, Public, "problems.md#partitions-and-disks",
        "Correct cordoned.log.dirs.";

    // Consumers, transactions and queues.
    GroupAboutToLoseRecords = "group-about-to-lose-records", Problem, Public, "operations.md#consumer-lag",
        "Add consumers, or increase the topic's retention.";
    GroupLostRecords = "group-lost-records", Warning, Public, "operations.md#consumer-lag",
        "Add consumers, or increase the topic's retention.";
    GroupFallingBehind = "group-falling-behind", Warning, Public, "operations.md#consumer-lag",
        "Add consumers, or increase the topic's retention.";
    GroupStuck = "group-stuck", Warning, Public, "operations.md#a-stuck-consumer",
        "Read the member's log, and look at the record.";
    GroupRebalancing = "group-rebalancing", Warning, Public, "problems.md#warnings",
        "Usually a consumer exceeds max.poll.interval.ms, or keeps restarting.";
    RetentionHoldAtRisk = "retention-hold-at-risk", Problem, Public, "retention-groups.md#what-can-go-wrong",
        "Let the group catch up, or raise the limit of the hold.";
    RetentionHoldDeletedRecords = "retention-hold-deleted-records", Problem, Public,
        "retention-groups.md#what-can-go-wrong",
        "Tell the group's owners, and let it catch up.";
    OpenTransaction = "open-transaction", Note, Public, "transactions.md#operating-transactions",
        "Check its producer.";
    LateTransaction = "late-transaction", Problem, Public, "transactions.md#operating-transactions",
        "Abort the transaction.";
    HangingTransactionAborted = "hanging-transaction-aborted", Note, Public, "transactions.md#operating-transactions",
        "Check its producer.";
    TransactionalIdLimit = "transactional-id-limit", Problem, Public, "reference/producing.md#limits-of-transactions",
        "Find the producer that keeps creating ids, or raise the limit.";
    DeadLettersBlocked = "dead-letters-blocked", Problem, Private, "queues.md#what-can-go-wrong",
        "Make the queue's dead-letter topic writable.";
    QueueAtLimit = "queue-at-limit", Problem, Public, "queues.md#what-can-go-wrong",
        "Fix what fails the tasks, or raise the limit.";
    QueueRetriesExhausted = "queue-retries-exhausted", Warning, Public, "queues.md#what-can-go-wrong",
        "Fix what fails the tasks, or give the queue a dead-letter topic.";
    QueueStateUnwritable = "queue-state-unwritable", Problem, Public, "queues.md#what-can-go-wrong",
        "Bring back the replicas of __share_group_state.";
    QueueRecordsDeleted = "queue-records-deleted", Varies, Public, "queues.md#what-can-go-wrong",
        "Tell the queue's owners, and make retention wait for it.";

    // Producers and capture.
    InvalidRecords = "invalid-records", Warning, Public, "validation.md#replay-dead-letters",
        "Fix the producer, then replay its dead letters.";
    RecordsRefused = "records-refused", Warning, Public, "problems.md#warnings",
        "Fix the client or the limit.";
    ExpiredOnArrival = "expired-on-arrival", Warning, Public, "reference/storage.md#records-that-arrive-expired",
        "Fix the producer's timestamps, or raise the topic's retention.";
    ProducersRejected = "producers-rejected", Warning, Public, "reference/memory.md#producers",
        "Make the application reuse its producers, or give producer state more memory.";
    ProducersEvicted = "producers-evicted", Note, Public, "reference/memory.md#producers",
        "Make the application reuse its producers.";
    DedupWindowShortened = "dedup-window-shortened", Problem, Public, "deduplication.md#memory",
        "Give deduplication more memory, or shorten the window.";
    DedupWindowIncomplete = "dedup-window-incomplete", Note, Public, "deduplication.md",
        "Wait for one window.";
    DedupKeylessRecords = "dedup-keyless-records", Note, Public, "deduplication.md",
        "Give the records a key.";
    Capture = "capture", Note, Public, "capture.md#monitoring",
        "Nothing needs to be done.";
    CaptureTopicMissing = "capture-topic-missing", Problem, Private, "capture.md#monitoring",
        "Create the topic.";
    CaptureFailing = "capture-failing", Problem, Private, "capture.md#monitoring",
        "Make the partitions of capture's topic writable.";
    CaptureUnavailable = "capture-unavailable", Note, Private, "capture.md#monitoring",
        "If it lasts, check the broker's load and memory.";
    CaptureRejections = "capture-rejections", Note, Private, "capture.md#monitoring",
        "Check the senders' tokens and paths.";
    CaptureStatic = "capture-static", Note, Private, "capture.md",
        "Check hanzo.capture.static.";
    CaptureTimestamps = "capture-timestamps", Note, Private, "capture.md#monitoring",
        "Check the senders' clocks.";

    // The object store and backups.
    Store = "store", Note, Public, "object-storage.md",
        "Nothing needs to be done.";
    StoreClone = "store-clone", Note, Public, "problems.md#notes",
        "Nothing needs to be done.";
    StoreLag = "store-lag", Note, Public, "object-storage.md#failures",
        "Check the store's speed.";
    StoreFailover = "store-failover", Note, Public, "object-storage.md#failures",
        "Stop this broker only if the others reach the store.";
    StoreUnavailable = "store-unavailable", Problem, Public, "object-storage.md#failures",
        "Check the store and the network. The broker retries, and its disks fill meanwhile.";
    StoreTask = "store-task", Problem, Public, "object-storage.md#failures",
        "The broker retries. If that goes on, read its log.";
    StoreDenied = "store-denied", Problem, Private, "object-storage.md#failures",
        "Correct the credentials or their permissions. The disks fill meanwhile.";
    StoreMissing = "store-missing", Problem, Public, "object-storage.md#failures",
        "Correct hanzo.store.url, or bring the store back. The disks fill meanwhile.";
    StoreUnsupported = "store-unsupported", Problem, Public, "object-storage.md#failures",
        "Use a store that supports conditional writes.";
    StoreObject = "store-object", Problem, Public, "object-storage.md#failures",
        "Unless the broker repairs the object, put it back, or accept the loss.";
    StoreOwner = "store-owner", Problem, Public, "backup.md#one-writer",
        "Decide which cluster may write to this store. Until then this one has no backup.";
    Backup = "backup", Note, Public, "backup.md#monitoring",
        "Nothing needs to be done.";
    BackupBehind = "backup-behind", Problem, Public, "backup.md#monitoring",
        "Find out why uploads fail or are slow.";
    BackupOverdue = "backup-overdue", Problem, Public, "backup.md#monitoring",
        "Find out why uploads fail or are slow.";
    Restored = "restored", Note, Public, "backup.md#restore",
        "Nothing needs to be done.";
    RestoredEmpty = "restored-empty", Note, Public, "reference/backup.md#what-is-restored",
        "Tell the topics' owners.";
    UndoIncomplete = "undo-incomplete", Note, Public, "undo.md#what-can-go-wrong",
        "Expect a restore of that topic to lack records.";
    TopicRestore = "topic-restore", Note, Public, "undo.md",
        "Nothing needs to be done.";
    TopicRestoreStalled = "topic-restore-stalled", Problem, Public, "undo.md#what-can-go-wrong",
        "Remove the obstacle. The restore then goes on.";
    TieringDisabled = "tiering-disabled", Problem, Public, "tiered-storage.md",
        "Configure the store and tiering on every broker.";
    ArchiveWithoutStore = "archive-without-store", Problem, Public, "object-storage.md",
        "Configure the store on every broker.";
    ArchiveGap = "archive-gap", Problem, Public, "archive.md#monitoring",
        "Tell the archive's readers which offsets were reused.";
    ArchiveGroup = "archive-group", Note, Public, "archive.md",
        "Check the archive's group.";

    // Mirrors.
    Mirror = "mirror", Note, Public, "mirror.md#monitoring",
        "Nothing needs to be done.";
    MirrorSource = "mirror-source", Problem, Public, "mirror.md#monitoring",
        "Check the source cluster, and the mirror's login there.";
    MirrorFailed = "mirror-failed", Problem, Public, "mirror.md#monitoring",
        "Decide which cluster's records to keep.";
    MirrorStalled = "mirror-stalled", Problem, Public, "mirror.md#monitoring",
        "Check that partition in both clusters.";
    MirrorIncomplete = "mirror-incomplete", Problem, Public, "mirror.md#monitoring",
        "Let the copy complete before you promote.";
    MirrorLateRecords = "mirror-late-records", Problem, Public, "mirror.md#monitoring",
        "Stop the producers that still write to the source.";
    MirrorGroupSplit = "mirror-group-split", Problem, Public, "mirror.md#monitoring",
        "Stop the group in one of the clusters.";
    MirrorPeerPromoted = "mirror-peer-promoted", Problem, Public, "standby.md#fail-over",
        "Make one of the clusters a standby again.";
    MirrorWaiting = "mirror-waiting", Note, Public, "mirror.md#monitoring",
        "If it lasts, remove the cause.";
    MirrorSkipped = "mirror-skipped", Note, Public, "mirror.md#the-review",
        "Create here what clients will need.";
    MirrorWritableTopics = "mirror-writable-topics", Note, Public, "mirror.md#monitoring",
        "Check that these topics should exist only here.";
    MirrorDiffers = "mirror-differs", Note, Public, "mirror.md#the-review",
        "Remove the difference before a switch, or skip it.";
    MirrorNearRetention = "mirror-near-retention", Note, Public, "mirror.md#monitoring",
        "Raise retention.ms in the source.";
    MirrorMissedRecords = "mirror-missed-records", Note, Public, "mirror.md#monitoring",
        "Tell the topic's owners.";
    MirrorLastCopy = "mirror-last-copy", Note, Public, "reference/standby.md#one-cluster-has-lost-records",
        "Read the records here, or switch to this cluster.";

    // Security.
    ExpiredCertificate = "expired-certificate", Outage, Public, "security.md#tls",
        "Replace its file; the broker reloads it.";
    ExpiringCertificate = "expiring-certificate", Warning, Public, "security.md#tls",
        "Replace its file; the broker reloads it.";
    CertificateNotReloaded = "certificate-not-reloaded", Problem, Public, "security.md#tls",
        "Correct the file or its permissions. Do not restart the broker before that.";
    IdentityProviderKeys = "identity-provider-keys", Varies, Public, "security.md#oauth",
        "Check the provider's URL, CA and proxy.";
    OverriddenPassword = "overridden-password", Problem, Public, "problems.md#security",
        "Delete the stored user, so that the declared password applies.";
    OpenControllerPort = "open-controller-port", Note, Public, "security.md#the-controller-listener",
        "Require a login on that listener. Until then, let only the nodes reach its port.";
    MissingGroupsClaim = "missing-groups-claim", Warning, Public, "reference/security.md#the-groups-claim",
        "Check hanzo.oauth.groups.claim.name and the provider.";
    ConnectionRejected = "connection-rejected", Warning, Private, "troubleshooting.md#connections-and-logins",
        "Compare the client's settings with the listener's.";
    AuthenticationFailed = "authentication-failed", Warning, Private, "troubleshooting.md#connections-and-logins",
        "Check the client's user name, password and SASL mechanism.";
    AuthorizationDenied = "authorization-denied", Warning, Private, "troubleshooting.md#connections-and-logins",
        "If it needs this permission, add an ACL.";
}
