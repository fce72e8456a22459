//! The controller: it decides which records the metadata log gets next.
//!
//! It reads one image and changes nothing. The driver appends the records of a [`Decision`], replays
//! them on its speculative image at once, and gives the reply when they are committed; if the append
//! fails, the speculative image is dropped and with it everything that was decided on it.
//!
//! Records of one decision count together or not at all. `validate_only` decides everything and
//! records nothing. Every answer is a value: [`ErrorCode`] and text per topic, partition or resource.

mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
mod audit;
mod claim_store;
mod commit_archive;
mod console_sessions;
mod create_acls;
mod create_partitions;
mod create_topics;
mod dead_letters;
mod declare_acls;
mod delegation_tokens;
mod delete_acls;
mod delete_topics;
mod drained_brokers;
mod elect_leaders;
mod eligible;
mod grow_internal_topics;
mod leadership;
pub mod mirror;
mod offline_log_dirs;
mod placement;
mod register_broker;
mod register_controllers;
mod replica_limit;
mod report_logs;
mod report_replica;
mod restarted_replicas;
mod restore_topic;
mod sent;
mod size_limit;
mod staged_users;
mod step_aside;
mod tiered;
mod topic_name;
mod unregister_controller;
mod update_features;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_types::{ErrorCode, Now, Uuid};

use crate::config_def::StaticConfig;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

pub use allocate_producer_ids::{AllocateProducerIds, PRODUCER_ID_BLOCK_LEN, ProducerIdBlock};
pub use alter_client_quotas::{AlterClientQuotas, AlterClientQuotasReply, QuotaChange};
pub use alter_configs::{
    AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ConfigValue, IncrementalAlterConfigs,
};
pub use alter_partition::{AlterPartition, AlterPartitionReply, InSyncReplicas};
pub use alter_partition_reassignments::{
    AlterPartitionReassignments, AlterPartitionReassignmentsReply, PartitionReassignment,
};
pub use alter_user_scram_credentials::{AlterUserScramCredentials, AlterUserScramCredentialsReply, ScramUpsertion};
pub use audit::{AuditedCommand, SuppliedEvent};
pub use claim_store::ClaimStore;
pub use commit_archive::CommitArchive;
pub use console_sessions::{AlterConsoleSession, CONSOLE_SESSIONS_MAX, ConsoleSession};
pub use create_acls::{CreateAcls, CreateAclsReply};
pub use create_partitions::{CreatePartitions, CreatePartitionsReply, NewPartitions};
pub use create_topics::{CreateTopics, CreateTopicsReply, CreatedTopic, NewTopic};
pub use declare_acls::{DeclareAcls, DeclareAclsReply, DeclaredAcl};
pub use delegation_tokens::{CreateDelegationToken, DelegationTokenReply, ExpireDelegationToken, RenewDelegationToken};
pub use delete_acls::{DeleteAcls, DeleteAclsReply};
pub use delete_topics::{DeleteTopics, DeleteTopicsReply, DeletedTopic, TopicSelector};
pub use drained_brokers::undrained_brokers;
pub use elect_leaders::{ElectLeaders, ElectLeadersReply, ElectionType, PartitionElection};
pub use grow_internal_topics::{GrowInternalTopics, InternalTopicGrowth, SCHEMAS_REPLICATION_FACTOR};
pub use offline_log_dirs::OfflineLogDirs;
pub use placement::open_brokers;
pub use register_broker::{BrokerReply, FenceBroker, RegisterBroker, ShutDownBroker, UnfenceBroker, UnregisterBroker};
pub use replica_limit::{REPLICAS_MAX_KEY, ReportReplicaLimit, has_room, replica_counts};
pub use report_logs::{LogReport, ReportLogs};
pub use report_replica::{ReplicaReport, ReportReplica};
pub use restore_topic::RestoreTopic;
pub use size_limit::{METADATA_BYTES_MAX_KEY, SizeLimit};
pub use staged_users::are_users_staged;
pub use step_aside::{Candidates, Obstacle, StepAside, Unserved};
pub use tiered::{CommitManifest, CompleteTieredRemoval};
pub use topic_name::check_topic_name;
pub use unregister_controller::UnregisterController;
pub use update_features::{FeatureUpdate, UpdateFeatures, UpdateFeaturesReply};

/// Where random bytes come from: the operating system, or a seed in tests.
pub trait RandomSource {
    /// Fills `bytes` with random bytes.
    fn fill(&mut self, bytes: &mut [u8]);
}

impl<F: FnMut(&mut [u8])> RandomSource for F {
    fn fill(&mut self, bytes: &mut [u8]) {
        self(bytes);
    }
}

/// Why something is refused: Kafka's error code, and a sentence for people.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApiError {
    /// The code that clients act on.
    pub code: ErrorCode,
    /// The sentence that people read.
    pub message: String,
}

