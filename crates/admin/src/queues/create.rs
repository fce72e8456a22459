//! Creates what is missing of a queue. Every step can be repeated, so a run that fails is completed by the next.

use std::collections::BTreeMap;

use stream_catalog::retention_groups::{GROUPS_KEY, group_names};
use stream_catalog::{QueueDeclaration, dead_letter_retention_ms};
use stream_client::{
    Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, NewTopic, OffsetSpec, ResourceType,
};
use stream_types::ErrorCode;

use crate::AdminError;
use crate::error::Tried;
use crate::share_config::ENABLE_KEY;
use crate::text::escaped;

pub(super) const OFFSET_RESET_KEY: &str = "share.auto.offset.reset";

/// A queue that is to exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewQueue {
    /// Its names and settings.
    pub declared: QueueDeclaration,
    /// Of its topic, if that is created; `None` for the broker's default.
    pub partitions: Option<i32>,
    /// Of the topics that are created.
    pub replication_factor: Option<i16>,
    /// Whether the keys in `declared.config` replace those that the group has, as in a catalog. The safe defaults never do.
    pub replaces_config: bool,
}

/// One thing that a queue lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Its topic, or that of its dead letters.
    CreateTopic(NewTopic),
    /// A key of a topic or of the group, with its value so far.
    Configure(ConfigResource, ConfigChange, Option<String>),
    /// Start offsets in this topic, which give the group a backlog before its first worker runs.
    Start(String),
}

impl Step {
    /// What changes, from what, and to what.
    pub fn describe(&self) -> (String, Option<String>, String) {
        match self {
            Step::CreateTopic(topic) => (format!("topic {}", topic.name), None, "created".to_owned()),
            Step::Start(topic) => (format!("start in topic {topic}"), None, "its first record".to_owned()),
            Step::Configure(resource, ConfigChange { name, operation, value }, before) => {
                let is_topic = resource.resource_type == ResourceType::Topic;
                let key = if is_topic { format!("{name} of topic {}", resource.name) } else { name.clone() };
                let kept = before.iter().filter(|_| *operation == ConfigOperation::Append);
                (key, before.clone(), kept.chain(value).cloned().collect::<Vec<_>>().join(","))
            }
        }
    }
}

impl NewQueue {
    /// What is missing. Changes nothing.
    ///
    /// # Errors
    /// If the queue conflicts with what exists, or the cluster refuses its settings.
    pub async fn plan(&self, client: &Client) -> Result<Vec<Step>, AdminError> {
        let QueueDeclaration { topic, group, .. } = &self.declared;
        if group.trim() != group || group.is_empty() || group.contains(',') {
            return Err(AdminError::usage("the group of a queue needs a name without a comma or outer spaces"));
        }
        let found = match client.describe_any_group(group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => None,
            found => Some(found.tried(|| self.tried())?),
        };
        if found.as_ref().is_some_and(|found| !found.is_share()) {
            return Err(self
                .conflict(format!("group '{}' exists and is not a share group; choose another name", escaped(group))));
        }
        let mut steps = Vec::from_iter(self.plan_dead_letters(client).await?);
        // The group's settings come before its topic, so that a worker that is waiting for that begins with them.
        steps.extend(self.plan_settings(client).await?);
        steps.extend(self.plan_topic(client).await?);
        // Members get their offsets by fetching, and the coordinator sets none while there are any.
        if self.starts_at_first() && found.as_ref().is_none_or(|found| found.members.is_empty()) {
            let offsets = if found.is_some() {
                client.share_offsets(group).await.tried(|| self.tried())?
            } else {
                BTreeMap::new()
            };
            if !offsets.iter().any(|((name, _), offset)| name == topic && offset.start_offset.is_some()) {
                steps.push(Step::Start(topic.clone()));
            }
        }
        Ok(steps)
    }

    /// Takes the steps of [`NewQueue::plan`].
    ///
    /// # Errors
    /// The first that fails.
    pub async fn execute(&self, client: &Client, steps: &[Step]) -> Result<(), AdminError> {
        let is_for_one = |one: &Step, other: &Step| matches!((one, other), (Step::Configure(one, ..), Step::Configure(other, ..)) if one == other);
        for run in steps.chunk_by(is_for_one) {
            match &run[0] {
                Step::CreateTopic(topic) => {
                    client.create_topic(topic, false).await.tried(|| format!("creating topic '{}'", topic.name))?;
                }
                Step::Configure(resource, ..) => {
                    client.alter_configs(resource, &changes(run), false).await.tried(|| self.tried())?;
                }
                Step::Start(topic) => {
                    let found = client.known_topic(topic).await.tried(|| self.tried())?;
                    let wanted: Vec<_> =
                        (0..found.partitions.len() as i32).map(|index| (index, OffsetSpec::Earliest)).collect();
                    let starts = client.list_offsets(topic, &wanted).await.tried(|| self.tried())?;
                    let starts =
                        starts.into_iter().map(|(index, found)| ((topic.clone(), index), found.offset)).collect();
                    match client.set_group_positions(&self.declared.group, true, &starts).await {
                        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {}
                        result => result.tried(|| self.tried())?,
                    }
                }
            }
        }
        Ok(())
    }

