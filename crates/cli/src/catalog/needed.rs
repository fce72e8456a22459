//! The topics, groups and users that the cluster itself needs or makes. They are never undeclared: `apply --prune` would stop
//! the cluster, or wipe at every run what a broker then creates again.
//!
//! The dead-letter topics of validation follow from the topics that stay, and are in `topics/dead_letters.rs`.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use stream_catalog::retention_groups::{GROUPS_KEY, group_names};
use stream_catalog::{ARCHIVE_GROUP_KEY, ARCHIVE_KEY, DEAD_LETTER_TOPIC_KEY, topic_default};
use stream_client::{Acl, AclFilter, Client, ClientError, ConfigResource, ResourceType};
use stream_mirror::api::{Status, TopicStatus};
use stream_security::acl::{Operation, Permission};
use stream_types::ErrorCode;

use super::kind::Context;
use crate::error::{CliError, Tried};
use crate::mirror;

const AUDIT_TOPIC_KEY: &str = "hanzo.audit.topic";
const CAPTURE_LISTENER_KEY: &str = "hanzo.capture.listener";
const CAPTURE_TOPIC_KEYS: [&str; 2] = ["hanzo.capture.topic", "hanzo.capture.dead.letter.topic"];
const MIRROR_SOURCE_KEY: &str = "hanzo.mirror.source.file";

/// The keys that have a value on one broker.
type BrokerSettings = BTreeMap<String, String>;

/// The audit log, capture's topics, mirror topics, the dead-letter topics of queues, and the internal topics of streams groups.
pub(super) async fn topics(context: &Context<'_>, notes: &mut Vec<String>) -> Result<BTreeSet<String>, CliError> {
    let brokers = evidence(context, notes, broker_settings(context.client).await)?;
    let mut names: BTreeSet<String> = brokers.iter().flat_map(topics_of_broker).collect();

    // A promoted topic is an ordinary one.
    let mirror = evidence(context, notes, mirror_status(context, &brokers).await)?;
    names.extend(mirror.topics.into_iter().filter(TopicStatus::is_mirror).map(|topic| topic.name));

    // A group that the file configures gets its dead-letter topic with this run.
    names.extend(context.catalog.groups.iter().filter_map(|group| group.config.get(DEAD_LETTER_TOPIC_KEY).cloned()));
    names.extend(evidence(context, notes, dead_letter_topics_of_queues(context.client).await)?);

    names.extend(evidence(context, notes, topics_of_streams_groups(context.client).await)?);
    Ok(names)
}

/// The groups that a mirror copies, that report an archive's progress, or that retention waits for.
pub(super) async fn groups(context: &Context<'_>, notes: &mut Vec<String>) -> Result<BTreeSet<String>, CliError> {
    let brokers = evidence(context, notes, broker_settings(context.client).await)?;
    let mirror = evidence(context, notes, mirror_status(context, &brokers).await)?;
    let mut names: BTreeSet<String> =
        mirror.groups.into_iter().filter(|group| group.copied).map(|group| group.group).collect();

    let declared = context.catalog.all_topics().into_iter().map(|topic| topic.settings_over(|_| true));
    let existing = evidence(context, notes, topic_settings(context.client).await)?;
    for settings in declared.chain(existing.into_values()) {
        if settings.get(ARCHIVE_KEY).is_some_and(|format| format != "off") {
            let group = settings.get(ARCHIVE_GROUP_KEY).map(|group| group.trim());
            names.extend(group.or_else(|| topic_default(ARCHIVE_GROUP_KEY)).map(str::to_owned));
        }
        if let Some(groups) = settings.get(GROUPS_KEY) {
            names.extend(group_names(groups).into_iter().map(str::to_owned));
        }
    }
    Ok(names)
}

/// Whether brokers may depend on this ACL. Without it they cannot replicate.
pub(super) fn is_for_nodes(acl: &Acl) -> bool {
    acl.operation == Operation::ClusterAction && acl.permission == Permission::Allow
}

/// The users with such an ACL.
pub(super) async fn users(context: &Context<'_>, notes: &mut Vec<String>) -> Result<BTreeSet<String>, CliError> {
    let acls = match context.client.describe_acls(&AclFilter::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(Vec::new()),
        acls => acls.tried(|| "reading ACLs, so that --prune keeps the nodes' users".to_owned()),
    };

    let for_nodes = evidence(context, notes, acls)?.into_iter().filter(is_for_nodes);
    Ok(for_nodes.filter_map(|acl| Some(acl.principal.strip_prefix("User:")?.to_owned())).collect())
}