impl ApiError {
    /// A refusal with this code and this sentence.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: message.into() }
    }

    /// No topic has this name.
    pub fn unknown_topic(name: &str) -> Self {
        ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("topic {name} does not exist"))
    }

    /// A request names this topic more than once.
    pub fn duplicate_topic(name: &str) -> Self {
        ApiError::new(ErrorCode::InvalidRequest, format!("topic {name} is in the request more than once"))
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for ApiError {}

/// What is asked of the controller.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Command {
    RegisterBroker(RegisterBroker),
    UnregisterBroker(UnregisterBroker),
    UnregisterController(UnregisterController),
    FenceBroker(FenceBroker),
    UnfenceBroker(UnfenceBroker),
    ShutDownBroker(ShutDownBroker),
    OfflineLogDirs(OfflineLogDirs),
    StepAside(StepAside),
    ReportLogs(ReportLogs),
    CommitManifest(CommitManifest),
    CompleteTieredRemoval(CompleteTieredRemoval),
    AlterPartition(AlterPartition),
    AlterPartitionReassignments(AlterPartitionReassignments),
    CreateTopics(CreateTopics),
    DeleteTopics(DeleteTopics),
    CreatePartitions(CreatePartitions),
    AlterConfigs(AlterConfigs),
    IncrementalAlterConfigs(IncrementalAlterConfigs),
    AllocateProducerIds(AllocateProducerIds),
    ElectLeaders(ElectLeaders),
    CommitArchive(CommitArchive),
    ClaimStore(ClaimStore),
    AlterMirrors(mirror::AlterMirrors),
    DeclareAcls(DeclareAcls),
    CreateAcls(CreateAcls),
    DeleteAcls(DeleteAcls),
    AlterClientQuotas(AlterClientQuotas),
    CreateDelegationToken(CreateDelegationToken),
    RenewDelegationToken(RenewDelegationToken),
    ExpireDelegationToken(ExpireDelegationToken),
    RemoveExpiredTokens,
    AlterUserScramCredentials(AlterUserScramCredentials),
    UpdateFeatures(UpdateFeatures),
    GrowInternalTopics(GrowInternalTopics),
    AlterConsoleSession(AlterConsoleSession),
    RestoreTopic(RestoreTopic),
    ReportReplica(ReportReplica),
    ReportReplicaLimit(ReportReplicaLimit),
    Audited(Box<AuditedCommand>),
    ConfirmAudit(Vec<Uuid>),
}

/// The controller's answer to the command of the same name.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Reply {
    RegisterBroker(BrokerReply),
    UnregisterBroker(BrokerReply),
    UnregisterController(Result<(), ApiError>),
    FenceBroker(BrokerReply),
    UnfenceBroker(BrokerReply),
    ShutDownBroker(BrokerReply),
    OfflineLogDirs(BrokerReply),
    StepAside(BrokerReply),
    ReportLogs(BrokerReply),
    CommitManifest(Result<(), ApiError>),
    CompleteTieredRemoval(()),
    AlterPartition(AlterPartitionReply),
    AlterPartitionReassignments(AlterPartitionReassignmentsReply),
    CreateTopics(CreateTopicsReply),
    DeleteTopics(DeleteTopicsReply),
    CreatePartitions(CreatePartitionsReply),
    AlterConfigs(AlterConfigsReply),
    IncrementalAlterConfigs(AlterConfigsReply),
    AllocateProducerIds(Result<ProducerIdBlock, ApiError>),
    ElectLeaders(ElectLeadersReply),
    CommitArchive(Result<(), ApiError>),
    ClaimStore(()),
    AlterMirrors(mirror::AlterMirrorsReply),
    DeclareAcls(DeclareAclsReply),
    CreateAcls(CreateAclsReply),
    DeleteAcls(DeleteAclsReply),
    AlterClientQuotas(AlterClientQuotasReply),
    #[serde(with = "sent::token")]
    CreateDelegationToken(DelegationTokenReply),
    #[serde(with = "sent::token")]
    RenewDelegationToken(DelegationTokenReply),
    #[serde(with = "sent::token")]
    ExpireDelegationToken(DelegationTokenReply),
    RemoveExpiredTokens(Vec<String>),
    AlterUserScramCredentials(AlterUserScramCredentialsReply),
    UpdateFeatures(UpdateFeaturesReply),
    GrowInternalTopics(usize),
    AlterConsoleSession(Result<(), ApiError>),
    RestoreTopic(Result<(), ApiError>),
    ReportReplica(BrokerReply),
    ReportReplicaLimit(BrokerReply),
    /// The reply of the enclosed command. Its entry has the first `recorded_events` of its audit events.
    Audited {
        recorded_events: usize,
        reply: Box<Reply>,
    },
    ConfirmAudit(()),
}

/// Records to append together, and the reply to give once they are committed.
#[derive(Clone, PartialEq, Debug)]
pub struct Decision<R = Reply> {
    /// In the order in which they are to be replayed; may be empty.
    pub records: Vec<MetadataRecord>,
    /// The answer.
    pub reply: R,
}

impl<R> Decision<R> {
    fn nothing(reply: R) -> Self {
        Decision { records: Vec::new(), reply }
    }

    fn map<S>(self, wrap: impl FnOnce(R) -> S) -> Decision<S> {
        Decision { records: self.records, reply: wrap(self.reply) }
    }
}

