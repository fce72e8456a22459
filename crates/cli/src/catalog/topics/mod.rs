//! Topics: partitions, replication, configuration.
//!
//! - Partitions only ever grow. Topics in which the cluster or its tools keep their own state are left alone.
//! - A key that the file does not have and somebody set by hand is undeclared, as a whole topic is.

mod dead_letters;
mod difference;
mod optional;

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::hold_change::{HoldChange, HoldConfig};
use stream_admin::holds::topic_deletion_warning;
use stream_catalog::{DEFAULT_DEAD_LETTER_TOPIC, TopicDeclaration, deletion_protection};
use stream_client::{
    Client, ClientError, ConfigChange, ConfigOperation, ConfigResource, ConfigSource, NewTopic, Topic,
};
use stream_types::ErrorCode;

pub(super) use self::difference::{Existing, Setting, is_same};
use super::change::Change;
use super::kind::{Comparison, Context, Work};
use super::needed;
use crate::cluster;
use crate::error::{CliError, Tried};
use crate::loss::LossCounter;
use crate::retention::{ConfigLevel, Retention, inherited_value};
use crate::units::tiny_retention_warning;

/// Where a value comes from that was set on the topic itself.
const OWN: ConfigSource = ConfigSource(1);

/// What is done to a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TopicWork {
    Create(NewTopic),
    Alter {
        configs: Vec<ConfigChange>,
        /// How many there are to be in all.
        partitions: Option<i32>,
        replication: Option<u16>,
    },
    Delete {
        is_protected: bool,
    },
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let client = context.client;
    let mut declared = context.catalog.all_topics();
    let topics = existing(client).await?;
    let mut notes = Vec::new();
    let read = describe_managed(context, &declared, &topics, &mut notes).await?;
    if let Some(section) = &context.catalog.dead_letter {
        dead_letters::inherit_replication(section, &mut declared, &read);
    }
    if let Some(replication) = context.wishes.replication {
        declared.iter_mut().for_each(|topic| topic.replication = Some(u32::from(replication)));
    }
    for topic in &declared {
        if is_own_state(&topic.name) {
            let problem = format!("{} is an internal topic; remove it from topics", topic.name);
            return Err(CliError::usage(format!("{}: {problem}", context.paths.place(topic.at))));
        }
    }
    let brokers = client.describe_cluster().await.tried(|| "counting brokers".to_owned())?.brokers;
    let any_broker = brokers.first().map_or(0, |broker| broker.id);
    notes.extend(optional::drop_unavailable(client, any_broker, &mut declared, &read).await?);
    let brokers = brokers.len();
    if let Some(topic) = difference::too_replicated(&declared, &read, brokers) {
        let (replicas, plural) = (topic.replication.unwrap_or_default(), if brokers == 1 { "" } else { "s" });
        return Err(CliError::refused(
            context.paths.place(topic.at),
            format!(
                "topic {} has replication factor {replicas}, but the cluster has {brokers} available broker{plural}; \
                 start more brokers, or give --replication {brokers}",
                topic.name
            ),
        ));
    }
    if let Some((topic, other)) = difference::collision(&declared, &read) {
        return Err(CliError::refused(
            context.paths.place(topic.at),
            format!("topic {} collides with {other}: Kafka treats '.' and '_' in names as the same", topic.name),
        ));
    }
    let mut comparison = difference::compare(&declared, &read);
    comparison.notes.extend(notes);
    comparison.notes.extend(comparison.changes.iter().flat_map(tiny_retention_notes));
    add_consequences(context, &topics, &read, &mut comparison).await?;
    Ok(comparison)
}

/// A note for each retention that the change sets, and that seems to lack its unit.
fn tiny_retention_notes(change: &Change) -> Vec<String> {
    let warnings: Vec<String> = match &change.work {
        Work::Topic(TopicWork::Create(new)) => {
            new.configs.iter().filter_map(|(key, value)| tiny_retention_warning(key, value)).collect()
        }
        Work::Topic(TopicWork::Alter { configs, .. }) => {
            configs.iter().filter_map(|config| tiny_retention_warning(&config.name, config.value.as_deref()?)).collect()
        }
        _ => Vec::new(),
    };
    warnings.iter().map(|warning| format!("topic {}: {warning}", change.name)).collect()
}