/// With `--prune`, what cannot be read stops the command, because a deletion needs evidence. Otherwise only the list of undeclared
/// resources depends on it, which gets a note.
fn evidence<T: Default>(
    context: &Context<'_>,
    notes: &mut Vec<String>,
    read: Result<T, CliError>,
) -> Result<T, CliError> {
    match read {
        Err(error) if !context.wishes.prune => {
            notes.push(format!("the cluster may need some of what is not declared: {error}"));
            Ok(T::default())
        }
        read => read,
    }
}

/// Of every broker, because they differ while a new setting is rolled out.
async fn broker_settings(client: &Client) -> Result<Vec<BrokerSettings>, CliError> {
    let tried =
        || "reading the brokers' configuration with DescribeConfigs, so that --prune keeps what they need".to_owned();
    let brokers = client.describe_cluster().await.tried(tried)?.brokers;

    let resources: Vec<ConfigResource> = brokers.iter().map(|broker| ConfigResource::broker(broker.id)).collect();
    let described = try_join_all(resources.iter().map(|broker| client.describe_configs(broker, false))).await;

    let mut all = Vec::new();
    for entries in described.tried(tried)? {
        let values = entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?.trim().to_owned())));
        all.push(values.filter(|(_, value)| !value.is_empty()).collect());
    }
    Ok(all)
}

fn topics_of_broker(settings: &BrokerSettings) -> Vec<String> {
    let mut keys = vec![AUDIT_TOPIC_KEY];
    // Capture's topics have default names, which mean nothing while it is off.
    if settings.contains_key(CAPTURE_LISTENER_KEY) {
        keys.extend(CAPTURE_TOPIC_KEYS);
    }
    keys.into_iter().filter_map(|key| settings.get(key).cloned()).collect()
}

/// Empty where no broker has a source, as in Apache Kafka, which would close the connection.
async fn mirror_status(context: &Context<'_>, brokers: &[BrokerSettings]) -> Result<Status, CliError> {
    if !brokers.iter().any(|settings| settings.contains_key(MIRROR_SOURCE_KEY)) {
        return Ok(Status::default());
    }
    mirror::last_status(context.connection).await
}

async fn dead_letter_topics_of_queues(client: &Client) -> Result<Vec<String>, CliError> {
    let tried = || {
        "reading the groups' configuration with DescribeConfigs, so that --prune keeps their dead-letter topics"
            .to_owned()
    };

    // Not the list of groups: a queue is configured before its first worker creates the group.
    let groups = match client.config_resources(ResourceType::Group).await {
        // Apache Kafka before 4.1, which has no dead letters.
        Err(ClientError::Unsupported { .. } | ClientError::Unencodable { .. }) => Vec::new(),
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Vec::new(),
        listed => listed.tried(tried)?,
    };

    let settings = client.config_values(ResourceType::Group, &groups, &[DEAD_LETTER_TOPIC_KEY]).await.tried(tried)?;
    Ok(settings.values().filter_map(|values| Some(values.get(DEAD_LETTER_TOPIC_KEY)?.trim().to_owned())).collect())
}

async fn topics_of_streams_groups(client: &Client) -> Result<Vec<String>, CliError> {
    let tried = || "reading the streams groups, so that --prune keeps their internal topics".to_owned();
    let groups = client.list_groups().await.tried(tried)?;

    let streams = groups.iter().filter(|group| group.group_type.eq_ignore_ascii_case("streams"));
    let topics = try_join_all(streams.map(|group| client.streams_internal_topics(&group.group_id))).await;
    Ok(topics.tried(tried)?.concat())
}

/// The keys that name groups, by topic.
async fn topic_settings(client: &Client) -> Result<BTreeMap<String, BTreeMap<String, String>>, CliError> {
    let tried = || {
        "reading the topics' configuration with DescribeConfigs, so that --prune keeps the groups that they need"
            .to_owned()
    };
    let names: Vec<String> = super::topics::existing(client).await?.into_iter().map(|topic| topic.name).collect();

    client.config_values(ResourceType::Topic, &names, &[ARCHIVE_KEY, ARCHIVE_GROUP_KEY, GROUPS_KEY]).await.tried(tried)
}
