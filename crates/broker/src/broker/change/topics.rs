//! The checks of creating, growing and deleting a topic. As in Kafka, a plain denial has no message.

use stream_metadata::commands::{DeletedTopic, NewPartitions, NewTopic, TopicSelector};
use stream_metadata::{ApiError, ConfigResource};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Uuid};

use super::archive_keys::COORDINATOR_WAIT_MAX;
use super::authorize::Rejected;
use super::config_edit::ConfigEdit;
use crate::broker::Broker;
use crate::net::Session;
use crate::quorum_driver::LEADERLESS_MAX;

impl Broker {
    /// Whether the client may create this topic: by its ACLs, by the naming rules, and with this configuration.
    pub(crate) fn authorize_new_topic(&self, session: &Session, topic: &NewTopic) -> Result<(), ApiError> {
        if !self.may_create_topic(session, &topic.name) {
            return Err(denial());
        }
        self.check_naming_rules(&topic.name).map_err(|message| ApiError::new(ErrorCode::PolicyViolation, message))?;

        let authorized = self.authorize_topic_keys(session, &edit_of(topic));
        if authorized.is_err() && self.image().topic(&topic.name).is_some() {
            // Many applications create their topics at each start, and expect this error.
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, format!("topic {} already exists", topic.name)));
        }
        authorized
    }

    /// Whether the client may delete this topic. The error tells it only what it may know.
    pub(crate) fn authorize_deletion(&self, session: &Session, topic: &TopicSelector) -> Result<(), DeletedTopic> {
        let image = self.image();
        let (name, topic_id) = match topic {
            TopicSelector::Name(name) => (name.as_str(), Uuid::ZERO),
            TopicSelector::Id(id) => match image.topics().by_id(*id) {
                Some(found) => (&*found.name, *id),
                // The controller may know a new topic that this broker does not, and would delete it.
                None => return Err(DeletedTopic { name: None, topic_id: *id, error: Some(topic.unknown_error()) }),
            },
        };

        let is_by_id = matches!(topic, TopicSelector::Id(_));
        let may_describe = self.would_let(session, Operation::Describe, ResourceType::Topic, name);
        let may_delete = self.would_let(session, Operation::Delete, ResourceType::Topic, name);
        if self.would_let_on_cluster(session, Operation::Delete) || (may_delete && (may_describe || is_by_id)) {
            return Ok(());
        }

        let error = if may_describe && image.topic(name).is_none() {
            ApiError::unknown_topic(name)
        } else {
            self.audit.denied(session, Operation::Delete, ResourceType::Topic, name);
            denial()
        };
        // Without Describe, the client does not learn the name that belongs to an id.
        let name = (may_describe || !is_by_id).then(|| name.to_owned());
        Err(DeletedTopic { name, topic_id, error: Some(error) })
    }

    pub(super) async fn filter_new_topics(&self, session: &Session, topics: &mut Vec<NewTopic>) -> Rejected {
        let deadline = self.clock.deadline(COORDINATOR_WAIT_MAX);
        let mut rejected = Vec::new();
        for topic in std::mem::take(topics) {
            let mut checked = self.authorize_new_topic(session, &topic);
            if checked.is_ok() {
                checked = self.validate_archive(&edit_of(&topic), deadline).await;
            }

            match checked {
                Ok(()) => topics.push(topic),
                Err(error) => rejected.push((topic.name, error)),
            }
        }
        Rejected::Topics(rejected)
    }

    pub(super) fn filter_new_partitions(&self, session: &Session, topics: &mut Vec<NewPartitions>) -> Rejected {
        let denied =
            topics.extract_if(.., |topic| !self.may(session, Operation::Alter, ResourceType::Topic, &topic.name));
        Rejected::Topics(denied.map(|topic| (topic.name, denial())).collect())
    }

    pub(super) async fn filter_deletions(&self, session: &Session, topics: &mut Vec<TopicSelector>) -> Rejected {
        // The client may just have got an id from another broker. If this one cannot catch up, the id stays unknown.
        if topics
            .iter()
            .any(|topic| matches!(topic, TopicSelector::Id(id) if self.image().topics().by_id(*id).is_none()))
        {
            let _ = tokio::time::timeout(LEADERLESS_MAX, self.metadata.catch_up()).await;
        }

        let mut rejected = Vec::new();
        for topic in std::mem::take(topics) {
            match self.authorize_deletion(session, &topic) {
                Ok(()) => topics.push(topic),
                Err(result) => rejected.push(result),
            }
        }
        Rejected::Deletions(rejected)
    }
}

fn edit_of(topic: &NewTopic) -> ConfigEdit {
    ConfigEdit::creating(ConfigResource::topic(&topic.name), &topic.configs)
}

fn denial() -> ApiError {
    ApiError::new(ErrorCode::TopicAuthorizationFailed, "")
}