/// Adds what each change deletes, and what it means for the groups that retention waits for.
async fn add_consequences(
    context: &Context<'_>,
    topics: &[Topic],
    read: &BTreeMap<String, Existing>,
    comparison: &mut Comparison,
) -> Result<(), CliError> {
    let client = context.client;
    let queue_groups: Vec<&str> = context.catalog.queues.iter().map(|queue| queue.group.as_str()).collect();
    let mut losses = LossCounter::new(client);
    for change in &mut comparison.changes {
        let (Work::Topic(work), settings) = (&change.work, read.get(&change.name)) else { continue };
        let before = Retention::of(|key| value_after(settings?, &[], key));
        let held = HoldConfig::of(|key| value_after(settings?, &[], key));
        let (after, hold) = match work {
            TopicWork::Create(new) => (before, HoldChange::of_new_topic(&new.configs)),
            TopicWork::Delete { .. } => {
                change.dangers.extend(topic_deletion_warning(held.groups()));
                (Retention::NOTHING, HoldChange::default())
            }
            TopicWork::Alter { configs, .. } => {
                let value = |key: &str| value_after(settings?, configs, key);
                // The change names compaction as a danger of its own.
                let after = Retention { compacts: false, ..Retention::of(value) };
                (after, HoldChange { before: held, after: HoldConfig::of(value) })
            }
        };
        let notes = hold.notes(client, &queue_groups).await;
        comparison.notes.extend(notes.iter().map(|note| format!("topic {}: {note}", change.name)));
        let Some(topic) = settings.and_then(|_| topics.iter().find(|topic| topic.name == change.name)) else {
            continue;
        };
        if matches!(work, TopicWork::Delete { .. }) {
            change.dangers.extend(stream_admin::set_aside::deletion_warning(client, topic).await);
        }
        if let Some(warning) = hold.limit_warning(client, &topic.name, &mut change.impact).await {
            change.dangers.push(change.impact.measured(warning));
        }
        let tried = || format!("counting what topic '{}' loses", topic.name);
        let estimate = losses.under_hold(topic, before, after, &hold).await.tried(tried)?;
        change.is_only_tiering = estimate.is_only_tiering && !change.is_dangerous();
        change.dangers.extend(estimate.caveats());
        change.loss = Some(estimate.loss).filter(|loss| loss.records > 0);
        if change.loss.is_some() {
            let (undo, window_ms) = stream_admin::undo::clause(client, &topic.name, after != Retention::NOTHING).await;
            // What is undeclared stays without --prune, so there is nothing to undo.
            if window_ms.is_some() && (context.wishes.prune || !change.is_undeclared) {
                comparison.notes.push(format!("topic {}: {undo}", topic.name));
            }
            change.impact.add_deletion(&topic.name, &estimate.deletion, window_ms);
        }
    }
    Ok(())
}

/// The effective value of a topic's key after `changes`.
fn value_after(existing: &Existing, changes: &[ConfigChange], key: &str) -> Option<String> {
    let setting = existing.configs.get(key);
    match changes.iter().find(|change| change.name == key) {
        Some(change) => change.value.clone().or_else(|| setting?.default.clone()),
        None => Some(setting?.value.clone()),
    }
}

/// The topics that the catalog declares or may prune: not its exceptions, and not those that the cluster needs.
async fn describe_managed(
    context: &Context<'_>,
    declared: &[TopicDeclaration],
    topics: &[Topic],
    notes: &mut Vec<String>,
) -> Result<BTreeMap<String, Existing>, CliError> {
    let names: BTreeSet<&str> = declared.iter().map(|topic| topic.name.as_str()).collect();
    let is_undeclared = |name: &str| !names.contains(name) && !context.catalog.naming.is_exception(name);

    let mut needed = BTreeSet::new();
    if topics.iter().any(|topic| is_undeclared(&topic.name)) {
        needed = Box::pin(needed::topics(context, notes)).await?;
    }
    let is_exception = |name: &str| !names.contains(name) && (!is_undeclared(name) || needed.contains(name));
    let is_unmanaged = |name: &str| is_exception(name) || (name == DEFAULT_DEAD_LETTER_TOPIC && !names.contains(name));

    let mut read: BTreeMap<String, Existing> = BTreeMap::new();
    for topic in topics {
        match describe(context.client, topic).await {
            // Only pruning has to know where these send their dead letters.
            Err(error) if error.is_denied() && !context.wishes.prune && is_unmanaged(&topic.name) => {}
            found => read.extend(found?.map(|existing| (topic.name.clone(), existing))),
        }
    }

    let in_use = dead_letters::in_use(declared, &read, read.keys().filter(|name| is_exception(name)));
    read.retain(|name, _| names.contains(name.as_str()) || !(is_exception(name) || in_use.contains(name)));
    Ok(read)
}

