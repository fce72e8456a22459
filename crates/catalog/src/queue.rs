//! A queue: a topic, and a share group with safe settings.

use std::collections::BTreeMap;

use stream_metadata::config_def::retention_groups::{GROUPS_KEY, group_names};
use stream_metadata::config_def::{DEAD_LETTER_ENABLE_KEY, DEAD_LETTER_TOPIC_KEY, group_keys};

use crate::catalog::Catalog;
use crate::config::config;
use crate::error::CatalogError;
use crate::fields::Fields;
use crate::group::GroupDeclaration;
use crate::topic::TopicDeclaration;
use crate::yaml::{Node, Position};

/// Where Kafka's defaults lose tasks or run them again. Those that are our defaults too are set, because a broker may have Kafka's.
const SAFE_SETTINGS: [(&str, &str); 5] = [
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    ("hanzo.share.retry.backoff.ms", "1000"),
    ("hanzo.share.delivery.max.records", "1"),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

/// One entry of the `queues` part, or the arguments of `queues create`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueDeclaration {
    /// Its topic.
    pub topic: String,
    /// Its share group.
    pub group: String,
    /// Keys of the group, beside or in place of the safe ones.
    pub config: BTreeMap<String, String>,
}

impl QueueDeclaration {
    /// The configuration that its group is to have.
    pub fn settings(&self) -> BTreeMap<String, String> {
        let safe = SAFE_SETTINGS.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let dead_letters = (DEAD_LETTER_TOPIC_KEY.to_owned(), format!("{}.dlq", self.topic));
        safe.chain([dead_letters]).chain(self.config.clone()).collect()
    }

    /// `None` if `config` turns dead letters off.
    pub fn dead_letter_topic(&self) -> Option<String> {
        self.settings().remove(DEAD_LETTER_TOPIC_KEY).filter(|topic| !topic.is_empty())
    }
}

impl Catalog {
    /// After the other parts. Where the file has `topics` or `groups`, the queue's are declared there too, so that they are not pruned.
    pub(crate) fn add_queue(&mut self, at: Position, topic: &str, node: &Node) -> Result<(), CatalogError> {
        let fields = Fields::of(node, "a queue", &["group", "config"])?;
        let error = |problem: String| CatalogError::new(at, problem);
        let group =
            fields.text("group")?.ok_or_else(|| error("a queue needs a group, such as group: workers".to_owned()))?;
        self.naming.check_topic(topic).and_then(|()| self.naming.check_group(group)).map_err(error)?;
        let config = config(fields, "a group", group_keys())?;
        let queue = QueueDeclaration { topic: topic.to_owned(), group: group.to_owned(), config };
        let others = self.queues.iter().filter(|other| other.group == group).map(QueueDeclaration::settings);
        let declared = self.groups.iter().filter(|other| other.name == group).map(|other| other.config.clone());
        let settings = queue.settings();
        let differs = |(key, value): &(String, String)| settings.get(key).is_some_and(|own| own != value);
        if let Some((key, value)) = others.chain(declared).flatten().find(differs) {
            return Err(error(format!(
                "group {group} has {key}: {value} elsewhere in this file; give this queue the same"
            )));
        }
        if self.has("groups") && self.groups.iter().all(|other| other.name != group) {
            let (name, topics) = (group.to_owned(), vec![topic.to_owned()]);
            self.groups.push(GroupDeclaration { at, name, topics, members: None, config: BTreeMap::new() });
        }
        if self.has("topics") {
            if let Some(held) = self.declare_topic(at, topic).config.get_mut(GROUPS_KEY)
                && !group_names(held).contains(&group)
            {
                *held = [group_names(held), vec![group]].concat().join(",");
            }
            if let Some(name) = queue.dead_letter_topic() {
                let letters = self.declare_topic(at, &name);
                letters.has_dead_letters = true;
                letters.config.entry(DEAD_LETTER_ENABLE_KEY.to_owned()).or_insert_with(|| "true".to_owned());
            }
        }
        self.queues.push(queue);
        Ok(())
    }

    fn declare_topic(&mut self, at: Position, name: &str) -> &mut TopicDeclaration {
        let index = self.topics.iter().position(|topic| topic.name == name).unwrap_or_else(|| {
            self.topics.push(TopicDeclaration::with_defaults(at, name.to_owned()));
            self.topics.len() - 1
        });
        &mut self.topics[index]
    }
}
