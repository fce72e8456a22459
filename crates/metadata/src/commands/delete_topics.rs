//! DeleteTopics, by name or by id (KIP-516).

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};
use stream_types::{ErrorCode, Uuid};

use super::{ApiError, Controller, Decision};
use crate::deletion_protection;
use crate::image::{SCHEMAS_TOPIC, TopicImage};
use stream_codec::stored::metadata::RemoveTopicRecord;

/// Topics to delete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteTopics {
    /// Which.
    pub topics: Vec<TopicSelector>,
}

/// A topic by name or by id.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum TopicSelector {
    /// The topic that has this name now.
    Name(String),
    /// The topic with this id.
    Id(Uuid),
}

/// One answer for each topic asked for, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DeleteTopicsReply {
    /// Topic and outcome.
    pub topics: Vec<DeletedTopic>,
}

/// The outcome for one topic.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DeletedTopic {
    /// Its name; None if it was asked for by an id that does not exist.
    pub name: Option<String>,
    /// Its id; zero if it was asked for by a name that does not exist.
    pub topic_id: Uuid,
    /// Why it was not deleted, if it was not.
    pub error: Option<ApiError>,
}

impl Controller {
    /// Deletes topics.
    pub fn delete_topics(&self, command: &DeleteTopics) -> Decision<DeleteTopicsReply> {
        let mut records = Vec::new();
        let mut topics = Vec::new();
        let enabled = self.config.effective(&self.image, "delete.topic.enable").is_none_or(|value| value != "false");
        let repeated = self.repeated(command);
        let mut counts: HashMap<&TopicSelector, usize> = HashMap::new();
        for selector in &command.topics {
            *counts.entry(selector).or_default() += 1;
        }
        let mut answered = HashSet::new();
        for selector in &command.topics {
            if !answered.insert(selector) {
                continue;
            }
            // Whoever names a topic twice is told no more of it than that: nobody has looked at what the client may know.
            let is_named_twice = counts[selector] > 1;
            let topic = if is_named_twice { None } else { self.selected(selector) };
            let (name, topic_id) = match (topic, selector) {
                (Some(topic), _) => (Some(topic.name.to_string()), topic.id),
                (None, TopicSelector::Name(name)) => (Some(name.clone()), Uuid::ZERO),
                (None, TopicSelector::Id(id)) => (None, *id),
            };
            let error = match topic {
                None if is_named_twice => Some(selector.duplicate_error()),
                _ if !enabled => {
                    let message = "topics cannot be deleted here: delete.topic.enable is false";
                    Some(ApiError::new(ErrorCode::TopicDeletionDisabled, message))
                }
                None => Some(selector.unknown_error()),
                Some(topic) if &*topic.name == SCHEMAS_TOPIC && !self.image.is_only_read_only_topic(SCHEMAS_TOPIC) => {
                    let message = format!(
                        "{SCHEMAS_TOPIC} cannot be deleted: the schema registry would reuse ids that records still name; delete subjects instead"
                    );
                    Some(ApiError::new(ErrorCode::PolicyViolation, message))
                }
                Some(topic) if self.image.is_deletion_protected(&topic.name) => {
                    Some(ApiError::new(ErrorCode::PolicyViolation, deletion_protection::refusal(&topic.name)))
                }
                Some(topic) if repeated.contains(&topic.id) => Some(ApiError::duplicate_topic(&topic.name)),
                Some(topic) => {
                    records.push(RemoveTopicRecord { topic_id: topic.id }.into());
                    None
                }
            };
            topics.push(DeletedTopic { name, topic_id, error });
        }
        Decision { records, reply: DeleteTopicsReply { topics } }
    }

    fn selected(&self, selector: &TopicSelector) -> Option<&TopicImage> {
        match selector {
            TopicSelector::Name(name) => self.image.topics().by_name(name),
            TopicSelector::Id(id) => self.image.topics().by_id(*id),
        }
        .map(|topic| &**topic)
    }

    /// Topics that the request names more than once, by whatever name or id.
    fn repeated(&self, command: &DeleteTopics) -> HashSet<Uuid> {
        let mut once = HashSet::new();
        let ids = command.topics.iter().filter_map(|selector| self.selected(selector)).map(|topic| topic.id);
        ids.filter(|id| !once.insert(*id)).collect()
    }
}

impl TopicSelector {
    /// The error if a request has it more than once. As in Kafka, this is checked before the topic is looked up.
    pub fn duplicate_error(&self) -> ApiError {
        match self {
            TopicSelector::Name(name) => ApiError::duplicate_topic(name),
            TopicSelector::Id(id) => {
                ApiError::new(ErrorCode::InvalidRequest, format!("the topic id {id} is in the request more than once"))
            }
        }
    }

    /// The error if there is no such topic.
    pub fn unknown_error(&self) -> ApiError {
        match self {
            TopicSelector::Name(name) => ApiError::unknown_topic(name),
            TopicSelector::Id(id) => ApiError::new(ErrorCode::UnknownTopicId, format!("no topic has the id {id}")),
        }
    }
}