/// Topics that people made, with the replicas that they will have when nothing moves any more.
pub(super) async fn existing(client: &Client) -> Result<Vec<Topic>, CliError> {
    let mut topics = client.all_topics().await.tried(|| "reading topics".to_owned())?;
    topics.retain(|topic| topic.error_code == 0 && !topic.is_internal && !is_own_state(&topic.name));
    // Not everybody may ask what moves; then it counts as it is.
    for moving in client.reassignments().await.unwrap_or_default() {
        let topic = topics.iter_mut().find(|topic| topic.name == moving.topic);
        let partition = topic.and_then(|topic| topic.partitions.iter_mut().find(|one| one.index == moving.partition));
        if let Some(partition) = partition {
            partition.replicas.retain(|replica| !moving.removing.contains(replica));
        }
    }
    Ok(topics)
}

/// Whether a topic is the cluster's or its registry's own, by its name: not every cluster marks all of them as internal.
pub(super) fn is_own_state(name: &str) -> bool {
    name.starts_with("__") || name.starts_with("_confluent") || name == "_schemas"
}

/// How a topic is now; none if it has just been deleted.
pub(super) async fn describe(client: &Client, topic: &Topic) -> Result<Option<Existing>, CliError> {
    let name = &topic.name;
    let entries = match client.describe_configs(&ConfigResource::topic(name), false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        entries => entries.tried(|| format!("reading the configuration of topic '{name}'"))?,
    };
    let mut replication: Vec<usize> = topic.partitions.iter().map(|partition| partition.replicas.len()).collect();
    replication.sort_unstable();
    replication.dedup();
    let configs = entries.into_iter().filter_map(|entry| {
        let is_own = entry.source == OWN;
        let default = inherited_value(&entry, ConfigLevel::Topic);
        Some((entry.name, Setting { value: entry.value?, is_own, default }))
    });
    Ok(Some(Existing { partitions: topic.partitions.len(), replication, configs: configs.collect() }))
}

impl TopicWork {
    /// Asks the cluster whether it would do it; false if it is no longer what has to be done.
    pub(super) async fn check(&self, client: &Client, name: &str) -> Result<bool, CliError> {
        match self {
            // A broker may hear later than the controller that there is a topic.
            TopicWork::Create(topic) => match client.create_topic(topic, true).await {
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return Ok(false),
                checked => checked.map(|_| ()).tried(|| format!("creating topic '{name}'"))?,
            },
            TopicWork::Alter { configs, .. } if !configs.is_empty() => {
                let checked = client.alter_configs(&ConfigResource::topic(name), configs, true).await;
                checked.tried(|| format!("altering topic '{name}'"))?;
            }
            // DeleteTopics has no dry run.
            TopicWork::Delete { is_protected: true } => {
                let (code, message) = (ErrorCode::PolicyViolation.code(), deletion_protection::refusal(name));
                ClientError::check(format!("topic '{name}'"), code, Some(&message))
                    .tried(|| format!("deleting topic '{name}'"))?;
            }
            _ => {}
        }
        Ok(true)
    }

    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        let altering = || format!("altering topic '{name}'");
        match self {
            TopicWork::Create(topic) => {
                client.create_topic(topic, false).await.map(|_| ()).tried(|| format!("creating topic '{name}'"))
            }
            TopicWork::Alter { configs, partitions, replication } => {
                if !configs.is_empty() {
                    client.alter_configs(&ConfigResource::topic(name), configs, false).await.tried(altering)?;
                }
                if let Some(count) = partitions {
                    client.create_partitions(name, *count, &[]).await.tried(altering)?;
                }
                match replication {
                    Some(factor) => cluster::set_replication(client, name, usize::from(*factor)).await,
                    None => Ok(()),
                }
            }
            TopicWork::Delete { .. } => client.delete_topic(name).await.tried(|| format!("deleting topic '{name}'")),
        }
    }
}

/// Gives a key a value, or takes its own value away.
pub(super) fn config_change(key: &str, value: Option<&str>) -> ConfigChange {
    let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
    ConfigChange { name: key.to_owned(), operation, value: value.map(str::to_owned) }
}
