//! Records of the metadata log, as Kafka's controllers write them (KIP-631).

use bytes::Bytes;
use stream_types::Uuid;

use crate::stored::metadata_frame::metadata_records;
use crate::{Str, messages};

messages! {
    /// A broker has registered and got its epoch. `replicas_max` is ours; 0 is no limit.
    RegisterBrokerRecord, versions 0..=4, flexible 0 {
        broker_id: i32;
        is_migrating_zk_broker: bool, since 2;
        incarnation_id: Uuid;
        broker_epoch: i64;
        end_points: Vec<BrokerEndpoint>;
        features: Vec<BrokerFeature>;
        rack: Option<Str> = Some(Str::EMPTY);
        fenced: bool = true;
        in_controlled_shutdown: bool, since 1;
        @0 log_dirs: Vec<Uuid>, since 3;
        @1 cordoned_log_dirs: Option<Vec<Uuid>>, since 4;
        @10000 replicas_max: i32 = 0, since 4;
    }
    BrokerEndpoint {
        name: Str;
        host: Str;
        port: u16;
        security_protocol: i16;
    }
    BrokerFeature {
        name: Str;
        min_supported_version: i16;
        max_supported_version: i16;
    }

    /// A broker has left for good.
    UnregisterBrokerRecord, versions 0..=0, flexible 0 {
        broker_id: i32;
        broker_epoch: i64;
    }

    /// A registration has changed: fenced, shutting down, log directories.
    BrokerRegistrationChangeRecord, versions 0..=3, flexible 0 {
        broker_id: i32;
        broker_epoch: i64;
        @0 fenced: i8;
        @1 in_controlled_shutdown: i8, since 1;
        @2 log_dirs: Vec<Uuid>, since 2;
        @3 cordoned_log_dirs: Option<Vec<Uuid>>, since 3;
    }

    /// A broker is fenced (before registration changes existed).
    FenceBrokerRecord, versions 0..=0, flexible 0 {
        id: i32;
        epoch: i64;
    }

    /// A broker is unfenced (before registration changes existed).
    UnfenceBrokerRecord, versions 0..=0, flexible 0 {
        id: i32;
        epoch: i64;
    }

    /// A controller has registered (KIP-919).
    RegisterControllerRecord, versions 0..=0, flexible 0 {
        controller_id: i32;
        incarnation_id: Uuid;
        zk_migration_ready: bool;
        end_points: Vec<ControllerEndpoint>;
        features: Vec<ControllerFeature>;
    }
    ControllerEndpoint {
        name: Str;
        host: Str;
        port: u16;
        security_protocol: i16;
    }
    ControllerFeature {
        name: Str;
        min_supported_version: i16;
        max_supported_version: i16;
    }

    /// A controller has left for good.
    UnregisterControllerRecord, versions 0..=0, flexible 0 {
        controller_id: i32;
    }

    /// A topic exists.
    TopicRecord, versions 0..=0, flexible 0 {
        name: Str;
        topic_id: Uuid;
    }

    /// A topic is gone, with its partitions.
    RemoveTopicRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
    }

    /// A partition, whole.
    PartitionRecord, versions 0..=2, flexible 0 {
        partition_id: i32 = -1;
        topic_id: Uuid;
        replicas: Vec<i32>;
        isr: Vec<i32>;
        removing_replicas: Vec<i32>;
        adding_replicas: Vec<i32>;
        leader: i32 = -1;
        leader_epoch: i32 = -1;
        partition_epoch: i32 = -1;
        directories: Vec<Uuid>, since 1;
        @0 leader_recovery_state: i8;
        @1 eligible_leader_replicas: Option<Vec<i32>>, since 2;
        @2 last_known_elr: Option<Vec<i32>>, since 2;
    }

    /// What has changed in a partition; null and -2 mean unchanged.
    PartitionChangeRecord, versions 0..=2, flexible 0 {
        partition_id: i32 = -1;
        topic_id: Uuid;
        @0 isr: Option<Vec<i32>>;
        @1 leader: i32 = -2;
        @2 replicas: Option<Vec<i32>>;
        @3 removing_replicas: Option<Vec<i32>>;
        @4 adding_replicas: Option<Vec<i32>>;
        @5 leader_recovery_state: i8 = -1;
        @6 eligible_leader_replicas: Option<Vec<i32>>, since 2;
        @7 last_known_elr: Option<Vec<i32>>, since 2;
        @8 directories: Option<Vec<Uuid>>, since 1;
    }

    /// The eligible leader replicas of a topic are cleared (KIP-966).
    ClearElrRecord, versions 0..=0, flexible 0 {
        topic_name: Str;
    }

    /// A configuration key of a resource; a null value deletes it.
    ConfigRecord, versions 0..=0, flexible 0 {
        resource_type: i8;
        resource_name: Str;
        name: Str;
        value: Option<Str> = Some(Str::EMPTY);
    }

    /// A finalized feature level (KIP-584).
    FeatureLevelRecord, versions 0..=0, flexible 0 {
        name: Str;
        feature_level: i16;
    }

    /// A block of producer ids is given to a broker (KIP-730).
    ProducerIdsRecord, versions 0..=0, flexible 0 {
        broker_id: i32;
        broker_epoch: i64 = -1;
        next_producer_id: i64;
    }

    /// A client quota is set or removed (KIP-546).
    ClientQuotaRecord, versions 0..=0, flexible 0 {
        entity: Vec<EntityData>;
        key: Str;
        value: f64;
        remove: bool;
    }
    EntityData {
        entity_type: Str;
        entity_name: Option<Str> = Some(Str::EMPTY);
    }

    /// A SCRAM credential (KIP-554).
    UserScramCredentialRecord, versions 0..=0, flexible 0 {
        name: Str;
        mechanism: i8;
        salt: Bytes;
        stored_key: Bytes;
        server_key: Bytes;
        iterations: i32;
    }

    /// A SCRAM credential is gone.
    RemoveUserScramCredentialRecord, versions 0..=0, flexible 0 {
        name: Str;
        mechanism: i8;
    }

    /// An ACL.
    AccessControlEntryRecord, versions 0..=0, flexible 0 {
        id: Uuid;
        resource_type: i8;
        resource_name: Str;
        pattern_type: i8;
        principal: Str;
        host: Str;
        operation: i8;
        permission_type: i8;
    }

    /// An ACL is gone.
    RemoveAccessControlEntryRecord, versions 0..=0, flexible 0 {
        id: Uuid;
    }

    /// A delegation token (KIP-48).
    DelegationTokenRecord, versions 0..=0, flexible 0 {
        owner: Str;
        requester: Str;
        renewers: Vec<Str>;
        issue_timestamp: i64;
        max_timestamp: i64;
        expiration_timestamp: i64;
        token_id: Str;
    }

    /// A delegation token is gone.
    RemoveDelegationTokenRecord, versions 0..=0, flexible 0 {
        token_id: Str;
    }

    /// The records up to the end of the transaction count together or not at all (KIP-868).
    BeginTransactionRecord, versions 0..=0, flexible 0 {
        @0 name: Option<Str>;
    }

    /// The transaction counts.
    EndTransactionRecord, versions 0..=0, flexible 0 {}

    /// The transaction does not count.
    AbortTransactionRecord, versions 0..=0, flexible 0 {
        @0 reason: Option<Str>;
    }

    /// Nothing; keeps the log moving.
    NoOpRecord, versions 0..=0, flexible 0 {}

    /// How far a migration from ZooKeeper has come.
    ZkMigrationStateRecord, versions 0..=0, flexible 0 {
        zk_migration_state: i8;
    }

    /// Ours: which ACLs came from the file of topics as code. It replaces what an earlier one said.
    DeclaredAclsRecord, versions 0..=0, flexible 0 {
        ids: Vec<Uuid>;
    }

    /// Ours: the committed manifest of a tiered partition. An end offset of -1 means that tiering was disabled.
    TieredManifestRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        partition_id: i32;
        sequence: i64;
        leader_epoch: i32;
        checksum: i32;
        start_offset: i64;
        end_offset: i64;
        last_epoch: i32;
        size: i64;
        segments: i32;
        max_timestamp: i64;
    }

    /// Ours: whether the objects of a deleted tiered topic are gone.
    TieredTopicRemovalRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        is_complete: bool;
    }

    /// Ours: a console session, which replaces one with the same id.
    ConsoleSessionRecord, versions 0..=0, flexible 0 {
        id: Str;
        principal: Str;
        credential_digest: Str;
        idle_expiry: i64;
        max_expiry: i64;
    }

    /// Ours: how far the archive of a partition has come. A day of -1 means that no object is claimed.
    ArchiveProgressRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        partition_id: i32;
        offset: i64;
        claimed_day: i64;
    }

    /// Ours: how often the cluster was restored from its object store.
    StoreGenerationRecord, versions 0..=0, flexible 0 {
        generation: i64;
    }

    /// Ours: the cluster's newest claim on its object store, in the current generation.
    StoreClaimRecord, versions 0..=0, flexible 0 {
        sequence: i64;
        token: i64;
        previous: i64;
    }

    /// Ours: `restore --clone` made this cluster, which never changes its object store.
    StoreCloneRecord, versions 0..=0, flexible 0 {}

    /// Ours: `topics restore` fills this topic by the plan in that object or, without a plan, has filled it up to these offsets.
    TopicRestoreRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        plan: Str;
        ends: Vec<i64>;
        leader_epoch: i32;
    }

    /// Ours: tells this cluster from another that was founded with the same cluster id.
    FoundingIdRecord, versions 0..=0, flexible 0 {
        founding_id: Uuid;
    }

    /// Ours: a controller's term begins. In a snapshot it has had `offset` records.
    ControllerTermRecord, versions 0..=0, flexible 0 {
        term_id: Uuid;
        offset: i64;
    }

    /// Ours: the cluster that mirror topics copy.
    MirrorSourceRecord, versions 0..=0, flexible 0 {
        cluster_id: Str;
        is_all: bool;
        except: Vec<Str>;
        first_producer_id: i64;
        @0 epoch: i64 = 0;
        @1 term_id: Uuid;
        @2 term_offset: i64 = -1;
    }

    /// Ours: the state of a mirrored, promoted or demoted topic. State -1 makes it an ordinary one.
    MirrorTopicRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        state: i8;
        epoch: i32;
        source_topic_id: Uuid;
        reason: Str;
        is_rejoining: bool;
        started_at: i64;
        deadline: i64;
        promoted_at: i64;
        copied_keys: Vec<Str>;
    }

    /// Ours: one partition of such a topic. An offset of -1 means none.
    MirrorPartitionRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        partition_id: i32;
        start_offset: i64;
        first_epoch: i32;
        copy_began: i64;
        copy_window_ms: i64;
        source_end: i64;
        source_epoch: i32;
        seen_at: i64;
        complete_at: i64;
        complete_end: i64;
        missed_start: i64;
        missed_end: i64;
        missed_count: i64;
        truncation_epoch: i32;
        truncation_offset: i64;
        valid_end: i64;
        previous_end: i64;
        copied_end: i64;
        promotion_offset: i64;
        promotion_epoch: i32;
    }

    /// Ours: a fact that a mirror keeps about something other than a topic, such as an ACL that it has copied.
    MirrorMarkRecord, versions 0..=0, flexible 0 {
        kind: i8;
        name: Str;
        is_set: bool;
    }

    /// Ours: raises the partition epoch by one, and the leader epoch to at least this, without an election.
    PartitionEpochsRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        partition_id: i32;
        leader_epoch: i32;
    }

    /// Ours: the audit events of the change in the same entry. The principal is empty if the node has acted by itself.
    AuditRecord, versions 0..=0, flexible 0 {
        id: Uuid;
        node_id: i32;
        timestamp: i64;
        principal: Str;
        address: Str;
        listener: Str;
        events: Vec<AuditEvent>;
    }
    AuditEvent {
        action: Str;
        what: Str;
    }

    /// Ours: a broker has reported the events of these audit records.
    RemoveAuditRecord, versions 0..=0, flexible 0 {
        ids: Vec<Uuid>;
    }

    /// Ours: a console session has ended.
    RemoveConsoleSessionRecord, versions 0..=0, flexible 0 {
        id: Str;
    }

    /// Ours: the recovery state of a partition, which replaces the previous one. An offset of -1 means none.
    PartitionRecoveryRecord, versions 0..=0, flexible 0 {
        topic_id: Uuid;
        partition_id: i32;
        replicas: Vec<RecoveryReplica>;
        loss_leader_epoch: i32;
        loss_end_offset: i64;
        loss_timestamp: i64;
        @0 election_leader_epoch: i32 = -1;
        @1 election_log_start: i64 = -1;
        @2 archive_gap_start: i64 = -1;
        @3 archive_gap_end: i64 = -1;
        @4 archive_gap_timestamp: i64 = -1;
        @5 lost_beginning_start: i64 = -1;
        @6 lost_beginning_end: i64 = -1;
        @7 restore_last_epoch: i32 = -1;
        @8 restore_offset: i64 = -1;
    }
    RecoveryReplica {
        broker_id: i32;
        disk_state: i8;
        bound_epoch: i32;
        bound_offset: i64;
        has_reported: bool;
        last_epoch: i32;
        start_offset: i64;
        end_offset: i64;
        @0 last_epoch_start: i64 = -1;
        @1 accepted_loss_leader_epoch: i32 = -1;
        @2 accepted_loss_offset: i64 = -1;
    }
}

