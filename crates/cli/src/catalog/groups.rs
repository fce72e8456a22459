//! Groups of consumers. They begin when somebody joins them; what can be made beforehand is their configuration.

use std::collections::BTreeMap;

use stream_admin::dead_letters::REPLAY_GROUP;
use stream_admin::queues::{NewQueue, Step};
use stream_catalog::QueueDeclaration;
use stream_client::{Client, ConfigChange, ConfigResource, ListedGroup, ResourceType};

use super::change::{Action, Change, Difference};
use super::kind::{Comparison, Context, Kind, Work};
use super::needed;
use super::topics::{config_change, is_same};
use crate::error::{CliError, Tried};

/// What is done to a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum GroupWork {
    Configure(Vec<ConfigChange>),
    /// Planned again when it is applied, after the topics.
    Queue(NewQueue),
    Delete,
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let client = context.client;
    let found = client.list_groups().await.tried(|| "reading groups".to_owned())?;
    let mut comparison = if context.catalog.has("groups") { presence(context, &found) } else { Comparison::default() };

    // So far the only changes are deletions.
    if !comparison.changes.is_empty() {
        let needed = Box::pin(needed::groups(context, &mut comparison.notes)).await?;
        comparison.changes.retain(|deletion| !needed.contains(&deletion.name));
    }

    for declared in &context.catalog.queues {
        comparison.changes.extend(queue(context, declared, &found, &mut comparison.notes).await?);
    }
    for group in &context.catalog.groups {
        let name = &group.name;
        if !group.config.is_empty() {
            let entries = client.describe_configs(&resource(name), false).await;
            let entries = entries.tried(|| format!("reading the configuration of group '{name}'"))?;
            let now = entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect();
            comparison.changes.extend(configuration(name, &group.config, &now));
        }
        let has_members = found.iter().any(|other| other.group_id == *name && has_members(other));
        if let Some(members) = group.members.filter(|_| has_members) {
            let now = client.describe_any_group(name).await.tried(|| format!("reading group '{name}'"))?.members.len();
            if now != members as usize {
                comparison.notes.push(format!("group {name} has {now} members now, and {members} are declared"));
            }
        }
    }
    Ok(comparison)
}

async fn queue(
    context: &Context<'_>,
    declared: &QueueDeclaration,
    found: &[ListedGroup],
    notes: &mut Vec<String>,
) -> Result<Option<Change>, CliError> {
    let replication_factor = context.wishes.replication.map(|count| count as i16);
    let queue = NewQueue { declared: declared.clone(), partitions: None, replication_factor, replaces_config: true };
    let mut steps = queue.plan(context.client).await?;
    notes.extend(queue.skipped_warning(&queue.skipped_tasks(context.client, &steps).await?));
    // Those have changes of their own.
    steps.retain(|step| !(matches!(step, Step::CreateTopic(_)) && context.catalog.has("topics")));
    let action =
        if found.iter().any(|group| group.group_id == declared.group) { Action::Alter } else { Action::Create };
    let mut change = Change::new(Kind::Groups, action, &declared.group, Work::Group(GroupWork::Queue(queue)));
    change.differences =
        steps.iter().map(Step::describe).map(|(key, from, to)| Difference::new(&key, from, Some(to))).collect();
    Ok((!steps.is_empty()).then_some(change))
}

pub(super) fn resource(group: &str) -> ConfigResource {
    ConfigResource { resource_type: ResourceType::Group, name: group.to_owned() }
}

fn has_members(group: &ListedGroup) -> bool {
    !matches!(group.state.as_str(), "Empty" | "Dead" | "")
}

/// Which groups are there and which are not.
fn presence(context: &Context<'_>, found: &[ListedGroup]) -> Comparison {
    let mut comparison = Comparison::default();
    let catalog = context.catalog;
    let is_found = |name: &str| found.iter().any(|group| group.group_id == name);
    let waited: Vec<&str> =
        catalog.groups.iter().map(|group| group.name.as_str()).filter(|name| !is_found(name)).collect();
    if !waited.is_empty() {
        comparison.notes.push(format!("groups that have no members yet: {}", waited.join(", ")));
    }
    let is_declared = |name: &String| {
        catalog.groups.iter().any(|group| group.name == *name)
            || catalog.credentials.iter().any(|credential| credential.groups.contains(name))
    };
    // Others use groups for themselves, such as the workers of Kafka Connect, and the command that sends dead letters back.
    let is_of_consumers = |group: &&ListedGroup| {
        matches!(group.protocol_type.as_str(), "consumer" | "streams" | "") && group.group_id != REPLAY_GROUP
    };
    let odd = found.iter().filter(is_of_consumers).filter(|group| !is_declared(&group.group_id));
    let (used, unused): (Vec<_>, Vec<_>) = odd.partition(|group| has_members(group));
    if !used.is_empty() {
        let names: Vec<&str> = used.iter().map(|group| group.group_id.as_str()).collect();
        comparison
            .notes
            .push(format!("groups that are not declared and have members, so they stay: {}", names.join(", ")));
    }
    for group in unused {
        let mut change = Change::new(Kind::Groups, Action::Delete, &group.group_id, Work::Group(GroupWork::Delete));
        change.dangers.push("its committed offsets are deleted".to_owned());
        change.is_undeclared = true;
        comparison.changes.push(change);
    }
    comparison
}

fn configuration(name: &str, wanted: &BTreeMap<String, String>, now: &BTreeMap<String, String>) -> Option<Change> {
    let differs = |(key, value): &(&String, &String)| !now.get(*key).is_some_and(|now| is_same(key, now, value));
    let different: Vec<_> = wanted.iter().filter(differs).collect();
    let configs = different.iter().map(|(key, value)| config_change(key, Some(value))).collect();
    let work = Work::Group(GroupWork::Configure(configs));
    let mut change = Change::new(Kind::Groups, Action::Alter, name, work);
    change.differences =
        different.iter().map(|(key, value)| Difference::new(key, now.get(*key), Some(value))).collect();
    (!different.is_empty()).then_some(change)
}

impl GroupWork {
    pub(super) async fn check(&self, client: &Client, name: &str) -> Result<(), CliError> {
        self.configure(client, name, true).await
    }

    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match self {
            GroupWork::Configure(_) => self.configure(client, name, false).await,
            GroupWork::Queue(queue) => queue.execute(client, &queue.plan(client).await?).await,
            GroupWork::Delete => client.delete_group(name).await.tried(|| format!("deleting group '{name}'")),
        }
    }

    async fn configure(&self, client: &Client, name: &str, validate_only: bool) -> Result<(), CliError> {
        let GroupWork::Configure(configs) = self else { return Ok(()) };
        let altered = client.alter_configs(&resource(name), configs, validate_only).await;
        altered.tried(|| format!("altering the configuration of group '{name}'"))
    }
}
