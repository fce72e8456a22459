//! The async Kafka client behind the command line: connections over TLS and SASL, negotiated versions, metadata,
//! retries with an overall deadline, administration, producing, fetching and classic group membership. And [`Registry`],
//! a client of the schema registry.
//!
//! [`Client`] is cheap to clone and shares its connections. Every operation gives up after
//! [`ClientConfig::timeout`]; errors that pass by themselves are repeated until then.

mod aborted;
mod admin;
mod authentication;
mod client;
pub mod client_properties;
pub mod clock;
mod config;
mod connection;
mod consumer;
mod error;
mod group;
pub mod http;
mod leader;
pub mod librdkafka;
pub mod login_file;
mod metadata;
mod negotiation;
mod new_topics;
mod partitioner;
pub mod placeholders;
mod platform;
mod producer;
pub mod properties;
mod read_batches;
mod registry;
mod retry;
mod security;
pub mod text_file;
mod wire_out;

pub use admin::accept_loss::{AcceptLoss, LossReport, LostOffsets};
pub use admin::acls::{Acl, AclFilter, PatternFilter};
pub use admin::alter_configs::{ConfigChange, ConfigOperation};
pub use admin::alter_partition_reassignments::{NewReplicas, RefusedReassignment};
pub use admin::api_versions::OfferedVersions;
pub use admin::backups::BackupRequest;
pub use admin::check_partitions::{CheckPartitions, PartitionRefusal};
pub use admin::client_quotas::{ClientQuotas, QuotaChange, QuotaEntity};
pub use admin::compare_passwords::{PasswordQuery, PasswordVerdict};
pub use admin::create_topics::{CreatedTopic, NewTopic};
pub use admin::dead_letter_stamps::{AuthorizeWriters, LetterWriter, Stamp, StampRules, WriterLogin};
pub use admin::describe_cluster::DescribedCluster;
pub use admin::describe_configs::{ConfigEntry, ConfigResource, ConfigSource, ConfigSynonym, ResourceType};
pub use admin::describe_groups::{DescribedGroup, GroupMember};
pub use admin::describe_log_dirs::{LogDir, LogDirReplica};
pub use admin::describe_quorum::{Quorum, QuorumReplica};
pub use admin::describe_topic_partitions::{DescribedTopic, EligibleReplicas};
pub use admin::elect_leaders::{Election, ElectionResult};
pub use admin::erase_key::{EraseObstacle, EraseRequest, EraseResponse, EraseStep, ReplicaErasure};
pub use admin::group_positions::{GroupPosition, PositionsByGroup};
pub use admin::health::Finding;
pub use admin::in_flight::GroupBacklog;
pub use admin::list_groups::ListedGroup;
pub use admin::list_offsets::{FoundOffset, FoundOffsets, OffsetSpec};
pub use admin::list_partition_reassignments::Reassignment;
pub use admin::lost_records::LostRecords;
pub use admin::offset_fetch::CommittedOffset;
pub use admin::pending_offsets::PendingOffsets;
pub use admin::previews::{RetentionForecast, RetentionQuery};
pub use admin::producers::ActiveProducer;
pub use admin::restore_topic::{
    PLANNING_MAX, RestoreProgress, RestoreRefusal, RestoreReport, RestoreTopic, RestoredPartition,
};
pub use admin::scram_users::ScramUser;
pub use admin::set_aside::SetAsideCopy;
pub use admin::share_groups::ShareOffset;
pub use admin::streams_groups::StreamsTasks;
pub use admin::transactions::{DescribedTransaction, ListedTransaction, TransactionFilter};
pub use admin::validate_records::{TrialBatch, TrialResult};
pub use client::{Client, Target};
pub use clock::wall_millis;
pub use config::{ClientConfig, parse_bootstrap};
pub use connection::{Connection, NodeIdentity};
pub use consumer::{Consumer, ConsumerOptions, FetchedBatch, Isolation, StartAt};
pub use error::ClientError;
pub use group::{GroupConsumer, GroupEvent, GroupLock, GroupOptions};
pub use metadata::{Broker, Partition, Topic};
pub use partitioner::{murmur2, partition_for_key};
pub use producer::{Acks, Delivery, Producer, ProducerOptions, ProducerRecord};
pub use read_batches::{PartitionRead, ReadBatch, Uncommitted};
pub use registry::{
    Compatibility, NewSchema, Registry, RegistryError, SchemaId, SchemaReference, SchemaType, SchemaVersion,
    SubjectSettings, VersionChoice,
};
pub use security::{Link, Security, SecurityError, TLS_KEYS, crypto_provider};
pub use stream_security::acl::Operation;