metadata_records! {
    0 RegisterBrokerRecord;
    1 UnregisterBrokerRecord;
    2 TopicRecord;
    3 PartitionRecord;
    4 ConfigRecord;
    5 PartitionChangeRecord;
    7 FenceBrokerRecord;
    8 UnfenceBrokerRecord;
    9 RemoveTopicRecord;
    10 DelegationTokenRecord;
    11 UserScramCredentialRecord;
    12 FeatureLevelRecord;
    14 ClientQuotaRecord;
    15 ProducerIdsRecord;
    17 BrokerRegistrationChangeRecord;
    18 AccessControlEntryRecord;
    19 RemoveAccessControlEntryRecord;
    20 NoOpRecord;
    21 ZkMigrationStateRecord;
    22 RemoveUserScramCredentialRecord;
    23 BeginTransactionRecord;
    24 EndTransactionRecord;
    25 AbortTransactionRecord;
    26 RemoveDelegationTokenRecord;
    27 RegisterControllerRecord;
    28 ClearElrRecord;
    29 UnregisterControllerRecord;
    10000 DeclaredAclsRecord;
    10100 TieredManifestRecord;
    10101 TieredTopicRemovalRecord;
    10200 PartitionRecoveryRecord;
    10300 ConsoleSessionRecord;
    10301 RemoveConsoleSessionRecord;
    10400 AuditRecord;
    10401 RemoveAuditRecord;
    10500 ArchiveProgressRecord;
    10600 StoreGenerationRecord;
    10601 StoreClaimRecord;
    10602 StoreCloneRecord;
    10603 TopicRestoreRecord;
    10700 FoundingIdRecord;
    10701 ControllerTermRecord;
    10800 MirrorSourceRecord;
    10801 MirrorTopicRecord;
    10802 MirrorPartitionRecord;
    10803 MirrorMarkRecord;
    10804 PartitionEpochsRecord;
}
