//! The topics that brokers create and write themselves: one row for each, with its name, its settings and its writers.

mod append;
mod append_on_leader;
mod settings;

use stream_metadata::commands::{CreateTopics, NewTopic};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{ApiError, Command, Reply};
use stream_types::ErrorCode;

use crate::context::Context;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::quorum_driver::LEADERLESS_MAX;

pub(crate) use append::{append, submit};
pub(crate) use append_on_leader::{AppendRequest, PriorityAppend, append_checked, append_on_leader};

/// A topic that is created on its first use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InternalTopic<'a> {
    Offsets,
    Transactions,
    ShareState,
    Schemas,
    /// `hanzo.audit.topic`
    Audit(&'a str),
    /// `hanzo.dead.letter.topic` of the topic `source`. To clients it is an ordinary topic.
    DeadLetters {
        name: &'a str,
        source: &'a str,
    },
    /// The same for a share group that consumes `source`.
    ShareDeadLetters {
        name: &'a str,
        source: &'a str,
    },
}

/// Who may append to a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Writers {
    /// The coordinator of each partition, which must know every offset in it.
    Coordinator,
    /// Brokers, whatever a client's permissions.
    Brokers,
    /// Brokers, and clients with Write.
    BrokersAndClients,
}

impl<'a> InternalTopic<'a> {
    /// The row whose topic has this name. Dead-letter topics have no reserved name.
    pub(crate) fn named(context: &Context, name: &'a str) -> Option<InternalTopic<'a>> {
        match name {
            OFFSETS_TOPIC => Some(InternalTopic::Offsets),
            TRANSACTIONS_TOPIC => Some(InternalTopic::Transactions),
            SHARE_STATE_TOPIC => Some(InternalTopic::ShareState),
            _ if context.config.audit_topic.as_deref() == Some(name) => Some(InternalTopic::Audit(name)),
            SCHEMAS_TOPIC => Some(InternalTopic::Schemas),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> &'a str {
        match self {
            InternalTopic::Offsets => OFFSETS_TOPIC,
            InternalTopic::Transactions => TRANSACTIONS_TOPIC,
            InternalTopic::ShareState => SHARE_STATE_TOPIC,
            InternalTopic::Schemas => SCHEMAS_TOPIC,
            InternalTopic::Audit(name)
            | InternalTopic::DeadLetters { name, .. }
            | InternalTopic::ShareDeadLetters { name, .. } => name,
        }
    }

    pub(crate) fn writers(self) -> Writers {
        match self {
            InternalTopic::Offsets | InternalTopic::Transactions | InternalTopic::ShareState => Writers::Coordinator,
            InternalTopic::Audit(_) => Writers::Brokers,
            // Another registry's topic can be copied into `_schemas`.
            InternalTopic::Schemas | InternalTopic::DeadLetters { .. } | InternalTopic::ShareDeadLetters { .. } => {
                Writers::BrokersAndClients
            }
        }
    }

    pub(crate) fn settings(self, context: &Context) -> NewTopic {
        let topic = match self {
            InternalTopic::Offsets => settings::offsets(context),
            InternalTopic::Transactions => settings::transactions(context),
            InternalTopic::ShareState => settings::share_state(context),
            InternalTopic::Schemas => settings::schemas(context),
            InternalTopic::Audit(name) => settings::audit(context, name),
            InternalTopic::DeadLetters { name, source } => settings::dead_letters(context, name, source),
            InternalTopic::ShareDeadLetters { name, source } => settings::share_dead_letters(context, name, source),
        };
        // Existing topics and their clients cannot work without these.
        NewTopic { may_exceed_limits: true, ..topic }
    }

    /// Creates the topic unless it exists. Its partitions on this broker are then open.
    ///
    /// # Errors
    /// The controller's, or REQUEST_TIMED_OUT without one.
    pub(crate) async fn ensure(self, context: &Context) -> Result<(), ApiError> {
        if context.image().topic(self.name()).is_some() {
            return Ok(());
        }
        let command =
            Command::CreateTopics(CreateTopics { topics: vec![self.settings(context)], validate_only: false });
        let reply = match self.writers() {
            // Clients retry FindCoordinator, and expect a quick response.
            Writers::Coordinator => context.controller.submit_within(command, LEADERLESS_MAX).await,
            _ => context.controller.submit(command).await,
        };
        let reply = reply.map_err(|code| ApiError::new(code, "no active controller responded"))?;
        let Reply::CreateTopics(reply) = reply else { return Ok(()) };
        let mut errors = reply.topics.into_iter().filter_map(|(_, result)| result.err());
        // Another request or broker may have been faster.
        errors.find(|error| error.code != ErrorCode::TopicAlreadyExists).map_or(Ok(()), Err)
    }

    /// As [`InternalTopic::ensure`], for callers that look at the metadata afterwards.
    pub(crate) async fn ensure_or_warn(self, context: &Context) {
        // A stopping broker gets no reply from the controller, even if the topic was created.
        if let Err(error) = self.ensure(context).await
            && !context.stopping.is_requested()
        {
            tracing::warn!("{} cannot be created: {error}", self.name());
        }
    }
}