    async fn plan_topic(&self, client: &Client) -> Result<Option<Step>, AdminError> {
        let QueueDeclaration { topic, group, .. } = &self.declared;
        let Some(config) = self.topic_config(client, topic).await? else {
            return self.creation(client, topic, self.partitions, &[(GROUPS_KEY, group)]).await.map(Some);
        };
        if value(&config, "cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
            return Err(
                self.conflict(format!("topic '{topic}' is compacted, which deletes tasks that have the same key"))
            );
        }
        if let Some(wanted) = self.partitions {
            let count = client.topic(topic).await.tried(|| self.tried())?.partitions.len();
            if count as i32 != wanted {
                return Err(self.conflict(format!("topic '{topic}' has a partition count of {count}, not {wanted}")));
            }
        }
        let held = value(&config, GROUPS_KEY).filter(|held| !held.is_empty());
        let change = ConfigChange {
            name: GROUPS_KEY.to_owned(),
            operation: ConfigOperation::Append,
            value: Some(group.clone()),
        };
        let is_held = held.is_some_and(|held| group_names(held).contains(&group.as_str()));
        Ok((!is_held).then(|| Step::Configure(ConfigResource::topic(topic), change, held.map(str::to_owned))))
    }

    async fn plan_dead_letters(&self, client: &Client) -> Result<Option<Step>, AdminError> {
        let Some(topic) = self.declared.dead_letter_topic() else { return Ok(None) };
        if topic == self.declared.topic {
            return Err(AdminError::usage("a queue cannot be its own dead-letter topic"));
        }
        let Some(config) = self.topic_config(client, &topic).await? else {
            let retention = dead_letter_retention_ms(&topic).to_string();
            return self
                .creation(client, &topic, Some(1), &[(ENABLE_KEY, "true"), ("retention.ms", &retention)])
                .await
                .map(Some);
        };
        match config
            .iter()
            .find(|entry| entry.name == ENABLE_KEY && entry.source.is_own())
            .and_then(|it| it.value.as_deref())
        {
            None => Ok(Some(Step::Configure(ConfigResource::topic(&topic), set(ENABLE_KEY, "true"), None))),
            Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(None),
            Some(_) => Err(self.conflict(format!("topic '{topic}' has {ENABLE_KEY}=false"))),
        }
    }

    async fn plan_settings(&self, client: &Client) -> Result<Vec<Step>, AdminError> {
        let resource = ConfigResource { resource_type: ResourceType::Group, name: self.declared.group.clone() };
        let mut config = client.describe_configs(&resource, false).await.tried(|| self.tried())?;
        config.retain(|entry| entry.source.is_own());
        let (mut steps, mut conflicts) = (Vec::new(), Vec::new());
        for (key, wanted) in self.declared.settings() {
            match value(&config, &key) {
                Some(now) if now == wanted => {}
                Some(now) if !(self.replaces_config && self.declared.config.contains_key(&key)) => {
                    conflicts.push(format!("{key}={} instead of {wanted}", escaped(now)));
                }
                now => steps.push(Step::Configure(resource.clone(), set(&key, &wanted), now.map(str::to_owned))),
            }
        }
        if !conflicts.is_empty() {
            let keep = if self.replaces_config {
                "state the value that you want in the queue's config"
            } else {
                "keep a value with --set KEY=VALUE, or change it with 'configs alter --group'"
            };
            return Err(self.conflict(format!("the group has {}; {keep}", conflicts.join(", and "))));
        }
        if !steps.is_empty() {
            client.alter_configs(&resource, &changes(&steps), true).await.tried(|| self.tried())?;
        }
        Ok(steps)
    }

    async fn creation(
        &self,
        client: &Client,
        name: &str,
        partitions: Option<i32>,
        config: &[(&str, &str)],
    ) -> Result<Step, AdminError> {
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        };
        client.create_topic(&topic, true).await.tried(|| format!("creating topic '{name}'"))?;
        Ok(Step::CreateTopic(topic))
    }

    /// `None` if the topic does not exist.
    async fn topic_config(&self, client: &Client, name: &str) -> Result<Option<Vec<ConfigEntry>>, AdminError> {
        match client.describe_configs(&ConfigResource::topic(name), false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            config => config.map(Some).tried(|| self.tried()),
        }
    }

    pub(super) fn starts_at_first(&self) -> bool {
        self.declared.settings().get(OFFSET_RESET_KEY).is_some_and(|it| it == "earliest")
    }

    pub(super) fn tried(&self) -> String {
        format!("creating queue '{}'", escaped(&self.declared.topic))
    }

    fn conflict(&self, reason: String) -> AdminError {
        AdminError::refused(self.tried(), reason)
    }
}

fn value<'a>(config: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    config.iter().find(|entry| entry.name == key)?.value.as_deref().map(str::trim)
}

fn set(key: &str, value: &str) -> ConfigChange {
    ConfigChange { name: key.to_owned(), operation: ConfigOperation::Set, value: Some(value.to_owned()) }
}

fn changes(steps: &[Step]) -> Vec<ConfigChange> {
    let change = |step: &Step| if let Step::Configure(_, change, _) = step { Some(change.clone()) } else { None };
    steps.iter().filter_map(change).collect()
}