/// Decides on one image. Cheap to make: one for each command.
#[derive(Clone, Debug)]
pub struct Controller {
    image: Arc<MetadataImage>,
    config: Arc<StaticConfig>,
    candidates: Candidates,
    size_limit: Option<SizeLimit>,
}

impl Controller {
    /// A controller that decides on this image, with defaults from this node's configuration.
    pub fn new(image: Arc<MetadataImage>, config: Arc<StaticConfig>) -> Self {
        Controller { image, config, candidates: Candidates::default(), size_limit: None }
    }

    /// The image that decisions are made on.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Decides on any command.
    pub fn handle(&self, now: Now, random: &mut dyn RandomSource, command: &Command) -> Decision {
        match command {
            Command::RegisterBroker(c) => self.register_broker(c).map(Reply::RegisterBroker),
            Command::UnregisterBroker(c) => self.unregister_broker(c).map(Reply::UnregisterBroker),
            Command::UnregisterController(c) => self.unregister_controller(c).map(Reply::UnregisterController),
            Command::FenceBroker(c) => self.fence_broker(c).map(Reply::FenceBroker),
            Command::UnfenceBroker(c) => self.unfence_broker(c).map(Reply::UnfenceBroker),
            Command::OfflineLogDirs(c) => self.offline_log_dirs(c).map(Reply::OfflineLogDirs),
            Command::StepAside(c) => self.step_aside(c).map(Reply::StepAside),
            Command::ReportLogs(c) => self.report_logs(now, c).map(Reply::ReportLogs),
            Command::ReportReplica(c) => self.report_replica(c).map(Reply::ReportReplica),
            Command::ReportReplicaLimit(c) => self.report_replica_limit(c).map(Reply::ReportReplicaLimit),
            Command::ShutDownBroker(c) => self.shut_down_broker(c).map(Reply::ShutDownBroker),
            Command::CommitManifest(c) => self.commit_manifest(c).map(Reply::CommitManifest),
            Command::CompleteTieredRemoval(c) => self.complete_tiered_removal(c).map(Reply::CompleteTieredRemoval),
            Command::AlterPartition(c) => self.alter_partition(c).map(Reply::AlterPartition),
            Command::AlterPartitionReassignments(c) => {
                self.alter_partition_reassignments(c).map(Reply::AlterPartitionReassignments)
            }
            Command::CreateTopics(c) => self.create_topics(random, c).map(Reply::CreateTopics),
            Command::DeleteTopics(c) => self.delete_topics(c).map(Reply::DeleteTopics),
            Command::CreatePartitions(c) => self.create_partitions(random, c).map(Reply::CreatePartitions),
            Command::AlterConfigs(c) => self.alter_configs(c).map(Reply::AlterConfigs),
            Command::IncrementalAlterConfigs(c) => {
                self.incremental_alter_configs(c).map(Reply::IncrementalAlterConfigs)
            }
            Command::AllocateProducerIds(c) => self.allocate_producer_ids(now, c).map(Reply::AllocateProducerIds),
            Command::AlterUserScramCredentials(c) => {
                self.alter_user_scram_credentials(c).map(Reply::AlterUserScramCredentials)
            }
            Command::ElectLeaders(c) => self.elect_leaders(now, c).map(Reply::ElectLeaders),
            Command::CommitArchive(c) => self.commit_archive(c).map(Reply::CommitArchive),
            Command::AlterMirrors(c) => self.alter_mirrors(now, random, c).map(Reply::AlterMirrors),
            Command::RestoreTopic(c) => self.restore_topic(random, c).map(Reply::RestoreTopic),
            Command::ClaimStore(c) => self.claim_store(c).map(Reply::ClaimStore),
            Command::DeclareAcls(c) => self.declare_acls(random, c).map(Reply::DeclareAcls),
            Command::CreateAcls(c) => self.create_acls(random, c).map(Reply::CreateAcls),
            Command::DeleteAcls(c) => self.delete_acls(c).map(Reply::DeleteAcls),
            Command::CreateDelegationToken(c) => {
                self.create_delegation_token(now, random, c).map(Reply::CreateDelegationToken)
            }
            Command::RenewDelegationToken(c) => self.renew_delegation_token(now, c).map(Reply::RenewDelegationToken),
            Command::ExpireDelegationToken(c) => self.expire_delegation_token(now, c).map(Reply::ExpireDelegationToken),
            Command::RemoveExpiredTokens => self.remove_expired_tokens(now).map(Reply::RemoveExpiredTokens),
            Command::AlterClientQuotas(c) => self.alter_client_quotas(c).map(Reply::AlterClientQuotas),
            Command::GrowInternalTopics(c) => self.grow_internal_topics(c).map(Reply::GrowInternalTopics),
            Command::AlterConsoleSession(c) => self.alter_console_session(now, c).map(Reply::AlterConsoleSession),
            Command::UpdateFeatures(c) => self.update_features(c).map(Reply::UpdateFeatures),
            // The caller describes the change, and passes the decision to `record_events`.
            Command::Audited(c) => self.handle(now, random, &c.command),
            Command::ConfirmAudit(ids) => self.confirm_audit(ids).map(Reply::ConfirmAudit),
        }
    }
}
