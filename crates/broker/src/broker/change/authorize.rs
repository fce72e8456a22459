//! The permissions that each command of the controller needs.

use stream_metadata::commands::{
    CreateDelegationToken, DeletedTopic, ExpireDelegationToken, RenewDelegationToken, RestoreTopic,
};
use stream_metadata::{ApiError, Command, ConfigResource, Reply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::config_edit::ConfigEdit;
use crate::broker::Broker;
use crate::net::Session;

/// The entries that were taken out of a command, with their errors.
#[derive(Debug)]
pub(super) enum Rejected {
    Nothing,
    Topics(Vec<(String, ApiError)>),
    Deletions(Vec<DeletedTopic>),
    Configs(Vec<(ConfigResource, ApiError)>),
    /// The only topic of a restore, so nothing is left to submit.
    Restore(ApiError),
}

impl Broker {
    /// Takes the entries that the client may not change out of `command`.
    ///
    /// # Errors
    /// If the whole command is denied.
    // The match has no default, so that a new command does not compile without a rule.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub(super) async fn authorize_command(
        &self,
        session: &Session,
        command: &mut Command,
    ) -> Result<Rejected, ErrorCode> {
        match command {
            Command::CreateTopics(command) => Ok(self.filter_new_topics(session, &mut command.topics).await),
            Command::CreatePartitions(command) => Ok(self.filter_new_partitions(session, &mut command.topics)),
            Command::DeleteTopics(command) => Ok(self.filter_deletions(session, &mut command.topics).await),
            Command::AlterConfigs(command) => {
                Ok(self.filter_configs(session, &mut command.resources, ConfigEdit::replacing).await)
            }
            Command::IncrementalAlterConfigs(command) => {
                self.pin_dead_letter_keys(session, command);
                Ok(self.filter_configs(session, &mut command.resources, ConfigEdit::changing).await)
            }

            Command::AlterClientQuotas(_) => self.require_on_cluster(session, Operation::AlterConfigs),
            Command::AlterPartitionReassignments(_)
            | Command::AlterUserScramCredentials(_)
            | Command::CreateAcls(_)
            | Command::DeleteAcls(_)
            | Command::ElectLeaders(_)
            | Command::UnregisterBroker(_)
            | Command::UnregisterController(_)
            | Command::UpdateFeatures(_) => self.require_on_cluster(session, Operation::Alter),
            Command::RestoreTopic(RestoreTopic::Begin { topic, .. }) => {
                self.require_on_cluster(session, Operation::Alter)?;
                Ok(self.authorize_new_topic(session, topic).err().map_or(Rejected::Nothing, Rejected::Restore))
            }

            Command::CreateDelegationToken(CreateDelegationToken { owner, requester, .. }) => {
                if owner != requester && !self.may(session, Operation::CreateTokens, ResourceType::User, owner) {
                    return Err(ErrorCode::DelegationTokenAuthorizationFailed);
                }
                self.require_login_of(session, requester)
            }
            // The controller checks that this principal is the token's owner, its requester or a renewer.
            Command::RenewDelegationToken(RenewDelegationToken { principal, .. })
            | Command::ExpireDelegationToken(ExpireDelegationToken { principal, .. }) => {
                self.require_login_of(session, principal)
            }

            // Brokers submit these in their own name. No ACL lets a client do so.
            Command::AllocateProducerIds(_)
            | Command::AlterConsoleSession(_)
            | Command::AlterMirrors(_)
            | Command::AlterPartition(_)
            | Command::Audited(_)
            | Command::ClaimStore(_)
            | Command::CommitArchive(_)
            | Command::CommitManifest(_)
            | Command::CompleteTieredRemoval(_)
            | Command::ConfirmAudit(_)
            | Command::DeclareAcls(_)
            | Command::FenceBroker(_)
            | Command::GrowInternalTopics(_)
            | Command::OfflineLogDirs(_)
            | Command::RegisterBroker(_)
            | Command::RemoveExpiredTokens
            | Command::ReportLogs(_)
            | Command::ReportReplica(_)
            | Command::ReportReplicaLimit(_)
            | Command::RestoreTopic(RestoreTopic::Complete { .. })
            | Command::ShutDownBroker(_)
            | Command::StepAside(_)
            | Command::UnfenceBroker(_) => Err(ErrorCode::ClusterAuthorizationFailed),
        }
    }

    pub(super) fn require_on_cluster(&self, session: &Session, operation: Operation) -> Result<Rejected, ErrorCode> {
        if !self.may_on_cluster(session, operation) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        Ok(Rejected::Nothing)
    }

    /// A command about a delegation token names its sender, who must have logged in without one.
    fn require_login_of(&self, session: &Session, principal: &str) -> Result<Rejected, ErrorCode> {
        if !self.tokens.may_ask(session) || session.principal.to_string() != principal {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        Ok(Rejected::Nothing)
    }
}

impl Rejected {
    /// Completes the reply to the rest of the command.
    pub(super) fn add_to(self, reply: &mut Reply) {
        match (self, reply) {
            (Rejected::Topics(topics), Reply::CreateTopics(reply)) => reply.topics.extend(as_results(topics)),
            (Rejected::Topics(topics), Reply::CreatePartitions(reply)) => reply.topics.extend(as_results(topics)),
            (Rejected::Deletions(topics), Reply::DeleteTopics(reply)) => reply.topics.extend(topics),
            (Rejected::Configs(resources), Reply::AlterConfigs(reply) | Reply::IncrementalAlterConfigs(reply)) => {
                reply.resources.extend(as_results(resources));
            }
            _ => {}
        }
    }
}

fn as_results<K, T>(errors: Vec<(K, ApiError)>) -> impl Iterator<Item = (K, Result<T, ApiError>)> {
    errors.into_iter().map(|(key, error)| (key, Err(error)))
}
